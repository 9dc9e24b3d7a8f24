"""This node's copy of the state: applies committed entries in order, and tells callers and listeners.

node.state defines what a command does, and node.migrations what it did in an earlier format.  No entry is ever skipped:
at one that this release cannot read, it stops applying, and the driver makes the node read-only.

Entry times (`at`) are in epoch milliseconds.
"""

import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence

import trio

from node.commands import AnyCommand, EndResealing, InitCluster, MigrateState, Proposal, decode_proposal
from node.config import FEATURE_LEVEL
from node.consensus.crash_loop import CrashLoopGuard
from node.consensus.output_order import next_apply_batch
from node.consensus.ports import CipherOf, StateListener
from node.consensus.proposals import UNREADABLE
from node.consensus.quota_watch import QuotaWatch
from node.migrations.cores import FoldError, ReleasedCores
from node.migrations.reading import Fold, StoredState, fold_entries, format_begun_by
from node.model import Change, Refused, Result, State
from node.plan.leader.quotas.limits import reserve_quota
from node.ports import Offload
from node.runtime.failpoints import failpoint
from node.runtime.logs import describe_error, trace_error
from node.runtime.notify import notify
from node.state.apply import FAULTY, Fault, apply_proposals, is_sweeping, rehearse
from node.state.clock import next_time
from node.state.indexes import Indexes
from node.state.texts.cipher import has_texts, seal_command
from node.state.texts.view import OpenView
from node.state.txn import TOO_MUCH
from protocol.ids import Index
from protocol.raft.messages import Entry, EntryKind

log = logging.getLogger("corral.consensus")


