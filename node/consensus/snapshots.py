"""Makes snapshots of this node's state, loads the latest for followers, and reads those of a leader.

While no snapshot can be made the log grows; node.plan.leader.quotas.log_limit decides what follows.

Making and installing a snapshot exclude each other: a snapshot of a wrong state must not reach the disk after the one
that replaced that state.  A leader's snapshot is decoded before it is saved: with one that this release cannot read
the daemon could not start again.  5.1 of Ongaro's dissertation.
"""

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from zlib import crc32

import msgspec
import trio

from node.commands import AnyCommand
from node.consensus.context import ConsensusContext
from node.consensus.crash_loop import CrashLoopGuard
from node.consensus.ports import DiskSpaceError, Storage, StoreFailedError
from node.migrations.reading import StoredState, read_snapshot
from node.model import Refused
from node.plan.host.problems import Problem
from node.plan.leader.quotas.log_limit import ENTRY_BYTES, LogLimit
from node.ports import Offload
from node.runtime.logs import describe_error
from node.runtime.supervisor import Supervisor
from node.state.codec import encode_state
from node.store.errors import NewerStateError
from protocol.ids import Index
from protocol.raft.core import Raft
from protocol.raft.messages import RaftMessage, SnapshotChunk, SnapshotMeta
from protocol.raft.vocabulary import Snapshot

EVERY_BYTES = 64 * 1024 * 1024
"""A new snapshot is made after this many bytes of entries, even if they are few: all of them are in memory."""

log = logging.getLogger("corral.consensus")


class UnreadableSnapshotError(Exception):
    """This release cannot read a leader's snapshot; nothing of it was saved."""


class UnreadableSnapshot(msgspec.Struct, frozen=True):
    """The last snapshot that this release could not read."""

    meta: SnapshotMeta
    size: int
    crc: int
    stays_at: Index
    """The index of the last entry that this node had applied when the snapshot arrived."""
    alarm: str


