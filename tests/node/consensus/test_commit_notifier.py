"""Notices of commits are held for a moment, replaced by later messages, and never lost."""

from math import inf

from node.consensus.commit_notifier import MAX_NOTICE_DELAY, CommitNotifier
from protocol.ids import Index, NodeId, Term
from protocol.raft.messages import AppendRequest, Entry, EntryKind, VoteReply
from protocol.raft.vocabulary import Envelope

B, C = NodeId("b" * 32), NodeId("c" * 32)
ENTRY = Entry(Index(8), Term(2), EntryKind.COMMAND, b"x")


def request(to: NodeId, commit: int, *entries: Entry) -> Envelope:
    return Envelope(to, AppendRequest(Term(2), Index(7), Term(2), entries, Index(commit), 1))


def test_entries_leave_at_once() -> None:
    notifier = CommitNotifier()
    assert notifier.pass_or_hold([request(B, 5, ENTRY)], 0.0) == [request(B, 5, ENTRY)]
    assert notifier.due == inf


def test_notice_leaves_after_its_time_when_nothing_else_comes() -> None:
    notifier = CommitNotifier()
    assert notifier.pass_or_hold([request(B, 5)], 10.0) == []
    assert notifier.due == 10.0 + MAX_NOTICE_DELAY
    assert notifier.take_due(10.0 + MAX_NOTICE_DELAY / 2) == ()
    assert notifier.take_due(notifier.due) == (request(B, 5),)
    assert notifier.due == inf
    assert notifier.take_due(20.0) == ()


def test_entries_for_the_same_follower_take_the_place_of_a_notice_and_of_no_others() -> None:
    notifier = CommitNotifier()
    notifier.pass_or_hold([request(B, 5), request(C, 5)], 10.0)
    assert notifier.pass_or_hold([request(B, 5, ENTRY)], 10.001) == [request(B, 5, ENTRY)]
    assert notifier.take_due(10.0 + MAX_NOTICE_DELAY) == (request(C, 5),)


def test_later_notice_takes_the_place_of_an_earlier_one_and_does_not_put_it_off() -> None:
    notifier = CommitNotifier()
    notifier.pass_or_hold([request(B, 5)], 10.0)
    notifier.pass_or_hold([request(B, 6)], 10.003)
    assert notifier.take_due(10.0 + MAX_NOTICE_DELAY) == (request(B, 6),)


def test_heartbeat_that_says_nothing_new_is_not_held_back() -> None:
    notifier = CommitNotifier()
    notifier.pass_or_hold([request(B, 5, ENTRY)], 10.0)
    assert notifier.pass_or_hold([request(B, 5)], 10.1) == [request(B, 5)]


def test_heartbeat_after_a_notice_left_is_not_held_back() -> None:
    notifier = CommitNotifier()
    notifier.pass_or_hold([request(B, 5)], 10.0)
    notifier.take_due(11.0)
    assert notifier.pass_or_hold([request(B, 5)], 11.1) == [request(B, 5)]


def test_other_messages_leave_at_once_and_change_nothing() -> None:
    notifier = CommitNotifier()
    reply = Envelope(B, VoteReply(Term(2), True, False))
    notifier.pass_or_hold([request(B, 5)], 10.0)
    assert notifier.pass_or_hold([reply], 10.001) == [reply]
    assert notifier.take_due(10.0 + MAX_NOTICE_DELAY) == (request(B, 5),)


def test_notices_leave_at_once_where_a_client_waits_and_the_next_waits_again() -> None:
    notifier = CommitNotifier()
    notifier.await_on(B, Index(5))
    notifier.await_on(B, Index(6))  # The client that waits for 5 is still told at once.
    assert notifier.pass_or_hold([request(B, 5), request(C, 5)], 10.0) == [request(B, 5)]
    assert notifier.pass_or_hold([request(B, 6), request(C, 6)], 10.001) == [request(B, 6)]
    assert notifier.pass_or_hold([request(B, 7)], 10.002) == []


def test_all_notices_leave_when_they_are_released() -> None:
    notifier = CommitNotifier()
    notifier.pass_or_hold([request(B, 5)], 10.0)
    notifier.release()
    assert notifier.pass_or_hold([request(C, 5)], 10.001) == []
    assert notifier.take_due(10.001) == (request(B, 5), request(C, 5))
    assert notifier.pass_or_hold([request(B, 6)], 10.002) == []
    assert notifier.due == 10.002 + MAX_NOTICE_DELAY
