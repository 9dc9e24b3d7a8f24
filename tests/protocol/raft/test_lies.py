"""A member with a valid certificate says well-formed nonsense: terms, indexes and counts at the end of their range."""

from random import Random

import pytest

from protocol.errors import ProtocolError
from protocol.ids import Index, NodeId, Term
from protocol.raft.core import Raft
from protocol.raft.election import MAX_TERM_RISE, TERM_THROTTLE_START
from protocol.raft.following import MAX_INDEX_JUMP, MAX_NATURAL_INDEX
from protocol.raft.messages import (
    MAX_INT64,
    AppendReply,
    AppendRequest,
    PreVoteRequest,
    RaftMessage,
    SnapshotMeta,
    SnapshotReply,
    VoteReply,
    VoteRequest,
    decode_message,
    encode_message,
)
from protocol.raft.snapshots import OutgoingSnapshot
from protocol.raft.vocabulary import HardState, SavedState, Snapshot
from tests.protocol.raft.members import ABC, A, B, C, make_entries, make_follower, make_leader, make_raft, sent

LIES: dict[str, RaftMessage] = {
    "vote request": VoteRequest(Term(MAX_INT64), Index(MAX_INT64), Term(MAX_INT64), True),
    "vote refused": VoteReply(Term(MAX_INT64), False, False),
    "append request": AppendRequest(Term(MAX_INT64), Index(0), Term(0), (), Index(MAX_INT64), MAX_INT64),
    "append reply": AppendReply(Term(MAX_INT64), True, Index(MAX_INT64), Index(MAX_INT64), Term(MAX_INT64), MAX_INT64),
    "snapshot reply": SnapshotReply(Term(MAX_INT64), Index(MAX_INT64), MAX_INT64, True),
}


def elect(raft: Raft, now: float) -> Term:
    """Have `raft` win an election with the votes of B; return its term.  All that it says can be read by others."""
    raft.handle_timer(now)
    (ask,) = sent(raft.take_output(), B)
    assert isinstance(ask, PreVoteRequest)
    assert decode_message(encode_message(ask)) == ask
    raft.handle_message(B, VoteReply(ask.term, True, True), now)
    (request,) = sent(raft.take_output(), B)
    assert isinstance(request, VoteRequest)
    raft.handle_message(B, VoteReply(request.term, True, False), now)
    assert raft.is_leader
    for envelope in raft.take_output().send:
        assert decode_message(encode_message(envelope.message)) == envelope.message
    return raft.term


@pytest.mark.parametrize("lie", LIES)
def test_member_can_be_elected_after_a_message_of_the_largest_term(lie: str) -> None:
    raft = make_follower(1, 1)
    for second in range(20):
        raft.handle_message(C, LIES[lie], 3.0 + second)
    assert elect(raft, 30.0) < MAX_INT64 - MAX_TERM_RISE


def test_term_rises_no_faster_than_can_go_on_for_a_century() -> None:
    raft = make_follower(1, 1)
    for hundredth in range(1000):
        raft.handle_message(C, LIES["append request"], 3.0 + hundredth / 100)
    a_century = 100 * 365 * 86400
    assert raft.term <= TERM_THROTTLE_START + 11 * MAX_TERM_RISE
    assert TERM_THROTTLE_START + a_century * MAX_TERM_RISE < MAX_INT64


def test_leader_is_not_unseated_by_a_term_that_is_out_of_reach() -> None:
    raft = make_raft(TERM_THROTTLE_START)
    raft.handle_message(C, LIES["append request"], 3.0)
    assert elect(raft, 3.5) == TERM_THROTTLE_START + MAX_TERM_RISE + 1
    raft.handle_message(C, LIES["append request"], 3.6)
    assert raft.is_leader


@pytest.mark.parametrize("term", [TERM_THROTTLE_START - 1, TERM_THROTTLE_START, TERM_THROTTLE_START + 5])
def test_member_follows_at_once_wherever_earlier_lies_have_brought_the_group(term: int) -> None:
    """Whether it was away for years or has just come."""
    for raft in (make_raft(1, 1), Raft(A, saved=SavedState(), rng=Random(1), now=0.0)):
        raft.handle_message(B, AppendRequest(Term(term), Index(0), Term(0), make_entries(1), Index(1), 1), 2.0)
        assert (raft.leader, raft.term) == (B, term)


def test_member_that_missed_a_long_attack_follows_as_many_seconds_later() -> None:
    raft, now = make_raft(1, 1), 2.0
    led = AppendRequest(Term(TERM_THROTTLE_START + 10 * MAX_TERM_RISE), Index(2), Term(1), (), Index(1), 1)
    while raft.leader is None:
        raft.handle_message(B, led, now)
        now += 0.15
    assert now < 2.0 + 11


def test_member_at_the_very_last_term_does_not_campaign() -> None:
    saved = SavedState(HardState(Term(MAX_INT64)), None, make_entries(1))
    raft = Raft(A, saved=saved, rng=Random(1), now=0.0)
    raft.handle_timer(5.0)
    assert raft.take_output().send == ()


def snapshot_at(raft: Raft, index: int, sender: NodeId = C) -> None:
    snapshot = Snapshot(SnapshotMeta(Index(index), raft.term, ABC), b"a state")
    raft.handle_message(sender, OutgoingSnapshot(snapshot).cut_chunk(raft.term, 0, 100), 9.0)


def test_snapshot_leaves_room_for_a_log_behind_it() -> None:
    raft = make_raft(1, 1)
    with pytest.raises(ProtocolError, match="entry"):
        snapshot_at(raft, MAX_INT64)
    assert raft.last_index == 2
    snapshot_at(raft, MAX_NATURAL_INDEX + MAX_INDEX_JUMP)
    assert raft.last_index == MAX_NATURAL_INDEX + MAX_INDEX_JUMP


def test_reply_from_the_end_of_the_range_acknowledges_nothing() -> None:
    leader = make_leader(1, 1)
    for ok in (True, False):
        leader.handle_message(
            B, AppendReply(leader.term, ok, Index(MAX_INT64), Index(MAX_INT64), Term(1), MAX_INT64), 2.1
        )
        leader.handle_message(B, SnapshotReply(leader.term, Index(MAX_INT64), MAX_INT64, ok), 2.1)
    assert leader.commit_index == 0
