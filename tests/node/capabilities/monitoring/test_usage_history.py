"""A host keeps a day of usage, in virtual time."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import msgspec
import pytest
import trio
from trio.testing import MockClock

from node.capabilities.monitoring.plan.usage_history import (
    MAX_MEASURED,
    Period,
    UsageReading,
    UsageSample,
    unpack_sample,
    used_between,
)
from node.capabilities.monitoring.usage_history import UsageHistory
from node.capabilities.monitoring.usage_ring import UsageRing
from node.engine.memory import MemoryEngine
from node.model import Container, ContainerStatus, State
from node.ports import ContainerSpec, UsageCounters
from protocol.errors import DecodeError
from protocol.messages import Kind
from tests.fakes.consensus import run_here
from tests.fakes.peers import LoopbackLink
from tests.fakes.states import grown, launch, node_id, only_host, with_service, with_stack

MIDNIGHT = 20_000 * 86_400


def now_ms() -> int:
    return int((MIDNIGHT + trio.current_time()) * 1000)


def with_containers(external_ids: list[str], hosts: int = 1) -> State:
    """Return a cluster whose first host runs these containers of shop/web."""
    state = with_service(with_stack(grown(hosts)))
    rows = {
        number: Container(
            id=number,
            uuid=f"uuid-{number}",
            created=0,
            environment_id=state.services[1].environment_id,
            name=f"shop_web_{number}",
            launch=state.services[1].launch,
            stack_id=1,
            service_id=1,
            host_id=only_host(state, 1).id,
            seen=ContainerStatus(status="running", external_id=each, started=1, starts=1),
        )
        for number, each in enumerate(external_ids, 1)
    }
    return msgspec.structs.replace(state, containers=rows)


async def history_of(folder: Path, containers: int = 2) -> UsageHistory:
    """Return that of a host with half a busy CPU."""
    engine = MemoryEngine(now_ms)
    made = [await engine.create(ContainerSpec(name=f"c{number}", launch=launch())) for number in range(containers)]
    for each in made:
        await engine.start(each)
    replica = SimpleNamespace(state=with_containers(made))

    def read_host() -> UsageCounters:
        return UsageCounters(trio.current_time() / 2, 1000)

    link = LoopbackLink(node_id(1))
    history = UsageHistory(node_id(1), replica, engine, link, read_host, folder / "usage", now_ms, run_here)
    link.serve(history.part)
    return history


async def samples(history: UsageHistory, subject: str, period: Period) -> list[UsageSample]:
    (found,) = (await history.ask(history.replica.state.hosts.values(), subject, period)).values()
    return found


async def run_for(history: UsageHistory, minutes: float) -> None:
    with trio.move_on_after(minutes * 60):
        await replace(history).run()


async def test_samples_outlast_the_daemon_with_a_gap(autojump_clock: MockClock, tmp_path: Path) -> None:
    history = await history_of(tmp_path)
    await run_for(history, 3.5)
    await trio.sleep(120)
    await run_for(history, 5)
    found = await samples(history, "host", "hour")
    assert [(each.time - MIDNIGHT) // 60 for each in found] == [1, 2, 3, 6, 7, 8, 9, 10]
    assert {(each.processors, each.memory) for each in found} == {(0.5, 1000)}
    assert await samples(history, "container/2", "day") == [UsageSample(MIDNIGHT + 600, 0.2, 12e6, 15e4, 4e4, 0, 5e4)]
    assert await samples(history, "service/1", "day") == [UsageSample(MIDNIGHT + 600, 0.4, 24e6, 3e5, 8e4, 0, 1e5)]


async def test_ring_is_bounded_and_forgets(autojump_clock: MockClock, tmp_path: Path) -> None:
    history = await history_of(tmp_path, 0)
    await run_for(history, 25 * 60 + 0.5)
    assert len(list((tmp_path / "usage").iterdir())) == 60 + 288
    (tmp_path / "usage" / "day-7").write_bytes(b"\x92torn")
    assert len(await samples(history, "host", "day")) == 287
    await trio.sleep(50 * 60)
    assert len(await samples(history, "host", "hour")) == 10


async def test_disk_that_takes_nothing_is_logged_once(
    autojump_clock: MockClock, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "usage").touch()
    await run_for(await history_of(tmp_path), 10)
    assert caplog.text.count("will have a gap") == 1
    assert UsageRing(tmp_path / "usage", "hour").read("host", now_ms() // 1000) == []


async def test_only_so_many_containers_are_measured(autojump_clock: MockClock, tmp_path: Path) -> None:
    history = await history_of(tmp_path, MAX_MEASURED + 1)
    assert len((await history.measure()).containers) == MAX_MEASURED


def test_counters_of_a_restarted_container_begin_at_zero() -> None:
    row = with_containers(["a"]).containers[1]
    again = msgspec.structs.replace(row, seen=msgspec.structs.replace(row.seen, started=20_000))
    before = UsageReading(10_000, UsageCounters(), [(row, UsageCounters(500))])
    found = used_between(before, UsageReading(70_000, UsageCounters(), [(again, UsageCounters(30))]))
    assert unpack_sample(0, found["container/1"]).processors == 0.5


@pytest.mark.parametrize("payload", [b"", b"\x92\xa1\xff\xa3day", msgspec.msgpack.encode(("host", "../week"))])
async def test_nonsense_of_another_host_is_refused(autojump_clock: MockClock, tmp_path: Path, payload: bytes) -> None:
    with pytest.raises(DecodeError):
        await (await history_of(tmp_path)).part.handlers[Kind.USAGE_HISTORY](cast(Any, None), payload)