class StateMachine:
    """Applies committed log entries.  `state` is the result up to `index`; None before any entry or snapshot.

    `state` is as it is stored. Readers and listeners get `opened`, in which the private texts are open.
    """

    def __init__(
        self,
        guard: CrashLoopGuard,
        *,
        cut: Callable[[Sequence[Entry]], Sequence[Entry]],
        on_result: Callable[[str, Result], None],
        on_progress: Callable[[], None],
        on_installed: Callable[[State], None] = lambda state: None,
        offload: Offload = trio.to_thread.run_sync,
        fold: Fold | None = None,
        before_barrier: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
        cipher_of: CipherOf | None = None,
    ) -> None:
        """`cut` shortens a batch, so that the state at a given index can be observed.

        `on_result` is called with the id and the result of each proposal.

        `on_progress` is called after each batch or snapshot. `guard` bars entries that keep crashing the daemon.

        `on_installed` is called with a state that has replaced the last one as a whole. `fold` applies entries
        of earlier formats. `before_barrier` is awaited after the last of them.

        `cipher_of` returns this host's keys for the private texts of a state. Without it, no text is sealed.
        """
        self._on_installed = on_installed
        self._cores = ReleasedCores()
        self._fold, self._offload, self._before_barrier = fold or self._cores, offload, before_barrier
        self.old: bytes | None = None
        """The snapshot that `state` is migrated from, while the log has an earlier format."""
        self.barrier = Index(0)
        """The index of the entry that has ended an earlier format in this run."""
        self.resealed = Index(0)
        """The index up to which the log may have texts that are plain, or sealed with an old key; else 0."""
        self._cipher_of, self._view = cipher_of, OpenView()
        self.opened: State | None = None
        self._cut, self._on_result, self._on_progress = cut, on_result, on_progress
        self._guard = guard
        self.state: State | None = None
        self.index = Index(0)
        self.applied_bytes = 0
        """Size of all entries applied since the start."""
        self._last_fault = ""
        """The latest command whose handler failed, here and on every replica."""
        self._indexes = Indexes()
        self._changed = trio.Event()
        self._listeners: list[StateListener] = []
        self._last_at = 0
        self.quotas = QuotaWatch()

    def listen(self, listener: StateListener) -> None:
        """Call `listener` with each new state, in order; it must not block."""
        self._listeners.append(listener)

    async def wait_state(self, since: State | None = None) -> State:
        """Wait until there is a state other than `since`, and return it. With None, any state will do."""
        while self.opened is None or self.opened is since:
            await self._changed.wait()
        return self.opened

    def next_at(self, now_ms: int) -> int:
        """Return and record the timestamp for a new log entry, in epoch milliseconds.

        Timestamps do not go backwards, unless the last entry's is so far ahead of `now_ms` that it counts as a clock
        error.
        """
        self._last_at = next_time(self._last_at, now_ms)
        return self._last_at

    def seal(self, command: AnyCommand, *, leads: bool) -> AnyCommand | None:
        """Return a command as it may enter the log, or None for "not yet". `leads` is as in `validate`."""
        if self._cipher_of is None or self.state is None or not has_texts(command):
            return command
        cipher = self._cipher_of(self.state)
        return seal_command(cipher, self.state, command) if leads and cipher and cipher.workers_of is None else None

    def validate(
        self, commands: Mapping[str, AnyCommand], at: int, *, leads: bool
    ) -> Mapping[str, AnyCommand | Refused | None]:
        """Dry-run `commands`, and return by proposal id the command to propose, its refusal, or None for "not yet".

        A command is refused if its handler crashes, it is denied, or it exceeds a quota. Denials, quotas and sizes
        count only with `leads`, which means that this leader has caught up. Before that, an earlier leader may have
        accepted the same change, and a refusal would be wrong.
        """
        if self.state is None:
            return commands
        judged: dict[str, AnyCommand | Refused | None] = {}
        rehearsed = rehearse(self.state, tuple(commands.values()), at, self._indexes)
        for proposal, each in zip(commands, rehearsed, strict=True):
            for fault in each.faults:
                _log_rejected(fault.command, fault.error)
            judged[proposal] = each.command or FAULTY
            if each.denial is not None:
                judged[proposal] = each.denial if leads else None
            elif leads and each.is_too_much:
                judged[proposal] = TOO_MUCH
            # A command that the state refuses needs no room, and the state gives the better reason.
            elif leads and each.command is not None and not each.is_refused:
                judged[proposal] = self._check_quotas(self.state, each.command, proposal) or each.command
        return judged

    def _check_quotas(self, state: State, command: AnyCommand, proposal: str) -> Refused | None:
        try:
            return reserve_quota(self.quotas.usage, state, command, proposal)
        except MemoryError:
            raise
        except Exception as error:
            _log_rejected(command, error)
            return FAULTY

    def result_of(self, proposal: str) -> Result | None:
        """Return the result of a proposal; None if it was not applied, or too long ago."""
        return None if self.state is None else self._indexes.results.find(self.state.recent, proposal)

    @property
    def last_at(self) -> int:
        """The time of the last entry."""
        return self._last_at

    def close(self) -> None:
        """End the child process that applies entries of earlier formats."""
        self._cores.close()

    async def open_in_thread(self, state: State) -> OpenView:
        """Return a view of a snapshot's state for `install`. Opening the texts of a large one takes seconds."""
        view = OpenView()
        await self._offload(view.follow, state, self._cipher_of and self._cipher_of(state), ())
        return view

    def install(self, index: Index, state: State, old: bytes | None = None, view: OpenView | None = None) -> None:
        """Replace the state by that of a snapshot. `old` is that snapshot, if it has an earlier format."""
        self._view = view or OpenView()
        self.old = old
        self.index = index
        self._guard.note_applied(index)
        self._last_at = state.last_at
        self._indexes = Indexes()
        if self._replace(state, ()):
            self._notify(())
        self._on_progress()
        self._on_installed(state)

    async def apply(self, entries: Sequence[Entry]) -> None:
        """Apply committed entries in bounded batches; stop before an entry that the crash loop guard bars."""
        # After a start the leader commits entries again that were applied from the disk: skip those.
        left = [entry for entry in entries if entry.index > self.index]
        if self.old is not None or self.state is None:
            left = await self._apply_old(self._guard.cut(left) if self._guard.is_blocking() else left)
        while left and (batch := self._guard.cut(self._cut(next_apply_batch(left)))):
            self._guard.begin(batch[0].index, batch[-1].index)
            failpoint("consensus.within-apply")
            self._apply_batch(batch)
            left = left[self.index - batch[0].index + 1 :]
            self._guard.note_applied(self.index)
            failpoint("consensus.mid-apply")
            if left:
                await trio.lowlevel.checkpoint()

    async def _apply_old(self, entries: Sequence[Entry]) -> list[Entry]:
        """Apply the entries from before today's format all at once, and return the others."""
        try:
            before, after = _split_at_barrier(entries)
            if commands := [each.data for each in before if each.kind is EntryKind.COMMAND]:
                folded: StoredState = await self._offload(fold_entries, self._fold, self.old, commands)
                self.applied_bytes += sum(map(len, commands))
                self.install(before[-1].index, *folded)
            elif before:
                self.index = before[-1].index
                self._on_progress()
        except FoldError as error:
            return self._stop_here(str(error))
        except UNREADABLE as error:
            return self._stop_here(describe_error(error))
        if after and self.old is not None and format_begun_by(after[0].data) == FEATURE_LEVEL:
            await self._before_barrier()
            self.old, self.barrier = None, after[0].index
            self.close()
        return after

    def _stop_here(self, why: str) -> list[Entry]:
        """Apply nothing more, and return the entries that are left to apply: none."""
        self._guard.stop_after(self.index, f"this release cannot read entry {self.index + 1} or a later one ({why})")
        return []

    async def replay(self, entries: Sequence[Entry]) -> State:
        """Return the state after further entries, without applying them here; raises FoldError or UNREADABLE."""
        state, old = self.state, self.old
        assert state is not None
        before, after = _split_at_barrier(entries) if old is not None else ((), entries)
        if commands := [each.data for each in before if each.kind is EntryKind.COMMAND]:
            state = (await self._offload(fold_entries, self._fold, old, commands)).state
        proposals = [decode_proposal(each.data) for each in after if each.kind is EntryKind.COMMAND]
        replayed: State = (await self._offload(apply_proposals, state, proposals)).state
        return replayed

    def _decode_batch(self, entries: Sequence[Entry]) -> tuple[Sequence[Entry], list[tuple[Index, Proposal]]]:
        """Return the entries that may be applied now, and the proposals in them."""
        read: list[tuple[Index, Proposal]] = []
        for place, entry in enumerate(entries):
            if entry.kind is not EntryKind.COMMAND:
                continue
            try:
                proposal = decode_proposal(entry.data)
            except UNREADABLE as error:
                why = f"this release cannot read entry {entry.index} of the log ({describe_error(error)})"
                self._guard.stop_after(Index(entry.index - 1), why)
                return entries[:place], read
            if isinstance(proposal.command, InitCluster | MigrateState) and format_begun_by(entry.data) > FEATURE_LEVEL:
                why = f"from entry {entry.index} on, the log has a later format than this release's ({FEATURE_LEVEL})"
                self._guard.stop_after(Index(entry.index - 1), why)
                return entries[:place], read
            self._last_at = next_time(self._last_at, proposal.at)
            read.append((entry.index, proposal))
            if is_sweeping(proposal.command):
                return entries[: place + 1], read
        return entries, read

    def _apply_batch(self, batch: Sequence[Entry]) -> None:
        """Apply entries, but none that this release cannot read."""
        entries, read = self._decode_batch(batch)
        if not entries:
            return
        proposals = [proposal for _, proposal in read]
        applied = apply_proposals(self.state, proposals, self._indexes)
        for fault in applied.faults:
            self._note_fault(fault, next(index for index, proposal in read if proposal.id == fault.proposal))
        self.index = entries[-1].index
        self.applied_bytes += sum(len(entry.data) for entry in entries)
        if any(isinstance(each.command, EndResealing) for each in proposals):
            self.resealed = self.index
        is_new = self._replace(applied.state, applied.changes)
        # The callers that wait for results come first, and the listeners after them.
        for proposal, result in zip(proposals, applied.results, strict=True):
            self._on_result(proposal.id, result)
        if is_new:
            self._notify(applied.changes)
        self._on_progress()

    @property
    def alarms(self) -> tuple[str, ...]:
        """Problems with applied entries, each with what to do."""
        failed = f"{self._last_fault} met a fault in Corral and changed nothing: report it with this host's log"
        return (failed,) if self._last_fault else ()

    def _note_fault(self, fault: Fault, index: Index) -> None:
        """Log a command that changed nothing because its handler failed."""
        self._last_fault = f"{type(fault.command).__name__} in entry {index}"
        log.error("%s changed nothing, here and on every host: %s", self._last_fault, trace_error(fault.error))

    def _replace(self, state: State | None, changes: Sequence[Change]) -> bool:
        """Set the state; return whether it is a new one."""
        if state is None or state is self.state:
            return False
        self.state = state
        self.opened = self._view.follow(state, self._cipher_of and self._cipher_of(state), changes)
        self._changed.set()
        self._changed = trio.Event()
        return True

    def _notify(self, changes: Sequence[Change]) -> None:
        if self.state is not None and self.opened is not None:
            notify((self.quotas.note,), self.state, changes)
            notify(self._listeners, self.opened, changes)


def _split_at_barrier(entries: Sequence[Entry]) -> tuple[Sequence[Entry], list[Entry]]:
    """Split entries before the first with which today's format, or a later one, begins."""
    for place, entry in enumerate(entries):
        if entry.kind is EntryKind.COMMAND and format_begun_by(entry.data) >= FEATURE_LEVEL:
            return entries[:place], list(entries[place:])
    return entries, []


def _log_rejected(command: AnyCommand, error: Exception) -> None:
    log.error("%s is not proposed: it failed with %s", type(command).__name__, trace_error(error))
