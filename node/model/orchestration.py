"""Which orchestrator an environment has chosen, and how it stands on each host."""

from typing import Literal

import msgspec

Orchestration = Literal["cattle", "kubernetes", "swarm"]
"""`cattle` is Rancher's name for Corral's own scheduler alone; it also runs beside the other two."""
MAX_STATUS_MESSAGE = 1000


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
