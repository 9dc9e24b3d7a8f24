"""The age that a proposal tells in each attempt, and how many offers the core takes at a time."""

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from random import Random

import msgspec
import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from node.commands import AnyCommand, CreateStack, PurgeRows, RemoveStack, encode_command
from node.consensus.forwarder import MAX_SHARED, MAX_SHARED_BYTES, SUBMIT, SUBMIT_MANY, ProposalForwarder
from node.consensus.proposals import Proposals, QueuedProposal, encode_result
from node.model import DEFAULT_ENVIRONMENT_ID, Done, Refused, RefusedError, State
from node.peers.rpc import LinkDownError, PeerCaller
from node.replica_ports import OutcomeUnknown, Unavailable
from node.state.recent import MAX_RECENT
from protocol.ids import NodeId
from protocol.messages import Kind, Submit, SubmitReply, decode_submit, encode as encode_record
from protocol.raft.vocabulary import DEFAULT_LIMITS, ProposalsFull
from tests.fakes.consensus import ME, OTHER, FakeTransport
from tests.fakes.states import grown
from tests.protocol.raft.members import A, make_leader

TAKEN = SubmitReply(True, OTHER)
FULL = SubmitReply(False, OTHER, "4000 entries wait for a majority already; try later")


class Sender:
    """A host that hands its change to the leader OTHER; each attempt finds ten more results in its state."""

    def __init__(self, answers: Callable[[int], Awaitable[SubmitReply]]) -> None:
        self._answers = answers
        self.state: State = grown(1)
        self.told: list[int | None] = []
        transport = FakeTransport(answer=self._answer)
        self.proposals = Proposals(
            ME, transport, lambda: OTHER, lambda: self.state, wake=lambda: None, rng=Random(1), retry_interval=0.1
        )

    async def _answer(self, kind: Kind, payload: bytes) -> bytes:
        self.told.append(decode_submit(payload).since)
        self.state = msgspec.structs.replace(self.state, forgotten=self.state.forgotten + 10)
        return encode_record(await self._answers(len(self.told)))

    async def submit(self) -> list[int]:
        """Hand in a change for half a second; return how far what each attempt told of its age lies from the first."""
        with pytest.raises(Unavailable):
            await self.proposals.submit(stack("shop"), timeout=0.55)
        first = self.told[0]
        assert first is not None
        return [since - first for since in self.told if since is not None]


def stack(name: str) -> CreateStack:
    return CreateStack(uuid=f"uuid-{name}", environment_id=DEFAULT_ENVIRONMENT_ID, name=name)


async def test_proposal_that_no_leader_took_is_as_young_as_the_latest_attempt(autojump_clock: MockClock) -> None:
    async def answer(attempt: int) -> SubmitReply:
        return FULL

    assert await Sender(answer).submit() == [0, 10, 20, 30, 40, 50]


async def test_proposal_keeps_its_age_from_the_attempt_on_that_may_have_gone_out(autojump_clock: MockClock) -> None:
    async def answer(attempt: int) -> SubmitReply:
        if attempt == 3:
            raise LinkDownError("it went away before it replied")
        return FULL

    assert await Sender(answer).submit() == [0, 10, 20, 20, 20, 20]


async def test_proposal_that_was_taken_keeps_its_age_when_it_is_sent_again(autojump_clock: MockClock) -> None:
    async def answer(attempt: int) -> SubmitReply:
        return TAKEN if attempt == 1 else FULL

    sender = Sender(answer)

    async def change_leader() -> None:
        await trio.sleep(0.05)
        sender.proposals.note_leader()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(change_leader)
        assert set(await sender.submit()) == {0}
    assert len(sender.told) > 2


def test_all_that_the_leader_lets_wait_is_still_remembered_when_the_last_of_it_comes() -> None:
    assert DEFAULT_LIMITS.uncommitted_entries <= MAX_RECENT // 2


def test_core_takes_as_much_as_it_has_room_for_and_the_rest_is_refused() -> None:
    raft = make_leader(1)
    waited = raft.last_index - raft.commit_index
    proposals = Proposals(
        A, FakeTransport(), lambda: A, lambda: None, wake=lambda: None, rng=Random(1), retry_interval=0.1
    )
    count = DEFAULT_LIMITS.uncommitted_entries + 1000
    settled: list[QueuedProposal] = []
    proposals.offered = [QueuedProposal(f"{n:032x}", stack(f"s{n}"), 100, settled.append) for n in range(count)]
    while proposals.offered:
        proposals.propose(raft, 1, 2.0)
    assert [offered.proposal for offered in settled] == [f"{n:032x}" for n in range(count)]
    refused = [offered for offered in settled if offered.refusal is not None]
    assert all(isinstance(offered.refusal, ProposalsFull) for offered in refused)
    taken = raft.last_index - raft.commit_index - waited
    assert 1000 <= taken == count - len(refused) <= DEFAULT_LIMITS.uncommitted_entries


