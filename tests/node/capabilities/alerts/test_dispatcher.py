"""The real part on three hosts in virtual time, while leaders die at any point and majorities are lost.

Raft is a model: one state, of which the test says who may write it.
"""

import threading
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any, cast

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock, wait_all_tasks_blocked

from node.capabilities.alerts.destination import DeliveryError, PartialDeliveryError, PermanentDeliveryError
from node.capabilities.alerts.dispatcher import THREADS, AlertDispatcher, AlertSender
from node.capabilities.alerts.plan import DEFAULT_DELAY, FLAP_COOLDOWN
from node.capabilities.monitoring.plan.problems.problem import Problem
from node.commands import AnyCommand, QueueAlerts
from node.model import AlertMessage, AlertReceiver, Done
from node.peers.rpc import LinkDownError
from node.replica_ports import ConsensusView, MemberView, Unavailable
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.problems import problems_in
from tests.fakes.states import node_id
from tests.node.capabilities.alerts.alert_site import Lead, add_receiver, problem

NODES = tuple(map(node_id, (1, 2, 3)))
NO_LEADER = problem("no-leader", kind="no-leader", environment_id=None, is_public=True)


async def run_here(work: Any) -> Any:
    return work()


@dataclass
class AlertWorld:
    folder: Path
    rng: Random
    nursery: trio.Nursery
    bug: str = ""
    log: Lead = field(default_factory=Lead)
    leader: NodeId | None = NODES[0]
    wrong: set[str] = field(default_factory=set)
    is_receiver_down: bool = False
    is_recipient_unknown: bool = False
    got: list[AlertMessage] = field(default_factory=list)
    running: dict[NodeId, tuple[AlertDispatcher, trio.CancelScope]] = field(default_factory=dict)

    async def begin(self) -> AlertWorld:
        add_receiver(self.log, "chat")
        for node in NODES:
            await self.start(node)
        return self

    async def start(self, node: NodeId) -> None:
        host, scope = cast("Any", AlertHost(self, node)), trio.CancelScope()
        alerts = AlertDispatcher(host, self.problems, self.send, self, self.folder / node, run_here, lambda: False)
        self.running[node] = alerts, scope

        async def run() -> None:
            with scope:
                await alerts.run()

        self.nursery.start_soon(run)

    def kill(self, node: NodeId) -> None:
        self.running.pop(node)[1].cancel()

    async def problems(self) -> list[Problem]:
        return [*([] if self.leader else [NO_LEADER]), *map(problem, sorted(self.wrong))]

    async def send(self, row: AlertReceiver, message: AlertMessage) -> None:
        await trio.sleep(9000 if row.name == "slow" else self.rng.uniform(0, 20))
        if self.is_receiver_down:
            raise DeliveryError("down")
        if any(each.key == "refused" for each in message.items):
            raise PermanentDeliveryError("answers with status 400")
        self.got.append(message)
        if self.is_recipient_unknown:
            raise PartialDeliveryError("refuses bob")
        await trio.sleep(self.rng.uniform(0, 20))

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        await trio.sleep(self.rng.uniform(0, 1))
        if node not in self.running or self.bug == "survivors do not ask":
            raise LinkDownError("no answer")
        return await self.running[node][0].part.handlers[kind](cast("Any", None), payload)

    def heard_of(self, key: str) -> list[str]:
        """As a receiver sees it that drops an id which it knows."""
        once = {each.id: each for each in self.got}.values()
        return [each.status for each in once if any(item.key == key for item in each.items)]


@dataclass
class AlertHost:
    """One host's replica."""

    world: AlertWorld
    node: NodeId
    is_current = True

    def __getattr__(self, name: str) -> Any:
        return getattr(self.world.log, name)

    @property
    def leads_currently(self) -> bool:
        return self.world.leader == self.node

    @property
    def stale_since(self) -> int | None:
        return None if self.world.leader else 1

    @property
    def consensus(self) -> ConsensusView:
        return replace(self.world.log.consensus, node=self.node)

    @property
    def workers(self):
        return {}

    @property
    def members(self) -> dict[NodeId, MemberView]:
        where: dict[str, Any] = {"name": "", "address": "", "peer_port": 1, "api_port": 1, "version": ""}
        return {node: MemberView(node=node, status="alive", **where) for node in self.world.running}

    async def submit(self, command: AnyCommand) -> Done:
        """A change may take effect although its sender hears that it has failed."""
        world = self.world
        await trio.sleep(world.rng.uniform(0, 2))
        if world.leader is None or (getattr(command, "SUBMITTED_BY", "") == "leader" and not self.leads_currently):
            raise Unavailable("no leader")
        world.log.time_ms()
        done = world.log.apply(command)
        if world.rng.random() < 0.1:
            raise Unavailable("no answer in time")
        return done


