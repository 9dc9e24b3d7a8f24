"""This node's list of problems: worked out when someone asks, with pauses, and shared by all who ask."""

from collections.abc import Callable, Collection, Iterator, Sequence

import trio

from node.api.http_server.turns import finish
from node.model import State
from node.plan.problems import find_problems
from node.plan.problems.problem import LocalView, Problem
from node.ports import Replica
from protocol.ids import NodeId

KEPT_MS = 10_000
"""How long the list holds while nothing changes: some problems begin and end by the clock."""


class ProblemList:
    """The problems of the whole cluster; `Problem.concerns` says who may see one."""

    def __init__(self, replica: Replica, now_ms: Callable[[], int], lost: Callable[[], Collection[NodeId]]) -> None:
        self._replica, self._now_ms, self._lost = replica, now_ms, lost
        self._turn = trio.Lock()
        self._made_of: tuple[State, LocalView, int] | None = None
        self.latest: Sequence[Problem] = ()
        """What `current` has returned last."""

    async def current(self) -> Sequence[Problem]:
        """Return the problems, the worst first, each followed by those that it causes."""
        async with self._turn:
            state, view, now = self._replica.state, self._view(), self._now_ms()
            old = self._made_of
            if old is None or old[0] is not state or old[1] != view or not 0 <= now - old[2] < KEPT_MS:
                await finish(self._work_out(state, view, now))
            return self.latest

    def _work_out(self, state: State, view: LocalView, now: int) -> Iterator[None]:
        self.latest = yield from find_problems(state, view, now)
        self._made_of = state, view, now

    def _view(self) -> LocalView:
        group = self._replica.consensus
        return LocalView(
            node=group.node,
            voters=group.voters,
            members=dict(self._replica.members),
            stale_since=group.stale_since,
            lost=frozenset(self._lost()),
        )
