"""Commands for hosts: the leader admits them, they report about themselves, clients change them."""

from typing import Literal

from node.commands.command import Command
from node.model import EngineProblem, HostFacts, OrchestratorStatus
from node.model.hosts import HostAlarm
from protocol.ids import NodeId


class AdmitHost(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add a host.  If the node is known, its row is updated; `apply` chooses the lowest free subnet."""

    BY = "leader"

    uuid: str
    environment_id: int
    node: NodeId
    name: str
    address: str
    peer_port: int
    api_port: int
    overlay_port: int
    overlay_key: bytes
    seal_key: bytes
    labels: dict[str, str] = {}
    facts: HostFacts = HostFacts()
    feature_level: int = 1
    """The feature level of its release; refused if the cluster uses a higher one."""
    counted_token: int | None = None
    """Id of the join token of which a new host consumes one use; refused if none is left."""
    ca_step: int = 0
    """`Cluster.ca_step` when its certificate was signed."""


class ReportHost(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host reports changes of its address, ports, facts, Docker or tunnel; None leaves a field as it is."""

    BY = "host"

    node: NodeId
    address: str | None = None
    peer_port: int | None = None
    api_port: int | None = None
    overlay_port: int | None = None
    facts: HostFacts | None = None
    engine_trouble: EngineProblem | None = None
    disk_is_full: bool | None = None
    is_tunnel_down: bool | None = None


class ReportOrchestrator(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report the status of Kubernetes or Swarm on a host; None if it runs neither."""

    BY = "host"

    node: NodeId
    status: OrchestratorStatus | None = None


class ReportAlarms(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host reports all its alarms."""

    BY = "host"

    node: NodeId
    alarms: tuple[HostAlarm, ...] = ()


class NoteOnsets(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace the start times of current problems (`Cluster.onsets`); a problem already listed keeps its time."""

    BY = "leader"

    onsets: dict[str, int] = {}


class ClaimHost(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record a start of a host's node; refused if it is from a copy of the data folder."""

    BY = "leader"

    node: NodeId
    start: str
    place: str
    known: tuple[str, ...] = ()


class UpdateHost(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change a host's name, description or labels; None leaves a field as it is."""

    BY = "people"
    CHANGES = "hosts"

    id: int
    name: str | None = None
    description: str | None = None
    labels: dict[str, str] | None = None


class SetHostState(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Activate or deactivate a host; an inactive one gets no new containers."""

    BY = "people"

    id: int
    state: Literal["active", "inactive"]


class DrainHost(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Deactivate a host and move its containers to other hosts; on a drained host only the deadline changes."""

    BY = "people"

    id: int
    deadline_ms: int | None = None
    """Time from now after which the remaining containers are stopped; None keeps the current deadline, if any."""


class StopDrainedHost(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Planner: the deadline of a drain has passed, so the host stops what it still runs until it is activated."""

    BY = "leader"

    id: int
    why: str


class RemoveHost(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Remove a host and the rows of its containers; services place new ones elsewhere."""

    BY = "people"

    id: int
    lose_data: bool = False
    """Whether to remove the host even if it holds data."""
    machine: Literal["", "destroy", "keep"] = ""
    """What becomes of its machine at a cloud provider; empty: that stays, and is reported."""


class ForgetVolume(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record that a user removed a host's volume or abandoned a folder, so it no longer affects placement."""

    BY = "people"

    host_id: int
    name: str


class MarkHostDown(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Mark a host as down, after gossip has considered it dead for long enough."""

    BY = "leader"

    id: int
    why: str


class MarkHostUp(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Mark a host as reachable again."""

    BY = "leader"

    id: int
    why: str
