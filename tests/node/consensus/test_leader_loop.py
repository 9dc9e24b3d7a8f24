"""The leader's loop decides which members count as missing."""

from random import Random

import msgspec
import pytest
import trio
from trio.testing import MockClock

from node.commands import (
    ActivateService,
    AnyCommand,
    Batch,
    CreateService,
    CreateStack,
    SetContainerDesired,
    SetServiceState,
    SingleCommand,
    UpgradeService,
)
from node.consensus.driver import Consensus
from node.consensus.leader_loop import BUSY_INTERVAL, IDLE_INTERVAL, SILENCE_TIMEOUT, LeaderLoop, missed_since
from node.model import DEFAULT_ENVIRONMENT_ID, Done, RefusedError, Schedule
from node.plan.leader.hosts import LOST_AFTER
from node.plan.leader.members import plan_members
from node.plan.leader.rounds import ClusterView, Planner
from node.replica_ports import Unavailable
from node.runtime.slices import SLICE, in_slices
from node.steps import Steps
from protocol.ids import Index, NodeId
from protocol.raft.messages import make_config
from protocol.raft.vocabulary import Limits, PeerStatus, ProgressState
from tests.fakes.consensus import (
    ME,
    OTHER,
    Voter,
    founded_disk,
    leading_alone,
    make_consensus,
    now_ms,
    running,
    two_voters,
)
from tests.fakes.states import admit, grown, launch, node_id, reports
from tests.node.host.test_agent import until
from tests.node.plan.host.test_problems import member


class Members:
    """A consensus of which only the members are asked."""

    def __init__(self, *nodes: NodeId) -> None:
        self.members = dict.fromkeys(nodes)


def make_loop(members: Members | Consensus) -> LeaderLoop:
    return LeaderLoop(
        ME,
        members,  # type: ignore[arg-type]
        dead_since=dict,
        plan_seals=lambda state: (),
        now_ms=lambda: 0,
        rng=Random(1),
    )


def test_host_that_never_came_is_missed_from_when_it_was_first_missed() -> None:
    state = grown(3)
    nodes = [host.node for host in state.hosts.values()]
    loop = make_loop(Members(*nodes[:2]))
    loop._note_absent(state, 10.0)
    loop._note_absent(state, 25.0)
    assert loop._absent_since == {nodes[2]: 10.0}


def test_host_that_comes_after_all_is_missed_no_longer() -> None:
    state = grown(2)
    nodes = [host.node for host in state.hosts.values()]
    members = Members(nodes[0])
    loop = make_loop(members)
    loop._note_absent(state, 10.0)
    members.members[nodes[1]] = None
    loop._note_absent(state, 11.0)
    assert loop._absent_since == {}


def test_host_is_read_only_since_this_leader_first_heard_so() -> None:
    a, b, me = (member(number) for number in (2, 3, 4))
    members = Members()
    loop = make_loop(members)
    loop._me = me.node
    for now, troubled in ((10.0, [a, me]), (20.0, [a, b]), (30.0, [b])):
        known = {each.node: each for each in (a, b, me)}
        members.members = known | {each.node: msgspec.structs.replace(each, problem="disk") for each in troubled}
        loop._note_read_only(now)
    assert loop._read_only_since == {b.node: 20.0}


def test_removed_host_stays_in_the_group_until_it_has_heard_of_it() -> None:
    nodes = [host.node for host in grown(3).hosts.values()]
    loop = make_loop(Members())
    config = make_config(sorted(nodes))
    assert loop._lately_removed(config, nodes[:2], 10.0) == {nodes[2]}
    assert loop._lately_removed(config, nodes[:2], 10.5) == {nodes[2]}
    assert loop._lately_removed(config, nodes[:2], 11.5) == set()


def peer(match: int, heard_at: float) -> PeerStatus:
    return PeerStatus(Index(match), ProgressState.PROBE, heard_at, False)


def test_member_that_has_not_answered_this_leader_or_not_lately_is_not_counted_on() -> None:
    a, b, c, d = (NodeId(letter * 32) for letter in "abcd")
    peers = {a: peer(7, 9.9), b: peer(0, 9.9), c: peer(7, 10.0 - SILENCE_TIMEOUT), d: peer(0, 1.0)}
    assert missed_since(peers, {d: 3.0}, 10.0) == {b: 10.0, c: 10.0, d: 3.0}