@dataclass(slots=True, eq=False)
class Snapshots:
    """Creates, loads and decodes the Raft snapshots of this node."""

    context: ConsensusContext
    storage: Storage
    offload: Offload
    now_ms: Callable[[], int]
    every: int
    """Entries applied since the last snapshot after which a new one is made."""
    guard: CrashLoopGuard
    index: Index = Index(0)  # noqa: RUF009
    """The last log index that the latest snapshot covers."""
    made_at: int | None = None
    """When this node last made a snapshot, in epoch milliseconds."""
    lock: trio.Lock = field(default_factory=trio.Lock)
    """Held while a snapshot is made or installed."""
    _bytes: int = 0
    """What `applied_bytes` was at the last snapshot."""
    _is_begun: bool = False
    _is_loading: bool = False
    _unreadable: UnreadableSnapshot | None = None
    _limit: LogLimit = field(default_factory=LogLimit)

    @property
    def alarms(self) -> tuple[str, ...]:
        """Alarm messages for the operator; they clear once this node has applied later entries or another snapshot."""
        stuck = (self._unreadable.alarm,) if self._unreadable is not None and self._is_stuck else ()
        return (*stuck, *self._limit.alarms(self.log_bytes))

    @property
    def log_bytes(self) -> int:
        """Size of the entries since the latest snapshot, all of which have to be kept."""
        machine = self.context.machine
        return machine.applied_bytes - self._bytes + ENTRY_BYTES * (machine.index - self.index)

    @property
    def is_log_full(self) -> bool:
        """Whether the log has reached its size limit; as the leader, this node then refuses non-essential changes."""
        return self._limit.is_reached(self.log_bytes)

    def refusals(self, commands: Mapping[str, AnyCommand]) -> dict[str, Refused]:
        """Return a refusal, by proposal id, for each of `commands` that a full log has no room for."""
        size = self.log_bytes
        found = {each: self._limit.why_refused(command, size) for each, command in commands.items()}
        return {each: why for each, why in found.items() if why is not None}

    @property
    def problem(self) -> Problem | None:
        """What keeps this node from installing or making a snapshot, or None if nothing does.

        `release` means that this release of Corral cannot read the leader's snapshot. `room` means that the disk is too
        full to write a snapshot.
        """
        if self._is_stuck:
            return "release"
        return "room" if self._limit.is_short_of_room else None

    @property
    def _is_stuck(self) -> bool:
        """Whether this node waits for a snapshot that its release can read."""
        unreadable, applied = self._unreadable, self.context.machine.index
        return unreadable is not None and applied <= max(unreadable.stays_at, unreadable.meta.index - 1)

    async def read(self, snapshot: Snapshot) -> StoredState:
        """Return the state in a leader's snapshot; UnreadableSnapshotError if this release cannot."""
        try:
            with self.guard.reading_snapshot(snapshot.meta.index):
                state: StoredState = await self.offload(read_snapshot, snapshot.state)
        except msgspec.MsgspecError as error:
            applied = self.context.machine.index
            alarm = (
                f"the leader's snapshot at entry {snapshot.meta.index} cannot be read by this release "
                f"({describe_error(error)}): give this host the release that the leader runs; until then it stays at "
                f"entry {applied} and answers with that, and nothing of what it has is lost"
            )
            self._unreadable = UnreadableSnapshot(snapshot.meta, len(snapshot.state), snapshot.checksum, applied, alarm)
            raise UnreadableSnapshotError(alarm) from None
        self._unreadable = None
        return state

    async def restore(self) -> tuple[Index, StoredState] | None:
        """Return the state in the snapshot on the disk with its index, or None if there is no snapshot.

        Raises NewerStateError if this release cannot read it.
        """
        snapshot = await self.storage.load_snapshot()
        if snapshot is None:
            return None
        try:
            with self.guard.reading_snapshot(snapshot.meta.index):
                return snapshot.meta.index, await self.offload(read_snapshot, snapshot.state)
        except msgspec.MsgspecError as error:
            raise NewerStateError(
                f"the state on this host's disk, as of entry {snapshot.meta.index}, cannot be read by this release "
                f"({describe_error(error)}): start the release that wrote it, or a later one; nothing on the disk was "
                "changed"
            ) from None

    def refuses(self, message: RaftMessage) -> bool:
        """Whether `message` is a chunk of the snapshot known to be unreadable.

        Left unanswered, the leader repeats it.
        """
        if not isinstance(message, SnapshotChunk) or self._unreadable is None:
            return False
        known = self._unreadable
        return (message.meta, message.size, message.crc) == (known.meta, known.size, known.crc)

    def note_installed(self, index: Index) -> None:
        """Record that an installed snapshot has replaced the state and the previous snapshot."""
        self.index, self._bytes = index, self.context.machine.applied_bytes
        self._limit.note_made()

    def begin_if_due(self, nursery: trio.Nursery, supervisor: Supervisor) -> None:
        """Start to make a snapshot in the background if one is due."""
        applied = self.context.machine.index
        is_due = applied >= self.index + self.every or self.context.machine.applied_bytes >= self._bytes + EVERY_BYTES
        is_due |= max(self.context.machine.barrier, self.context.machine.resealed) > self.index
        if is_due and not self._is_begun:
            self._is_begun = True
            nursery.start_soon(self._make_due, supervisor)

    async def _make_due(self, supervisor: Supervisor) -> None:
        async def make(*, task_status: trio.TaskStatus[None]) -> None:
            task_status.started()
            while not await self.make():
                await trio.sleep(self._limit.retry_in)

        try:
            # A state that cannot be encoded fails on every host; then the log grows up to a limit.
            await supervisor.run("snapshots", make)
        finally:
            self._is_begun = False

    async def make(self) -> bool:
        """Make a snapshot of the present state; return False if the disk has too little room.

        Returns True without writing if there is nothing new to save, or if the state is still ahead of the core after a
        start.
        """
        try:
            await self._make()
        except DiskSpaceError as error:
            self._limit.note_no_room(error.needed, error.free)
            log.warning("no snapshot can be made: %s", error)
            return False
        except StoreFailedError:
            raise  # Then the whole node waits for its disk.
        except Exception as error:
            self._limit.note_failed(type(error).__name__)
            raise
        return True

    async def encode(self) -> bytes:
        """Return the present state as a snapshot in the format of the log."""
        machine = self.context.machine
        snapshot: bytes = machine.old or await self.offload(encode_state, machine.state)
        return snapshot

    async def _make(self) -> None:
        # The state is one immutable value, so encoding it in a thread is safe.
        async with self.lock:
            machine, raft = self.context.machine, self.context.raft
            state, index, size = machine.state, machine.index, machine.applied_bytes
            # After a start this node may have applied more than the core knows to be committed.
            if state is None or raft is None or not raft.snapshot_index < index <= raft.applied_index:
                return
            meta = raft.snapshot_meta(index)
            encoded = await self.encode()
            await self.storage.save_snapshot(Snapshot(meta, encoded))
            drops_all = self.index < machine.resealed <= index  # No new worker may get those entries.
            self.index, self._bytes, self.made_at = index, size, self.now_ms()
            self._limit.note_made()
        self.context.call(lambda raft, now: self._note_made(raft, meta, now, drops_all=drops_all))
        log.info("made a snapshot at index %d, %d bytes", index, len(encoded))

    def _note_made(self, raft: Raft, meta: SnapshotMeta, now: float, *, drops_all: bool) -> None:
        if self.index == meta.index:  # Otherwise an installed snapshot has replaced it.
            raft.handle_snapshot_made(meta, now, drops_all=drops_all)

    def begin_loading(self, nursery: trio.Nursery, supervisor: Supervisor) -> None:
        """Load the latest snapshot for the core in the background; the core asks again until it has one."""
        if not self._is_loading:
            self._is_loading = True
            nursery.start_soon(self._load_wanted, supervisor)

    async def _load_wanted(self, supervisor: Supervisor) -> None:
        try:
            await supervisor.run("snapshot loading", self.load)
        finally:
            self._is_loading = False

    async def load(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Give the core the latest snapshot."""
        task_status.started()
        if (snapshot := await self.storage.load_snapshot()) is not None:
            checked = replace(snapshot, crc=await self.offload(crc32, snapshot.state))
            self.context.call(lambda raft, now: raft.handle_snapshot_loaded(checked, now))
