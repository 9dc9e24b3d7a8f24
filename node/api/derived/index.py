"""Indexes for one state, each computed at most once.

Slow computations pause for other tasks (node.runtime.checkpoints); requests that need the same index share the work.
"""

from collections import defaultdict
from collections.abc import Callable, Generator, Hashable, Iterator, Mapping, Sequence
from functools import cached_property
from operator import attrgetter
from typing import Any

from node.model import TABLES, Confinement, Container, Service, State, Table
from node.state.confinement import why_read_only
from node.state.protection import Protection, ProtectionCache

type Work[T] = Callable[..., Generator[None, None, T]]
"""A generator function that computes a result from an index, and yields wherever other tasks may run."""


class _TableIndex:
    """Lookups in one table.  States share a table until one of its rows changes."""

    def __init__(self, rows: Mapping[int, Any]) -> None:
        self.rows = rows
        self._groups: dict[str, dict[int, list[Any]]] = {}

    @cached_property
    def ordered(self) -> Sequence[Any]:
        numbers = sorted(self.rows)
        # Rows are mostly in the order of their ids already, and looking each one up takes much longer.
        return list(self.rows.values()) if numbers == list(self.rows) else [self.rows[each] for each in numbers]

    def grouped(self, field: str) -> Mapping[Any, Sequence[Any]]:
        """Return the rows by the id in one of their fields, each group ordered by id."""
        if field not in self._groups:
            groups = defaultdict[Any, list[Any]](list)
            for number, row in zip(map(attrgetter(field), self.ordered), self.ordered, strict=True):
                groups[number].append(row)
            groups.pop(None, None)
            self._groups[field] = dict(groups)
        return self._groups[field]


class Index:
    """Cached lookups in one immutable version of the cluster state; each new version needs a new Index."""

    def __init__(self, state: State, other: Index | None = None) -> None:
        """Index `state`, reusing the lookups of `other` for the tables that both states share."""
        self.state = state
        self.version = object()
        """Stands for `state` in the keys of `serialized`, without keeping it in memory."""
        self.serialized: dict[Hashable, bytes] = {} if other is None else other.serialized
        """The cache of node.api.resources.caching.  Each index takes it over empty, so that one bound covers all."""
        self.serialized.clear()
        self._tables: dict[Table, _TableIndex] = {} if other is None else dict(other._tables)
        for table in TABLES:
            rows = getattr(state, table)
            if table not in self._tables or self._tables[table].rows is not rows:
                self._tables[table] = _TableIndex(rows)
        self._protections: dict[Confinement, Protection] = {}
        self._watch: ProtectionCache = ProtectionCache() if other is None else other._watch
        self._running: dict[tuple[Any, ...], Generator[None, None, Any]] = {}
        self._found: dict[tuple[Any, ...], Any] = {}

    def rows(self, table: Table) -> Sequence[Any]:
        """Return all rows of a table, ordered by id."""
        return self._tables[table].ordered

    def owned(self, table: Table, environment_id: int) -> Sequence[Any]:
        """Return an environment's rows of a table, ordered by id."""
        return self._tables[table].grouped("environment_id").get(environment_id, ())

    def precompute(self, work: Work[Any], *of: Any) -> Iterator[None]:
        """Compute `work(index, *of)` step by step, and cache the result for `found`.

        This is a generator: it yields None wherever `work` does, so that the caller can let other tasks run.  `of`
        holds further arguments for `work`, such as a host id, and is part of the cache key.
        """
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

    def found[T](self, work: Work[T], *of: Any) -> T:
        """Return the result of `work(index, *of)`, from the cache if possible.

        If `precompute` has not finished that result, the rest is computed now, without letting other tasks run.
        """
        for _ in self.precompute(work, *of):
            pass
        result: T = self._found[work, *of]
        return result

    def results(self) -> list[Any]:
        """Return all cached results."""
        return list(self._found.values())

    @cached_property
    def protection(self) -> Protection:
        """The rows that members with the role `restricted` may not change, because these rows can influence a host."""
        return self._watch.protection_in(self.state)

    def why_confined(self, confinement: Confinement, row: object) -> str | None:
        """Return why a requester with this confinement may only read `row`, or None."""
        if confinement not in self._protections:
            self._protections[confinement] = self._watch.protection_for(confinement, self.state)
        return why_read_only(self.state, self._protections[confinement], confinement, row)

    @property
    def containers_of_service(self) -> Mapping[int, Sequence[Container]]:
        return self._tables["containers"].grouped("service_id")

    @property
    def containers_of_unit(self) -> Mapping[str, Sequence[Container]]:
        return self._tables["containers"].grouped("deployment_unit")

    @property
    def containers_of_host(self) -> Mapping[int, Sequence[Container]]:
        return self._tables["containers"].grouped("host_id")

    @property
    def services_of_stack(self) -> Mapping[int, Sequence[Service]]:
        return self._tables["services"].grouped("stack_id")