def test_removed_leader_does_not_leave_the_group_to_a_voter_that_never_answered_it() -> None:
    me, dead, alive = (NodeId(letter * 32) for letter in "abc")
    # Gossip here began after that voter had died, and has never heard of it.
    missed = missed_since({dead: peer(0, 10.0), alive: peer(7, 10.0)}, {}, 10.0)
    config = make_config([me, dead, alive])
    assert plan_members(config, [dead, alive], me, key_holders=[me, dead, alive], dead=missed) is None


class Picky(Members):
    """A consensus that takes no batch with a certain command in it."""

    def __init__(self, poison: SingleCommand) -> None:
        super().__init__()
        self.poison = poison
        self.taken: list[SingleCommand] = []
        self.batches = 0

    async def submit(self, batch: Batch) -> Done:
        await trio.lowlevel.checkpoint()
        self.batches += 1
        if self.poison in batch.commands:
            raise RefusedError("ServerError", "it cannot be applied")
        assert batch.plan == 1 + len(self.taken), "a part of a plan is outdated by the parts before it"
        self.taken += batch.commands
        return Done("batch", len(batch.commands))


async def test_command_that_is_never_taken_costs_the_others_of_its_batch_nothing() -> None:
    commands = tuple(SetContainerDesired(id=number, desired="stopped", why="test") for number in range(128))
    consensus = Picky(commands[77])
    assert await make_loop(consensus)._hand_in(commands, 1) == 127
    assert consensus.taken == [*commands[:77], *commands[78:]]
    assert consensus.batches == 1 + 2 * 7


