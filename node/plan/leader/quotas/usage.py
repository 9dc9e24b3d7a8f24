"""Quota accounting: the rows, bytes and pending containers that each environment and account uses of the state.

A row's cost depends on that row alone. So changes may be counted late, in any order and in batches, and the totals
still equal those of a full count.

A *share* is the environment or account that is charged, given by its id; 0 is the cluster itself. A *proposal* is a
command submitted to Raft, given by its id. A *reservation* charges its expected growth until its rows are counted.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

import msgspec

from node.model import (
    ADMIN_ACCOUNT_ID,
    MAX_RUNS,
    TABLES,
    Account,
    ApiKey,
    Change,
    Container,
    Environment,
    ExternalAccount,
    GitSource,
    LaunchConfig,
    Password,
    ProjectMember,
    Service,
    ServiceConfig,
    Sidekick,
    State,
    Table,
)
from node.plan.leader.quotas.weights import FREE_BYTES, weight_of
from node.state.recent import count_results
from node.state.units import launches_of

ROWS_PER_STEP = 1024
"""Maximum number of rows that one call of `QuotaUsage.catch_up` counts."""
BYTES_PER_STEP = 2 * 1024 * 1024
"""Total size of rows after which one call of `QuotaUsage.catch_up` stops counting."""
FREE_TEXT = 192
"""Bytes of a row's status message that are not charged separately, because the row's headroom covers them."""
HEADROOM_BYTES = 640
"""Room reserved with a row for the statuses, timestamps and messages that it gains later."""
STAGED: tuple[Table, ...] = ("containers", "services", "stacks", "hosts")
"""The tables whose rows get the full HEADROOM_BYTES."""
HEADROOM: dict[Table, int] = {table: HEADROOM_BYTES if table in STAGED else 64 for table in TABLES}
"""Extra bytes charged for each row, by table, to cover the statuses and messages that the row gains later."""
CONTAINER_BYTES = 768
"""A container's row without its launch config, as it is first written."""
PORT_BYTES = 64
"""Size of a port binding in a placement."""
RESERVATION_MS = 30_000
"""Minimum lifetime of a reservation for a proposal that has no result yet."""

_encode = msgspec.msgpack.Encoder().encode

Pair = tuple[Table, Any, Any]
"""A changed row as (table, old row, new row). The old row is None after a creation, the new one after a deletion."""


def size_of(value: object) -> int:
    """Return the bytes charged for a value: its encoded size, plus a surcharge for entries of lists and maps."""
    return len(_encode(value)) + weight_of(value)


def _row_bytes(row: object) -> int:
    return len(_encode(row)) + max(0, weight_of(row) - FREE_BYTES)


def unit_bytes(launch: LaunchConfig, sidekicks: Iterable[Sidekick] = ()) -> int:
    """Return the quota bytes charged for one container of a service together with its sidekicks (sidecars)."""
    return sum(map(container_bytes, launches_of(launch, sidekicks)))


def container_bytes(launch: LaunchConfig) -> int:
    """Return the size of one container of a service, which has a copy of the launch config."""
    return _row_bytes(launch) + PORT_BYTES * len(launch.ports) + CONTAINER_BYTES + HEADROOM_BYTES


class Growth(msgspec.Struct, frozen=True):
    """What a command adds to the usage of one environment or account."""

    share: int = 0
    """The number of the environment or account; 0 for the cluster's own."""
    stored: int = 0
    """Bytes, written when the command is applied."""
    planned: int = 0
    """Bytes of the containers that the leader will create later as a result of the command."""
    table: Table | None = None
    rows: int = 0
    """Number of rows added to `table`."""
    containers: int = 0
    """Number of containers that the leader will create later as a result of the command."""
    is_reserved: bool = False
    """Whether the growth may use the extra room beyond the quota, which is kept for writes by hosts and the leader."""

    @property
    def used(self) -> int:
        """All bytes that count toward the quota: those written now, plus those of containers created later."""
        return self.stored + self.planned

    @property
    def is_none(self) -> bool:
        """Whether it adds nothing that needs room."""
        return self.stored <= 0 and self.stored + self.planned <= 0 and self.rows <= 0


