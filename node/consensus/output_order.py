"""Ordering rules for the Raft core's output: what must wait for the disk write, and the size of batches.  Pure."""

from collections.abc import Sequence

from protocol.raft.messages import AppendRequest, Entry, Relayed
from protocol.raft.vocabulary import Envelope, Output

APPLY_PER_STEP, APPLY_BYTES_PER_STEP = 128, 64 * 1024
"""Entries and bytes applied at one time, so that other tasks do not wait long."""


def needs_write(output: Output) -> bool:
    """Whether the output has anything to save."""
    return bool(output.hard or output.install or output.truncate_from is not None or output.compact_to or output.append)


def next_apply_batch(entries: Sequence[Entry]) -> Sequence[Entry]:
    """Return the first entries, as many as may be applied at one time."""
    size = 0
    for count, entry in enumerate(entries[:APPLY_PER_STEP], 1):
        size += len(entry.data)
        if size >= APPLY_BYTES_PER_STEP:
            return entries[:count]
    return entries[:APPLY_PER_STEP]


def split_sends(output: Output, *, is_leader: bool) -> tuple[Sequence[Envelope], Sequence[Envelope]]:
    """Return the messages that may be sent before this output is on the disk, and those that must wait.

    A leader may write its entries while its followers write them (section 10.2.1 of Ongaro's Raft dissertation). The
    leader counts itself in the majority at once, but handles no reply before its own write has ended. So messages go
    early only if none announces a new entry as committed.
    """
    if output.hard is not None or output.install is not None or not output.append or not is_leader:
        return (), output.send
    first = output.append[0].index
    if all(isinstance(each.message, AppendRequest | Relayed) and each.message.commit < first for each in output.send):
        return output.send, ()
    return (), output.send


def durable_before(output: Output) -> Sequence[Entry]:
    """Return the committed entries that were on the disk before this output.

    They may be applied during its write. The result is empty if the output appends nothing or installs a snapshot.
    """
    if output.install is not None or not output.append:
        return ()
    first = output.append[0].index
    return [entry for entry in output.apply if entry.index < first]
