"""`Call`, the per-request context that API resource definitions receive: caller, environment, state and URLs."""

import uuid
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Any

import msgspec
import trio

from node.api.calls.access import Access
from node.api.derived.index import Index
from node.api.operations import NodeOperations
from node.api.sockets.merged_logs import MergedLogs
from node.auth.access import Caller
from node.auth.ring import SigningKeys
from node.capabilities.alerts.dispatcher import AlertSender
from node.capabilities.balancers.counters import BalancerCounters
from node.capabilities.catalog.part import Catalogs
from node.capabilities.clouds.machines import CloudMachines
from node.capabilities.images.local_images import LocalImages
from node.capabilities.keys.cluster_secrets import ClusterSecrets
from node.capabilities.keys.join_secrets import JoinSecrets
from node.capabilities.keys.secret_comparer import SecretComparer
from node.capabilities.monitoring.problem_list import ProblemList
from node.capabilities.monitoring.usage import HostUsageCache
from node.capabilities.monitoring.usage_history import UsageHistory
from node.capabilities.orchestrators.part import Orchestrator
from node.capabilities.self_upgrade.wheel_store import WheelStore
from node.capabilities.state_backups.part import StateBackups
from node.capabilities.state_backups.restored import RestoredHosts
from node.capabilities.volumes.backups.repositories import Repositories
from node.capabilities.volumes.inventory import VolumeInventory
from node.config import PlainHttp
from node.model import (
    AuditEntry,
    State,
)
from node.network.names.lookups import Lookups
from node.ports import ConsensusView, MemberView, Offload, Replica
from protocol.ids import NodeId
from protocol.join import Endpoint

SHOW_REMOVED_MS = 300_000
"""How long removed rows stay in lists (api.show.removed.for.seconds)."""


class Urls(msgspec.Struct, frozen=True):
    """Builds the URLs in a response, with the address and the scope that the client has used."""

    base: str
    """`http://h1:8080`, without a trailing slash."""
    scope: str = ""
    """`/projects/1a5` if the request's path contained it."""

    @property
    def root(self) -> str:
        return f"{self.base}/v1{self.scope}"

    def collection(self, plural: str) -> str:
        return f"{self.root}/{plural.lower()}"


class NodeContext(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of this node that the API uses.  Most responses need few facts, so these are computed on demand."""

    replica: Replica
    now_ms: Callable[[], int]
    rng: Random
    access: Access
    keys: SigningKeys
    """The keys that sign tickets."""
    join_info: Callable[[], bytes]
    """Returns the body of `GET /v1/join`."""
    operations: NodeOperations
    linearizable_read: Callable[[float], Awaitable[None]]
    """Returns once a read here is linearizable, or raises Unavailable after so many seconds."""
    audit: Callable[[AuditEntry], None] = lambda entry: None
    offload: Offload = trio.to_thread.run_sync
    problems: ProblemList
    refusals: Mapping[str, int] = msgspec.field(default_factory=dict)
    """How often this node refused invalid input, by kind."""
    slow_steps: Callable[[], int] = int
    dns_counts: Callable[[], Mapping[str, int]] = dict
    usages: HostUsageCache
    usage_history: UsageHistory
    plain_http: PlainHttp = "anywhere"
    """From where this node accepts plain HTTP."""
    has_own_certificate: bool = False
    """Whether the API shows the operator's certificate, and not one of the cluster's CA."""
    lookups: Lookups
    join_secrets: JoinSecrets
    lost: Callable[[], Collection[NodeId]] = frozenset
    """The members whose hosts do not answer."""
    logs: MergedLogs
    images: LocalImages
    comparer: SecretComparer
    volumes: VolumeInventory
    repositories: Repositories
    catalogs: Catalogs
    cluster_secrets: ClusterSecrets
    alerts: AlertSender
    clouds: CloudMachines
    orchestrator: Orchestrator
    backups: StateBackups
    restored: RestoredHosts
    wheels: WheelStore
    balancers: BalancerCounters
    bundle: Callable[[], Awaitable[bytes]]
    """Returns a debug bundle: node.capabilities.monitoring.bundles."""
    rejoin: Callable[[str | None, Sequence[Endpoint]], Awaitable[None]] | None = None
    """Lets root make this host rejoin when it is locked out of the cluster: node.membership.readmission."""


@dataclass(frozen=True, slots=True)
class Call:
    """The context of one API request: everything that its response depends on."""

    state: State
    now: int
    caller: Caller
    scope: int | None
    """The environment of the call; None for an administrator outside of all environments."""
    role: Any
    """A node.api.definitions.definition.Role."""
    urls: Urls
    index: Index
    node: NodeContext
    ticket: Mapping[str, Any] | None = None
    """The claims of the ticket that opened a websocket; then the caller is anonymous."""
    again: Callable[[], "Call"] | None = None
    """For websockets: returns the same call at the current time, or raises ApiError without the rights."""
    log_index: int = 0
    """The last entry of the Raft log that `state` includes."""
    query: Mapping[str, str] = field(default_factory=dict)
    client: str = ""
    is_forwarded: bool = False
    """Whether a proxy says that it stands between the client and this node."""
    is_viewed: bool = False
    """Whether an administrator views things as another role."""
    fetched: Sequence[Any] = ()
    """The rows of the requested type, if they come from outside the state."""

    @property
    def consensus(self) -> ConsensusView:
        return self.node.replica.consensus

    @property
    def members(self) -> Mapping[NodeId, MemberView]:
        return self.node.replica.members

    @property
    def rng(self) -> Random:
        return self.node.rng

    @property
    def keys(self) -> SigningKeys:
        return self.node.keys

    def owns(self, environment_id: int | None) -> bool:
        """Whether the caller may see rows of this environment (None: of no environment)."""
        if self.scope is None:
            return self.caller.kind == "admin"
        return environment_id == self.scope

    def shows(self, removed: int | None) -> bool:
        """Whether a row that was removed at this time is still listed."""
        return removed is None or self.now - removed < SHOW_REMOVED_MS

    def new_uuid(self) -> str:
        return str(uuid.UUID(int=self.rng.getrandbits(128), version=4))
