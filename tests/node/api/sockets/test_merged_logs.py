"""The logs of several containers in one stream: their order, what comes and goes, hosts that are away, slow readers."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import pytest
import trio
from trio.testing import MockClock

from node.api.derived.logs import Frame, LogEvent, LogFrame, LogQuery, parse_log_time
from node.api.sockets import merged_logs
from node.api.sockets.merged_logs import MAX_FOLLOWED, MergedLogs
from node.commands import RemoveService, SetContainerDesired, SetServiceState
from node.ports import ERR
from tests.node.api.sockets.log_scene import LogScene

PATIENCE = 100.0


@pytest.fixture
async def scene() -> LogScene:
    return await LogScene().run()


@dataclass
class Reader:
    """Reads one frame after the other."""

    come: trio.MemoryReceiveChannel[Sequence[Frame]]
    waiting: list[Frame] = field(default_factory=list)

    async def next(self) -> Frame:
        with trio.fail_after(PATIENCE):
            while not self.waiting:
                self.waiting = [*await self.come.receive()]
        return self.waiting.pop(0)

    async def lines(self, count: int) -> list[str]:
        frames = [await self.next() for _ in range(count)]
        assert all(isinstance(frame, LogFrame) for frame in frames), frames
        return [frame.line for frame in frames if isinstance(frame, LogFrame)]

    async def event(self) -> tuple[str, str | None, str]:
        frame = await self.next()
        assert isinstance(frame, LogEvent), frame
        return frame.event, frame.id, frame.detail


@asynccontextmanager
async def reading(scene: LogScene, **wish: object) -> AsyncIterator[Reader]:
    put, come = trio.open_memory_channel[Sequence[Frame]](0)
    said = {"kind": "service", "id": scene.service, "follow": True, **wish}

    async def read() -> None:
        async with put:
            await MergedLogs(scene, scene.replica).read(LogQuery(**said), put.send)  # type: ignore[arg-type]

    async with trio.open_nursery() as nursery:
        nursery.start_soon(read)
        yield Reader(come)
        nursery.cancel_scope.cancel()


async def read_all(scene: LogScene, **wish: object) -> list[Frame]:
    found: list[Frame] = []

    async def keep(frames: Sequence[Frame]) -> None:
        found.extend(frames)

    said = {"kind": "service", "id": scene.service, **wish}
    with trio.fail_after(PATIENCE):
        await MergedLogs(scene, scene.replica).read(LogQuery(**said), keep)  # type: ignore[arg-type]
    return found


def texts(frames: Sequence[Frame]) -> list[str]:
    return [frame.line if isinstance(frame, LogFrame) else f"{frame.event}: {frame.detail}" for frame in frames]


async def test_lines_of_two_hosts_come_in_the_order_of_their_time(autojump_clock: MockClock, scene: LogScene) -> None:
    one, two = await scene.add(1), await scene.add(2)
    for text in ("a", "b", "c", "d", "e", "f"):
        scene.say(one if text in "abe" else two, text, ERR if text == "c" else 1)
    frames = await read_all(scene)
    assert texts(frames) == ["a", "b", "c", "d", "e", "f"]
    third = frames[2]
    assert third == LogFrame(f"1i{two}", "nginx-app-stack_web_2", "stderr", "c", "2016-04-12T06:00:03.000000000Z")
    assert texts(await read_all(scene, lines=1)) == ["e", "f"]
    assert texts(await read_all(scene, kind="environment", id=1)) == texts(frames)
    assert texts(await read_all(scene, kind="container", id=one)) == ["a", "b", "e"]


async def test_containers_that_come_end_and_start_again_are_told_and_no_line_comes_twice(
    autojump_clock: MockClock, scene: LogScene
) -> None:
    one, two = await scene.add(1), await scene.add(2)
    scene.say(one, "a")
    scene.say(two, "b")
    async with reading(scene) as reader:
        assert await reader.lines(2) == ["a", "b"]
        scene.say(two, "c")
        assert await reader.lines(1) == ["c"]
        three = await scene.add(1)
        scene.say(three, "d")
        assert await reader.event() == ("began", f"1i{three}", "")
        assert await reader.lines(1) == ["d"]
        scene.exit(two, 3)
        assert await reader.event() == ("ended", f"1i{two}", "exit code 3")
        await scene.start(two)
        assert await reader.event() == ("began", f"1i{two}", "started again")
        scene.say(two, "e")
        assert await reader.lines(1) == ["e"]
        await scene.remove(one)
        assert await reader.event() == ("ended", f"1i{one}", "removed")
        scene.say(three, "f")
        assert await reader.lines(1) == ["f"]


async def test_what_was_written_in_a_short_start_is_not_lost(autojump_clock: MockClock, scene: LogScene) -> None:
    """The state may hear only of its end."""
    one = await scene.add(1)
    async with reading(scene) as reader:
        scene.say(one, "a")
        assert await reader.lines(1) == ["a"]
        engine, name = scene.engines[1], scene.names[one]
        engine.exit(name, 1)
        await trio.sleep(0.01)
        await engine.start(name)
        scene.say(one, "b")
        await scene.start(one)
        scene.exit(one, 2)
        assert {await reader.event(), *await reader.lines(1)} == {("ended", f"1i{one}", "exit code 2"), "b"}


async def test_reader_goes_on_after_the_last_line_that_it_has(autojump_clock: MockClock, scene: LogScene) -> None:
    one, two = await scene.add(1), await scene.add(2)
    for number in range(4):
        scene.say(one, f"one {number}")
        scene.say(two, f"two {number}")
    frames = [frame for frame in await read_all(scene) if isinstance(frame, LogFrame)]
    had = {one: frames[2].time, two: frames[5].time}
    after = tuple((number, parse_log_time(time) or 0) for number, time in had.items())
    rest = ["one 2", "one 3", "two 3"]
    assert texts(await read_all(scene, after=after, lines=1)) == rest
    async with reading(scene, after=after, lines=1) as reader:
        assert await reader.lines(3) == rest
    later = parse_log_time(frames[-3].time)
    assert texts(await read_all(scene, later_than=later)) == ["one 3", "two 3"]
    # From a millisecond on means with it.
    assert texts(await read_all(scene, later_than=parse_log_time(str(scene.replica.now)))) == ["two 3"]


async def test_lines_of_other_hosts_do_not_wait_for_one_that_is_away(
    autojump_clock: MockClock, scene: LogScene
) -> None:
    one, two = await scene.add(1), await scene.add(2)
    scene.say(two, "b")
    scene.say(one, "a")
    scene.cut[2] = "host h2: no answer"
    assert texts(await read_all(scene)) == ["a", "unavailable: host h2: no answer"]
    async with reading(scene) as reader:
        assert await reader.lines(1) == ["a"]
        assert await reader.event() == ("unavailable", f"1i{two}", "host h2: no answer")
        await trio.sleep(3 * merged_logs.RETRY_AFTER)
        scene.cut.clear()
        assert await reader.lines(1) == ["b"]


async def test_host_that_says_nothing_is_given_up(autojump_clock: MockClock, scene: LogScene) -> None:
    one, two = await scene.add(1), await scene.add(2)
    scene.say(one, "a")
    scene.say(two, "b")
    scene.silent.add(2)
    began = trio.current_time()
    assert texts(await read_all(scene)) == ["a", "unavailable: its host does not answer"]
    assert merged_logs.REPLY_TIMEOUT <= trio.current_time() - began < 2 * merged_logs.REPLY_TIMEOUT
    async with reading(scene) as reader:
        assert await reader.lines(2) == ["a", "b"]


async def test_host_that_says_nothing_does_not_use_up_the_time_of_others(
    autojump_clock: MockClock, scene: LogScene
) -> None:
    one, two, _ = await scene.add(1), await scene.add(2), await scene.add(2)
    scene.say(one, "a")
    scene.say(two, "b")
    scene.silent.add(1)
    assert texts(await read_all(scene)) == ["b", "unavailable: its host does not answer"]
    assert texts(await read_all(scene, kind="container", id=one)) == ["a"], "alone, it is waited for"


async def test_only_some_of_very_many_containers_are_read(
    autojump_clock: MockClock, scene: LogScene, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(merged_logs, "MAX_FOLLOWED", 2)
    one, two, three = [await scene.add(1) for _ in range(3)]
    for number in (one, two, three):
        scene.say(number, str(number))
    scene.exit(one, 0)
    told = "limited: these are the logs of 2 of 3 containers"
    assert texts(await read_all(scene)) == [told, str(two), str(three)]
    async with reading(scene) as reader:
        assert (await reader.event())[0] == "limited"
        await reader.lines(2)
        await scene.remove(two)
        assert (await reader.event())[1] == f"1i{two}"
        assert await reader.event() == ("began", f"1i{one}", "")
        assert await reader.lines(1) == ["1"]
    assert MAX_FOLLOWED > 2


async def test_stopped_containers_keep_out_none_that_runs(
    autojump_clock: MockClock, scene: LogScene, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As in an upgrade, which keeps the old ones."""
    monkeypatch.setattr(merged_logs, "MAX_FOLLOWED", 1)
    old = await scene.add(1)
    async with reading(scene) as reader:
        await trio.sleep(1)
        scene.exit(old, 0)
        assert (await reader.event())[:2] == ("ended", f"1i{old}")
        new = await scene.add(1)
        assert await reader.event() == ("began", f"1i{new}", "")