@dataclass(slots=True)
class UsageTotals:
    """The usage of one environment or account, or of all together."""

    stored: int = 0
    """Bytes charged for existing and reserved rows."""
    planned: int = 0
    """Bytes of the containers that services want but do not have yet."""
    containers: int = 0
    """Containers that are wanted and not there yet; negative while there are more than wanted."""
    rows: dict[Table, int] = field(default_factory=dict)
    bytes: dict[Table, int] = field(default_factory=dict)
    """`stored`, broken down by table."""

    @property
    def used(self) -> int:
        """All bytes that count toward the quota: `stored`, plus those of containers that are still to be created."""
        return self.stored + max(0, self.planned)

    def bytes_of(self, table: Table) -> int:
        """Return how many bytes a table's rows use, including containers that are still to come."""
        return self.bytes.get(table, 0) + (max(0, self.planned) if table == "containers" else 0)

    def rows_of(self, table: Table) -> int:
        """Return how many rows there are, including removed ones and containers that are still to come."""
        return self.rows.get(table, 0) + (max(0, self.containers) if table == "containers" else 0)

    def add(self, growth: Growth, times: int = 1) -> None:
        """Add `growth` to the totals, or subtract it with `times=-1`."""
        self.stored += times * growth.stored
        self.planned += times * growth.planned
        self.containers += times * growth.containers
        if growth.table is not None:
            self.rows[growth.table] = self.rows.get(growth.table, 0) + times * growth.rows
            self.bytes[growth.table] = self.bytes.get(growth.table, 0) + times * growth.stored


@dataclass(slots=True, eq=False)
class QuotaUsage:
    """Tracks quota usage incrementally, including reservations.

    Pass each new state to `follow`, then call `catch_up`.
    """

    state: State | None = None
    total: UsageTotals = field(default_factory=UsageTotals)
    shares: dict[int, UsageTotals] = field(default_factory=dict)
    owned: dict[str, int] = field(default_factory=dict)
    """How many environments an account owns, by its external id."""
    _counted: State | None = None
    """The state that the sums describe, once those of `_rows` are counted too."""
    _rows: Iterator[Pair] | None = None
    """The row changes still to count in order to reach the state `_counted`."""
    _done: Sequence[str] = ()
    """Proposals whose rows are included."""
    _changed: dict[Change, None] = field(default_factory=dict)
    """Rows touched between the states `_counted` and `state`."""
    _reserved: dict[str, list[Growth]] = field(default_factory=dict)
    """Reservations for proposals whose rows are not counted yet, by proposal id."""
    _expiring: dict[str, list[Growth]] = field(default_factory=dict)
    _rotated_at: int = 0
    _unnamed: int = 0

    @property
    def is_behind(self) -> bool:
        """Whether there are changes that are not counted yet."""
        return self._rows is not None or self._counted is not self.state

    @property
    def is_far_behind(self) -> bool:
        """Whether a count is unfinished, or at least half of ROWS_PER_STEP changed rows wait to be counted."""
        return self._rows is not None or len(self._changed) >= ROWS_PER_STEP // 2

    def follow(self, state: State, changes: Sequence[Change]) -> None:
        """Queue the `changes` that led to `state`, for `catch_up` to count.

        The first state, or one loaded from a snapshot, resets all totals and reservations and queues a full recount.
        """
        before, self.state = self.state, state
        if before is None or (not changes and _has_other_rows(before, state)):
            self.total, self.shares, self.owned, self._reserved, self._expiring = UsageTotals(), {}, {}, {}, {}
            self._counted, self._rows, self._done, self._changed = state, _all_rows(state), (), {}
            self._count_rest(None, state)
        else:
            self._changed.update(dict.fromkeys(changes))

    def catch_up(self) -> bool:
        """Count one batch of the queued changes, and return True if another call is needed."""
        rows, size = 0, 0
        while self.is_behind:
            for table, old, new in self._rows or self._next_rows():
                size += self._count(table, old, -1) + self._count(table, new, 1)
                rows += 1
                if rows >= ROWS_PER_STEP or size >= BYTES_PER_STEP:
                    return True
            self._rows = None
            self._release_done()
        return False

    def _next_rows(self) -> Iterator[Pair]:
        """Start to count what has changed since the last time."""
        before, state = self._counted, self.state
        if before is None or state is None:
            self._counted = state
            return iter(())
        changed, self._changed = self._changed, {}
        self._rows, self._counted = _changed_rows(before, state, changed), state
        self._done = tuple(_new_results(before, state)) if self._reserved or self._expiring else ()
        self._count_rest(before, state)
        return self._rows

    def share(self, number: int) -> UsageTotals:
        """Return the usage of the environment or account with the id `number`."""
        return self.shares.get(number) or UsageTotals()

    def renew_reservation(self, proposal: str, needed: Sequence[Growth]) -> bool:
        """Renew a proposal's reservation if it equals `needed`; return whether it did."""
        kept = self._reserved.get(proposal) or self._expiring.get(proposal)
        if kept is None or kept != needed:
            return False
        self._expiring.pop(proposal, None)
        self._reserved[proposal] = kept
        return True

    def begin_reservation(self, proposal: str) -> str:
        """Release any earlier reservation of `proposal`, and return the name to pass to `keep` and `release`.

        The name is the proposal's id, or a generated name if the id is empty.
        """
        self._unnamed += not proposal
        name = proposal or f"unnamed {self._unnamed}"
        self.release(name)
        return name

    def keep(self, name: str, growth: Growth) -> None:
        """Add `growth` to the reservation `name`, and charge it to the totals."""
        self._reserved.setdefault(name, []).append(growth)
        self._add(growth, 1)

    def release(self, proposal: str) -> None:
        """Cancel a reservation, because the proposal's rows are now counted or will never be written."""
        for growth in self._reserved.pop(proposal, ()) or self._expiring.pop(proposal, ()):
            self._add(growth, -1)

    def _release_done(self) -> None:
        """Release the room of proposals whose rows are counted, and of those that timed out."""
        for proposal in self._done:
            self.release(proposal)
        at, self._done = 0 if self._counted is None else self._counted.last_at, ()
        if (
            self._reserved or self._expiring
        ) and not 0 <= at - self._rotated_at < RESERVATION_MS:  # A clock may have been wrong.
            for proposal in list(self._expiring):
                self.release(proposal)
            self._reserved, self._expiring, self._rotated_at = {}, self._reserved, at

    def _count(self, table: Table, row: Any, times: int) -> int:
        """Add or subtract a row; return its size."""
        if row is None or table in ("audit_log", "histories"):  # They have their own limits.
            return 0
        growth = growth_of_row(table, row)
        self._add(growth, times)
        if isinstance(row, ProjectMember) and row.role == "owner" and row.removed is None:
            self.owned[row.external_id] = self.owned.get(row.external_id, 0) + times
            if not self.owned[row.external_id]:
                del self.owned[row.external_id]
        return growth.stored

    def _add(self, growth: Growth, times: int) -> None:
        self.total.add(growth, times)
        share = self.shares.setdefault(growth.share, UsageTotals())
        share.add(growth, times)
        if times < 0 and not (share.stored or share.planned or any(share.rows.values())):
            del self.shares[growth.share]

    def _count_rest(self, before: State | None, state: State) -> None:
        """Count what is in no table: it belongs to the cluster."""
        for name in ("settings", "ended_sessions", "sealed_ca_keys", "removed_nodes"):
            old, new = getattr(before, name, None), getattr(state, name)
            if old is not new:
                self.total.stored += _rest_bytes(new) - _rest_bytes(old or {})


