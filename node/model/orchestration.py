"""An environment's orchestrator (Cattle, Kubernetes or Swarm), and its status on each host."""

from typing import Literal

import msgspec

from protocol.ids import NodeId

Orchestration = Literal["cattle", "kubernetes", "swarm"]
"""An environment's orchestrator.

`cattle`, Rancher's term, means only Corral's own scheduler, which runs in any case.
"""
MAX_STATUS_MESSAGE = 1000
MAX_LEFT_PODS = 10


class LeftPod(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A pod that is still on a drained host."""

    name: str
    """With its namespace."""
    progress: Literal["moving", "waiting", "staying"]
    """Whether the pod is leaving the host (`moving`), cannot leave yet (`waiting`), or is not evicted (`staying`)."""
    why: str = ""


class OrchestratorStatus(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """What a host reports about its part in Kubernetes or Swarm."""

    phase: Literal["starting", "ready", "problem"]
    """`starting` ends by itself; `problem` needs a person."""
    message: str = ""
    """What the host waits for, or what is wrong and what to try.

    It contains no times or counts, since each change of the text costs a Raft log entry.
    """
    is_control: bool = False
    """Whether it holds the orchestrator's data: as a manager of Swarm, or as a member of etcd."""
    serves_api: bool = False
    """Whether it can connect clients to the orchestrator's API."""
    left_pods: tuple[LeftPod, ...] | None = None
    """A sample of the pods on a drained host, first those that must still leave; None if not checked yet."""
    swarm_node: str = ""
    """The host's node id in Docker Swarm."""
    swarm_epoch: int = 0
    """The `SwarmRecord.epoch` that the host has acted on."""
    pod_data: tuple[str, ...] = ()
    """Descriptions of the Kubernetes data that only this host has, such as `volume claim shop/db`; a sample."""


class SwarmRecord(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The one swarm of an environment."""

    epoch: int
    """Counts the times that a founder was named: at first, and in each recovery."""
    founder: NodeId
    """The node chosen to create the swarm, or to re-create it after its managers lost their quorum."""
    id: str = ""
    """Docker's id of the swarm.  Empty until the founder has created it; until then no host joins or uses it."""
    is_formed: bool = False
    """Whether the current founder has finished creating or recovering the swarm."""
