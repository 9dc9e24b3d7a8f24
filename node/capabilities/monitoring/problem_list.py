"""This node's list of problems: worked out when someone asks, with pauses, and shared by all who ask."""

from collections.abc import Callable, Collection, Iterator, Sequence

import trio
from msgspec.structs import replace

from node.capabilities.domains.certificates import BadCertificate, describe
from node.capabilities.monitoring.plan.problems import find_problems
from node.capabilities.monitoring.plan.problems.problem import LocalView, Problem
from node.model import State
from node.ports import Replica
from node.runtime.checkpoints import finish
from protocol.errors import ProtocolError
from protocol.ids import NodeId
from protocol.pki import certificate_from_der

KEPT_MS = 10_000
"""How long the list holds while nothing changes: some problems begin and end by the clock."""


class ProblemList:
    """The problems of the whole cluster; `Problem.concerns` says who may see one."""

    def __init__(
        self,
        replica: Replica,
        now_ms: Callable[[], int],
        lost: Callable[[], Collection[NodeId]],
        view: Callable[[], LocalView],
    ) -> None:
        self._replica, self._now_ms, self._lost, self._view = replica, now_ms, lost, view
        self._turn = trio.Lock()
        self._made_of: tuple[State, LocalView, int] | None = None
        self._ends: dict[str, int | None] = {}
        """Of the uploaded certificates, by their PEM."""
        self.latest: Sequence[Problem] = ()
        """What `current` has returned last."""

    def local_view(self) -> LocalView:
        return replace(self._view(), lost=frozenset(self._lost()))

    async def current(self) -> Sequence[Problem]:
        """Return the problems, the worst first, each followed by those that it causes."""
        async with self._turn:
            state, view, now = self._replica.state, self.local_view(), self._now_ms()
            old = self._made_of
            if old is None or old[0] is not state or old[1] != view or not 0 <= now - old[2] < KEPT_MS:
                await finish(self._work_out(state, view, now))
            return self.latest

    def _work_out(self, state: State, view: LocalView, now: int) -> Iterator[None]:
        rows = [row for row in state.certificates.values() if row.removed is None]
        for row in rows:
            if row.cert not in self._ends:
                self._ends[row.cert] = _certificate_ends(row.cert)
                yield
        self._ends = {row.cert: self._ends[row.cert] for row in rows}
        ends = {row.id: end for row in rows if (end := self._ends[row.cert]) is not None}
        self.latest = yield from find_problems(
            state, replace(view, certificate_ends=ends, ca_ends=_ca_ends(state)), now
        )
        self._made_of = state, view, now


def _certificate_ends(cert: str) -> int | None:
    try:
        return int(describe(cert).ends.timestamp() * 1000)
    except BadCertificate:
        return None  # The host that accepted it may run a release with other rules.


def _ca_ends(state: State) -> int | None:
    try:
        return int(certificate_from_der(state.cluster.ca).not_valid_after_utc.timestamp() * 1000)
    except ProtocolError:
        return None