def _rest_bytes(rest: dict[str, Any]) -> int:
    texts = sum(len(value) for value in rest.values() if isinstance(value, str | bytes))
    return sum(map(len, rest)) + texts + 64 * len(rest)


def reserved_units(service: ServiceConfig) -> int:
    """Return for how many units a service is charged: its scale, or for a scheduled job the runs that are kept."""
    return max(0, service.scale) if service.schedule is None else MAX_RUNS


def growth_of_row(table: Table, row: Any) -> Growth:
    """Return the quota usage of an existing row."""
    stored, planned, containers = _row_bytes(row) + HEADROOM[table], 0, 0
    if isinstance(row, Service) and row.state not in ("removing", "removed"):
        units = reserved_units(row)
        planned, containers = units * unit_bytes(row.launch, row.sidekicks), units * (1 + len(row.sidekicks))
        if row.upgrade is not None:  # The old containers are kept beside the new ones.
            planned += units * unit_bytes(row.upgrade.previous, row.upgrade.previous_sidekicks)
            containers *= 2
    elif isinstance(row, Container) and row.service_id is not None and row.desired != "removed" and row.removed is None:
        planned, containers = -container_bytes(row.launch), -1
    return Growth(share_of(row), stored, planned, table, 1, containers)


def share_of(row: Any) -> int:
    """Return the number of the environment or account that a row belongs to; 0 for a cluster-wide row."""
    match row:
        case Environment() | Account() | ExternalAccount():
            return row.id
        case GitSource():
            return row.scope
        case Password():
            return row.account_id
        case ApiKey(environment_id=None):
            return row.account_id or ADMIN_ACCOUNT_ID
        case _:
            number: int = row.environment_id
            return number


def _has_other_rows(before: State, after: State) -> bool:
    """Whether a state was loaded from a snapshot rather than reached by changes."""
    return any(getattr(before, table) is not getattr(after, table) for table in TABLES)


def _all_rows(state: State) -> Iterator[Pair]:
    for table in TABLES:
        for row in getattr(state, table).values():
            yield table, None, row


def _changed_rows(before: State, after: State, changes: Iterable[Change]) -> Iterator[Pair]:
    for change in changes:
        table = change.table
        yield table, getattr(before, table).get(change.id), getattr(after, table).get(change.id)


def _new_results(before: State, after: State) -> Iterator[str]:
    """The ids of proposals that have a result in the second state but not in the first."""
    left = count_results(after) - count_results(before)
    for piece in reversed(after.recent):
        for proposal in reversed(piece):
            if left <= 0:
                return
            yield proposal
            left -= 1
