"""Which Raft messages pass between the groups before and after a recovery."""

from random import Random

import pytest

from node.consensus.generations import MOVE_TIMEOUT, ORIGINAL, Generation, GenerationFence
from node.model import State
from node.state.recovery import recovered_state
from protocol.errors import DecodeError
from protocol.ids import Index, Term
from protocol.raft.messages import AppendReply, AppendRequest, RaftMessage, VoteReply, VoteRequest, encode_message
from tests.fakes.states import grown, node_id

NUMBER = Index(1 << 40)
HEARTBEAT = AppendRequest(Term(5), Index(0), Term(0), (), Index(0), 1)
VOTE = VoteRequest(Term(9), Index(7), Term(8))
REPLY = AppendReply(Term(5), True, Index(0), Index(0), Term(0), 1)


def recovered(founder: int, *lost: int, number: int = NUMBER) -> State:
    return recovered_state(grown(4), node_id(founder), Index(number), list(map(node_id, lost)), 1, Random(1))


def fence_of(state: State) -> GenerationFence:
    return GenerationFence(lambda: state)


def said(state: State, message: RaftMessage) -> bytes:
    payload = fence_of(state).write(message)
    assert payload is not None
    return payload


def test_cluster_that_was_never_recovered_sends_no_tag() -> None:
    assert said(grown(4), HEARTBEAT) == encode_message(HEARTBEAT)


def test_new_group_hears_itself_and_nothing_of_the_old_one() -> None:
    fence = fence_of(recovered(3, 1, 2))
    assert fence.read(said(recovered(3, 1, 2), VOTE), NUMBER, 0.0) == VOTE
    assert fence.read(said(grown(4), HEARTBEAT), NUMBER, 0.0) is None
    assert fence.invited_to is None


def test_member_that_moves_neither_votes_nor_hears_its_old_leader_until_the_new_one_falls_silent() -> None:
    fence, new = fence_of(grown(4)), recovered(3, 1, 2)
    assert fence.read(said(new, HEARTBEAT), 10, 0.0) is None
    assert fence.invited_to == Generation(NUMBER, node_id(3))
    fence.move(fence.invited_to, 0.0)
    assert fence.read(said(new, HEARTBEAT), 10, 1.0) == HEARTBEAT
    assert fence.read(said(new, VOTE), 10, 1.0) is None
    assert fence.read(said(grown(4), HEARTBEAT), 10, 1.0) is None
    assert (fence.write(VOTE), fence.write(VoteReply(Term(9), True, False))) == (None, None)
    assert fence.write(REPLY) == said(new, REPLY)
    fence.expire(2.0 + MOVE_TIMEOUT)
    assert fence.current == ORIGINAL


def test_host_that_was_given_up_takes_no_one_along() -> None:
    fence = fence_of(recovered(3, 1, 2))
    fence.read(said(recovered(1, 3, number=2 * NUMBER), HEARTBEAT), NUMBER, 0.0)
    assert fence.invited_to is None


@pytest.mark.parametrize("payload", [b"\xc1", b"\xc1" + b"\xff" * 24 + encode_message(HEARTBEAT)])
def test_broken_tag_is_invalid_input(payload: bytes) -> None:
    with pytest.raises(DecodeError):
        fence_of(grown(1)).read(payload, 1, 0.0)
