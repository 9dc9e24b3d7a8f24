"""Commands for environments, their members, join tokens and API keys.

An environment is an isolated set of hosts and services. Its members are the users and groups with a role in it. Each is
identified by `external_id` and `external_id_type`; the type `rancher_id` means a local account.
"""

from typing import Literal

import msgspec

from node.commands.command import Command
from node.model import Issuer, JoinTokenConfig, MemberRole, Orchestration


class Member(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A member of an environment; `uuid` is used if a new row is needed."""

    uuid: str
    external_id: str
    external_id_type: str = "rancher_id"
    role: MemberRole = "member"
    name: str | None = None


class CreateEnvironment(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Create an environment; its name must be unique."""

    SUBMITTED_BY = "user"

    uuid: str
    name: str
    description: str | None = None
    members: tuple[Member, ...] = ()
    creator: int | None = None
    """The id of the account whose storage quota the environment uses while it has no hosts."""
    orchestration: Orchestration = "cattle"
    """The orchestrator; `cattle` means only Corral's own scheduler."""
    allows_host_privileges: bool = False
    """Whether its members and keys get privileges on hosts."""


class CreateOwnEnvironment(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Create a personal environment, named `<login>-Default`, for an account that is a member of none.

    Has no effect for any other account. `member_uuid` is the uuid of the account's new membership row.
    """

    SUBMITTED_BY = "user"

    uuid: str
    account_id: int
    name: str
    member_uuid: str


class UpdateEnvironment(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Rename or describe an environment, or choose its orchestration; None leaves a field as it is."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "environments"

    id: int
    name: str | None = None
    description: str | None = None
    orchestration: Orchestration | None = None
    """The new orchestrator, which can be changed only while the environment is empty."""
    kubernetes_version: str | None = None
    kubernetes_image_prefix: str | None = None
    allows_host_privileges: bool | None = None
    """Whether its members and keys get privileges on hosts."""
    api_domain: str | None = None
    """The name under which to publish Corral's API and pages; empty ends that."""


class SetEnvironmentState(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Activate or deactivate an environment.

    While the environment is inactive, nothing inside it can change, and its members do not see it.
    """

    SUBMITTED_BY = "user"

    id: int
    state: Literal["active", "inactive"]


class RemoveEnvironment(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Remove an environment with everything in it; refused for the default one and while it has hosts or machines."""

    SUBMITTED_BY = "user"

    id: int


class SetMembers(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace the members of an environment; unchanged members keep their rows."""

    SUBMITTED_BY = "user"

    environment_id: int
    members: tuple[Member, ...]


class ChangeMember(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Set the role of one member, or remove the member (None); all other members stay as they are."""

    SUBMITTED_BY = "user"

    environment_id: int
    uuid: str
    """Used if a new row is needed."""
    external_id: str
    external_id_type: str = "rancher_id"
    role: MemberRole | None = None


class CreateToken(Command, JoinTokenConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Create a join token, with which new hosts can join an environment."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "tokens"

    uuid: str


class SetTokenState(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Deactivate, activate or remove a join token."""

    SUBMITTED_BY = "user"

    id: int
    state: Literal["active", "inactive", "removed"]


class CreateApiKey(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add an API key of an environment, of an account, or (without either) of an administrator."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "api_keys"

    uuid: str
    environment_id: int | None
    account_id: int | None = None
    name: str | None = None
    description: str | None = None
    public: str
    """The access key, which is the public half of the API key."""
    secret_hash: bytes
    role: MemberRole | None = None
    """The member role that the key has in its environment; None grants all rights there."""
    metrics_only: bool = False
    """Whether the key works only for `/metrics`."""
    proxy_for: int | None = None
    """If set, the key works only at the Kubernetes or Swarm API proxy of the environment with this id."""
    expires: int | None = None
    """When the key stops working, in epoch milliseconds; None if it never does."""
    stack_id: int | None = None
    """The only stack that an environment's key may change; None if there is no such limit."""
    issuer: Issuer | None = None
    """Who created the key; None for its own account's session, and for an administrator without an account."""


class UpdateApiKey(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change a key's name, description or state; None leaves a field as it is."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "api_keys"

    id: int
    name: str | None = None
    description: str | None = None
    state: Literal["active", "inactive", "removed"] | None = None
