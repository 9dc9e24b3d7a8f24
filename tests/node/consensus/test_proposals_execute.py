"""Commands that other nodes send with EXECUTE: the leader orders them and replies with the result."""

from typing import Any

import msgspec
import pytest
import trio
from trio.testing import MockClock

from node.commands import AddContainer, Batch, CreateService, CreateStack, Placement, encode_command
from node.consensus.driver import Consensus
from node.consensus.proposals import decode_result
from node.model import DEFAULT_ENVIRONMENT_ID, Done, LaunchConfig, Refused, RefusedError, Result, State
from node.peers.link import PeerCaller
from node.plan.leader.quotas.growth import ESTIMATES
from node.plan.leader.quotas.usage import Growth
from node.state import FAULTY
from node.state.handlers import HANDLERS, Handler
from node.state.txn import Txn
from protocol.errors import AuthenticityError, DecodeError
from protocol.messages import ExecuteReply, Kind, Submit, decode_execute_reply, encode as encode_record
from protocol.raft.messages import MAX_ENTRY_BYTES
from tests.fakes.consensus import ME, OTHER, Follower, founded_disk, leading_alone, two_voters

SECRET = "hunter2"
CALLER = PeerCaller(OTHER, "192.0.2.2")


def stack(name: str, compose: str | None = None) -> CreateStack:
    return CreateStack(uuid=f"uuid-{name}", environment_id=DEFAULT_ENVIRONMENT_ID, name=name, docker_compose=compose)


def submit_of(command: CreateStack | AddContainer, proposal: str = "f" * 32) -> bytes:
    return encode_record(Submit(proposal, encode_command(command)))


def nobody(payload: bytes) -> None:
    raise AssertionError(f"nothing was to be answered, got {payload!r}")


async def execute(consensus: Consensus, payload: bytes) -> ExecuteReply:
    replies: list[bytes] = []
    consensus.takers[Kind.EXECUTE](CALLER, payload, replies.append)
    with trio.fail_after(10):
        while not replies:
            await trio.sleep(0.01)
    return decode_execute_reply(replies[0])


def result_of(reply: ExecuteReply) -> Result:
    assert reply.result is not None
    return decode_result(reply.result)


