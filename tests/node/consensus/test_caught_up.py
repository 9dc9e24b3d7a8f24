"""When a node that has not heard its leader's commit index first-hand has caught up."""

from node.consensus.caught_up import CatchUpTracker
from protocol.ids import Index, Term
from protocol.raft.messages import MAX_INT64, AppendRequest, Relayed, Span
from tests.protocol.raft.members import A, B, C, make_raft


def is_current_after(*commits: int) -> bool:
    """Tell a node with three entries of the present term these commit indexes."""
    raft, caught_up = make_raft(1, 1, 1), CatchUpTracker()
    for commit in commits:
        request = AppendRequest(Term(1), Index(3), Term(1), (), Index(min(commit, 3)), 1)
        message = Relayed(request, B, Index(commit), Span(A, A))
        raft.handle_message(C, message, 1.0)
        caught_up.note_heard(raft, C, message)
        caught_up.note_applied(raft, raft.commit_index)
    return caught_up.is_current


def test_a_relay_that_knows_less_than_the_own_log_does_not_make_a_node_current() -> None:
    assert not is_current_after(2)
    assert is_current_after(2, 3)


def test_a_wrong_commit_index_holds_a_node_back_only_until_the_next_message() -> None:
    assert not is_current_after(MAX_INT64)
    assert is_current_after(MAX_INT64, 3)


def test_a_keepalive_does_not_make_a_node_current() -> None:
    raft, caught_up = make_raft(1, 1, 1), CatchUpTracker()
    keepalive = AppendRequest(Term(1), Index(0), Term(0), (), Index(0), 0)
    raft.handle_message(B, keepalive, 1.0)
    caught_up.note_heard(raft, B, keepalive)
    caught_up.note_applied(raft, Index(2))
    assert not caught_up.is_current
