"""Cache of the cluster's problem list: computed on demand without blocking the event loop, shared by all callers."""

from collections.abc import Callable, Collection, Iterator, Sequence

import trio
from msgspec.structs import replace

from node.capabilities.monitoring.plan.problems import find_problems
from node.capabilities.monitoring.plan.problems.problem import LocalView, Problem
from node.model import State
from node.replica_ports import Replica
from node.runtime.checkpoints import finish
from protocol.errors import ProtocolError
from protocol.ids import NodeId
from protocol.pki import certificate_from_der
lazy from node.capabilities.domains.certificates import BadCertificate, describe

CACHE_TTL_MS = 10_000
"""How long the list is cached while its inputs are unchanged. It must expire, as some problems depend on the time."""


class ProblemList:
    """Computes and caches the problems of the whole cluster, such as failing services and hosts that are down.

    `lost` returns the nodes whose machines do not answer at all. `view` returns this node's other observations that are
    not in the replicated state. The list is not filtered by permission: use `Problem.concerns` for that.
    """

    def __init__(
        self,
        replica: Replica,
        now_ms: Callable[[], int],
        lost: Callable[[], Collection[NodeId]],
        view: Callable[[], LocalView],
    ) -> None:
        self._replica, self._now_ms, self._lost, self._view = replica, now_ms, lost, view
        self._lock = trio.Lock()
        self._cached_inputs: tuple[State, LocalView, int] | None = None
        self._expiries: dict[str, int | None] = {}
        """Expiry time of each uploaded certificate, by its PEM."""
        self.latest: Sequence[Problem] = ()
        """What `with_notices` has returned last."""

    def local_view(self) -> LocalView:
        """Return this node's observations from `view`, combined with the nodes from `lost`."""
        return replace(self._view(), lost=frozenset(self._lost()))

    async def current(self) -> Sequence[Problem]:
        """Return the problems, the worst first, each followed by those that it causes."""
        return [each for each in await self.with_notices() if each.severity != "notice"]

    async def with_notices(self) -> Sequence[Problem]:
        """Return the problems of `current`, followed by the notices, which alerts and metrics leave out."""
        async with self._lock:
            state, view, now = self._replica.state, self.local_view(), self._now_ms()
            old = self._cached_inputs
            if old is None or old[0] is not state or old[1] != view or not 0 <= now - old[2] < CACHE_TTL_MS:
                await finish(self._compute(state, view, now))
            return self.latest

    def _compute(self, state: State, view: LocalView, now: int) -> Iterator[None]:
        rows = [row for row in state.certificates.values() if row.removed is None]
        for row in rows:
            if row.cert not in self._expiries:
                self._expiries[row.cert] = _certificate_expiry(row.cert)
                yield
        self._expiries = {row.cert: self._expiries[row.cert] for row in rows}
        ends = {row.id: end for row in rows if (end := self._expiries[row.cert]) is not None}
        self.latest = yield from find_problems(
            state, replace(view, certificate_ends=ends, ca_ends=_ca_expiry(state)), now
        )
        self._cached_inputs = state, view, now


def _certificate_expiry(cert: str) -> int | None:
    try:
        return int(describe(cert).ends.timestamp() * 1000)
    except BadCertificate:
        return None  # The host that accepted it may run a release with other rules.


def _ca_expiry(state: State) -> int | None:
    try:
        return int(certificate_from_der(state.cluster.ca).not_valid_after_utc.timestamp() * 1000)
    except ProtocolError:
        return None
