"""`Call`, the per-request context that API resource definitions receive: caller, environment, state and URLs.

A row is one record of the replicated cluster state.  An environment (`project` in URLs) is an isolated set of hosts and
stacks.  A ticket is a signed token that lets its bearer open a websocket.
"""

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
from node.auth.access import Caller, confinement_of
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
from node.capabilities.self_upgrade.archive_store import UpgradeStore
from node.capabilities.state_backups.part import StateBackups
from node.capabilities.state_backups.restored import RestoredHosts
from node.capabilities.volumes.backups.repositories import Repositories
from node.capabilities.volumes.inventory import VolumeInventory
from node.commands import SealedRing
from node.config import PlainHttp
from node.http.server.errors import ApiError
from node.model import (
    AuditEntry,
    Confinement,
    Container,
    State,
)
from node.network.names.lookups import Lookups
from node.ports import Offload
from node.replica_ports import ConsensusView, MemberView, Replica
from node.state.confinement import needs_privileges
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
        """Return the URL of the list of a resource type, given its plural name, such as `services`."""
        return f"{self.root}/{plural.lower()}"


class NodeContext(msgspec.Struct, frozen=True, kw_only=True):
    """The components of this node that the API uses.  Values that few responses need are given as functions."""

    replica: Replica
    now_ms: Callable[[], int]
    rng: Random
    access: Access
    """Handles logins, password hashing and the encryption of secrets."""
    keys: SigningKeys
    """The keys that sign tickets."""
    seal_keys: Callable[..., SealedRing]
    """Takes a host and `is_worker`, and returns the shared keys that the host needs in that role."""
    join_info: Callable[[], bytes]
    """Returns the body of `GET /v1/join`."""
    operations: NodeOperations
    """Runs the actions on this node itself, such as diagnostics or leaving the cluster."""
    linearizable_read: Callable[[float], Awaitable[None]]
    """Waits until this node has all committed changes; raises Unavailable after the given number of seconds."""
    audit: Callable[[AuditEntry], None] = lambda entry: None
    """Queues an entry for the audit log."""
    offload: Offload = trio.to_thread.run_sync
    """Runs a blocking function in a worker thread."""
    problems: ProblemList
    """Computes the cluster's current problems, such as failing services and hosts that are down."""
    refusals: Mapping[str, int] = msgspec.field(default_factory=dict)
    """How often this node refused invalid input, by kind."""
    slow_steps: Callable[[], int] = int
    """Returns how often a task has blocked the event loop for too long."""
    dns_counts: Callable[[], Mapping[str, int]] = dict
    """Returns the query counters of this host's DNS server, by outcome."""
    usages: HostUsageCache
    """Fetches and caches the current load of hosts."""
    usage_history: UsageHistory
    plain_http: PlainHttp = "anywhere"
    """From where this node accepts plain HTTP."""
    has_own_certificate: bool = False
    """Whether the API shows the operator's certificate, and not one of the cluster's CA."""
    lookups: Lookups
    """Runs DNS lookups on behalf of containers."""
    join_secrets: JoinSecrets
    """Caches the decrypted secrets of join tokens."""
    lost: Callable[[], Collection[NodeId]] = frozenset
    """Returns the ids of the nodes whose hosts do not answer."""
    logs: MergedLogs
    worker_metrics: Callable[[NodeId, int | None], Awaitable[bytes]]
    """Returns a worker's metrics, for the key of an environment or for an administrator."""
    is_port_closed: Callable[[Container, int], Awaitable[bool | None]]
    """Returns whether a container refuses connections to a port; None if its host does not answer."""
    images: LocalImages
    comparer: SecretComparer
    """Compares stored secrets with given values."""
    volumes: VolumeInventory
    repositories: Repositories
    """Queries the restic repositories that hold volume backups."""
    catalogs: Catalogs
    cluster_secrets: ClusterSecrets
    alerts: AlertSender
    clouds: CloudMachines
    orchestrator: Orchestrator
    """Kubernetes or Swarm on this host, if its environment uses one."""
    backups: StateBackups
    restored: RestoredHosts
    """Contacts the other hosts after the cluster was restored from a backup."""
    archives: UpgradeStore
    """Stores the archives for an upgrade of Corral."""
    balancers: BalancerCounters
    """Collects the counters of load balancers from the hosts."""
    bundle: Callable[[], Awaitable[bytes]]
    """Returns a debug bundle: node.capabilities.monitoring.bundles."""
    rejoin: Callable[[str | None, Sequence[Endpoint]], Awaitable[None]] | None = None
    """Requests a new certificate for this host when it is locked out of the cluster; only root may use it.

    The first argument is the CA certificate to trust, in PEM; with None, this host signs with its own copy of the CA
    key.  The second lists the peers to ask.  See node.membership.readmission.
    """


