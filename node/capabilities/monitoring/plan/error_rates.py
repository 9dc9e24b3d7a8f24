"""Detects services whose responses through this host's load balancers are mostly 5xx, from HAProxy's counters. Pure.

Errors must be many and must last, so that a stranger's few requests or one burst raise no alarm. An alarm ends at lower
thresholds than those that raise it, so that it does not flap.
"""

from collections import Counter, deque
from collections.abc import Mapping

from node.capabilities.balancers.plan.status import BackendCounts

WINDOW_POLLS = 8
"""The number of latest polls that are judged: 40 seconds."""
MIN_ERRORS = 10
"""Fewest 5xx responses in the window that raise an alarm."""
MIN_POLLS_WITH_ERRORS = 4
"""Fewest polls in the window that must have found new errors."""


class ErrorRates:
    """A sliding window over the requests and 5xx responses of each service."""

    def __init__(self) -> None:
        self._last: Mapping[str, BackendCounts] = {}
        self._window: deque[tuple[Counter[int], Counter[int]]] = deque(maxlen=WINDOW_POLLS)
        """The new requests and the new errors that each poll has found, by service id."""
        self._failing: set[int] = set()

    def update(self, backends: Mapping[str, BackendCounts]) -> list[int]:
        """Add one poll's counters, which have a stable key for each backend, and return the failing services' ids."""
        requests, errors = Counter[int](), Counter[int]()
        for key, now in backends.items():
            before = self._last.get(key, now)
            was_reloaded = now.requests < before.requests or now.errors < before.errors
            requests[now.service_id] += now.requests - (0 if was_reloaded else before.requests)
            errors[now.service_id] += now.errors - (0 if was_reloaded else before.errors)
        self._last = backends
        self._window.append((requests, errors))
        self._failing = set(filter(self._is_failing, self._failing.union(+errors)))
        return sorted(self._failing)

    def _is_failing(self, service_id: int) -> bool:
        requests = sum(each[service_id] for each, _ in self._window)
        errors = [each[service_id] for _, each in self._window if each[service_id]]
        if service_id in self._failing:
            return sum(errors) > requests / 4
        return sum(errors) > requests / 2 and sum(errors) >= MIN_ERRORS and len(errors) >= MIN_POLLS_WITH_ERRORS
