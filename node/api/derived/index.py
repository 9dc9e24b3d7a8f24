"""Indexes for one state, each computed at most once.

Slow computations pause for other tasks (node.api.http_server.turns); requests that need the same index share the work.
"""

from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, TypeVar

from node.model import Container, Service, State, Table

T = TypeVar("T")
Work = Callable[..., Generator[None, None, T]]
"""Computes something from an index's state, with pauses."""


class Index:
    """Lookups in one immutable state; keep it while that state is the newest."""

    def __init__(self, state: State) -> None:
        self.state = state
        self._sorted: dict[Table, list[Any]] = {}
        self._owned: dict[Table, dict[int, list[Any]]] = {}
        self._running: dict[tuple[Any, ...], Generator[None, None, Any]] = {}
        self._found: dict[tuple[Any, ...], Any] = {}

    def rows(self, table: Table) -> Sequence[Any]:
        """Return all rows of a table, ordered by id."""
        if table not in self._sorted:
            rows = getattr(self.state, table)
            self._sorted[table] = [rows[number] for number in sorted(rows)]
        return self._sorted[table]

    def owned(self, table: Table, environment_id: int) -> Sequence[Any]:
        """Return an environment's rows of a table, ordered by id."""
        if table not in self._owned:
            owned = self._owned[table] = {}
            for row in self.rows(table):
                owned.setdefault(row.environment_id, []).append(row)
        return self._owned[table].get(environment_id, ())

    def work_out(self, work: Work[Any], *of: Any) -> Iterator[None]:
        """Compute `work(index, *of)` with pauses, so that `found` can return it."""
        key = (work, *of)
        while key not in self._found:
            running = self._running.pop(key, None) or work(self, *of)
            try:
                next(running)
            except StopIteration as end:
                self._found[key] = end.value
                return
            self._running[key] = running
            yield None

    def found(self, work: Work[T], *of: Any) -> T:
        """Return the result of `work`; compute what is missing without pauses."""
        for _ in self.work_out(work, *of):
            pass
        result: T = self._found[work, *of]
        return result

    def results(self) -> list[Any]:
        """Return all that `work_out` has computed so far."""
        return list(self._found.values())

    @cached_property
    def containers_of_service(self) -> Mapping[int, Sequence[Container]]:
        found: dict[int, list[Container]] = {}
        for row in self.rows("containers"):
            if row.service_id is not None:
                found.setdefault(row.service_id, []).append(row)
        return found

    @cached_property
    def containers_of_host(self) -> Mapping[int, Sequence[Container]]:
        found: dict[int, list[Container]] = {}
        for row in self.rows("containers"):
            if row.host_id is not None:
                found.setdefault(row.host_id, []).append(row)
        return found

    @cached_property
    def services_of_stack(self) -> Mapping[int, Sequence[Service]]:
        found: dict[int, list[Service]] = {}
        for row in self.rows("services"):
            found.setdefault(row.stack_id, []).append(row)
        return found
