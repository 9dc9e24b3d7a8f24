"""Commands for environments, their members, join tokens and API keys."""

from typing import Literal

import msgspec

from node.commands.command import Command
from node.model import JoinTokenConfig, MemberRole, Orchestration


class Member(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A member of an environment; `uuid` is used if a new row is needed."""

    uuid: str
    external_id: str
    external_id_type: str = "rancher_id"
    role: MemberRole = "member"
    name: str | None = None


class CreateEnvironment(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Create an environment; its name must be unique."""

    BY = "people"

    uuid: str
    name: str
    description: str | None = None
    members: tuple[Member, ...] = ()
    creator: int | None = None
    orchestration: Orchestration = "cattle"


class CreateOwnEnvironment(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Create `<login>-Default` for an account without an environment; no effect if it is a member anywhere."""

    BY = "people"

    uuid: str
    account_id: int
    name: str
    member_uuid: str


class UpdateEnvironment(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Rename or describe an environment, or choose its orchestration; None leaves a field as it is."""

    BY = "people"
    CHANGES = "environments"

    id: int
    name: str | None = None
    description: str | None = None
    orchestration: Orchestration | None = None
    """Changes only while the environment is empty."""
    kubernetes_version: str | None = None
    kubernetes_image_prefix: str | None = None


class SetEnvironmentState(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Activate or deactivate an environment; while it is inactive, nothing inside can change and members do not see
    it."""

    BY = "people"

    id: int
    state: Literal["active", "inactive"]


class RemoveEnvironment(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Remove an environment; refused for the default one and while it has hosts."""

    BY = "people"

    id: int


class SetMembers(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace the members of an environment; unchanged members keep their rows."""

    BY = "people"

    environment_id: int
    members: tuple[Member, ...]


class ChangeMember(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Set the role of one member, or remove the member (None); all other members stay as they are."""

    BY = "people"

    environment_id: int
    uuid: str
    """Used if a new row is needed."""
    external_id: str
    external_id_type: str = "rancher_id"
    role: MemberRole | None = None


class CreateToken(Command, JoinTokenConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Allow hosts to join an environment with the secret behind `secret_hash`."""

    BY = "people"
    MAKES = "tokens"

    uuid: str


class SetTokenState(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Deactivate, activate or remove a join token."""

    BY = "people"

    id: int
    state: Literal["active", "inactive", "removed"]


class CreateApiKey(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add an API key of an environment, of an account, or (without either) of an administrator."""

    BY = "people"
    MAKES = "api_keys"

    uuid: str
    environment_id: int | None
    account_id: int | None = None
    name: str | None = None
    description: str | None = None
    public: str
    secret_hash: bytes
    role: MemberRole | None = None
    metrics_only: bool = False
    proxy_for: int | None = None


class UpdateApiKey(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change a key's name, description or state; None leaves a field as it is."""

    BY = "people"
    CHANGES = "api_keys"

    id: int
    name: str | None = None
    description: str | None = None
    state: Literal["active", "inactive", "removed"] | None = None
