"""Writes audit entries to the replicated cluster state, in batches and after the requests were answered.

A refusal is an entry with an HTTP status of 400 or more.  Refusals are of one kind if event, caller, client address,
resource and status are equal; each kind is written as one entry with a count.  The backlog is bounded, and dropped
entries are counted.  node.api.audit decides what is logged, node.state.tables.audit how long it is kept.
"""

import logging
from collections import deque
from collections.abc import Hashable
from math import inf

import msgspec
import trio

from node.commands import RecordAudit
from node.model import AuditEntry, RefusedError
from node.model.fairness import round_robin
from node.replica_ports import Replica, Unavailable
from node.runtime.wakeup import Wakeup
from node.state.tables.audit import LOGIN
from protocol.ids import NodeId

BATCH_DELAY = 0.5
"""Seconds in which entries are collected for one command."""
MAX_WAITING = 1000
"""Most entries in the backlog, not counting refusals; beyond that, the person with the most loses the newest."""
MAX_BATCH = 64
"""Most entries in one Raft command, not counting refusals and the entry that reports dropped entries."""
REFUSAL_REPORT_INTERVAL = 60.0
"""Shortest time between two writes of the collected refusals, in seconds."""
MAX_ATTEMPTS = 3
"""After so many unexpected errors, entries are dropped: they would block the log for good."""
MAX_REFUSED = 60
"""Most kinds of refusals of authenticated callers per write; further kinds share one entry."""
MAX_ANONYMOUS_REFUSED = 20
"""Like MAX_REFUSED, for callers who are not authenticated."""
MAX_FIRST_LOGINS = 10
"""Most addresses in one REFUSAL_REPORT_INTERVAL whose first failed login is written without waiting for its end."""

log = logging.getLogger("corral.audit")


class RefusalCounter:
    """Merges refusals of one kind into one entry with a count.  Beyond `at_most`, the busiest lose their details."""

    def __init__(self, at_most: int) -> None:
        self._at_most = at_most
        self._kinds: dict[Hashable, AuditEntry] = {}

    def __bool__(self) -> bool:
        return bool(self._kinds)

    def add(self, entry: AuditEntry) -> None:
        """Count one refusal.  The first entry of its kind is kept, and later ones only raise that entry's `times`."""
        self._merge((entry.event, entry.who, entry.share, entry.client, entry.resource_id, entry.code), entry)
        kinds = [key for key in self._kinds if key is not None]
        if len(kinds) > self._at_most:
            last = self._kinds.pop(
                round_robin(kinds, lambda key: self._kinds[key].share or self._kinds[key].client)[-1]
            )
            kept = {name: getattr(last, name) for name in ("created", "auth_type", "code", "times")}
            self._merge(None, AuditEntry(event="api.refused", who="others", **kept))

    def _merge(self, key: Hashable, entry: AuditEntry) -> None:
        first = self._kinds.get(key)
        self._kinds[key] = entry if first is None else msgspec.structs.replace(first, times=first.times + entry.times)

    def take(self) -> list[AuditEntry]:
        """Return the merged entries, and reset the counter."""
        taken, self._kinds = list(self._kinds.values()), {}
        return taken