async def test_project_gives_the_logs_of_all_that_is_named_in_batches(
    autojump_clock: MockClock, scene: LogScene, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(merged_logs, "MAX_FOLLOWED", 2)
    numbers = [await scene.add(1) for _ in range(3)]
    for number in numbers:
        scene.say(number, str(number))
    frames = await read_all(scene, kind="project", id=5, services=frozenset({scene.service}))
    assert texts(frames) == [*map(str, numbers)]


@pytest.mark.parametrize("lines", [None, 0])
async def test_slow_reader_slows_down_the_hosts(autojump_clock: MockClock, scene: LogScene, lines: int | None) -> None:
    one, two = await scene.add(1), await scene.add(2)
    async with reading(scene, lines=lines) as reader:
        await trio.sleep(5)
        for number in (one, two):
            for place in range(5000):
                scene.say(number, f"{place:>100}")
        await trio.sleep(60)
        read = scene.read
        assert len(await reader.lines(10_000)) == 10_000
        assert scene.read > 5 * read


async def test_reading_ends_with_what_is_read(autojump_clock: MockClock, scene: LogScene) -> None:
    one = await scene.add(1)
    async with reading(scene) as reader:
        scene.say(one, "a")
        assert await reader.lines(1) == ["a"]
        scene.replica.apply(RemoveService(id=scene.service))
        await scene.remove(one)
        assert await reader.event() == ("ended", f"1i{one}", "removed")
        scene.replica.apply(SetServiceState(id=scene.service, state="removed"))
        with pytest.raises(trio.EndOfChannel):
            await reader.next()


async def test_container_that_is_newer_than_the_reading_is_read_from_its_first_line(
    autojump_clock: MockClock, scene: LogScene
) -> None:
    scene.say(await scene.add(1), "old")
    async with reading(scene, lines=0) as reader:
        await trio.sleep(0.5)
        scene.say(await scene.add(1), "new")
        assert (await reader.event())[0] == "began"
        assert await reader.lines(1) == ["new"]


async def test_named_container_is_read_over_its_starts_until_it_has_stopped_for_good(
    autojump_clock: MockClock, scene: LogScene
) -> None:
    one, two = await scene.add(1), await scene.add(2)
    scene.say(two, "not named")
    project = scene.replica.state.containers[one].environment_id
    async with reading(scene, kind="project", id=project, containers=frozenset({one})) as reader:
        scene.exit(one, 3)
        assert await reader.event() == ("ended", f"1i{one}", "exit code 3")
        await scene.start(one)
        assert (await reader.event())[0] == "began"
        scene.say(one, "a")
        assert await reader.lines(1) == ["a"]
        scene.replica.apply(SetContainerDesired(id=one, desired="stopped", why="test"))
        scene.exit(one, 0)
        assert await reader.event() == ("ended", f"1i{one}", "exit code 0")
        with pytest.raises(trio.EndOfChannel):
            await reader.next()


@pytest.mark.parametrize("follow", [False, True])
async def test_project_has_no_logs_of_another(autojump_clock: MockClock, scene: LogScene, follow: bool) -> None:
    one = await scene.add(1)
    scene.say(one, "a")
    named = {"kind": "project", "containers": frozenset({one}), "services": frozenset({scene.service})}
    project = scene.replica.state.containers[one].environment_id
    assert texts(await read_all(scene, id=project, **named)) == ["a"]
    assert await read_all(scene, id=project + 1, follow=follow, **named) == []