async def test_execute_is_answered_once_the_change_is_applied(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        done = result_of(await execute(consensus, submit_of(stack("shop"))))
        assert isinstance(done, Done)
        assert consensus.state.stacks[done.id].name == "shop"


async def test_execute_tells_the_states_refusal(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        await consensus.submit(stack("shop"))
        refused = result_of(await execute(consensus, submit_of(stack("SHOP"))))
        assert isinstance(refused, Refused)
        assert refused.code == "NotUnique"


async def test_execute_again_tells_the_same_result_and_changes_nothing(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        first = await execute(consensus, submit_of(stack("shop")))
        state = consensus.state
        assert await execute(consensus, submit_of(stack("shop"))) == first
        assert consensus.state is state


async def test_execute_handed_in_twice_at_once_is_answered_twice_and_applied_once(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        replies: list[bytes] = []
        for _ in range(2):
            consensus.takers[Kind.EXECUTE](CALLER, submit_of(stack("shop")), replies.append)
        await consensus.submit(stack("later"))
        assert len(replies) == 2
        assert replies[0] == replies[1]
        assert [row.name for row in consensus.state.stacks.values()] == ["shop", "later"]


async def test_execute_of_what_fits_no_entry_is_answered_without_a_result(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        reply = await execute(consensus, submit_of(stack("big", "x" * (MAX_ENTRY_BYTES - 90))))
        assert reply.result is None
        assert "more than a log entry holds" in reply.detail
        assert reply.leader == ME


async def test_execute_at_a_follower_is_answered_with_who_leads(autojump_clock: MockClock) -> None:
    follower = Follower(two_voters())
    replies: list[bytes] = []
    follower.consensus.takers[Kind.EXECUTE](CALLER, submit_of(stack("shop")), replies.append)
    assert decode_execute_reply(replies[0]) == ExecuteReply(None, None, "this node does not lead")


async def test_execute_of_the_leaders_own_command_is_refused(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        command = AddContainer(
            uuid="u", service_id=1, number=1, placement=Placement(host_id=1, address=None), why="theft"
        )
        with pytest.raises(AuthenticityError, match="only come from the leader"):
            consensus.takers[Kind.EXECUTE](CALLER, submit_of(command), nobody)


async def test_execute_of_junk_is_no_command(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        with pytest.raises(DecodeError, match="cannot read"):
            consensus.takers[Kind.EXECUTE](CALLER, encode_record(Submit("f" * 32, b"\x81\xa4type\xa1X")), nobody)


async def test_what_waits_is_answered_when_the_leader_changes(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        replies: list[bytes] = []
        consensus.takers[Kind.EXECUTE](CALLER, submit_of(stack("shop")), replies.append)
        consensus._proposals.note_leader()
        reply = decode_execute_reply(replies[0])
        assert reply.result is None
        assert "may still happen" in reply.detail


def plant_fault(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    """Have the making of a stack of that name fail after it has been written."""
    handlers: dict[Any, Handler[Any]] = HANDLERS
    create = handlers[CreateStack]

    def handle(txn: Txn, command: Any) -> Done:
        done = create(txn, command)
        if command.name == name:
            raise RuntimeError(SECRET)
        return done

    monkeypatch.setitem(handlers, CreateStack, handle)


async def test_leader_refuses_what_fails_on_its_own_state_and_keeps_it_out_of_the_log(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    plant_fault(monkeypatch, "poison")
    async with leading_alone() as consensus:
        await consensus.submit(stack("shop"))
        before, last = consensus.state, consensus.raft.last_index
        with pytest.raises(RefusedError, match="fault in Corral"):
            await consensus.submit(stack("poison"))
        assert result_of(await execute(consensus, submit_of(stack("poison")))) == FAULTY
        assert (consensus.state, consensus.raft.last_index) == (before, last)
        done = await consensus.submit(Batch(commands=(stack("poison"), stack("good"))))
        assert done.id == 1
        assert [row.name for row in consensus.state.stacks.values()] == ["shop", "good"]
        assert consensus.alarms == ()
    assert "CreateStack is not proposed: it failed with RuntimeError" in caplog.text
    assert SECRET not in caplog.text, "an error's text may hold a secret"


async def test_poison_in_the_log_ends_nothing_and_is_an_alarm(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    plant_fault(monkeypatch, "poison")
    async with leading_alone(founded_disk(stack("poison"), stack("good"))) as consensus:
        assert [row.name for row in consensus.state.stacks.values()] == ["good"]
        assert ["CreateStack in entry 4 met a fault" in alarm for alarm in consensus.alarms] == [True]


async def test_leader_refuses_what_has_no_room_in_the_state(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        made = await consensus.submit(stack("shop"))
        launch = LaunchConfig(image_uuid="docker:nginx", environment={"TEXT": "x" * 900_000})
        service = CreateService(uuid="u", stack_id=made.id, name="web", launch=launch, scale=1000)
        with pytest.raises(RefusedError, match="MiB"):
            await consensus.submit(service)
        with pytest.raises(RefusedError, match="scale is at most"):  # The state's own reason comes first.
            await consensus.submit(msgspec.structs.replace(service, scale=10**12))
        await consensus.submit(msgspec.structs.replace(service, scale=1))
        assert [row.scale for row in consensus.state.services.values()] == [1]


async def test_leader_refuses_a_change_whose_size_it_fails_to_estimate(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(state: State, command: Any) -> Growth:
        raise RuntimeError(SECRET)

    estimates: dict[Any, Any] = ESTIMATES
    async with leading_alone() as consensus:
        term = consensus.raft.term
        monkeypatch.setitem(estimates, CreateStack, fail)
        with pytest.raises(RefusedError, match="fault in Corral"):
            await consensus.submit(stack("shop"))
        assert (consensus.is_leader, consensus.raft.term, consensus.alarms) == (True, term, ())
    assert "CreateStack is not proposed: it failed with RuntimeError" in caplog.text
    assert SECRET not in caplog.text
