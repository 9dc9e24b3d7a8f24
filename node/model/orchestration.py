"""An environment's orchestrator (Cattle, Kubernetes or Swarm), and its status on each host."""

from typing import Literal

import msgspec

from protocol.ids import NodeId

Orchestration = Literal["cattle", "kubernetes", "swarm"]
"""`cattle` is Rancher's name for Corral's own scheduler alone; it also runs beside the other two."""
MAX_STATUS_MESSAGE = 1000
MAX_LEFT_PODS = 10


class LeftPod(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A pod that is still on a drained host."""

    name: str
    """With its namespace."""
    progress: Literal["moving", "waiting", "staying"]
    why: str = ""


class OrchestratorStatus(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """What a host reports about its part in Kubernetes or Swarm."""

    phase: Literal["starting", "ready", "problem"]
    """`starting` ends by itself; `problem` needs a person."""
    message: str = ""
    """What it waits for, or what is wrong and what to try; without times or counts, since each change is a command."""
    is_control: bool = False
    """Whether it holds the orchestrator's data: as a manager of Swarm, or as a member of etcd."""
    serves_api: bool = False
    """Whether it can connect clients to the orchestrator's API."""
    left_pods: tuple[LeftPod, ...] | None = None
    """A sample of the pods on a drained host, first those that must still leave; None if not checked yet."""
    swarm_node: str = ""
    """Docker's id of it in the environment's swarm."""
    swarm_epoch: int = 0
    """The epoch of the SwarmRecord that it follows."""


class SwarmRecord(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The one swarm of an environment."""

    epoch: int
    """Counts the times that a founder was named: at first, and in each recovery."""
    founder: NodeId
    id: str = ""
    """Docker's id of the swarm.  Empty until the founder has created it; until then no host joins or uses it."""
    is_formed: bool = False
    """Whether the founder of this epoch has done its work."""
