"""Parts: the daemon's components, each with optional hooks (a loop, wake-ups, RPC handlers, alarms), and their runner.

node.assembly makes the list of parts.  The model is the list of hooks in Nomad's allocation runner: a part has only the
hooks that it needs, and parts start in list order.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from functools import partial

import trio

from node.peers.rpc import RpcHandler
from node.plan.host.problems import Problem
from node.plan.host.waking import Topic
from node.runtime.supervisor import Supervisor
from protocol.messages import Kind


@dataclass(frozen=True, slots=True)
class Part:
    """One loop or service of the daemon."""

    name: str
    """The name used in logs and alarms."""
    run: Callable[..., Awaitable[None]] | None = None
    """The part's main task, which takes a `task_status`. The next part starts once this one has called `started`.

    If `is_supervised`, the task is restarted after an error.
    """
    _: KW_ONLY
    wakes_on: tuple[Topic, ...] = ()
    wake: Callable[[], None] | None = None
    """Called after a change that `wakes_on` names, also before `run`; it must not block."""
    handlers: Mapping[Kind, RpcHandler] = field(default_factory=dict)
    """Answer the requests of other nodes, by the kind of their frames."""
    alarms: Callable[[], Sequence[str]] = tuple
    """Returns the current warnings for operators, with advice.  Every host lists each of them as a problem."""
    problem: Callable[[], Problem | None] = lambda: None
    """Returns a problem of this host for gossip to announce to the other hosts, or None."""
    why_not_halted: Callable[[], str | None] = lambda: None
    """Asked on a fenced host. Returns why workloads of this part may still run, or None once they are halted."""
    is_base: bool = False
    """Whether the part keeps this node in touch with other nodes. Such parts start first and end last."""
    is_supervised: bool = True
    """Whether `run` is restarted after an unexpected error. If False, the error ends the daemon.

    Use False for a part that such an error may leave in an inconsistent state.
    """


class Parts:
    """The ordered parts of one node."""

    def __init__(self, parts: Sequence[Part], supervisor: Supervisor) -> None:
        """Raise ValueError if two parts have one name or answer one kind of frame, or if a part cannot be woken."""
        self.all, self._supervisor = tuple(parts), supervisor
        self.handlers: Mapping[int, RpcHandler] = {kind: each for part in parts for kind, each in part.handlers.items()}
        self._wakes = [(frozenset(part.wakes_on), part.wake) for part in parts if part.wake is not None]
        if len({part.name for part in parts}) < len(parts):
            raise ValueError("two parts have the same name")
        if len(self.handlers) < sum(len(part.handlers) for part in parts):
            raise ValueError("two parts answer the same kind of frame")
        if half := [part.name for part in parts if bool(part.wakes_on) != (part.wake is not None)]:
            raise ValueError(f"`wakes_on` and `wake` need each other: {', '.join(half)}")

    async def start(self, nursery: trio.Nursery, *, base: bool) -> None:
        """Start, in list order, the parts whose `is_base` equals `base`."""
        for part in self.all:
            if part.run is not None and part.is_base == base:
                run = partial(self._supervisor.run, part.name, part.run) if part.is_supervised else part.run
                await nursery.start(run, name=part.name)  # The watchdog names slow steps by their task.

    def wake(self, *topics: Topic) -> None:
        """Wake the parts that wait for one of these topics."""
        for wakes_on, wake in self._wakes:
            if not wakes_on.isdisjoint(topics):
                wake()

    def alarms(self) -> tuple[str, ...]:
        """Return the alarms of all parts, and those about parts that fail."""
        return (*(alarm for part in self.all for alarm in part.alarms()), *self._supervisor.alarms)

    def why_not_halted(self) -> str:
        """Return why workloads may still run on this fenced host; empty once all parts have halted theirs."""
        return "; ".join(filter(None, (part.why_not_halted() for part in self.all)))

    def problem(self) -> Problem | None:
        """Return the problem of the first part that has one."""
        return next(filter(None, (part.problem() for part in self.all)), None)
