"""Carries out what the Raft core asks for: saves, sends and applies its output, in that order.

The exceptions to that order are in node.consensus.output_order.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import trio

from node.consensus.clocks import with_time
from node.consensus.commit_notifier import CommitNotifier
from node.consensus.context import ConsensusContext
from node.consensus.generations import GenerationFence
from node.consensus.keepalives import Keepalives
from node.consensus.output_order import durable_before, needs_write, split_sends
from node.consensus.ports import Storage, StoreFailedError, Transport as Transport
from node.consensus.snapshots import Snapshots
from node.migrations.reading import StoredState
from node.runtime.failpoints import failpoint
from node.state.texts.view import OpenView
from protocol.ids import Index, NodeId
from protocol.raft.core import Raft
from protocol.raft.messages import Entry, RaftMessage
from protocol.raft.vocabulary import (
    Envelope,
    HardState,
    Output,
    SavedState,
    Snapshot,
)


class OutputRunner:
    """The effects of the core on the disk, the network and the state. Only the driver's task calls it."""

    def __init__(
        self,
        context: ConsensusContext,
        storage: Storage,
        snapshots: Snapshots,
        fence: GenerationFence,
        now_ms: Callable[[], int],
        heartbeat_interval: float,
    ) -> None:
        self._context, self._machine, self._storage = context, context.machine, storage
        self._snapshots, self._fence, self._now_ms = snapshots, fence, now_ms
        self._keepalives, self._commit_on_disk = Keepalives(heartbeat_interval), Index(0)
        self.notifier = CommitNotifier()

    async def execute(self, raft: Raft, output: Output) -> None:
        """Save, send and apply one output of the core. Raises StoreFailedError and UnreadableSnapshotError."""
        early, late = split_sends(output, is_leader=raft.is_leader)
        if early:
            self._send(early)
            failpoint("consensus.sent-early")
        if output.install is None:
            await self._save(output, late, raft.commit_index)
        else:
            async with self._snapshots.lock:
                stored = await self._snapshots.read(output.install)
                view = await self._machine.open_in_thread(stored.state)
                await self._save(output, late, raft.commit_index)
                failpoint("consensus.mid-install")
                self._install(output.install.meta.index, stored, view, replaces=output.install.replaces)
        await (self._machine.apply if self._machine.old is None else self._apply_old)(output.apply)

    async def _apply_old(self, entries: Sequence[Entry]) -> None:
        """Apply entries of an earlier format, which takes as long as a snapshot does, and so needs keepalives."""
        self._keepalives.begin_write()
        try:
            await self._machine.apply(entries)
        finally:
            self._keepalives.end_write()

    async def _save(self, output: Output, late: Sequence[Envelope], commit: Index) -> None:
        """Write the output to the disk if it has anything to save; then send the messages that had to wait."""
        if needs_write(output) or commit >= self._commit_on_disk + self._snapshots.every:
            await self._write(output, commit)
            failpoint("consensus.before-send")
        self._send(late)
        if output.send:
            failpoint("consensus.after-send")

    def _send(self, envelopes: Sequence[Envelope]) -> None:
        now = trio.current_time()
        for envelope in (*self.notifier.pass_or_hold(envelopes, now), *self.notifier.take_due(now)):
            self.transmit(envelope.to, with_time(envelope.message, self._now_ms()))

    async def _write(self, output: Output, commit: Index) -> None:
        """Write an output to the disk, and meanwhile apply committed entries that were there before.

        A single entry is applied after the write: it would only delay the disk's thread and the replies.
        """
        ready, write = durable_before(output), partial(self._storage.write, output, commit)
        if output.hard is None:  # Until a term or a vote is saved, nothing may be sent.
            self._keepalives.begin_write()
        try:
            await (write_concurrently(write, partial(self._machine.apply, ready)) if len(ready) > 1 else write())
        finally:
            self._keepalives.end_write()
        self._commit_on_disk = commit

    async def keep_alive(self, raft: Raft, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Send the keepalives of `raft` during long writes, until cancelled."""
        await self._keepalives.run(partial(self._send_keepalives, raft), task_status=task_status)

    def _send_keepalives(self, raft: Raft) -> None:
        for each in raft.keepalives():
            self.transmit(each.to, each.message)

    def transmit(self, to: NodeId, message: RaftMessage) -> None:
        """Send a message at once, tagged with this node's generation."""
        if (payload := self._fence.write(message)) is not None:
            self._context.transport.send(to, payload)

    async def restore(self, saved: SavedState, commit: Index) -> None:
        """Rebuild the state from the snapshot and the entries that are known to be committed."""
        if saved.snapshot is not None:
            self._snapshots.index = saved.snapshot.index
            # After a failure of the disk the state is still in memory, and usually newer than the snapshot.
            if saved.snapshot.index > self._machine.index and (restored := await self._snapshots.restore()) is not None:
                self._install(*restored, await self._machine.open_in_thread(restored[1].state))
        await self._machine.apply([entry for entry in saved.entries if entry.index <= commit])
        self._commit_on_disk = commit

    def _install(self, index: Index, stored: StoredState, view: OpenView, *, replaces: bool = False) -> None:
        """Install a snapshot's state.  An older one is installed only if it `replaces` a diverged state.

        After a start the core does not know how much has been applied.
        """
        self._snapshots.note_installed(index)
        if replaces or index >= self._machine.index:
            self._machine.install(index, *stored, view)


def output_replacing_all(snapshot: Snapshot) -> Output:
    """Return an Output that, when written to storage, replaces all saved Raft data with `snapshot`."""
    return Output(HardState(snapshot.meta.term), snapshot, Index(1), None, (), (), (), False, (), 0.0)


async def write_concurrently(write: Callable[[], Awaitable[None]], work: Callable[[], Awaitable[None]]) -> None:
    """Run `write` and `work` concurrently to completion; then raise the StoreFailedError of `write`, if any."""
    failures: list[StoreFailedError] = []

    async def guarded() -> None:
        try:
            await write()
        except StoreFailedError as error:
            failures.append(error)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(guarded)
        await work()
    if failures:
        raise failures[0]
