"""A host reports the first write to a volume, and neither starts nor moves anything whose data is missing."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from random import Random
from typing import Any, cast

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node import commands as c
from node.capabilities.volumes.contents import ContentWatch, watched_volumes
from node.capabilities.volumes.mover import VolumeMover
from node.engine.memory import MemoryEngine
from node.host.agent import MAX_PARALLEL_STEPS, Agent
from node.model import Container, Done, State, Volume
from node.ports import DataFacts, EngineVolume
from tests.fakes.consensus import now_ms
from tests.fakes.problems import problems_in
from tests.fakes.replica import FakeReplica
from tests.fakes.states import done, grown, launch, node_id, with_service
from tests.node.host.test_agent import until
from tests.node.plan.host.test_agent import planned
from tests.node.plan.host.test_missing_data import using, volume
from tests.node.state.tables.test_containers import standalone
from tests.node.state.tables.test_volume_moves import MOVE, on_h1

FOLDER = volume("/srv/db", content="data", inode=77)


class VolumeReplica(FakeReplica):
    """A replica with the given volumes, which records the reports about them."""

    is_current = True

    def __init__(self, *rows: Volume, state: State | None = None) -> None:
        super().__init__(state or replace(grown(1), volumes={each.id: each for each in rows}))
        self.reports: list[dict[int, int]] = []

    def apply(self, command: c.AnyCommand) -> Done:
        if not isinstance(command, c.ReportVolumes):
            return super().apply(command)
        self.reports.append(command.inodes)
        for key, inode in command.inodes.items():
            self.put(replace(self.state.volumes[key], content="data" if inode else "none", inode=inode))
        return Done()

    def put(self, row: Volume) -> None:
        self.restore(replace(self.state, volumes=self.state.volumes | {row.id: row}))

    @property
    def container(self) -> Container:
        return self.state.containers[1]


@dataclass(slots=True, eq=False)
class SlowDisks(MemoryEngine):
    """An engine that counts its looks, and takes as many seconds for them as `delays` says."""

    delays: dict[str, float] = field(default_factory=dict)
    looks: int = 0

    async def inspect_data(self, name: str) -> DataFacts | None:
        self.looks += 1
        await trio.sleep(self.delays.get(name, 0))
        return await MemoryEngine.inspect_data(self, name)


@asynccontextmanager
async def running(part: Agent | ContentWatch | VolumeMover, replica: VolumeReplica) -> AsyncIterator[None]:
    replica.listeners.append(lambda state, changes: cast(Any, part.part.wake)())
    async with trio.open_nursery() as nursery:
        await nursery.start(part.run)
        yield
        nursery.cancel_scope.cancel()


def watching(replica: VolumeReplica, engine: MemoryEngine) -> Any:
    return running(ContentWatch(node_id(1), replica, engine), replica)


def reconciling(replica: VolumeReplica, engine: MemoryEngine) -> Any:
    return running(Agent(node_id(1), cast(Any, replica), engine, now_ms=now_ms), replica)


async def test_only_news_are_reported_and_a_volume_with_data_is_left_alone(autojump_clock: MockClock) -> None:
    replica, engine = VolumeReplica(volume("db"), volume("/srv/db", id=2)), SlowDisks(now_ms, volumes={"db": set()})
    async with watching(replica, engine):
        await trio.sleep(10)
        engine.volumes["db"].add("row")
        engine.folders["/srv/db"] = True
        await trio.sleep(1.1)
        assert replica.reports == [{1: 0, 2: 0}, {1: engine.inodes["db"], 2: engine.inodes["/srv/db"]}]
        looks = engine.looks
        await trio.sleep(100)
        assert engine.looks == looks
        replica.put(volume("db"))
        replica.apply(c.ReportHost(node=node_id(1)))
        await until(lambda: replica.state.volumes[1].content == "data", seconds=2)


async def test_refresh_reports_a_write_before_the_next_round_beside_a_hanging_disk(autojump_clock):
    replica = VolumeReplica(volume("/nfs"), volume("db", id=2, content="none"))
    engine = SlowDisks(now_ms, volumes={"db": {"row"}}, delays={"/nfs": 1e6})
    await ContentWatch(node_id(1), replica, engine).refresh()
    assert [each.content for each in replica.state.volumes.values()] == ["unknown", "data"]


async def test_lost_report_is_sent_again(autojump_clock: MockClock) -> None:
    replica = VolumeReplica(volume("db"))
    replica.leaderless_since = 1
    async with watching(replica, MemoryEngine(now_ms, volumes={"db": {"row"}})):
        await trio.sleep(5)
        replica.leaderless_since = None
        await trio.sleep(2)
    assert replica.state.volumes[1].content == "data"


async def test_hanging_disk_delays_no_other_volume(autojump_clock: MockClock) -> None:
    replica = VolumeReplica(volume("/nfs"), volume("db", id=2))
    engine = SlowDisks(now_ms, volumes={"db": set()}, delays={"/nfs": 1e6})
    async with watching(replica, engine):
        await trio.sleep(5)
        engine.volumes["db"].add("row")
        await trio.sleep(1.1)
    assert [each.content for each in replica.state.volumes.values()] == ["unknown", "data"]


@pytest.mark.parametrize("seconds", [0.09, 3])
async def test_looking_takes_at_most_a_twentieth_of_the_time(autojump_clock: MockClock, seconds: float) -> None:
    engine = SlowDisks(now_ms, delays={"db": seconds})
    async with watching(VolumeReplica(volume("db")), engine):
        await trio.sleep(600)
    assert 20 < engine.looks * seconds <= 30


@pytest.mark.parametrize(
    ("fields", "is_watched"),
    [
        ({}, True),
        ({"host_id": None}, True),
        ({"host_id": 2}, False),
        ({"state": "released"}, False),
        ({"kind": "anonymous"}, True),
        ({"is_disposable": True}, False),
    ],
)
def test_host_watches_what_is_bound_to_it_or_used_on_it(fields: dict[str, Any], is_watched: bool) -> None:
    state = using(row := volume("/srv/db", **fields))
    state = replace(state, volumes=state.volumes | {2: volume("/nfs/unused", id=2, host_id=None)})
    assert watched_volumes(state, node_id(1)) == [row] * is_watched


async def test_nothing_is_created_until_the_disk_is_mounted(autojump_clock: MockClock) -> None:
    replica, engine = VolumeReplica(state=using(FOLDER)), MemoryEngine(now_ms)
    async with reconciling(replica, engine):
        await trio.sleep(1)
        (problem,) = problems_in(replica.state)
        assert (problem.severity, problem.what.endswith("missing from /srv/db on h1")) == ("critical", True)
        assert problem.advice.startswith("mount its disk")
        await trio.sleep(600)
        assert (await engine.list_containers(), engine.folders) == ((), {})
        engine.folders["/srv/db"], engine.inodes["/srv/db"] = True, 77
        await until(lambda: replica.container.seen.status == "running", seconds=11)
    assert not replica.reports


async def test_data_on_a_replaced_disk_gets_its_new_inode(autojump_clock: MockClock) -> None:
    replica = VolumeReplica(state=using(FOLDER))
    async with reconciling(replica, MemoryEngine(now_ms, folders={"/srv/db": True}, inodes={"/srv/db": 5})):
        await trio.sleep(5)
    assert (replica.container.seen.status, replica.reports) == ("running", [{1: 5}])


async def test_restart_stops_no_container_whose_data_is_missing_and_a_later_start_waits(
    autojump_clock: MockClock,
) -> None:
    state = planned(done(grown(1), standalone("db", launch=launch(data_volumes=("/srv/db:/data",)))))
    state = replace(state, volumes={1: FOLDER}, containers={1: replace(state.containers[1], volume_ids=(1,))})
    replica, engine = VolumeReplica(state=state), MemoryEngine(now_ms, folders={"/srv/db": True})
    async with reconciling(replica, engine):
        await until(lambda: replica.container.seen.status == "running")
        (before,) = await engine.list_containers()
        engine.folders["/srv/db"], engine.inodes["/srv/db"] = False, 6
        replica.apply(c.RestartContainer(id=1))
        await trio.sleep(30)
        assert await engine.list_containers() == (before,)
        assert [each.severity for each in problems_in(replica.state)] == ["critical"]
        engine.exit(before.external_id, 137)
        await trio.sleep(30)
        assert [(each.severity, "--empty" in each.advice) for each in problems_in(replica.state)] == [
            ("critical", True)
        ]
        replica.put(replace(FOLDER, content="unknown"))
        await until(lambda: replica.container.seen.status == "running", seconds=11)


async def test_starts_on_a_hanging_disk_delay_no_other_container(autojump_clock: MockClock) -> None:
    state = with_service(using(FOLDER), "readers", scale=MAX_PARALLEL_STEPS, launch=launch())
    state = planned(state, Random(2))
    state = replace(state, containers={key: replace(row, volume_ids=(1,)) for key, row in state.containers.items()})
    replica, engine = VolumeReplica(state=state), SlowDisks(now_ms, delays={"/srv/db": 1e6})
    async with reconciling(replica, engine):
        await trio.sleep(1)
        replica.restore(planned(done(replica.state, standalone("other")), Random(3)))
        replica.apply(c.ReportHost(node=node_id(1)))
        await trio.sleep(1)
        assert [each.given_name for each in await engine.list_containers()] == ["other"]


async def test_volume_with_nocreate_must_exist_whatever_the_labels(autojump_clock: MockClock) -> None:
    state = using(volume("db"), labels={"corral.move": "always"})
    config = replace(state.containers[1].launch, data_volumes=("db:/data:ro,nocreate",))
    state = replace(state, containers={1: replace(state.containers[1], launch=config)})
    replica, engine = VolumeReplica(state=state), MemoryEngine(now_ms)
    async with reconciling(replica, engine):
        await trio.sleep(5)
        assert ("db does not exist on h1" in str(replica.container.seen.message), engine.named_volumes) == (True, {})
        engine.named_volumes["db"] = EngineVolume("db", False, 0)
        await until(lambda: replica.container.seen.status == "running")
    assert [each.spec.launch.data_volumes for each in engine._held.values()] == [("db:/data:ro",)]


async def test_move_of_missing_data_fails(autojump_clock: MockClock) -> None:
    state = replace(done(on_h1(), MOVE), volumes={1: volume("db", content="data", inode=77)})
    replica, engine = VolumeReplica(state=state), MemoryEngine(now_ms)
    agent = Agent(node_id(1), cast(Any, replica), engine, now_ms=now_ms)
    async with running(VolumeMover(node_id(1), replica, engine, agent, cast(Any, None), cast(Any, None)), replica):
        await trio.sleep(5)
    (move,) = replica.state.hosts[1].volume_moves
    assert (move.step, "data is missing from db on h1" in move.error) == ("failed", True)