@dataclass(frozen=True, slots=True)
class Call:
    """The context of one API request: everything that its response depends on."""

    state: State
    now: int
    """The time of the request, in epoch milliseconds."""
    caller: Caller
    scope: int | None
    """The id of the environment that the request is limited to; None outside of all environments."""
    role: Any
    """The caller's role, such as `admin` or `readonly`: a node.api.definitions.definition.Role."""
    urls: Urls
    index: Index
    """Cached lookup tables over `state`, such as the containers of each service."""
    node: NodeContext
    ticket: Mapping[str, Any] | None = None
    """The claims of the ticket that opened a websocket; then the caller is anonymous."""
    again: Callable[[], Call] | None = None
    """For websockets: builds a fresh `Call` with the current state; raises ApiError if the caller lost access."""
    log_index: int = 0
    """The last entry of the Raft log that `state` includes."""
    query: Mapping[str, str] = field(default_factory=dict)
    client: str = ""
    """The client's IP address, or that of the worker which has passed it on: `Request.proven_client`."""
    is_forwarded: bool = False
    """Whether a proxy says that it stands between the client and this node."""
    is_viewed: bool = False
    """Whether an administrator has chosen `role` with the query parameter `_role`."""
    fetched: Sequence[Any] = ()
    """The rows that the requested type's `Definition.fetch` has loaded; only for types that the state does not hold."""

    @property
    def consensus(self) -> ConsensusView:
        """This node's view of its Raft group."""
        return self.node.replica.consensus

    @property
    def members(self) -> Mapping[NodeId, MemberView]:
        """What the gossip protocol knows about each node."""
        return self.node.replica.members

    @property
    def rng(self) -> Random:
        return self.node.rng

    @property
    def keys(self) -> SigningKeys:
        return self.node.keys

    @property
    def confinement(self) -> Confinement | None:
        """The caller's limits in `scope`; None if it may have privileges on hosts."""
        return confinement_of(self.caller, self.state, self.scope)

    def require_host_privileges(self, environment_id: int, what: str, field: str) -> None:
        """Raise 403 for `field` if the caller is confined in an environment; the message begins with `what`."""
        if (confinement := confinement_of(self.caller, self.state, environment_id)) is not None:
            raise ApiError("Forbidden", needs_privileges(what, confinement), field=field)

    def owns(self, environment_id: int | None) -> bool:
        """Whether the caller may see rows of this environment (None: of no environment).

        A request with a `scope` sees only that environment, even if the caller is an administrator.  Without a scope,
        administrators see all rows, and other callers none.
        """
        if self.scope is None:
            return self.caller.kind == "admin"
        return environment_id == self.scope

    def shows(self, removed: int | None) -> bool:
        """Return whether to list a row with the removal time `removed` (epoch ms; None if it is not removed)."""
        return removed is None or self.now - removed < SHOW_REMOVED_MS

    def new_uuid(self) -> str:
        return str(uuid.UUID(int=self.rng.getrandbits(128), version=4))
