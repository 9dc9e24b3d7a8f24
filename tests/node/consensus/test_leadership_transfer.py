"""Leadership transfer through the driver."""

from random import Random

import pytest
import trio
from trio.testing import MockClock

from node.commands import RemoveHost, SealCaKey, SetHostState
from node.consensus.leader_loop import IDLE_INTERVAL, LeaderLoop
from node.consensus.leadership_transfer import TRANSFER
from node.model import RefusedError, host_of_node
from node.peers.rpc import PeerCaller
from node.plan.leader.hosts import DOWN_AFTER
from node.replica_ports import Unavailable
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind, TransferReply, encode as encode_record
from tests.fakes.consensus import (
    ME,
    OTHER,
    Follower,
    Voter,
    leading_alone,
    make_consensus,
    now_ms,
    running,
    two_voters,
)

CALLER = PeerCaller(OTHER, "192.0.2.2")


async def test_sole_voter_cannot_transfer_leadership(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        with pytest.raises(RefusedError, match="no other voter"):
            await consensus.transfer_leadership()
        assert await consensus.transfer_leadership(ME) == ME


async def test_no_transfer_begins_while_no_leader_is_known(autojump_clock: MockClock) -> None:
    async with running(make_consensus(two_voters())) as consensus:
        with pytest.raises(Unavailable, match="no leader"):
            await consensus.transfer_leadership()
        with pytest.raises(Unavailable, match="does not lead"):
            await consensus.handlers[Kind.TRANSFER](CALLER, b"")


async def test_follower_asks_the_leader_for_a_transfer(autojump_clock: MockClock) -> None:
    follower = Follower(two_voters())
    last = follower.disk.disk.saved.entries[-1]

    async def agree(kind: Kind, payload: bytes) -> bytes:
        assert (kind, payload) == (Kind.TRANSFER, ME.encode())
        return encode_record(TransferReply(ME))

    follower.transport.answer = agree
    async with running(follower.consensus) as consensus:
        await follower.append(last, (), int(last.index))
        assert await consensus.transfer_leadership(OTHER) == OTHER
        assert await consensus.transfer_leadership(ME) == ME


async def test_refusal_is_the_same_through_a_follower_as_at_the_leader(autojump_clock: MockClock) -> None:
    follower = Follower(two_voters())
    last = follower.disk.disk.saved.entries[-1]
    async with leading_alone() as leader, running(follower.consensus) as consensus:

        async def pass_on(kind: Kind, payload: bytes) -> bytes:
            return await leader.handlers[Kind.TRANSFER](CALLER, b"f" * 32)

        follower.transport.answer = pass_on
        await follower.append(last, (), int(last.index))
        with pytest.raises(RefusedError) as there:
            await leader.transfer_leadership(NodeId("f" * 32))
        with pytest.raises(RefusedError) as here:
            await consensus.transfer_leadership(ME)
        assert (here.value.code, str(here.value)) == (there.value.code, str(there.value))


async def test_leader_that_answers_with_junk_has_not_transferred_leadership(autojump_clock: MockClock) -> None:
    follower = Follower(two_voters())
    last = follower.disk.disk.saved.entries[-1]

    async def answer(kind: Kind, payload: bytes) -> bytes:
        return b"junk"

    follower.transport.answer = answer
    async with running(follower.consensus) as consensus:
        await follower.append(last, (), int(last.index))
        with pytest.raises(Unavailable, match="did not transfer"):
            await consensus.transfer_leadership(ME)


async def test_leader_asked_for_a_stranger_refuses(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        reply = TRANSFER.reply.decode(await consensus.handlers[Kind.TRANSFER](CALLER, b"f" * 32))
        assert reply.leader is None
        assert "cannot be transferred" in reply.refusal
        with pytest.raises(DecodeError, match="not a node"):
            await consensus.handlers[Kind.TRANSFER](CALLER, b"x")


@pytest.mark.parametrize("is_willing", [True, False])
async def test_leader_waits_until_the_other_leads_or_goes_on_itself(
    autojump_clock: MockClock, is_willing: bool
) -> None:
    transport = Voter(is_willing=is_willing)
    transport.consensus = consensus = make_consensus(two_voters(), transport)
    async with running(consensus):
        with trio.fail_after(10):
            while not consensus.leads_currently:
                await trio.sleep(0.01)
        if is_willing:
            assert await consensus.transfer_leadership() == OTHER
        else:
            with pytest.raises(Unavailable, match="still leads"):
                await consensus.transfer_leadership()
            assert consensus.is_leader


async def test_drained_leader_without_a_replacement_still_takes_changes(
    autojump_clock: MockClock,
) -> None:
    transport = Voter(is_willing=False)
    transport.consensus = consensus = make_consensus(two_voters(), transport)
    leader_loop = LeaderLoop(
        ME, consensus, dead_since=dict, plan_seals=lambda state: (), now_ms=now_ms, rng=Random(1), wanted_voters=2
    )
    async with running(consensus), trio.open_nursery() as nursery:
        nursery.start_soon(leader_loop.run)
        with trio.fail_after(10):
            while not consensus.leads_currently:
                await trio.sleep(0.01)
        host = host_of_node(consensus.state, ME)
        assert host is not None
        await consensus.submit(SetHostState(id=host.id, state="inactive"))
        closed = 0
        for _ in range(200):
            await trio.sleep(0.1)
            closed += consensus.raft.transferee is not None
        assert 5 < closed < 50, "tenths of a second of twenty seconds"
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("dead_since", [{}, {OTHER: 0.0}], ids=["never heard of", "dead"])
async def test_removed_leader_leaves_although_gossip_shuts_it_out(
    autojump_clock: MockClock, dead_since: dict[NodeId, float]
) -> None:
    """A removed host that still votes can win an election.  The others answer its heartbeats, but not its gossip."""
    transport = Voter(is_willing=False)
    transport.consensus = consensus = make_consensus(two_voters(), transport)
    leader_loop = LeaderLoop(
        ME, consensus, dead_since=lambda: dead_since, plan_seals=lambda state: (), now_ms=now_ms, rng=Random(1)
    )
    async with running(consensus), trio.open_nursery() as nursery:
        with trio.fail_after(10):
            while not consensus.leads_currently:
                await trio.sleep(0.01)
        await consensus.submit(SetHostState(id=1, state="inactive"))
        await consensus.submit(RemoveHost(id=1))
        nursery.start_soon(leader_loop.run)
        await trio.sleep(2 * DOWN_AFTER)
        assert consensus.is_leader, "it alone has the CA key"
        assert consensus.state.hosts[2].up
        await consensus.submit(SealCaKey(node=OTHER, sealed=b"key"))
        await trio.sleep(2 * IDLE_INTERVAL)
        assert consensus.raft.config.members == (OTHER,)
        nursery.cancel_scope.cancel()