def test_leader_tries_only_so_much_in_one_step() -> None:
    """What was handed in while it waited for its disk may be tens of thousands of ports to compare."""
    tried: list[int] = []

    def judge(commands: Mapping[str, AnyCommand], at: int) -> Mapping[str, AnyCommand]:
        tried.append(len(commands))
        return commands

    proposals = Proposals(
        A,
        FakeTransport(),
        lambda: A,
        lambda: None,
        wake=lambda: None,
        rng=Random(1),
        retry_interval=0.1,
        validate=judge,
    )
    raft, sizes = make_leader(1), [100] * 600 + [100_000] * 5 + [1_000_000] * 2
    for number, size in enumerate(sizes):
        proposals._put(QueuedProposal(f"{number:032x}", stack(f"s{number}"), size, lambda _: None))
    while proposals.offered:
        proposals.propose(raft, 1, 2.0)
    assert tried == [512, 90, 2, 1, 1, 1]
    tried.clear()
    for number, command in enumerate[AnyCommand]([stack("a"), RemoveStack(id=1), RemoveStack(id=2), stack("b")], 1000):
        proposals._put(QueuedProposal(f"{number:032x}", command, 100, lambda _: None))
    while proposals.offered:
        proposals.propose(raft, 1, 2.0)
    assert tried == [2, 1, 1], "a small command that works on all services ends its step"


async def test_change_that_the_leader_refuses_for_good_is_refused_at_once_on_the_host_that_was_asked(
    autojump_clock: MockClock,
) -> None:
    refused = Refused(code="Conflict", message="the environment is full", field="name")
    state, raft, caller = grown(1), make_leader(1), PeerCaller(ME, "h2")

    def part(me: NodeId, transport: FakeTransport) -> Proposals:
        return Proposals(me, transport, lambda: A, lambda: state, wake=lambda: None, rng=Random(1), retry_interval=0.1)

    def propose() -> None:
        leader.propose(raft, 1, 2.0)

    leader = part(A, FakeTransport())
    leader.validate, leader.wake = lambda commands, at: dict.fromkeys(commands, refused), propose

    async def answer(kind: Kind, payload: bytes) -> bytes:
        return await SUBMIT.serve(leader.answer)[Kind.SUBMIT](caller, payload)

    transport = FakeTransport(answer=answer)
    with pytest.raises(RefusedError, match="the environment is full") as caught:
        await part(ME, transport).submit(stack("shop"), timeout=5)
    assert (caught.value.code, caught.value.field) == ("Conflict", "name")
    assert [kind for _, kind, _ in transport.requests] == [Kind.SUBMIT]


async def test_refusal_that_cannot_be_read_ends_nothing(autojump_clock: MockClock) -> None:
    async def answer(kind: Kind, payload: bytes) -> bytes:
        return encode_record(SubmitReply(False, None, "no", encode_result(Done("stack", 7))))

    transport = FakeTransport(answer=answer)
    proposals = Proposals(
        ME, transport, lambda: OTHER, lambda: None, wake=lambda: None, rng=Random(1), retry_interval=0.1
    )
    with pytest.raises(Unavailable, match="not a refusal"):
        await proposals.submit(stack("shop"), timeout=0.25)


async def test_change_that_may_be_in_the_log_is_not_called_refused_when_the_leader_takes_no_more(
    autojump_clock: MockClock,
) -> None:
    full = Refused(code="Service Unavailable", message="the log is full")
    attempts = list[Kind]()

    async def answer(kind: Kind, payload: bytes) -> bytes:
        attempts.append(kind)
        if len(attempts) == 1:
            raise LinkDownError("it went away before it replied")
        return encode_record(SubmitReply(False, None, full.message, encode_result(full)))

    proposals = Proposals(
        ME,
        FakeTransport(answer=answer),
        lambda: OTHER,
        lambda: None,
        wake=lambda: None,
        rng=Random(1),
        retry_interval=0.1,
    )
    with pytest.raises(OutcomeUnknown, match="the log is full; an earlier attempt may still happen"):
        await proposals.submit(stack("shop"), timeout=5)
    with pytest.raises(RefusedError, match="the log is full"):
        await proposals.submit(stack("shop"), timeout=5)