class Backlog:
    """The entries that are not written yet.  `now` and `due_at` are seconds on trio's clock."""

    def __init__(self) -> None:
        self._entries: deque[AuditEntry] = deque()
        self._since = inf
        """When the backlog last ceased to be empty."""
        self._refused = RefusalCounter(MAX_REFUSED)
        self._anonymous_refused = RefusalCounter(MAX_ANONYMOUS_REFUSED)
        self._refused_at = -inf
        """When refusals may be reported again."""
        self._first_logins = RefusalCounter(MAX_FIRST_LOGINS)
        """Failed logins that go into the next batch."""
        self._login_clients: set[str | None] = set()
        """The addresses that had such a login since refusals were last reported."""
        self._lost = 0
        self._latest = 0

    def add(self, entry: AuditEntry, now: float) -> None:
        """Queue an entry; a full backlog then drops one.  Its `created` time is raised if needed to be unique."""
        self._latest = max(entry.created, self._latest + 1)
        entry = msgspec.structs.replace(entry, created=self._latest)
        if entry.code >= 400 and now < self._refused_at and self._is_first_login(entry):
            self._login_clients.add(entry.client)
            self._first_logins.add(entry)
            self._since = min(self._since, now)
        elif entry.code >= 400:
            (self._anonymous_refused if entry.auth_type is None else self._refused).add(entry)
        else:
            self._entries.append(entry)
            self._since = min(self._since, now)
        if len(self._entries) > MAX_WAITING:
            self._entries.remove(round_robin(self._entries, lambda each: each.share)[-1])
            if not self._lost:
                log.warning("the audit log accepts no entries: changes from now on will be missing in it")
            self.lose(1)

    def _is_first_login(self, entry: AuditEntry) -> bool:
        is_new = entry.client not in self._login_clients and len(self._login_clients) < MAX_FIRST_LOGINS
        return entry.event == LOGIN and is_new

    def lose(self, entries: int) -> None:
        """Record that this many entries were dropped; a later batch reports them as an `audit.lost` entry."""
        self._lost += entries

    def due_at(self) -> float:
        """Return the time at which the next batch is due; infinity if nothing is waiting."""
        if len(self._entries) >= MAX_BATCH:
            return -inf
        refused_at = self._refused_at if self._refused or self._anonymous_refused else inf
        return min(self._since + BATCH_DELAY, refused_at)

    def take(self, now: float) -> tuple[AuditEntry, ...]:
        """Return the entries to write now, and remove them from the backlog."""
        taken = [self._entries.popleft() for _ in range(min(MAX_BATCH, len(self._entries)))]
        taken += self._first_logins.take()
        self._since = self._since if self._entries else inf
        if self._lost and not self._entries:
            self._latest += 1
            taken.append(AuditEntry(created=self._latest, event="audit.lost", times=self._lost))
            self._lost = 0
        if now >= self._refused_at and (self._refused or self._anonymous_refused):
            taken += self._refused.take() + self._anonymous_refused.take()
            self._refused_at = now + REFUSAL_REPORT_INTERVAL
            self._login_clients.clear()
        return tuple(taken)


class AuditWriter:
    """Writes this node's audit entries."""

    def __init__(self, node: NodeId, replica: Replica) -> None:
        self._node = node
        self._replica = replica
        self._backlog = Backlog()
        self._sending: tuple[AuditEntry, ...] = ()
        self._attempts = 0
        """How often these entries have failed with an unexpected error."""
        self._wakeup = Wakeup()
        self._lock = trio.Lock()

    def note(self, entry: AuditEntry) -> None:
        """Add an entry to write soon; never blocks."""
        self._backlog.add(entry, trio.current_time())
        self._wakeup.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Write entries until cancelled."""
        task_status.started()
        while True:
            while not self._sending and (wait := self._backlog.due_at() - trio.current_time()) > 0:
                await self._wakeup.wait(at_most=wait)
            await self._write(trio.current_time())

    async def flush(self) -> None:
        """Write all remaining entries; the caller limits the time."""
        while self._sending or self._backlog.due_at() < inf:
            try:
                await self._write(inf)
            except Exception:
                log.exception("the audit log could not be written: please report this")

    async def _write(self, now: float) -> None:
        async with self._lock:
            # Send entries of an interrupted attempt again: the state accepts each entry only once.
            self._sending = self._sending or self._backlog.take(now)
            try:
                await self._send()
            except Exception:
                self._note_failed()
                raise

    def _note_failed(self) -> None:
        """Count a failed write, and drop the batch after MAX_ATTEMPTS."""
        self._attempts += 1
        if self._attempts >= MAX_ATTEMPTS:
            log.error("%d entries are missing in the audit log: each attempt to write them failed", len(self._sending))
            self._backlog.lose(sum(each.times for each in self._sending))
            self._sending, self._attempts = (), 0

    async def _send(self) -> None:
        while self._sending:
            try:
                await self._replica.submit(RecordAudit(node=self._node, entries=self._sending))
            except Unavailable as missing:
                await trio.sleep(missing.retry_after)
                continue
            except RefusedError as refused:
                log.error("%d entries are missing in the audit log: %s", len(self._sending), refused)
                self._backlog.lose(sum(each.times for each in self._sending))
            self._sending, self._attempts = (), 0
