"""The context of an API call for the definitions: caller, environment, state and URLs."""

import uuid
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import TYPE_CHECKING, Any, Protocol

import msgspec
import trio

from node.alerts.destination import Destination
from node.api.calls.access import Access
from node.api.derived.index import Index
from node.api.derived.logs import Frame, LogQuery
from node.api.derived.problems import ProblemList
from node.auth.access import Caller
from node.auth.ring import Signing
from node.backups.file import BackupHeader
from node.clouds.cloud import Cloud, CloudSettings
from node.commands import ReportCatalogRefresh
from node.config import PlainHttp
from node.model import (
    AlertReceiver,
    AuditEntry,
    CatalogCopy,
    CatalogSource,
    CloudMachine,
    Container,
    GitRemote,
    Host,
    JoinToken,
    SealedSecret,
    Secret,
    State,
    Wheel,
)
from node.model.local_images import HostImages
from node.peers.stream_messages import RemoveImage
from node.plan.host.balancer_status import BalancerStatus
from node.plan.host.lookup import Lookup
from node.plan.host.machine import SeenUsage
from node.plan.host.snapshots import VolumeSnapshot
from node.plan.host.usage_history import Period, UsageReading, UsageSample
from node.ports import ConsensusView, EngineVolume, MemberView, Offload, Replica
from protocol.ids import NodeId
from protocol.join import Endpoint

if TYPE_CHECKING:
    from node.catalog.template import OpenCatalog

SHOW_REMOVED_MS = 300_000
"""How long removed rows stay in lists (api.show.removed.for.seconds)."""


class Operations(Protocol):
    """Operations on this node, besides changes of the state."""

    async def doctor(self, host_id: int | None) -> Sequence[Mapping[str, Any]]:
        """Check a host and its paths to the others, or all hosts; return the findings as JSON objects."""

    async def transfer(self, host_id: int | None) -> None:
        """Transfer leadership to a host, or to any other; return when that is done.  Raises ApiError or Unavailable."""

    async def contact(self, addresses: Sequence[str]) -> None:
        """Look for other hosts at these addresses, also after a restart.  Raises ApiError or Unavailable."""

    async def recover(self, founder: str | None, give_up: Sequence[str]) -> Mapping[str, Any]:
        """Return the plan of a recovery; with its `founder`, carry it out.  Raises RefusedError or Unavailable."""

    async def leave(self, *, force: bool, lose_data: bool = False) -> None:
        """Start to leave the cluster.  Raises ApiError if that is not possible, RefusedError if data would be lost."""


class HostUsages(Protocol):
    """The load of hosts, which they report on request."""

    def latest(self, host_id: int) -> SeenUsage | None: ...

    async def refresh(self, hosts: Collection[Host]) -> None:
        """Ask hosts whose load is not known or too old; return soon, even if some do not answer."""


class RemembersUsage(Protocol):
    """What hosts and containers use, now and in the last day: node.host.usage_history."""

    async def measure(self) -> UsageReading: ...

    async def ask(self, hosts: Collection[Host], subject: str, period: Period) -> dict[int, list[UsageSample]]: ...


class CountsTraffic(Protocol):
    """The counters of load balancers, which their hosts report on request."""

    @property
    def own_status(self) -> Callable[[int], Awaitable[BalancerStatus]]: ...

    async def status_of(self, service_id: int, hosts: Collection[Host]) -> BalancerStatus:
        """Return soon, even if some hosts do not answer."""


class HostVolumes(Protocol):
    """The volumes on the disks of hosts, which they report on request."""

    def latest(self, host_id: int) -> Mapping[str, EngineVolume]: ...

    async def refresh(self, hosts: Collection[Host]) -> None:
        """Ask hosts; return soon, even if some do not answer."""

    async def remove(self, host: Host, name: str) -> None:
        """Raise EngineError if Docker refuses, Unavailable if the host does not answer."""


class AsksNames(Protocol):
    """Sends DNS questions as a container does."""

    async def ask(self, container: Container, query: bytes) -> Lookup:
        """Raise LookupFailed if the container's host cannot be asked."""


class ReachesImages(Protocol):
    """The local images of hosts: node.host.local_images."""

    async def ask(self, hosts: Collection[Host]) -> dict[int, HostImages]: ...

    async def request(self, host: Host, request: RemoveImage) -> None: ...


class ReadsLogs(Protocol):
    """Reads the logs of containers on any host."""

    async def read(self, query: LogQuery, give: Callable[[Sequence[Frame]], Awaitable[None]]) -> None:
        """Call `give` with the lines in the order of their time, and with what went wrong."""


class ComparesSecrets(Protocol):
    """Compares values with secrets, which only some hosts can open."""

    async def has_value(self, row: Secret, value: bytes) -> bool | None:
        """Return None if no host can tell now."""


class ReadsRepositories(Protocol):
    """Runs restic on a host that can open a repository's keys."""

    async def look(
        self, location: str, secret: SealedSecret | None, *, may_create: bool = False, volume: str = ""
    ) -> Sequence[VolumeSnapshot]:
        """Raise RefusedError if restic fails, Unavailable if no host answers."""


class KeepsCatalogs(Protocol):
    """The copies of catalogs, and git: node.host.catalogs.part."""

    async def open(self, source_name: str) -> "OpenCatalog":
        """Raise RefusedError if there is no such source, Unavailable if no host has a copy."""

    async def refresh(self, source_name: str) -> None:
        """Fetch a source now; the outcome is in its row."""

    async def check(self, row: CatalogSource) -> ReportCatalogRefresh: ...

    async def fetch(self, name: str, remote: GitRemote) -> CatalogCopy:
        """Raise RefusedError with git's reason."""