async def test_plan_that_is_committed_after_its_successor_does_nothing(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An upgrade has begun in between, so the slot and its port would take a second container."""
    stack = CreateStack(uuid="s", environment_id=DEFAULT_ENVIRONMENT_ID, name="shop")
    old = launch(ports=("8088:80/tcp",), network_mode="bridge")
    service = CreateService(uuid="w", stack_id=1, name="web", launch=old, start_on_create=True)
    async with leading_alone(founded_disk(stack, service)) as consensus:
        submit, late = consensus.submit, list[Batch]()

        async def delay_the_first(command: AnyCommand) -> Done:
            if isinstance(command, Batch) and not late:
                late.append(command)
                raise Unavailable("it may still happen")
            return await submit(command) if isinstance(command, Batch) else Done("cluster", 0)

        monkeypatch.setattr(consensus, "submit", delay_the_first)
        loop = LeaderLoop(ME, consensus, dead_since=dict, plan_seals=lambda state: (), now_ms=now_ms, rng=Random(1))
        while not consensus.state.containers:
            await loop._plan_once()
            await trio.sleep(1)
        for command in (*reports(consensus.state), SetServiceState(id=1, state="active")):
            await submit(command)
        await submit(UpgradeService(id=1, launch=msgspec.structs.replace(old, image_uuid="docker:new")))
        await submit(late[0])
        assert len(consensus.state.containers) == 1


async def test_planner_that_fails_is_replaced_and_its_error_logged_once(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    loop, state = make_loop(Members()), grown(1)
    nonsense = msgspec.structs.replace(state, containers={1: "no row"})
    for _ in range(3):
        planned = await loop._plan_state(nonsense, ClusterView())
        assert planned.commands == ()
    assert [record.message for record in caplog.records] == ["the state cannot be planned: please report this"]
    assert "AttributeError" in caplog.text
    loop._planner = Planner()
    assert (await loop._plan_state(state, ClusterView())).failures == ()


@pytest.mark.parametrize("known_for", [0.3, 0.6, 0.9])
async def test_host_is_marked_down_as_soon_as_its_grace_time_is_over(
    autojump_clock: MockClock, known_for: float
) -> None:
    transport = Voter()
    transport.consensus = consensus = make_consensus(two_voters(), transport)
    dead: dict[NodeId, float] = {}
    loop = LeaderLoop(ME, consensus, dead_since=dead.copy, plan_seals=lambda state: (), now_ms=now_ms, rng=Random(1))
    async with running(consensus), trio.open_nursery() as nursery:
        await until(lambda: consensus.leads_currently)
        dead[OTHER] = trio.current_time() - known_for
        nursery.start_soon(loop.run)
        await until(lambda: not all(host.up for host in consensus.state.hosts.values()))
        assert trio.current_time() - dead[OTHER] == pytest.approx(LOST_AFTER, abs=0.15)
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("problem", ["none", "dead host", "dead stranger"])
async def test_leader_plans_rarely_only_while_nothing_waits_for_a_time(autojump_clock: MockClock, problem: str) -> None:
    transport, rounds = Voter(), list[float]()
    transport.consensus = consensus = make_consensus(two_voters(), transport)
    consensus._context.members = lambda: {node: member(1) for node in (ME, OTHER)}

    def dead_since() -> dict[NodeId, float]:
        rounds.append(trio.current_time())
        return {"none": {}, "dead host": {OTHER: 0.0}, "dead stranger": {NodeId("f" * 32): 0.0}}[problem]

    loop = LeaderLoop(ME, consensus, dead_since=dead_since, plan_seals=lambda state: (), now_ms=now_ms, rng=Random(1))
    async with running(consensus), trio.open_nursery() as nursery:
        await until(lambda: consensus.leads_currently)
        nursery.start_soon(loop.run)
        await trio.sleep(30)
        nursery.cancel_scope.cancel()
    assert rounds[-1] - rounds[-2] == pytest.approx(BUSY_INTERVAL if problem == "dead host" else IDLE_INTERVAL)


async def test_idle_leader_wakes_when_a_job_is_due(autojump_clock: MockClock) -> None:
    transport = Voter()
    transport.consensus = consensus = make_consensus(two_voters(), transport)
    consensus._context.members = lambda: {node: member(1) for node in (ME, OTHER)}
    loop = LeaderLoop(ME, consensus, dead_since=dict, plan_seals=lambda state: (), now_ms=now_ms, rng=Random(1))
    job = CreateService(
        uuid="job", stack_id=1, name="job", launch=launch(), schedule=Schedule(cron="* * * * *", timeout_ms=3_600_000)
    )
    async with running(consensus), trio.open_nursery() as nursery:
        await until(lambda: consensus.leads_currently)
        nursery.start_soon(loop.run)
        await trio.sleep((32_500 - now_ms()) % 60_000 / 1000)  # So that no idle round falls on the full minute.
        await consensus.submit(CreateStack(uuid="stack", environment_id=DEFAULT_ENVIRONMENT_ID, name="shop"))
        await consensus.submit(job)
        await consensus.submit(ActivateService(id=1))
        await trio.sleep(40)
        nursery.cancel_scope.cancel()
    (run,) = consensus.state.services[1].runs
    assert 0 <= run.began - (run.due or 0) < 500


async def test_host_of_a_large_cluster_that_gossip_does_not_know_yet_is_up_while_raft_hears_it(
    autojump_clock: MockClock,
) -> None:
    transport = Voter()
    transport.consensus = consensus = make_consensus(two_voters(), transport)
    consensus._limits = Limits(flat_members=1)
    async with running(consensus), trio.open_nursery() as nursery:
        await until(lambda: consensus.leads_currently)
        await consensus.submit(admit(3))
        nursery.start_soon(make_loop(consensus).run)
        await trio.sleep(20)
        nursery.cancel_scope.cancel()
    assert [host.name for host in consensus.state.hosts.values() if not host.up] == ["h3"], "only h2 answers"


async def test_leader_of_a_large_cluster_reads_its_members_for_a_new_host_but_not_for_every_change(
    autojump_clock: MockClock,
) -> None:
    transport = Voter()
    transport.consensus = consensus = make_consensus(two_voters(), transport)
    consensus._limits, loop = Limits(flat_members=1), make_loop(consensus)
    async with running(consensus):
        await until(lambda: consensus.leads_currently)
        with trio.fail_after(30):
            while await loop._plan_once() != IDLE_INTERVAL:
                await trio.sleep(1)
        until_then = loop._idle_until
        await trio.sleep(1)
        await consensus.submit(CreateStack(uuid="stack", environment_id=5, name="web"))
        await loop._plan_once()
        assert loop._idle_until == until_then
        await consensus.submit(admit(3))
        await loop._plan_once()
        await trio.sleep(0.1)
        assert node_id(3) in consensus.raft.config.learners


async def test_long_computation_gives_others_their_turn() -> None:
    turns: list[int] = []

    def count() -> Steps[int]:
        for number in range(10):
            ends = trio.current_time() + SLICE
            while trio.current_time() < ends:
                pass
            yield
            turns.append(number)
        return 7

    async def watch() -> None:
        for _ in range(5):
            turns.append(-1)
            await trio.lowlevel.checkpoint()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch)
        assert await in_slices(count()) == 7
    assert turns.index(9) > 5, "the other task had all its turns by then"
