"""Rows of environments, their members, join tokens and API keys."""

from typing import ClassVar, Literal

import msgspec

from node.model.orchestration import Orchestration, SwarmRecord
from node.model.row import Row
from node.model.secret_purposes import token_purpose
from node.model.secrets import SealedSecret

DEFAULT_ENVIRONMENT_ID = 5
"""Rancher's `1a5`, the environment that exists from the first start; ids below it are reserved accounts."""

MemberRole = Literal["owner", "member", "restricted", "readonly"]


class Environment(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An isolated set of hosts, stacks and names (the API's project)."""

    name: str
    """Unique if it is not empty."""
    description: str | None = None
    state: Literal["active", "inactive", "removed"] = "active"
    """Inactive: containers keep running, nothing inside can be changed, and members do not see it."""
    creator: int | None = None
    """The account whose quota it uses while it has no hosts: unlike an owner, it cannot be changed."""
    orchestration: Orchestration = "cattle"
    chosen_at: int = 0
    """When `orchestration` last changed: a host that was away tells by this that its Swarm or Kubernetes has ended."""
    kubernetes_version: str = ""
    kubernetes_image_prefix: str = ""
    """This and `kubernetes_version` are user overrides.  Empty keeps what is running, or at first Corral's default."""
    swarm: SwarmRecord | None = None


class ProjectMember(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A role in an environment: of an account, a `rancher_id` such as `1a7`, or of a provider's person or group."""

    environment_id: int
    external_id: str
    external_id_type: str = "rancher_id"
    realm: str = ""
    """For a user or group of a login provider, the server that issued `external_id`."""
    role: MemberRole = "member"
    name: str | None = None
    state: Literal["active", "removed"] = "active"


class ApiKey(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An API key, which gives access to one environment or has the rights of one account."""

    COUNTER: ClassVar[str] = "credentials"
    environment_id: int | None
    """None: an account's key, or an administrator's."""
    account_id: int | None = None
    """The owner; None for an environment's key, and for an administrator's key without an account."""
    name: str | None = None
    description: str | None = None
    public: str
    secret_hash: bytes
    """Made by node.auth.keys; the secret itself is never stored."""
    state: Literal["active", "inactive", "removed"] = "active"
    role: MemberRole | None = None
    """The member role that the key has in its environment; None: all rights there."""
    metrics_only: bool = False
    """Whether it opens only `/metrics`."""
    proxy_for: int | None = None
    """If set, the key works only at this environment's Kubernetes or Swarm proxy."""


class JoinTokenConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The fields of a join token that its command sets: the row and the command have them."""

    environment_id: int
    token_id: str
    secret_hash: bytes
    """What tokens are checked against."""
    expires: int | None = None
    secret: SealedSecret | None = None
    """For administrators, who may see the token again; None: it was shown once."""
    uses_left: int | None = None
    """How many more hosts may join with it; None: any number."""


class JoinToken(Row, JoinTokenConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Lets hosts join one environment (the API's registrationToken).

    node.plan.tokens says whether it is valid, and who made it.
    """

    COUNTER: ClassVar[str] = "credentials"
    state: Literal["active", "inactive", "removed"] = "active"

    @property
    def is_used_up(self) -> bool:
        return self.uses_left is not None and self.uses_left <= 0

    @property
    def secret_purpose(self) -> str:
        return token_purpose(self.token_id)
