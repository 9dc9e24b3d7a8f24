"""The state check: digests of all replicas at one index, and the replicas that differ."""

import pytest
import trio
from trio.testing import MockClock

from node.commands import CreateStack
from node.consensus.driver import Consensus
from node.consensus.state_check import COMPARE_INTERVAL, DIGEST_TIMEOUT, LEARNERS_AT_ONCE, POLL_INTERVAL, pick_diverged
from node.model import DEFAULT_ENVIRONMENT_ID
from node.peers.rpc import PeerCaller
from node.state.codec import state_digest
from protocol.ids import Index, NodeId
from protocol.messages import Kind, encode_index
from protocol.raft.messages import make_config
from tests.fakes.consensus import OTHER, FakeTransport, founded_disk, leading_alone, make_consensus, running
from tests.fakes.states import node_id

CALLER = PeerCaller(OTHER, "192.0.2.2")
A, B, C, D = (node_id(number) for number in range(1, 5))


def stack(name: str) -> CreateStack:
    return CreateStack(uuid=f"uuid-{name}", environment_id=DEFAULT_ENVIRONMENT_ID, name=name, docker_compose=None)


@pytest.mark.parametrize(
    ("digests", "diverged", "is_clear"),
    [
        ({}, set(), True),
        ({A: "x", B: "x", C: "x"}, set(), True),
        ({A: "x", B: "y", C: "x"}, {B}, True),
        ({A: "y", B: "x", C: "x"}, {A}, True),
        ({A: "x", B: "y"}, {A, B}, False),
        ({A: "x", B: "y", C: "z", D: "x"}, {A, B, C, D}, False),
    ],
)
def test_replica_differs_when_most_of_the_others_agree(
    digests: dict[NodeId, str], diverged: set[NodeId], is_clear: bool
) -> None:
    assert pick_diverged(digests) == (frozenset(diverged), is_clear)


async def test_digest_is_that_of_the_state_at_exactly_that_entry(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        taken: list[bytes] = []

        async def take(index: int) -> None:
            taken.append(await consensus.handlers[Kind.DIGEST](CALLER, encode_index(Index(index))))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(take, consensus.raft.last_index + 1)
            await trio.sleep(0.1)
            # Without the wanted digest these entries would be applied at once.
            async with trio.open_nursery() as writers:
                for name in ("one", "two", "three"):
                    writers.start_soon(consensus.submit, stack(name))
            await trio.sleep(0.1)
        assert len(taken[0]) == len(state_digest(consensus.state))
        assert taken[0].decode() != state_digest(consensus.state)


async def test_digest_of_now_is_taken_at_once_and_of_the_past_never(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        await consensus.submit(stack("shop"))
        last = consensus.raft.last_index
        now = await consensus.handlers[Kind.DIGEST](CALLER, encode_index(last))
        assert now.decode() == state_digest(consensus.state)
        assert await consensus.handlers[Kind.DIGEST](CALLER, encode_index(Index(last - 1))) == b""


async def test_digest_at_an_entry_that_does_not_come_times_out(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        start = trio.current_time()
        ahead = Index(consensus.raft.last_index + 9)
        assert await consensus.handlers[Kind.DIGEST](CALLER, encode_index(ahead)) == b""
        assert trio.current_time() - start == pytest.approx(DIGEST_TIMEOUT, abs=0.1)


async def wait_for_comparison(consensus: Consensus) -> None:
    await trio.sleep(COMPARE_INTERVAL + POLL_INTERVAL + 1)


async def test_leader_compares_after_a_while_and_then_only_when_something_has_changed(
    autojump_clock: MockClock,
) -> None:
    async with leading_alone() as consensus:
        await wait_for_comparison(consensus)
        first = consensus._group.state_check.compared
        assert first == consensus.raft.last_index
        await consensus.submit(stack("shop"))
        await wait_for_comparison(consensus)
        assert consensus._group.state_check.compared == first + 1


async def test_leader_names_the_replica_that_differs_and_has_its_state_replaced(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        replaced: list[NodeId] = []

        async def replace(node: NodeId) -> None:
            await trio.lowlevel.checkpoint()
            replaced.append(node)

        check = consensus._group.state_check
        check.replace = replace
        await check._compare_digests(Index(9), {A: "x", B: "y", C: "x"})
        assert replaced == [B]
        assert f"the state of {B[:8]} differs" in " ".join(consensus.alarms)
        await check._compare_digests(Index(10), {A: "x", B: "x", C: "x"})
        assert consensus.alarms == ()
        await check._compare_digests(Index(11), {A: "x", B: "y"})
        assert replaced == [B]
        assert len(consensus.alarms) == 2


async def test_leader_whose_own_state_differs_goes_on_if_no_other_voter_can_lead(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        await consensus._group.state_check._compare_digests(Index(9), {A: "y", B: "x", C: "x"})
        assert consensus.raft.me == A
        assert f"the state of {A[:8]} differs" in " ".join(consensus.alarms)


async def test_member_that_does_not_answer_is_not_judged(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        assert await consensus._group.state_check._ask(OTHER, Index(1)) is None


async def test_member_whose_answer_is_no_digest_is_not_judged(autojump_clock: MockClock) -> None:
    async def babble(kind: Kind, payload: bytes) -> bytes:
        return b"\xc1"

    async with running(make_consensus(founded_disk(), FakeTransport(answer=babble))) as consensus:
        assert await consensus._group.state_check._ask(OTHER, Index(1)) is None


async def test_learners_of_a_large_cluster_are_asked_in_turns_and_one_that_differed_each_time() -> None:
    check = make_consensus(founded_disk())._group.state_check
    config = make_config([A], [node_id(number) for number in range(10, 40)])
    check.alarms[config.learners[15]] = "differs"
    turns = [set(check._choose(config)) for _ in range(3)]
    assert set.union(*turns) == set(config.members)
    assert set.intersection(*turns) == {A, config.learners[15]}
    assert max(map(len, turns)) == 2 + LEARNERS_AT_ONCE
