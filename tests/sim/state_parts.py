"""What the scene of the state consists of: a host with its engine, its replica and its agent."""

from collections.abc import Callable
from hashlib import sha256

import msgspec

from node.commands import AdmitHost
from node.engine.memory import PRIVATE_REGISTRY, MemoryEngine
from node.model import DEFAULT_ENVIRONMENT_ID, HostFacts, State
from node.plan.host.agent_steps import AgentMemory, AnyAction
from node.plan.leader.rounds import Planner
from node.ports import EngineContainer
from node.state.indexes import Indexes
from node.state.traffic.balancers import DEFAULT_BALANCER_IMAGE
from protocol.seal import new_private_key, public_of
from tests.fakes.states import admit, node_id

IMAGE = "web:1"
PRIVATE_IMAGE = f"{PRIVATE_REGISTRY}/app:1"
"""One that nobody gets without a password."""


def seal_private(number: int) -> bytes:
    """The key to which things are sealed for host `h<number>`."""
    return new_private_key(sha256(f"host {number}".encode()).digest())


def admission(number: int, environment_id: int = DEFAULT_ENVIRONMENT_ID) -> AdmitHost:
    """What admits host `h<number>`."""
    overlay_key = sha256(f"overlay {number}".encode()).digest()
    return msgspec.structs.replace(
        admit(number, environment_id),
        seal_key=public_of(seal_private(number)),
        overlay_key=overlay_key,
        facts=HostFacts(cpus=2, memory_bytes=4 * 2**30),
    )


class Seat:
    """One host."""

    def __init__(self, number: int, now: Callable[[], int], skew_ms: int) -> None:
        self.number = number + 1
        self.name = f"h{self.number}"
        self.node = node_id(self.number)
        self.engine = MemoryEngine(now, images=(), pullable={IMAGE, DEFAULT_BALANCER_IMAGE})
        self.seal_private = seal_private(self.number)
        self.skew_ms = skew_ms
        self.is_dead = False
        self.memory = AgentMemory()
        self.busy: list[AnyAction] = []
        self.state: State | None = None
        self.applied = 0
        self.indexes = Indexes()
        self.planner = Planner()
        self.is_current = True
        self.current_from = 0
        """How many entries were committed when the daemon began."""

    def held(self) -> tuple[EngineContainer, ...]:
        return tuple(each.seen for each in self.engine._held.values())