async def play(world: AlertWorld) -> None:
    rng, kills = world.rng, 0
    for _ in range(60):
        await trio.sleep(rng.choice((5, 30, 100, 300)))
        match rng.choice(("problem", "problem", "kill", "transfer", "receiver")):
            case "problem":
                world.wrong ^= {rng.choice("abc")}
            case "receiver":
                world.is_receiver_down = rng.random() < 0.3
            case event:
                old = world.leader or NODES[0]
                world.leader, kills = rng.choice([each for each in NODES if each != old]), kills + 1
                if event == "kill":
                    world.kill(old)
                    await world.start(old)
                if world.bug == "a new leader forgets what was told":
                    row = world.log.state.alert_receivers[1]
                    world.log.apply(QueueAlerts(id=1, revision=row.revision, told=(), messages=()))
    world.is_receiver_down = False
    await trio.sleep(2 * FLAP_COOLDOWN * DEFAULT_DELAY)
    for key in "abc":
        heard = world.heard_of(key)
        assert heard == ["firing", "resolved"] * (len(heard) // 2) + ["firing"] * (key in world.wrong), key
    assert len(set(world.got)) == len({each.id for each in world.got}), "an id has two texts"
    assert 0 < len(world.got) <= len(set(world.got)) + kills


async def lose_majority(world: AlertWorld) -> None:
    """Twice; the one who has sent may die, and all may restart."""
    for _ in range(2):
        world.leader, dead = None, world.rng.choice(NODES)
        world.kill(dead)
        await trio.sleep(10 * DEFAULT_DELAY)
        for node in world.rng.sample(sorted(world.running), world.rng.randint(0, 2)):
            world.kill(node)
            await world.start(node)
        await world.start(dead)
        await trio.sleep(10 * DEFAULT_DELAY)
        world.kill(gone := world.rng.choice(NODES))
        world.leader = world.rng.choice(sorted(world.running))
        await trio.sleep(10 * DEFAULT_DELAY)
        await world.start(gone)
    assert [each.status for each in world.got] == ["firing", "resolved"] * 2
    assert set(Counter(each.id for each in world.got).values()) == {1}


async def run_seed(folder: Path, scene: Any, seed: int, bug: str = "") -> str | None:
    """Return what is broken."""
    (folder := folder / str(seed)).mkdir()
    async with trio.open_nursery() as nursery:
        try:
            await scene(await AlertWorld(folder, Random(seed), nursery, bug).begin())
        except AssertionError as error:
            return f"seed {seed}: {error}"
        finally:
            nursery.cancel_scope.cancel()
    return None


@pytest.mark.parametrize("scene", [play, lose_majority])
@pytest.mark.parametrize("seeds", [4, pytest.param(100, marks=pytest.mark.tier(4))])
async def test_each_problem_is_sent_once_and_its_end_once(
    autojump_clock: MockClock, tmp_path: Path, scene: Any, seeds: int
) -> None:
    for seed in range(seeds):
        assert await run_seed(tmp_path, scene, seed) is None


@pytest.mark.parametrize(
    ("scene", "bug"), [(play, "a new leader forgets what was told"), (lose_majority, "survivors do not ask")]
)
async def test_planted_bug_is_found(autojump_clock: MockClock, tmp_path: Path, scene: Any, bug: str) -> None:
    assert await run_seed(tmp_path, scene, 0, bug) is not None


async def test_slow_receiver_holds_up_no_survivor(autojump_clock: MockClock, tmp_path: Path) -> None:
    async def scene(world: AlertWorld) -> None:
        add_receiver(world.log, "slow", 5)
        world.leader, world.is_receiver_down = None, True
        await trio.sleep(5 * DEFAULT_DELAY)
        world.is_receiver_down = False
        await trio.sleep(5 * DEFAULT_DELAY)
        world.leader = NODES[0]
        await trio.sleep(5 * DEFAULT_DELAY)
        assert [each.status for each in world.got] == ["firing", "resolved"]

    assert await run_seed(tmp_path, scene, 0) is None


@pytest.mark.tier(2)
async def test_slow_receivers_take_only_the_threads_of_their_own() -> None:
    post, end = AlertSender(cast("Any", SimpleNamespace(replica=Lead())), lambda: 0), threading.Event()
    async with trio.open_nursery() as nursery:
        try:
            for _ in range(THREADS):
                nursery.start_soon(post._run, (5, False), lambda _: end.wait())
            await wait_all_tasks_blocked()
            with pytest.raises(Unavailable):
                post._check_room((5, False))
            for pool in ((6, False), (5, True), (0, True)):
                post._check_room(pool)
                with trio.fail_after(30):
                    await post._run(pool, lambda _: None)
        finally:
            end.set()


async def test_partly_delivered_mail_is_an_error_and_is_sent_once(autojump_clock: MockClock, tmp_path: Path) -> None:
    async def scene(world: AlertWorld) -> None:
        world.is_recipient_unknown = True
        for leader in (None, NODES[0]):
            world.leader = leader
            await trio.sleep(10 * DEFAULT_DELAY)
        assert [each.status for each in world.got] == ["firing", "resolved"]
        assert world.log.state.alert_receivers[1].error == "refuses bob"

    assert await run_seed(tmp_path, scene, 0) is None


async def test_message_that_is_refused_for_good_holds_up_no_other_and_stays_visible(autojump_clock, tmp_path):
    def shown(world, later=0):
        found = problems_in(world.log.state, world.log.time_ms() + later)
        return [(each.severity, "status 400" in each.what) for each in found if each.kind == "receiver"]

    async def scene(world):
        world.wrong = {"refused"}
        await trio.sleep(3600)
        assert shown(world) == [("warning", True)]
        world.wrong.add("a")
        await trio.sleep(DEFAULT_DELAY + 120)
        assert world.heard_of("a") == ["firing"]
        await trio.sleep(60)
        assert (shown(world), shown(world, 8 * 86_400_000)) == ([("notice", True)], [])

    for seed in range(10):
        assert await run_seed(tmp_path, scene, seed) is None
