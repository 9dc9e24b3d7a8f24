"""One Raft member's part in elections: its term and vote, the votes that it received, and its timeouts.

Changing roles and sending messages are left to protocol.raft.core. Times are seconds on the caller's clock. Numbers
like 3.4 are sections of Ongaro's Raft dissertation.
"""

from math import inf
from random import Random

from protocol.ids import NodeId, Term
from protocol.raft.log import Log
from protocol.raft.messages import MAX_INT64, PreVoteRequest, VoteReply, VoteRequest
from protocol.raft.quorum import has_quorum
from protocol.raft.vocabulary import HardState, Timing

TERM_THROTTLE_START = 1 << 62
"""Up to this value, a higher term in a message is adopted at once (3.3). Real elections never get this far."""
MAX_TERM_RISE = 1 << 30
"""Maximum rise per second above TERM_THROTTLE_START, so a century of forged messages cannot exhaust the terms."""


class Election:
    """A member's election state. Nothing else changes its term and vote."""

    def __init__(self, me: NodeId, hard: HardState, log: Log, *, timing: Timing, rng: Random) -> None:
        self._me = me
        self._hard = self._saved = hard
        self._log = log
        self._timing = timing
        self._rng = rng
        self._votes: set[NodeId] = set()
        """The members that granted our last request."""
        self.heard_at = -inf
        """When we last heard the leader."""
        self._rise_from, self._rise_until = hard.term, -inf
        """The term at the start of the present one-second window, and the end of that window."""

    @property
    def term(self) -> Term:
        return self._hard.term

    @property
    def hard(self) -> HardState:
        """The current term and vote: the "hard state" that must survive a restart."""
        return self._hard

    @property
    def may_campaign(self) -> bool:
        """Whether this member may start an election: it is a voter, or its removal as a voter is not committed yet."""
        # 4.2.2: a voter whose removal is not known to be committed may still be needed to commit it.
        return self.term < MAX_INT64 and any(self._me in config.voters for config in self._log.possible_configs)

    def take_hard(self) -> HardState | None:
        """Return the term and vote to persist if they have changed since the last call, else None."""
        hard = self._hard if self._hard != self._saved else None
        self._saved = self._hard
        return hard

    def reach(self, term: Term, now: float) -> Term:
        """Return the term to adopt on receiving a message with the higher term `term`.

        That is `term` itself, except that above TERM_THROTTLE_START the rise is limited to MAX_TERM_RISE per second.
        Ignoring such terms would let a malicious member drive two members apart for good. With throttling, the member
        with the lower term catches up in no more time than the attack lasted.
        """
        if term <= TERM_THROTTLE_START:
            return term
        if now >= self._rise_until:
            self._rise_from, self._rise_until = Term(max(self.term, TERM_THROTTLE_START)), now + 1.0
        return min(term, max(self.term, Term(self._rise_from + MAX_TERM_RISE)))

    def enter(self, term: Term) -> None:
        """Advance to `term` and clear our vote. Does nothing unless `term` is higher than ours."""
        if term > self.term:
            self._hard = HardState(term)

    # Waiting.

    def election_deadline(self, now: float) -> float:
        """3.4: return when to campaign if no leader is heard until then."""
        return now + self._timing.election_timeout + self._rng.random() * self._timing.election_spread

    def campaign_end(self, now: float) -> float:
        """Return when to stop waiting for votes."""
        # The next attempt starts with a harmless pre-vote, so it can start earlier than a follower's.
        return now + self._timing.election_timeout / 2 + self._rng.random() * self._timing.election_spread

    def retry_at(self, now: float) -> float:
        """3.4: return when to campaign again after a split or lost vote: soon, in case we are needed for a majority."""
        return now + self._timing.election_timeout / 4 * (1 + self._rng.random())

    def hears_leader(self, now: float) -> bool:
        """4.2.3: whether we heard the leader within the election timeout."""
        return now - self.heard_at < self._timing.election_timeout

    def note_heard(self, leader: NodeId, now: float) -> None:
        """Record that `leader` was heard at `now`. If we have not voted in this term, it also gets our vote."""
        self.heard_at = now
        if self._hard.vote is None:
            # 3.4: no other member can win this term, so count this as our vote.  If our disk was wiped, we may have
            # voted before.
            self._hard = HardState(self.term, leader)

    def note_lost(self, now: float) -> float:
        """The link to the leader broke; return when to campaign."""
        self.heard_at = -inf
        return now + self._timing.lost_delay + self._rng.random() * self._timing.lost_spread

    # Votes for us.

    def ask(self) -> PreVoteRequest:
        """Begin a pre-vote (9.6), and return the request to send to the voters.

        A pre-vote raises no term, so a member that cannot win does not disrupt a working leader.
        """
        self._votes = {self._me}
        return PreVoteRequest(Term(self.term + 1), self._log.last_index, self._log.last_term)

    def stand(self, *, is_transfer: bool) -> VoteRequest:
        """Become a candidate: begin the next term, vote for ourselves, and return the request for votes.

        `is_transfer` says that the leader has asked us to take over, so voters answer although they still hear it.
        """
        # 3.4: the vote for ourselves is part of the same durable write as the new term.  Two writes would let a
        # crash in between vote twice.
        self._hard = HardState(Term(self.term + 1), self._me)
        self._votes = {self._me}
        return VoteRequest(self.term, self._log.last_index, self._log.last_term, is_transfer)

    def count(self, voter: NodeId) -> bool:
        """Count the grant of `voter`; return whether a majority has granted our last request."""
        self._votes.add(voter)
        return has_quorum(self._log.config, self._votes)

    # Votes for others.

    def answer_pre_vote(self, request: PreVoteRequest) -> VoteReply:
        """9.6: answer without changing our term, vote or timer."""
        granted = (
            request.term > self.term
            and not self._is_blank()
            and self._log.is_up_to_date(request.last_index, request.last_term)
        )
        return VoteReply(request.term if granted else self.term, granted, True)

    def answer_vote(self, sender: NodeId, request: VoteRequest) -> VoteReply:
        """3.4, 3.6.1: vote once per term, and only for a candidate whose log is as up to date as ours.

        A member with an empty log grants no vote, since its disk may have been wiped.
        """
        # 4.1: the candidate need not be in our configuration, which may be out of date.
        granted = (
            request.term == self.term
            and not self._is_blank()
            and self._hard.vote in (None, sender)
            and self._log.is_up_to_date(request.last_index, request.last_term)
        )
        if granted:
            self._hard = HardState(self.term, sender)
        return VoteReply(self.term, granted, False)

    def _is_blank(self) -> bool:
        """4.2.1: whether we have no log: then we are new, or our disk was wiped, and we must not vote."""
        return self._log.last_index == 0