async def test_change_that_the_leader_cannot_judge_yet_is_handed_in_again(autojump_clock: MockClock) -> None:
    verdicts: list[AnyCommand | None] = [None, None, stack("shop")]

    def judge(commands: Mapping[str, AnyCommand], at: int) -> Mapping[str, AnyCommand | None]:
        return {each: verdicts.pop(0) for each in commands}

    proposals = Proposals(
        A,
        FakeTransport(),
        lambda: A,
        lambda: None,
        wake=lambda: None,
        rng=Random(1),
        retry_interval=0.1,
        validate=judge,
    )
    raft, last = make_leader(1), None
    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(proposals.submit, stack("shop"), timeout=1))
        while verdicts:
            await trio.sleep(0.1)
            last = proposals.offered[0].proposal if proposals.offered else last
            proposals.propose(raft, 1, 2.0)
        proposals.note_applied(str(last), Done("stack", 7))


async def test_change_under_way_is_not_refused_with_another_that_came_under_its_id(autojump_clock: MockClock) -> None:
    """A follower sees ids in the log before their changes are applied, and may lie."""

    def judge(commands: Mapping[str, AnyCommand], at: int) -> Mapping[str, AnyCommand | Refused]:
        refused = Refused(code="Conflict", message="no")
        return {each: refused if command == stack("evil") else command for each, command in commands.items()}

    proposals = Proposals(
        A,
        FakeTransport(),
        lambda: A,
        lambda: None,
        wake=lambda: None,
        rng=Random(1),
        retry_interval=0.1,
        validate=judge,
    )
    raft, done, told = make_leader(1), list[Done](), list[SubmitReply]()

    async def submit() -> None:
        done.append(await proposals.submit(stack("shop"), timeout=1))

    async def forward(command: AnyCommand) -> None:
        payload = encode_record(Submit(proposal, encode_command(command)))
        told.append(
            SUBMIT.reply.decode(
                await SUBMIT.serve(proposals.answer)[Kind.SUBMIT](PeerCaller(OTHER, "192.0.2.2"), payload)
            )
        )

    async with trio.open_nursery() as nursery:
        nursery.start_soon(submit)
        await wait_all_tasks_blocked()
        proposal = proposals.offered[0].proposal
        for name in ("shop", "evil"):
            nursery.start_soon(forward, stack(name))
            await wait_all_tasks_blocked()
            proposals.propose(raft, 1, 2.0)
        await wait_all_tasks_blocked()
        assert [reply.refused for reply in told] == [None, encode_result(Refused(code="Conflict", message="no"))]
        proposals.note_applied(proposal, Done("stack", 7))
    assert done == [Done("stack", 7)]


async def test_proposals_that_are_ready_together_share_a_request_and_get_each_its_reply(autojump_clock) -> None:
    state, raft, caller, outcomes = grown(1), make_leader(1), PeerCaller(ME, "h2"), {}

    def part(me, transport):
        return Proposals(me, transport, lambda: A, lambda: state, wake=lambda: None, rng=Random(1), retry_interval=9)

    leader = part(A, FakeTransport())
    leader.validate = lambda commands, at: {key: Refused("Conflict", each.name[:9]) for key, each in commands.items()}
    leader.wake = lambda: leader.propose(raft, 1, 2.0)
    handlers = SUBMIT.serve(leader.answer) | SUBMIT_MANY.serve(leader.answer_many)
    transport = FakeTransport(answer=lambda kind, payload: handlers[kind](caller, payload))
    follower = part(ME, transport)

    async def submit(name, command):
        with pytest.raises((RefusedError, Unavailable)) as caught:
            await follower.submit(command, timeout=1)
        outcomes[name] = str(caught.value)

    names = [f"s{number}" for number in range(MAX_SHARED + 10)]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(submit, "leader's", PurgeRows(rows=()))
        nursery.start_soon(submit, "large", stack("x" * MAX_SHARED_BYTES))
        for name in names:
            nursery.start_soon(submit, name, stack(name))

    assert "leader" in outcomes.pop("leader's")
    assert outcomes == {name: name for name in names} | {"large": "x" * 9}
    assert sorted(kind for _, kind, _ in transport.requests) == [Kind.SUBMIT, Kind.SUBMIT_MANY, Kind.SUBMIT_MANY]


async def test_caller_that_gives_up_leaves_those_in_its_request_to_try_again(autojump_clock) -> None:
    forwarder = ProposalForwarder(FakeTransport(answer=lambda kind, payload: trio.sleep_forever()))
    forward = partial(forwarder.forward, OTHER, Submit("a", b""), may_share=True)

    patience, errors = [5.0, 0.5], []

    async def call():
        with trio.move_on_after(patience.pop()):
            try:
                await forward()
            except LinkDownError as error:
                errors.append(str(error))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(call)
        nursery.start_soon(call)
    assert errors == ["its sender has given up"]