class AsksKeepers(Protocol):
    """Asks the keeper of Kubernetes or Swarm on any host: node.host.orchestrator."""

    async def ask(self, host: Host, payload: bytes) -> bytes: ...

    async def contents(self, environment_id: int) -> list[str]: ...


class CallsClouds(Protocol):
    """Cloud providers: node.host.machines.  Both methods raise CloudError."""

    def settings_of(self, row: CloudMachine) -> CloudSettings: ...

    async def ask(self, driver: str, settings: CloudSettings, question: Callable[[Cloud], Any]) -> Any: ...


class SealsForCluster(Protocol):
    """Secrets that every host can open: node.host.cluster_secrets."""

    async def seal(self, text: str, purpose: str) -> SealedSecret: ...

    def open(self, secret: SealedSecret, purpose: str) -> str: ...


class OpensJoinSecrets(Protocol):
    """The secrets of join tokens, which only some hosts can open."""

    def latest(self, token: JoinToken) -> str | None: ...

    def note(self, secret_hash: bytes, secret: str) -> None: ...

    async def refresh(self, tokens: Collection[JoinToken]) -> None:
        """Have the secrets opened that are not known yet; return soon, even if no host can."""


class KeepsWheels(Protocol):
    """Takes the wheel of an upgrade; both methods raise RefusedError."""

    async def add(self, digest: str, offset: int, part: bytes) -> None: ...

    async def complete(self, digest: str) -> Wheel: ...


class SendsAlerts(Protocol):
    """node.host.alerts; both methods raise DeliveryError."""

    async def check(self, to: Destination, scope: int, *, is_by_admin: bool) -> None: ...

    async def test(self, row: AlertReceiver) -> None: ...


class MakesBackups(Protocol):
    """Backups of the state: node.host.backups."""

    async def make(self, recipient: str, passphrase: str = "") -> tuple[BackupHeader, bytes]: ...

    async def record(self, place: str, size_bytes: int, problem: str) -> None: ...


class PlansResuming(Protocol):
    """Knows what the end of the pause after a restore will do: node.host.restored."""

    async def effects_of_resuming(self) -> Sequence[str]: ...


class Urls(msgspec.Struct, frozen=True):
    """The URLs for an answer, with the address and the scope that the client has used."""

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
    """All that the API uses of the node that answers; most answers need little, so facts are computed on demand."""

    replica: Replica
    now_ms: Callable[[], int]
    rng: Random
    access: Access
    keys: Signing
    """The keys that sign tickets."""
    join_info: Callable[[], bytes]
    """Returns the body of `GET /v1/join`."""
    operations: Operations | None = None
    linearizable_read: Callable[[float], Awaitable[None]] | None = None
    """Returns once a read here is linearizable, or raises Unavailable after so many seconds."""
    audit: Callable[[AuditEntry], None] = lambda entry: None
    offload: Offload = trio.to_thread.run_sync
    problems: ProblemList | None = None
    refusals: Mapping[str, int] = msgspec.field(default_factory=dict)
    """How often this node refused invalid input, by kind."""
    slow_steps: Callable[[], int] = int
    dns_counts: Callable[[], Mapping[str, int]] = dict
    usages: HostUsages | None = None
    usage_history: RemembersUsage | None = None
    plain_http: PlainHttp = "anywhere"
    """From where this node accepts plain HTTP."""
    has_own_certificate: bool = False
    """Whether the API shows the operator's certificate, and not one of the cluster's CA."""
    lookups: AsksNames | None = None
    join_secrets: OpensJoinSecrets | None = None
    lost: Callable[[], Collection[NodeId]] = frozenset
    """The members whose hosts do not answer."""
    logs: ReadsLogs | None = None
    images: ReachesImages | None = None
    comparer: ComparesSecrets | None = None
    volumes: HostVolumes | None = None
    repositories: ReadsRepositories | None = None
    catalogs: KeepsCatalogs | None = None
    cluster_secrets: SealsForCluster | None = None
    alerts: SendsAlerts | None = None
    clouds: CallsClouds | None = None
    orchestrator: AsksKeepers | None = None
    backups: MakesBackups | None = None
    restored: PlansResuming | None = None
    wheels: KeepsWheels | None = None
    balancers: CountsTraffic | None = None
    bundle: Callable[[], Awaitable[bytes]] | None = None
    """Returns a debug bundle: node.host.bundles."""
    rejoin: Callable[[str | None, Sequence[Endpoint]], Awaitable[None]] | None = None
    """Root's word on a host that is locked out: node.host.readmission."""


@dataclass(frozen=True, slots=True)
class Call:
    """Everything that an answer depends on."""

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
    """The rows of the type that is asked for, if they come from outside the state."""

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
    def keys(self) -> Signing:
        return self.node.keys

    def owns(self, environment_id: int | None) -> bool:
        """Whether the caller may see rows of this environment (None: of no environment)."""
        if self.scope is None:
            return self.caller.kind == "admin"
        return environment_id == self.scope

    def shows(self, removed: int | None) -> bool:
        """Whether a row that was removed at this time is still listed."""
        return removed is None or self.now - removed < SHOW_REMOVED_MS

    def draw_uuid(self) -> str:
        return str(uuid.UUID(int=self.rng.getrandbits(128), version=4))
