"""What a leader lets into the log, of its own commands and of those that other nodes send."""

from typing import Any

import msgspec
import pytest
from trio.testing import MockClock

from node.commands import AddContainer, Batch, CreateService, CreateStack, Placement, encode_command
from node.consensus.driver import Consensus
from node.consensus.forwarder import SUBMIT
from node.consensus.proposals import encode_result
from node.model import DEFAULT_ENVIRONMENT_ID, Done, LaunchConfig, RefusedError, State
from node.peers.rpc import PeerCaller
from node.plan.leader.quotas.growth import ESTIMATES
from node.plan.leader.quotas.usage import Growth
from node.state.apply import FAULTY
from node.state.handlers import HANDLERS, Handler
from node.state.txn import Txn
from protocol.errors import AuthenticityError
from protocol.messages import Kind, Submit, SubmitReply, encode as encode_record
from tests.fakes.consensus import OTHER, Follower, fitting_no_entry, founded_disk, leading_alone, two_voters

SECRET = "hunter2"
CALLER = PeerCaller(OTHER, "192.0.2.2")


def stack(name: str, compose: str | None = None) -> CreateStack:
    return CreateStack(uuid=f"uuid-{name}", environment_id=DEFAULT_ENVIRONMENT_ID, name=name, docker_compose=compose)


def submit_of(command: CreateStack | AddContainer, proposal: str = "f" * 32) -> bytes:
    return encode_record(Submit(proposal, encode_command(command)))


async def forward(consensus: Consensus, payload: bytes) -> SubmitReply:
    return SUBMIT.reply.decode(await consensus.handlers[Kind.SUBMIT](CALLER, payload))


async def test_proposal_that_is_sent_twice_is_applied_once(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        for name in ("shop", "again"):
            assert (await forward(consensus, submit_of(stack(name)))).accepted
        await consensus.submit(stack("later"))
        assert [row.name for row in consensus.state.stacks.values()] == ["shop", "later"]


async def test_proposal_that_fits_no_entry_is_not_accepted(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        reply = await forward(consensus, submit_of(fitting_no_entry()))
        assert (reply.accepted, reply.leader, bool(reply.refused)) == (False, None, True), "the sender tries no more"
        assert "more than a log entry holds" in reply.detail


async def test_follower_accepts_no_proposal(autojump_clock: MockClock) -> None:
    reply = await forward(Follower(two_voters()).consensus, submit_of(stack("shop")))
    assert reply == SubmitReply(False, None, "this node does not lead")


async def test_leaders_own_command_is_refused_from_another_node(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        command = AddContainer(
            uuid="u", service_id=1, number=1, placement=Placement(host_id=1, address=None), why="theft"
        )
        with pytest.raises(AuthenticityError, match="only come from the leader"):
            await forward(consensus, submit_of(command))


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
        assert (await forward(consensus, submit_of(stack("poison")))).refused == encode_result(FAULTY)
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
