"""One Raft member's log in memory, with its commit index, applied index and membership configurations.

The *base* is the last entry that compaction has dropped. The log tracks which changes are not on disk yet, but never
decides what to append or commit. Numbers like 3.5 are sections of Ongaro's Raft dissertation.
"""

from bisect import bisect_right
from collections.abc import Sequence

from protocol.errors import ProtocolError
from protocol.ids import Index, Term
from protocol.raft.messages import EMPTY_CONFIG, Config, Entry, EntryKind, SnapshotMeta, decode_config
from protocol.raft.vocabulary import Limits


class Log:
    """The in-memory Raft log: entries from `base_index` + 1 on. Of the base entry, only the term is known."""

    def __init__(self, snapshot: SnapshotMeta | None, entries: Sequence[Entry]) -> None:
        self.snapshot = snapshot or SnapshotMeta(Index(0), Term(0), EMPTY_CONFIG)
        self.base_index, self.base_term, self._entries = _validate_saved(self.snapshot, entries)
        self.commit_index = self.snapshot.index
        self.applied_index = self.snapshot.index
        self._configs = [(self.snapshot.index, self.snapshot.config)]
        self._note_configs(self._entries)
        self.uncommitted_bytes = self._count_uncommitted()
        self._unsaved_from = Index(self.last_index + 1)
        self._truncate_from: Index | None = None
        self._compact_to: Index | None = None

    @property
    def last_index(self) -> Index:
        return self._entries[-1].index if self._entries else self.base_index

    @property
    def last_term(self) -> Term:
        return self._entries[-1].term if self._entries else self.base_term

    # 4.1: a configuration is in force from the moment it is in the log, committed or not.

    @property
    def config(self) -> Config:
        """The latest membership configuration in the log, whether it is committed or not."""
        return self._configs[-1][1]

    @property
    def config_index(self) -> Index:
        """The index of the entry that holds `config`, or the snapshot's index if the snapshot covers that entry."""
        return self._configs[-1][0]

    @property
    def is_config_committed(self) -> bool:
        return self.config_index <= self.commit_index

    @property
    def possible_configs(self) -> tuple[Config, ...]:
        """The latest configuration and, until that is committed, the one before."""
        known = 1 if self.is_config_committed else 2
        return tuple(config for _, config in self._configs[-known:])

    def config_at(self, index: Index) -> Config:
        """Return the configuration in force at `index`, which must not be before the snapshot."""
        return next(config for since, config in reversed(self._configs) if since <= index)

    def term_at(self, index: Index) -> Term | None:
        """Return the term of the entry at `index`; None if it was compacted or does not exist yet."""
        if index == self.base_index:
            return self.base_term
        if index == self.snapshot.index:
            return self.snapshot.term
        if self.base_index < index <= self.last_index:
            return self._entries[index - self.base_index - 1].term
        return None

    def is_up_to_date(self, last_index: Index, last_term: Term) -> bool:
        """3.6.1: whether a log that ends like this is at least as up to date as ours."""
        return (last_term, last_index) >= (self.last_term, self.last_index)

    def batch(self, first: Index, last: Index, limits: Limits) -> tuple[Entry, ...]:
        """Return as many of the entries from `first` to `last` as fit into one request under `limits`.

        The first entry is included even if it exceeds the size limit.
        """
        start = first - self.base_index - 1
        entries = self._entries[start : min(start + limits.batch_entries, last - self.base_index)]
        size = 0
        for count, entry in enumerate(entries):
            size += len(entry.data)
            if size > limits.batch_bytes and count:
                return tuple(entries[:count])
        return tuple(entries)

    def back_up(self, index: Index, term: Term) -> tuple[Index, Term]:
        """Return (index, term) of our last entry at or before `index` whose term is at most `term` (3.5).

        After a rejected append, this is the latest point at which two logs can agree, so each round trip skips a whole
        term. The search stops at the base. If `index` is before the base, the result is `(index, 0)`.
        """
        stop = min(index, self.last_index) - self.base_index
        if stop < 0:
            return (index, Term(0))
        found = bisect_right(self._entries, term, 0, stop, key=lambda entry: entry.term)
        if found == 0:
            return (self.base_index, self.base_term)
        entry = self._entries[found - 1]
        return (entry.index, entry.term)

    def append(self, entries: Sequence[Entry]) -> None:
        """Add entries that follow the last one."""
        self._entries.extend(entries)
        self._note_configs(entries)
        self.uncommitted_bytes += sum(len(entry.data) for entry in entries)

    def accept(self, entries: Sequence[Entry]) -> None:
        """Merge the leader's `entries` into the log, deleting our entries from the first conflict on (3.5).

        The caller must have checked that the logs agree on the entry before them.
        """
        for position, entry in enumerate(entries):
            if self.term_at(entry.index) == entry.term:
                continue
            if entry.index <= self.last_index:
                self._truncate(entry.index)
            self.append(entries[position:])
            return

    def commit_to(self, index: Index) -> bool:
        """Move the commit index forward to `index`; False if it is there already."""
        if index <= self.commit_index:
            return False
        first = self.commit_index - self.base_index
        self.uncommitted_bytes -= sum(len(entry.data) for entry in self._entries[first : index - self.base_index])
        self.commit_index = index
        return True

    def entries_after(self, index: Index) -> tuple[Entry, ...]:
        """Return all entries after `index`, which must not be before the base."""
        return tuple(self._entries[index - self.base_index :])

    def bytes_after(self, index: Index) -> int:
        """Return the total payload size of the entries after `index`, which must not be before the base."""
        return sum(len(entry.data) for entry in self._entries[index - self.base_index :])

    def compact(self, meta: SnapshotMeta, limits: Limits, held: Index | None = None) -> None:
        """Record the snapshot `meta`, and drop the entries that it covers.

        The last `limits.keep_entries` of them stay for slow followers. So do all entries after `held`, the index of an
        older snapshot that is still being sent.
        """
        self.snapshot = meta
        config = self.config_at(meta.index)
        self._configs = [(meta.index, config), *(pair for pair in self._configs if pair[0] > meta.index)]
        new_base = min(self._kept_behind(meta.index, limits), meta.index if held is None else held)
        new_term = self.term_at(new_base)
        if new_base > self.base_index and new_term is not None:
            del self._entries[: new_base - self.base_index]
            self.base_index, self.base_term = new_base, new_term
            self._compact_to = new_base

    def _kept_behind(self, index: Index, limits: Limits) -> Index:
        """Return the first of the entries up to `index` that are kept for slow followers."""
        first, size = index, 0
        while first > max(self.base_index, index - limits.keep_entries):
            size += len(self._entries[first - self.base_index - 1].data)
            if size > limits.keep_bytes:
                break
            first = Index(first - 1)
        return first

    def restore(self, meta: SnapshotMeta, limits: Limits) -> None:
        """5.2: continue from a leader's snapshot, which ends after our commit index."""
        self.commit_index = self.applied_index = meta.index
        if self.term_at(meta.index) == meta.term:
            # The snapshot covers a prefix of our log: keep the entries after it.
            self.compact(meta, limits)
            self.uncommitted_bytes = self._count_uncommitted()
            return
        # The disk may still have entries from before the base: delete them, as a gap would follow them.
        self._truncate_disk(Index(1))
        self._entries, self.uncommitted_bytes = [], 0
        self._configs = [(meta.index, meta.config)]
        self.snapshot, self.base_index, self.base_term = meta, meta.index, meta.term
        self._unsaved_from = Index(meta.index + 1)

    def is_replayable(self, meta: SnapshotMeta) -> bool:
        """Return whether `rewind` is possible with the snapshot `meta`.

        The snapshot must not be older than our own, and must end at an entry of our log. Then the log still has all
        later entries, which have to be applied again.
        """
        return meta.index >= self.snapshot.index and self.term_at(meta.index) == meta.term

    def rewind(self, meta: SnapshotMeta, limits: Limits) -> None:
        """Move the applied index back to the leader's snapshot `meta`, which ends at or before our commit index.

        This is not part of standard Raft. It repairs a member whose log is correct, but whose state machine has
        diverged from the others: the leader sends its snapshot to overwrite that state. The commit index stays, so
        `take_committed` returns the committed entries after the snapshot again. The log is compacted as in `compact`.

        The caller must check `is_replayable` first.
        """
        self.applied_index = meta.index
        self.compact(meta, limits)

    def take_changes(self) -> tuple[Index | None, Index | None, tuple[Entry, ...]]:
        """Return the unsaved changes as (truncate_from, compact_to, append), and mark them as saved.

        The disk must delete the entries from `truncate_from` on and those up to `compact_to`. None means no deletion.
        """
        first = max(self._unsaved_from, self.base_index + 1)
        changes = (self._truncate_from, self._compact_to, tuple(self._entries[first - self.base_index - 1 :]))
        self._truncate_from = self._compact_to = None
        self._unsaved_from = Index(self.last_index + 1)
        return changes

    def take_committed(self) -> tuple[Entry, ...]:
        """Return the committed entries that were not returned before."""
        start, stop = self.applied_index - self.base_index, self.commit_index - self.base_index
        self.applied_index = self.commit_index
        return tuple(self._entries[start:stop])

    def _truncate(self, index: Index) -> None:
        if index <= self.commit_index:
            raise ProtocolError(f"asked to drop entry {index}, but all up to {self.commit_index} are committed")
        dropped = self._entries[index - self.base_index - 1 :]
        self.uncommitted_bytes -= sum(len(entry.data) for entry in dropped)
        del self._entries[index - self.base_index - 1 :]
        self._configs = [pair for pair in self._configs if pair[0] < index]
        self._truncate_disk(index)

    def _truncate_disk(self, index: Index) -> None:
        if index < self._unsaved_from:
            self._truncate_from = min(index, self._truncate_from or index)
            self._unsaved_from = index

    def _count_uncommitted(self) -> int:
        return sum(len(entry.data) for entry in self._entries[self.commit_index - self.base_index :])

    def _note_configs(self, entries: Sequence[Entry]) -> None:
        for entry in entries:
            if entry.kind is EntryKind.CONFIG and entry.index > self.snapshot.index:
                self._configs.append((entry.index, decode_config(entry.data)))


def _validate_saved(snapshot: SnapshotMeta, entries: Sequence[Entry]) -> tuple[Index, Term, list[Entry]]:
    """Return base index, base term and entries of a log on disk; ValueError if they do not fit together."""
    for position, entry in enumerate(entries):
        if entry.index != entries[0].index + position:
            raise ValueError(f"the log has a gap before entry {entry.index}")
    if not entries or entries[-1].index < snapshot.index:
        return snapshot.index, snapshot.term, []
    first = entries[0]
    if first.index > snapshot.index + 1:
        raise ValueError(f"the log begins at {first.index}, but the snapshot ends at {snapshot.index}")
    if first.index == snapshot.index + 1:
        return snapshot.index, snapshot.term, list(entries)
    if entries[snapshot.index - first.index].term != snapshot.term:
        raise ValueError(f"log and snapshot disagree on the term of entry {snapshot.index}")
    if first.index == 1:
        return Index(0), Term(0), list(entries)
    # The disk no longer has the term before the first entry, so the first entry itself is the base.
    return first.index, first.term, list(entries[1:])
