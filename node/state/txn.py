"""Copy-on-write transaction over the immutable cluster state, for a series of commands.

Each write is recorded until the end, so that a command that is refused or fails half way can be undone.

A *proposal* is a submission of commands to the Raft log. The results of recent proposals are kept, so that a retry is
not applied twice.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import cache
from math import inf
from operator import attrgetter
from typing import Any

import msgspec

from node.model import (
    TABLE_OF,
    AnyRow,
    AuditRow,
    Change,
    Cluster,
    Container,
    EndedSession,
    History,
    HistoryEvent,
    Host,
    Refused,
    RefusedError,
    Result,
    Row,
    Service,
    ServiceLink,
    Stack,
    State,
    Table,
    Volume,
)
from node.state.indexes import Indexes, NameIndex
from node.state.protection import GRAPH_TYPES, InfluenceGraph
from node.state.recent import RecentResults
from node.state.resources.allocations import Allocations
from node.state.resources.domain_claims import DomainClaims
from node.state.service_ports import ServicePorts
from node.state.traffic.selectors import SelectorIndex
from node.state.volumes.index import VolumeIndex
from protocol.ids import NodeId

MAX_WRITES = 10_000
"""Maximum number of rows that one change may write, since every daemon applies a change without pausing."""
TOO_MUCH = Refused(
    code="MaxLimitExceeded",
    message=f"this would change more than {MAX_WRITES} things at once and hold up the cluster: do it in parts, such as "
    "one stack or service after the other",
)
"""The refusal of a change that exceeds MAX_WRITES."""
MAX_TIME = 2**64 - 1
"""The latest time in epoch ms that the state can hold: the largest integer of MessagePack."""

RowWrite = tuple[Table, Any, Any]
"""One write, as (table, old row, new row). None means that the row did not exist, or was deleted."""
Savepoint = tuple[int, int]
"""An opaque position in a transaction, from `Txn.mark`."""


class Txn:
    """A transaction on a State. Reads include the writes made so far; `finish` returns the new state."""

    def __init__(self, state: State, at: int, indexes: Indexes | None = None) -> None:
        """Begin a transaction on `state`.

        `indexes`, if given, must match `state`; every write updates them in place.
        """
        self.at = at
        """When the leader accepted the current command, in epoch ms. Handlers use this as the current time."""
        self._base = state
        self._tables: dict[Table, dict[int, Any]] = {}
        self._next_ids: dict[str, int] | None = None
        self._feature_level = state.feature_level
        self._cluster: Cluster | None = None
        self._sealed: dict[NodeId, bytes] | None = None
        self._removed_nodes: dict[NodeId, int] | None = None
        self._settings: dict[str, str] | None = None
        self._ended: dict[str, EndedSession] | None = None
        self._recent: RecentResults | None = None
        self._forgotten = state.forgotten
        self._last_at = state.last_at
        self._indexes = indexes or Indexes()
        self._written: list[RowWrite] = []
        self._replaced: list[tuple[str, Any]] = []
        """Changed attributes that are not tables, each with its value before."""
        self._write_limit = inf
        self.faults: list[tuple[Any, Exception]] = []
        """(Command, exception) for each handler that raised an unexpected error."""
        self.admits = False
        """Whether the commands are not in the log yet, so that node.state.admission judges them."""

    def begin(self, at: int) -> None:
        """Start the next command, which the leader accepted at `at`."""
        self.at = at

    def deadline(self, duration_ms: int) -> int:
        """Return the time `duration_ms` after `at`, capped at MAX_TIME so that a snapshot can still encode it."""
        return min(self.at + duration_ms, MAX_TIME)

    def bound_writes(self, limit: float) -> None:
        """Allow at most `limit` further row writes; beyond that, `put` and `drop` raise RefusedError.

        It is used in the dry run of a change.
        """
        self._write_limit = len(self._written) + limit

    def mark(self) -> Savepoint:
        """Return a savepoint for `undo_to` and `changed_since`."""
        return len(self._written), len(self._replaced)

    def undo_to(self, mark: Savepoint) -> None:
        """Undo all writes since `mark` in tables and indexes.

        Tables are built again from the old state and the remaining writes, so that rows keep their order: the state
        must not depend on how entries were grouped.
        """
        if mark == self.mark():
            return
        written, replaced = mark
        undone, self._written = self._written[written:], self._written[:written]
        self._indexes.undo([(old, new) for _, old, new in undone])
        tables = {table for table, _, _ in undone}
        for table in tables:
            self._tables[table] = dict(getattr(self._base, table))
        for table, old, new in self._written:
            if table in tables:
                _write(self._tables[table], old, new)
        for name, value in reversed(self._replaced[replaced:]):
            setattr(self, name, value)
        del self._replaced[replaced:]

    def abandon(self) -> None:
        """Give up the transaction, and revert the shared indexes so that they match the original state again.

        Afterwards, only `recycle_copies` may be called.
        """
        self._indexes.undo([(old, new) for _, old, new in self._written])

    def recycle_copies(self) -> None:
        """Revert this transaction's copies of tables and cache them, to save the next transaction the copying.

        Call it only after `abandon`.
        """
        copies = dict(self._tables)
        for table, old, new in reversed(self._written):
            if table not in copies:
                continue
            if new is None:
                del copies[table]  # The row would lose its place in the order.
            else:
                _write(copies[table], new, old)
        for table, rows in copies.items():
            self._indexes.keep_copy(table, getattr(self._base, table), rows)

    def take_faults(self) -> list[tuple[Any, Exception]]:
        """Return the faults noted so far, and forget them."""
        faults, self.faults = self.faults, []
        return faults

    @property
    def feature_level(self) -> int:
        """The format of the log. No handler branches on it."""
        return self._feature_level

    @property
    def cluster(self) -> Cluster:
        return self._cluster or self._base.cluster

    def view(self) -> State:
        """Return a State with the rows and settings written so far. It is valid only until the next write.

        All other fields, such as `cluster`, have their values from before the transaction.
        """
        return msgspec.structs.replace(self._base, settings=self.settings, **self._tables)

    def table[R: AnyRow](self, kind: type[R]) -> Mapping[int, R]:
        """Return the rows of a type by their id, as written so far."""
        rows = self._tables.get(TABLE_OF[kind])
        return self._base.table(kind) if rows is None else rows

    @property
    def settings(self) -> Mapping[str, str]:
        return self._base.settings if self._settings is None else self._settings

    @property
    def ended_sessions(self) -> Mapping[str, EndedSession]:
        """The login sessions that were revoked by a logout, by session id."""
        return self._base.ended_sessions if self._ended is None else self._ended

    @property
    def sealed_ca_keys(self) -> Mapping[NodeId, bytes]:
        """The copies of the CA's private key, by the node for which each is encrypted."""
        return self._base.sealed_ca_keys if self._sealed is None else self._sealed

    @property
    def allocations(self) -> Allocations:
        """The index of the names, addresses, ports and slots that containers hold, including the writes so far."""
        return self._indexes.allocations(self.table(Container).values())

    @property
    def named(self) -> NameIndex:
        """The index of the names of stacks, services and sidekicks, including the writes so far."""
        return self._indexes.named(self.table(Stack).values(), self.table(Service).values())

    @property
    def service_ports(self) -> ServicePorts:
        """Which public ports services name, including the writes so far."""
        return self._indexes.service_ports(self.table(Service).values())

    @property
    def selecting(self) -> SelectorIndex:
        """Which services have selectors, including the writes so far."""
        return self._indexes.selecting(self.table(Service).values())

    @property
    def influences(self) -> InfluenceGraph:
        """The graph of what can influence each service and container, including the writes so far.

        node.state.protection uses it to prevent privilege escalation by restricted users.
        """
        return self._indexes.influences(row for kind in GRAPH_TYPES for row in self.table(kind).values())

    @property
    def domain_claims(self) -> DomainClaims:
        """The index of which services hold or wait for each domain name, including the writes so far."""
        return self._indexes.domain_claims(self.table(Service).values())

    @property
    def volumes(self) -> VolumeIndex:
        """The index of the rows of volumes, including the writes so far."""
        return self._indexes.volumes(self.table(Volume).values())

    @property
    def told(self) -> int:
        """The total number of events in all History rows, including the writes so far."""
        return self._indexes.told(self.table(History).values())

    @property
    def changes(self) -> tuple[Change, ...]:
        """Changed rows, each once, in order of the first change."""
        touched = (Change(table, (old if new is None else new).id) for table, old, new in self._written)
        return tuple(dict.fromkeys(touched))

    def changed_since(self, mark: Savepoint) -> Iterable[tuple[Any, Any]]:
        """Return (row at `mark`, row now) for each row written since `mark`. None means that there is no row."""
        written = self._written[mark[0] :]
        if len(written) == 1:
            return [written[0][1:]]
        found: dict[tuple[Table, int], tuple[Any, Any]] = {}
        for table, old, new in written:
            key = table, (old if new is None else new).id
            found[key] = (found[key][0] if key in found else old), new
        return found.values()

    @property
    def last_at(self) -> int:
        """The time of the last proposal whose results were stored."""
        return self._last_at

    def result_of(self, proposal: str) -> Result | None:
        """Return the result of a proposal that was applied before."""
        return self._indexes.results.find(self._base.recent if self._recent is None else self._recent.pieces, proposal)

    @property
    def forgotten(self) -> int:
        """The number of results that have been evicted from the record of recent proposals."""
        return self._forgotten

    def remember(self, results: Mapping[str, Result]) -> None:
        """Store `results`, by proposal id, for `result_of`. The oldest stored results may be evicted."""
        if self._recent is None:
            self._recent = RecentResults(self._base.recent)
        self._forgotten += self._recent.add(results)
        self._indexes.results.note(results)
        self._last_at = self.at

    def next_id(self, kind: type[Row | AuditRow | ServiceLink | HistoryEvent]) -> int:
        """Return the next id for a type of row or link; ids are never used again."""
        return self.next_number(kind.COUNTER or TABLE_OF[kind])

    def next_number(self, counter: str) -> int:
        """Advance the named counter and return its number. Counters start at 1."""
        next_ids = self._base.next_ids if self._next_ids is None else self._next_ids
        number = next_ids.get(counter, 1)
        self._replace("_next_ids", {**next_ids, counter: number + 1})
        return number

    def peek_number(self, counter: str) -> int:
        """Return the number that `next_number` would return for `counter`, without advancing the counter."""
        return (self._next_ids or self._base.next_ids).get(counter, 1)

    def new_row[RowT: Row](self, kind: type[RowT], command: msgspec.Struct, **others: Any) -> RowT:
        """Build a row of the type `kind` with a new id. The caller stores it with `put`.

        Fields are copied from the fields of `command` that have the same names; `others` add to them or override them.
        """
        shared = {name: getattr(command, name) for name in _shared_fields(type(command), kind)}
        return kind(**{"id": self.next_id(kind), "created": self.at, **shared, **others})

    def put(self, row: AnyRow, *, keeps_since: bool = False) -> None:
        """Write a row, new or changed; an equal row is no change.

        For a container, host, stack or service, `since` is overwritten with the time when its state last changed,
        unless `keeps_since` is set.
        """
        kind = type(row)
        table = TABLE_OF[kind]
        rows = self._tables.get(table) or self._writable(table)
        old = rows.get(row.id)
        if not keeps_since and (stage := _VISIBLE_STATE.get(kind)) is not None:
            row = _with_since(old, row, self.at, stage)
        if old == row:
            return
        if len(self._written) >= self._write_limit:
            raise _too_many_writes()
        rows[row.id] = row
        self._written.append((table, old, row))
        self._indexes.note(old, row)

    def drop(self, kind: type[AnyRow], row_id: int) -> None:
        """Delete a row."""
        table = TABLE_OF[kind]
        if len(self._written) >= self._write_limit:
            raise _too_many_writes()
        old = self._writable(table).pop(row_id)
        self._written.append((table, old, None))
        self._indexes.note(old, None)

    def put_uncounted(self, row: History) -> None:
        """Write a History row without counting it towards the limit of `bound_writes`.

        Recording a command's events must never cause the command to be refused.
        """
        rows = self._tables.get("histories") or self._writable("histories")
        old = rows.get(row.id)
        if old is not row and old != row:
            self._write_limit += 1
            rows[row.id] = row
            self._written.append(("histories", old, row))
            self._indexes.note(old, row)

    def drop_uncounted(self, kind: type[History], row_id: int) -> None:
        """Delete a history row outside the limit of `bound_writes`."""
        self._write_limit += 1
        self.drop(kind, row_id)

    def raise_feature_level(self, level: int) -> None:
        self._replace("_feature_level", level)

    def set_cluster(self, cluster: Cluster) -> None:
        self._replace("_cluster", cluster)

    def set_sealed(self, node: NodeId, sealed: bytes | None) -> None:
        """Store `sealed`, the CA key encrypted for `node`. None deletes the node's copy."""
        others = {each: kept for each, kept in self.sealed_ca_keys.items() if each != node}
        self._replace("_sealed", others if sealed is None else {**self.sealed_ca_keys, node: sealed})

    def set_setting(self, name: str, value: str | None) -> None:
        """Write a setting, or delete it if `value` is None."""
        others = {each: kept for each, kept in self.settings.items() if each != name}
        self._replace("_settings", others if value is None else {**self.settings, name: value})

    def set_ended_sessions(self, ended: dict[str, EndedSession]) -> None:
        self._replace("_ended", ended)

    def note_removed_node(self, node: NodeId, for_ms: int) -> None:
        """Remember the node of a removed host, and forget nodes that were removed more than `for_ms` ago."""
        known = self._base.removed_nodes if self._removed_nodes is None else self._removed_nodes
        kept = {each: at for each, at in known.items() if self.at - at < for_ms}
        self._replace("_removed_nodes", kept | {node: self.at})

    def finish(self) -> State:
        """Return the state with all writes, or the same object if there were none."""
        touched = {table for table, _, _ in self._written}
        parts: dict[str, Any] = {table: rows for table, rows in self._tables.items() if table in touched}
        if self._next_ids is not None:
            parts["next_ids"] = self._next_ids
        if self._feature_level != self._base.feature_level:
            parts["feature_level"] = self._feature_level
        if self._cluster is not None and self._cluster != self._base.cluster:
            parts["cluster"] = self._cluster
        if self._sealed is not None and self._sealed != self._base.sealed_ca_keys:
            parts["sealed_ca_keys"] = self._sealed
        if self._removed_nodes is not None:
            parts["removed_nodes"] = self._removed_nodes
        if self._settings is not None and self._settings != self._base.settings:
            parts["settings"] = self._settings
        if self._ended is not None and self._ended != self._base.ended_sessions:
            parts["ended_sessions"] = self._ended
        if self._recent is not None:
            parts |= {"recent": tuple(self._recent.pieces), "forgotten": self._forgotten, "last_at": self._last_at}
        return msgspec.structs.replace(self._base, **parts) if parts else self._base

    def _replace(self, name: str, value: object) -> None:
        self._replaced.append((name, getattr(self, name)))
        setattr(self, name, value)

    def _writable(self, table: Table) -> dict[int, Any]:
        rows = self._tables.get(table)
        if rows is None:
            rows = self._tables[table] = self._indexes.copy_table(table, getattr(self._base, table))
        return rows


@cache
def _shared_fields(command: type[msgspec.Struct], row: type[Row]) -> tuple[str, ...]:
    return tuple(name for name in command.__struct_fields__ if name in row.__struct_fields__)


def _too_many_writes() -> RefusedError:
    return RefusedError(TOO_MUCH.code, TOO_MUCH.message)


def _write(rows: dict[int, Any], old: Any, new: Any) -> None:
    if new is None:
        del rows[old.id]
    else:
        rows[new.id] = new


_VISIBLE_STATE: Mapping[type[Any], Callable[[Any], object]] = {
    Container: lambda row: (
        row.desired,
        row.seen.status,
        row.seen.paused,
        row.host_id,
        row.seen.starts <= row.restarts_wanted,
    ),
    Host: attrgetter("state", "up"),
    Stack: attrgetter("state"),
    Service: attrgetter("state"),
}
"""The fields that determine the state that clients see; when one of them changes, `since` is set."""


def _with_since(old: Any, new: Any, at: int, stage: Callable[[Any], object]) -> Any:
    """Set `since` if the row has entered another state; other changes leave it as it was."""
    since = old.since if old is not None and stage(old) == stage(new) else at
    return new if new.since == since else msgspec.structs.replace(new, since=since)
