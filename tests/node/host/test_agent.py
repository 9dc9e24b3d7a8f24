"""The agent with a real plan and an engine in memory: it creates, repairs and removes containers, and reports once."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from math import inf
from random import Random
from typing import Any

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node.api.derived.drains import awaited_host_report
from node.capabilities.balancers.counters import BalancerCounters
from node.capabilities.balancers.plan.status import BalancerStatus, TargetStatus
from node.capabilities.volumes.inventory import VolumeInventory
from node.capabilities.volumes.search import VolumeSearch
from node.commands import (
    Batch,
    CreateContainer,
    CreateService,
    CreateStack,
    MarkHostDown,
    RemoveService,
    RestartContainer,
    RestartService,
    RollBackUpgrade,
    SetContainerDesired,
    UpdateEnvironment,
    UpdateService,
    UpgradeService,
)
from node.consensus.driver import Consensus
from node.consensus.leader_loop import LeaderLoop
from node.engine.memory import NAME_LABEL, MemoryEngine
from node.host.agent import ENGINE_RETRY, MAX_PARALLEL_STEPS, Agent
from node.model import DEFAULT_ENVIRONMENT_ID, Confinement, Container, Domain, LaunchConfig
from node.peers.rpc import PeerCaller
from node.plan.host.agent import MAX_PENDING_STEPS, TWIN_POLL_MS
from node.plan.host.spec import UUID_LABEL
from node.ports import ComposeContainer, ContainerSpec, EngineContainer, EngineError, EngineVolume, Login
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.consensus import ME, leading_alone, now_ms
from tests.fakes.peers import EmptyHostsLink
from tests.fakes.states import launch
from tests.sim.cluster_parts import SimDisk

LAUNCH = launch()
FOREIGN = ContainerSpec(name="r-shop_web_1", launch=launch())


def labels_of(name: str) -> dict[str, str]:
    return {UUID_LABEL: f"uuid-of-{name}", NAME_LABEL: name}


@dataclass(slots=True, eq=False)
class SharedEngine(MemoryEngine):
    """An engine that also runs other containers, which hold names but are not listed, as with Docker's filter.

    Creations and removals can be slow or fail.
    """

    creation_takes: float = 0.0
    start_takes: float = 0.0
    pull_takes: float = 0.0
    removals_refused: int = 0
    ignores_signals: bool = False
    platform: str | None = None
    """That of its images."""
    hanging: frozenset[str] = frozenset()
    """Calls that do not return as long as they are named here."""

    async def create(self, spec: ContainerSpec) -> str:
        await trio.sleep(self.creation_takes)
        if spec.launch.platform not in (None, self.platform):
            raise EngineError("other-platform", "it does not match the specified platform")
        return await MemoryEngine.create(self, spec)

    async def stop(self, external_id: str, timeout: float) -> None:
        if self.ignores_signals:
            await trio.sleep(timeout)
        await MemoryEngine.stop(self, external_id, timeout)

    async def start(self, external_id: str) -> None:
        await trio.sleep(self.start_takes)
        await MemoryEngine.start(self, external_id)

    async def pull(self, image: str, login: Login | None = None, platform: str | None = None) -> None:
        await trio.sleep(self.pull_takes)
        await MemoryEngine.pull(self, image, login)
        self.platform = platform

    async def remove(self, external_id: str) -> None:
        if self.removals_refused:
            self.removals_refused -= 1
            raise EngineError("failed", "removal is under way")
        await MemoryEngine.remove(self, external_id)

    async def ping(self) -> None:
        await self._hang("ping")
        await MemoryEngine.ping(self)

    async def list_containers(self) -> tuple[EngineContainer, ...]:
        await self._hang("list_containers")
        return tuple(one for one in await MemoryEngine.list_containers(self) if one.uuid)

    async def _hang(self, call: str) -> None:
        while call in self.hanging:
            await trio.sleep(0.1)


@dataclass(eq=False)
class OneHost:
    """A one-host cluster with a leader loop and an agent."""

    consensus: Consensus
    engine: SharedEngine
    agent: Agent

    async def create_service(self, scale: int = 1, name: str = "web", launch: LaunchConfig = LAUNCH) -> int:
        stacks = tuple(self.consensus.state.stacks)
        stack = CreateStack(uuid="stack", environment_id=DEFAULT_ENVIRONMENT_ID, name="shop")
        stack_id = stacks[0] if stacks else (await self.consensus.submit(stack)).id
        service = CreateService(
            uuid=name, stack_id=stack_id, name=name, launch=launch, scale=scale, start_on_create=True
        )
        return (await self.consensus.submit(service)).id

    def rows(self) -> list[Container]:
        return [row for row in self.consensus.state.containers.values() if row.removed is None]

    def are_running(self, count: int) -> bool:
        return [row.seen.status for row in self.rows()] == ["running"] * count

    def held(self) -> list[EngineContainer]:
        return [held.seen for held in self.engine._held.values() if held.seen.uuid]


@asynccontextmanager
async def one_host(
    *,
    is_ready: bool = True,
    counters: BalancerCounters | None = None,
    disk: SimDisk | None = None,
    is_fenced: Callable[[], bool] = lambda: False,
) -> AsyncIterator[OneHost]:
    async with leading_alone(disk) as consensus, trio.open_nursery() as nursery:
        loop = LeaderLoop(ME, consensus, dead_since=dict, plan_seals=lambda state: (), now_ms=now_ms, rng=Random(3))
        ready = trio.Event()
        if is_ready:
            ready.set()
        engine = SharedEngine(now_ms)
        agent = Agent(ME, consensus, engine, ready=ready, now_ms=now_ms, counters=counters, is_fenced=is_fenced)
        consensus.listen(lambda state, changes: loop.wakeup.set())
        consensus.listen(lambda state, changes: agent.wakeup.set())
        inventory = VolumeInventory(consensus, engine, link := EmptyHostsLink(ME))
        link.serve(inventory.part)
        search = VolumeSearch(consensus, inventory).part
        consensus.listen(lambda state, changes: search.wake())
        await nursery.start(search.run)
        await nursery.start(loop.run)
        await nursery.start(agent.run)
        yield OneHost(consensus, engine, agent)
        nursery.cancel_scope.cancel()


async def until(condition: Callable[[], bool], seconds: float = 60.0) -> None:
    with trio.fail_after(seconds):
        while not condition():
            await trio.sleep(0.05)


async def test_image_that_is_pulled_first_and_name_that_is_taken_are_no_warnings(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("WARNING", "corral.agent")
    async with one_host() as host:
        await host.engine.create(FOREIGN)
        host.engine.images, host.engine.pullable = (), {LAUNCH.image}
        await host.create_service()
        await until(lambda: host.are_running(1))
        assert [each.getMessage() for each in caplog.records if each.name == "corral.agent"] == []
        host.engine.removals_refused = 1
        await host.consensus.submit(RemoveService(id=1))
        await until(lambda: not host.held())
    (said,) = (each.getMessage() for each in caplog.records if each.name == "corral.agent")
    assert said.endswith("; remove failed: removal is under way")


async def test_agent_runs_what_is_placed_here_and_says_so(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        await host.create_service(scale=2)
        await until(lambda: host.are_running(2))
        assert {one.uuid for one in host.held()} == {row.uuid for row in host.rows()}
        assert {one.status for one in host.held()} == {"running"}


async def test_agent_creates_nothing_before_the_network_is_ready(autojump_clock: MockClock) -> None:
    async with one_host(is_ready=False) as host:
        await host.create_service()
        await trio.sleep(60)
        assert not host.held()
        assert host.agent._ready is not None
        host.agent._ready.set()
        await until(lambda: host.are_running(1))


async def test_agent_reports_stops_and_removes_while_the_network_is_not_ready(autojump_clock: MockClock) -> None:
    async with one_host(is_ready=False) as host:
        stray = await host.engine.create(ContainerSpec(name="r-old", launch=launch(labels=labels_of("old"))))
        await host.engine.start(stray)
        await until(lambda: not host.held())


@pytest.mark.parametrize("pull_takes", [0.0, inf])
async def test_agent_uses_an_image_as_soon_as_it_arrives_by_another_way_than_a_pull(
    autojump_clock: MockClock, pull_takes: float
) -> None:
    async with one_host() as host:
        host.engine.images, host.engine.pull_takes = (), pull_takes
        await host.create_service(scale=2)
        await trio.sleep(1000)  # After so many failures, the next attempt is a minute away.
        assert not host.held()
        host.engine.load(launch().image)
        await until(lambda: host.are_running(2), seconds=2)


async def test_slow_pulls_delay_no_other_containers(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        host.engine.images, host.engine.pull_takes = {launch().image}, inf
        for number in range(2 * MAX_PARALLEL_STEPS):
            await host.create_service(name=f"slow{number}", launch=launch(image_uuid=f"docker:slow:{number}"))
        await trio.sleep(60)
        await host.create_service(name="fast")
        await until(lambda: [one.given_name for one in host.held()] == ["shop_fast_1"], seconds=5)


async def test_agent_makes_a_container_again_that_was_deleted_by_hand(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        await host.create_service()
        await until(lambda: host.are_running(1))
        (before,) = host.held()
        await host.engine.remove(before.external_id)
        await until(lambda: [row.seen.external_id for row in host.rows()] not in ([None], [before.external_id]))
        (after,) = host.held()
        assert (after.uuid, after.status) == (before.uuid, "running")


async def test_agent_starts_a_container_again_that_ended(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        await host.create_service()
        await until(lambda: host.are_running(1))
        host.engine.exit(host.held()[0].external_id, 1)
        await until(lambda: host.are_running(1) and host.rows()[0].seen.starts == 2)


async def test_agent_leaves_a_strangers_container_alone_even_when_it_holds_the_name(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        foreign = await host.engine.create(FOREIGN)
        await host.engine.start(foreign)
        await host.create_service()
        await until(lambda: host.are_running(1))
        assert [one.name for one in host.held()] == [host.rows()[0].uuid], "the name belongs to somebody else"
        assert host.engine._held[foreign].seen.status == "running"
        await host.agent.remove_all()
        assert list(host.engine._held) == [foreign]


async def test_new_container_whose_address_a_stranger_has_gets_another_and_the_stranger_is_named(
    autojump_clock: MockClock,
) -> None:
    async with one_host() as host:
        for number in (2, 3):
            stranger = ContainerSpec(name=f"stranger-{number}", launch=launch(), address=f"10.42.0.{number}")
            await host.engine.start(await host.engine.create(stranger))
        host.engine.start_takes = 0.5
        messages: list[str | None] = []
        phases: set[str] = set()
        host.consensus.listen(lambda state, changes: messages.extend(row.seen.message for row in host.rows()))
        host.consensus.listen(lambda state, changes: phases.update(row.seen.status for row in host.rows()))
        await host.create_service(scale=2)
        await until(lambda: host.are_running(2))
        assert sorted(str(row.address) for row in host.rows()) == ["10.42.0.4", "10.42.0.5"]
        assert "error" not in phases, "people would take that for the end"
        assert "the container stranger-2 has the address 10.42.0.2 already" in messages
        assert len(host.engine._held) == 4, "nothing is left of the first attempts"


async def test_container_whose_address_a_stranger_took_meanwhile_gets_another(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        await host.create_service()
        await until(lambda: host.are_running(1))
        [row] = host.rows()
        stranger = await host.engine.create(ContainerSpec(name="stranger", launch=launch(), address=row.address))
        host.engine.start_takes = 0.5
        host.engine.exit(str(row.seen.external_id), 1)
        await MemoryEngine.start(host.engine, stranger)
        await until(lambda: host.are_running(1) and host.rows()[0].address != row.address)
        assert len(host.engine._held) == 2, "nothing is left of the first one"


async def test_agent_removes_what_the_cluster_does_not_know(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        stray = await host.engine.create(ContainerSpec(name="r-old", launch=launch(labels=labels_of("old"))))
        await host.engine.start(stray)
        await until(lambda: not host.held())


async def test_agent_removes_the_containers_of_a_removed_service(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        service_id = await host.create_service(scale=3)
        await until(lambda: host.are_running(3))
        await host.consensus.submit(RemoveService(id=service_id))
        await until(lambda: not host.held() and not host.rows())


async def test_agent_stops_a_container_only_after_clients_have_forgotten_its_address(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        service_id = await host.create_service(scale=2)
        await until(lambda: host.are_running(2))
        began = trio.current_time()
        await host.consensus.submit(UpdateService(id=service_id, scale=1))
        await until(lambda: len(host.held()) == 1)
        assert trio.current_time() - began > 1.0


class BusyBalancer:
    """A peer link to a load balancer that has a request in flight to `address` until the time `until`."""

    address: str | None = None
    until = 0.0

    def __init__(self) -> None:
        self.counters = BalancerCounters(self._status, self, self._at_once)

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        return await self.counters.part.handlers[kind](PeerCaller(node, "192.0.2.1"), payload)

    async def _status(self, service_id: int) -> BalancerStatus:
        connections = int(trio.current_time() < self.until)
        return BalancerStatus(
            targets=(TargetStatus(target=f"{self.address}:80", state="draining", connections=connections),)
        )

    async def _at_once(self, function: Callable[..., Any], *arguments: Any) -> Any:
        return function(*arguments)


@pytest.mark.parametrize(("busy", "request_takes", "waits"), [(1, 5, 5), (1, 999, 10), (0, 999, 1)])
async def test_agent_stops_a_container_after_its_own_requests_or_its_stop_timeout(
    autojump_clock: MockClock, busy: int, request_takes: float, waits: float
) -> None:
    balancer = BusyBalancer()
    async with one_host(counters=balancer.counters) as host:
        service_id = await host.create_service(scale=2)
        await until(lambda: host.are_running(2))
        await host.consensus.submit(UpdateService(id=service_id, domains=(Domain(name="a.test"),)))
        await until(lambda: host.are_running(3))
        began = trio.current_time()
        balancer.address, balancer.until = host.rows()[busy].address, began + request_takes
        await host.consensus.submit(UpdateService(id=service_id, scale=1))
        await until(lambda: len(host.held()) == 2)
        assert waits < trio.current_time() - began < waits + 3


async def test_agent_says_that_a_container_is_paused_and_leaves_it(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        await host.create_service()
        await until(lambda: host.are_running(1))
        [container] = host.held()
        host.engine.pause(container.external_id)
        await until(lambda: host.rows()[0].seen.paused, seconds=2)
        await trio.sleep(60)
        assert host.held()[0].is_paused
        host.engine.pause(container.external_id, paused=False)
        await until(lambda: not host.rows()[0].seen.paused, seconds=2)


async def test_agent_reports_a_change_once(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        await host.create_service(scale=2)
        await until(lambda: host.are_running(2))
        await trio.sleep(5)
        before = host.consensus.consensus.applied_index
        await trio.sleep(300)
        assert host.consensus.consensus.applied_index == before, "nothing happened, and something was said"


async def test_agent_goes_on_once_an_engine_that_was_down_is_back(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        host.engine.is_up = False
        await host.create_service()
        await until(lambda: bool(host.rows()))
        await trio.sleep(5 * ENGINE_RETRY)
        assert not host.held()
        host.engine.is_up = True
        await until(lambda: host.are_running(1), seconds=3 * ENGINE_RETRY)


async def test_agent_that_leaves_removes_everything_and_makes_nothing_more(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        await host.create_service(scale=2)
        await until(lambda: host.are_running(2))
        await host.agent.remove_all()
        await trio.sleep(60)
        assert not host.held()


async def test_agent_that_leaves_waits_for_a_container_that_is_being_made(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        host.engine.creation_takes = 20.0
        await host.create_service(scale=2)
        await until(lambda: bool(host.agent._memory.attempts))
        await host.agent.remove_all()
        await trio.sleep(60)
        assert not host.held()


async def test_agent_that_leaves_tries_again_what_cannot_be_removed_at_once(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        await host.create_service(scale=2)
        await until(lambda: host.are_running(2))
        host.engine.removals_refused = 2
        await host.agent.remove_all()
        assert not host.held()


async def test_container_that_cannot_be_removed_blocks_neither_its_slot_nor_its_service(
    autojump_clock: MockClock,
) -> None:
    async with one_host() as host:
        service_id = await host.create_service()
        await until(lambda: host.are_running(1))
        host.engine.removals_refused = 10
        (old,) = host.rows()
        await host.consensus.submit(SetContainerDesired(id=old.id, desired="removed", why="test"))
        await until(lambda: host.are_running(1) and host.rows()[0].id != old.id, seconds=15)
        assert host.rows()[0].name == old.name
        await host.consensus.submit(RemoveService(id=service_id))
        await until(lambda: host.consensus.state.services[service_id].removed is not None, seconds=15)
        await until(lambda: not host.held(), seconds=400)


async def test_agent_that_leaves_says_what_it_cannot_remove(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        await host.create_service()
        await until(lambda: host.are_running(1))
        host.engine.removals_refused = 1000
        with pytest.raises(EngineError, match=host.held()[0].name):
            await host.agent.remove_all()


async def test_agent_that_leaves_leaves_alone_what_was_committed_from_ours(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        await host.create_service()
        await until(lambda: host.are_running(1))
        (ours,) = host.engine._held.values()
        theirs = await host.engine.create(ContainerSpec(name="curie", launch=ours.spec.launch))
        await host.agent.remove_all()
        assert list(host.engine._held) == [theirs]


async def test_agent_goes_on_when_a_step_raises_what_no_engine_should(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with one_host() as host:
        failures = iter([OSError(28, "No space left on device")])
        create = host.engine.create

        async def fail_once(spec: ContainerSpec) -> str:
            if (error := next(failures, None)) is not None:
                raise error
            return await create(spec)

        monkeypatch.setattr(SharedEngine, "create", lambda _, spec: fail_once(spec))
        await host.create_service()
        await until(lambda: "No space left" in (host.rows()[0].seen.message or "") if host.rows() else False)
        await until(lambda: host.are_running(1))


@pytest.mark.parametrize("step", ["create", "start"])
@pytest.mark.parametrize(
    "error",
    [
        EngineError("invalid", "invalid mount config for type bind"),
        EngineError("name-taken", "the name is already in use"),
        EngineError("unavailable", "Docker did not answer within 60 s"),
    ],
    ids=lambda error: error.code,
)
async def test_lasting_error_of_docker_becomes_the_message_of_its_container(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch, step: str, error: EngineError
) -> None:
    async def fail(*_: object) -> str:
        raise error

    async with one_host() as host:
        monkeypatch.setattr(SharedEngine, step, fail)
        await host.create_service()
        await until(lambda: any(str(error) in (row.seen.message or "") for row in host.rows()))


async def test_long_stops_get_their_time_and_delay_no_other_container(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        host.engine.ignores_signals = True
        await host.create_service(8, launch=launch(stop_timeout=60))
        await until(lambda: host.are_running(8))
        await host.consensus.submit(RemoveService(id=1))
        await trio.sleep(50)
        await host.create_service(name="other")
        await until(lambda: host.are_running(9), 3)
        await until(lambda: host.are_running(1), 15)


async def test_kill_ends_one_of_many_day_long_stops_and_they_delay_nothing(autojump_clock: MockClock) -> None:
    many = MAX_PENDING_STEPS + 2
    async with one_host() as host:
        host.engine.ignores_signals = True
        await host.create_service(many, launch=launch(stop_timeout=86400))
        await until(lambda: host.are_running(many))
        await host.consensus.submit(RemoveService(id=1))
        await trio.sleep(50)
        await host.create_service(name="other")
        await until(lambda: host.are_running(many + 1), 3)
        await host.consensus.submit(SetContainerDesired(id=1, desired="removed", why="", kills=True))
        await until(lambda: host.consensus.state.containers[1].seen.status != "running", 3)


async def test_image_of_another_platform_is_pulled_again_however_long_it_takes(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        host.engine.pull_takes = 40
        await host.create_service(launch=launch(platform="linux/arm64"))
        await until(lambda: host.are_running(1))


DATABASE = launch(data_volumes=("db:/data",))
FOREIGN_WRITER = ComposeContainer(
    name="shop-db-1", project="shop", service="db", is_running=True, data={"db": "/a", "/srv/db": "/b"}
)
IN_FOLDER = launch(data_volumes=("/srv/db:/data",))


@pytest.mark.parametrize(
    ("config", "other", "waits"),
    [
        (DATABASE, FOREIGN_WRITER, True),
        (DATABASE, replace(FOREIGN_WRITER, is_running=False), False),
        (IN_FOLDER, FOREIGN_WRITER, True),
        (launch(data_volumes=("db:/data:ro",)), FOREIGN_WRITER, False),
        (launch(data_volumes=("db:/data",), labels={"corral.volumes": "shared"}), FOREIGN_WRITER, False),
    ],
)
async def test_writer_waits_while_a_foreign_container_writes_to_its_volume(
    autojump_clock: MockClock, config: LaunchConfig, other: ComposeContainer, waits: bool
) -> None:
    async with one_host() as host:
        host.engine.compose_containers = [other]
        await host.create_service(launch=config)
        await trio.sleep(10)
        assert (not host.held(), "shop-db-1 outside Corral" in str(host.rows()[0].seen.message)) == (waits, waits)
        host.engine.compose_containers = []
        await until(lambda: host.are_running(1))


async def test_foreign_writer_costs_no_running_container(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        service_id = await host.create_service(launch=DATABASE)
        await until(lambda: host.are_running(1))
        host.engine.compose_containers = [FOREIGN_WRITER]
        await host.consensus.submit(RestartContainer(id=1))
        await trio.sleep(10)
        newer = launch(image_uuid="docker:db:2", data_volumes=DATABASE.data_volumes)
        await host.consensus.submit(UpgradeService(id=service_id, launch=newer))
        await trio.sleep(20)
        assert [(row.seen.status, row.seen.starts) for row in host.rows()] == [("running", 2), ("error", 0)]


@pytest.mark.parametrize(
    ("before", "is_own", "has_switch", "runs"),
    [
        (LAUNCH, False, False, False),
        (DATABASE, False, False, True),
        (LAUNCH, True, False, True),
        (LAUNCH, False, True, True),
    ],
    ids=["foreign", "adopted", "own", "with host privileges"],
)
async def test_members_upgrade_adds_no_foreign_volume(
    autojump_clock: MockClock, before: LaunchConfig, is_own: bool, has_switch: bool, runs: bool
) -> None:
    async with one_host() as host:
        host.engine.named_volumes["db"] = EngineVolume("db", is_own)
        await host.consensus.submit(UpdateEnvironment(id=DEFAULT_ENVIRONMENT_ID, allows_host_privileges=has_switch))
        service_id = await host.create_service(launch=before)
        await until(lambda: host.are_running(1))
        for image in ("db:2", "db:3"):
            newer = launch(image_uuid=f"docker:{image}", data_volumes=DATABASE.data_volumes)
            await host.consensus.submit(UpgradeService(id=service_id, launch=newer, confinement=Confinement()))
            await trio.sleep(30)
            assert any(row.launch.image == image and row.seen.status == "running" for row in host.rows()) == runs


async def test_foreign_volume_is_mounted_only_after_an_administrator_has_chosen_it(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        host.engine.named_volumes["db"] = EngineVolume("db", False)
        reader = launch(data_volumes=("db:/data:ro",))
        await host.consensus.submit(
            CreateContainer(
                uuid="a", name="a", environment_id=DEFAULT_ENVIRONMENT_ID, launch=reader, confinement=Confinement()
            )
        )
        await trio.sleep(10)
        assert (host.held(), "created outside Corral" in str(host.rows()[0].seen.message)) == ([], True)
        await host.create_service(launch=DATABASE)
        await until(lambda: host.are_running(2))


async def test_drain_waits_for_containers_that_were_given_up_during_an_outage(autojump_clock: MockClock) -> None:
    async with one_host() as host:
        host.engine.ignores_signals = True
        await host.create_service(launch=launch(stop_timeout=900))
        await until(lambda: host.are_running(1))
        outage = (MarkHostDown(id=1, why=""), RemoveService(id=1), SetContainerDesired(id=1, desired="removed", why=""))
        await host.consensus.submit(Batch(commands=outage))
        await trio.sleep(800)
        assert (host.rows(), [each.status for each in host.held()]) == ([], ["running"])
        assert "docker ps" in str(awaited_host_report(host.consensus.state, host.consensus.state.hosts[1]))
        await until(lambda: not awaited_host_report(host.consensus.state, host.consensus.state.hosts[1]), 150)


@pytest.mark.parametrize("labels", [{}, {"corral.volumes": "shared"}, {"corral.move": "always"}])
async def test_upgrade_rollback_and_restart_of_a_database_wait_for_no_twin(
    autojump_clock: MockClock, labels: dict[str, str]
) -> None:
    def running() -> list[tuple[str, int | None]]:
        assert not any(row.seen.awaits_twin or row.seen.step_failed for row in host.rows())
        found = [(each.external_id, each.started) for each in host.held() if each.status == "running"]
        assert len(found) <= 1
        return found

    config = launch(image_uuid="docker:postgres", data_volumes=("db:/var/lib/postgresql/data",), labels=labels)
    async with one_host() as host:
        service = await host.create_service(launch=config)
        upgrade = UpgradeService(id=service, launch=replace(config, user="a"))
        for command in (upgrade, RollBackUpgrade(id=service), RestartService(id=service)):
            await trio.sleep(30)
            before = running()
            await host.consensus.submit(command)
            await until(lambda before=before: running() not in ([], before), seconds=TWIN_POLL_MS / 1000 - 0.1)  # type: ignore[misc]
