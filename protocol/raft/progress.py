"""What a Raft leader, or a relay that forwards its entries, knows of one member's log and may send next.

There are three states: PROBE (search for where the logs agree, one request at a time), REPLICATE (stream entries) and
SNAPSHOT (send a snapshot in chunks). Nothing is sent here. A parameter `seq` is the sequence number of the sender's
next request, unless stated otherwise. Times are seconds on the caller's clock. Numbers like 6.4 are sections of
Ongaro's Raft dissertation.
"""

from collections import deque

from protocol.ids import Index
from protocol.raft.vocabulary import Limits, PeerStatus, ProgressState


class Progress:
    """Replication progress of one member. Invariant: `match` < `next`, and only `reset_match` lowers `match`."""

    def __init__(self, next_index: Index, now: float) -> None:
        self.match = Index(0)
        """The last log index that the member is known to have (Raft's matchIndex)."""
        self.next = next_index
        """The index of the next entry to send (Raft's nextIndex)."""
        self.state = ProgressState.PROBE
        self.since_seq = 1
        """Rejections of requests with a lower sequence number are stale: they concern an older `next` or term."""
        self.is_probing = False
        """In the state PROBE, whether a request has been sent and awaits its reply."""
        self.inflight: deque[tuple[Index, int]] = deque()
        """For each request with entries on its way: its last entry and its payload in bytes."""
        self.inflight_bytes = 0
        self.sent_commit = Index(0)
        """The commit index that was last sent to the member."""
        self.heard_at = now
        self.heard_seq = 0
        """The highest sequence number that the member has answered in this term. It confirms reads (6.4)."""
        self.offset = 0
        """In the state SNAPSHOT, the byte offset of the chunk in flight, which was sent at `chunk_at`."""
        self.chunk_at = now
        self.is_replacing = False
        """Whether the snapshot is sent to overwrite a diverged state, and not because the member lacks entries."""
        self.is_chunk_out = False
        """A chunk was sent and is not answered yet."""
        self.has_lost_log = False
        """Whether this voter has lost acknowledged entries.

        If so, it counts for no majority and must become a learner.
        """
        self._match_since = 1
        self._round_target = Index(next_index - 1)
        self._round_at = now
        self._is_round_short = False

    # The state changes in the become_* methods and nowhere else.

    def become_probe(self, next_index: Index, seq: int) -> None:
        """Enter the state PROBE, and search from `next_index` for the point where the logs agree."""
        self.state = ProgressState.PROBE
        self.next = max(next_index, Index(self.match + 1))
        self.since_seq = seq
        self.is_probing = False
        self._forget_inflight()

    def become_replicate(self, seq: int) -> None:
        """Enter the state REPLICATE, and stream the entries after `match`."""
        self.state = ProgressState.REPLICATE
        self.next = Index(self.match + 1)
        self.since_seq = seq
        self._forget_inflight()

    def become_snapshot(self, now: float, *, replaces: bool = False) -> None:
        """Begin to send a snapshot from its start. `replaces` sets `is_replacing`."""
        self.state, self.is_replacing = ProgressState.SNAPSHOT, replaces
        self.offset = 0
        self.chunk_at = now
        self._forget_inflight()

    def _forget_inflight(self) -> None:
        self.inflight.clear()
        self.inflight_bytes = 0

    def has_room(self, limits: Limits) -> bool:
        """Whether flow control allows another request with entries now."""
        if self.state is ProgressState.PROBE:
            return not self.is_probing
        return len(self.inflight) < limits.window and self.inflight_bytes < limits.inflight_bytes

    def note_sent(self, last: Index, commit: Index, payload: int | None) -> None:
        """Record a sent request that ends at the index `last` and carries the commit index `commit`.

        `payload` is the size of its entries in bytes, or None if it has no entries.
        """
        self.sent_commit = commit
        if self.state is ProgressState.PROBE:
            self.is_probing = True
        elif payload is not None:
            self.inflight.append((last, payload))
            self.inflight_bytes += payload
            self.next = Index(last + 1)

    def acknowledge(self, index: Index, seq: int) -> None:
        """Record that the member has durably stored our log up to `index`."""
        if index > self.match:
            self.match, self._match_since = index, seq
        self.next = max(self.next, Index(self.match + 1))
        while self.inflight and self.inflight[0][0] <= index:
            self.inflight_bytes -= self.inflight.popleft()[1]

    def can_do_without_snapshot(self, base: Index) -> bool:
        """Return whether a snapshot transfer can stop because the member has reached `base`, where our log starts."""
        return self.state is ProgressState.SNAPSHOT and self.match >= base and not self.is_replacing

    def lost_acknowledged(self, refused: Index, seq: int) -> bool:
        """Return whether a rejection shows that the member has lost an entry that it had acknowledged (3.8).

        `refused` and `seq` are the `prev_index` and the sequence number of the rejected request.
        """
        return refused <= self.match and seq >= self._match_since

    def reset_match(self, next_index: Index, seq: int) -> None:
        """Forget what the member has acknowledged, and probe again from `next_index`."""
        self.match = Index(0)
        self._is_round_short = False
        self.become_probe(next_index, seq)

    # 4.2.1: a learner is caught up when it took less than an election timeout to get all that the leader had when a
    # round began; until the next round ends, that is the time it may lag behind as a voter.

    def note_round(self, last_index: Index, now: float, election_timeout: float) -> None:
        """Begin a new catch-up round if the member has reached the target index of the current round.

        A round measures how long the member takes to get all entries that the sender had when the round began (4.2.1).
        `last_index` becomes the target of the new round.
        """
        if self.match >= self._round_target:
            self._is_round_short = now - self._round_at <= election_timeout
            self._round_target, self._round_at = last_index, now

    def is_caught_up(self, now: float, election_timeout: float) -> bool:
        """Return whether neither the last catch-up round nor the current one has exceeded `election_timeout`."""
        return self._is_round_short and now - self._round_at <= election_timeout

    def status(self, now: float, election_timeout: float) -> PeerStatus:
        is_caught_up = self.is_caught_up(now, election_timeout)
        return PeerStatus(self.match, self.state, self.heard_at, is_caught_up, self.has_lost_log)
