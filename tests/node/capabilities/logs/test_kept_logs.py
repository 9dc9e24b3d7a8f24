"""Logs of removed containers on two hosts: what is kept, who gets it, in which order, and when it is deleted."""

import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node.api.derived import kept_logs
from node.api.derived.logs import LogEvent, LogFrame, parse_log_time
from node.capabilities.logs import part, store
from node.capabilities.logs.plan import AGE_SETTING, GAP_NOTICE, QUOTA_SETTING, has_owner, plan_deletions
from node.capabilities.logs.store import LogFolder
from node.commands import SetSetting
from node.model import DEFAULT_ENVIRONMENT_ID
from node.peers import log_search
from node.ports import EngineError, LogLine
from tests.node.api.sockets.log_scene import LogScene
from tests.node.api.sockets.test_merged_logs import read_all, reading, texts

DAY_MS = 86_400_000


@pytest.fixture
async def scene(tmp_path: Path) -> AsyncIterator[LogScene]:
    scene = await LogScene().run()
    async with scene.keeping(tmp_path):
        yield scene


async def removed(scene: LogScene, host_id: int, *lines: object) -> int:
    """Run a container that writes these lines, and remove it."""
    number = await scene.add(host_id)
    for line in lines:
        scene.say(number, str(line))
    await scene.remove(number)
    return number


async def kept(scene: LogScene, **wish: object) -> list[str]:
    return texts(await read_all(scene, kept=True, **wish))


async def test_kept_and_live_lines_of_all_hosts_come_in_time_order(autojump_clock: MockClock, scene: LogScene) -> None:
    numbers = [await scene.add(1), await scene.add(1), await scene.add(2)]
    for place, text in enumerate("abcdefgh"):
        scene.say(numbers[place % 3], text)
    for number in numbers[:2]:
        await scene.remove(number)
    frames = await read_all(scene, kept=True)
    assert texts(frames) == [*"abcdefgh"]
    assert [(each.id, each.removed) for each in frames[1:3] if isinstance(each, LogFrame)] == [
        (f"1i{numbers[1]}", True),
        (f"1i{numbers[2]}", False),
    ]
    assert await kept(scene, kind="environment", id=1) == [*"abcdefgh"]
    assert texts(await read_all(scene)) == ["c", "f"]


async def test_tail_reaches_back_only_as_far_as_the_live_lines_leave_room(
    autojump_clock: MockClock, scene: LogScene
) -> None:
    await removed(scene, 1, "a", "b", "c")
    await removed(scene, 2, "d", "e")
    scene.say(await scene.add(1), "f")
    for count in range(8):
        assert await kept(scene, lines=count) == [*"abcdef"][max(0, 6 - count) :]


async def test_filters_apply_to_kept_and_live_lines_before_they_are_counted(
    autojump_clock: MockClock, scene: LogScene
) -> None:
    await removed(scene, 1, "Über 1", "x", "über 2", "x")
    live = await scene.add(2)
    for text in ("ÜBER 3", "(a+)+$", "über 4", "x"):
        scene.say(live, text)
    assert await kept(scene, grep="über", lines=3) == ["über 2", "ÜBER 3", "über 4"]
    assert await kept(scene, grep="über", lines=1) == ["über 4"]
    assert await kept(scene, grep="(a+)+$") == ["(a+)+$"]
    times = [parse_log_time(each.time) for each in await read_all(scene, kept=True) if isinstance(each, LogFrame)]
    assert await kept(scene, later_than=times[1], until=times[4]) == ["über 2", "x", "ÜBER 3"]
    assert await kept(scene, until=times[2], lines=2) == ["x", "über 2"]
    assert await kept(scene, after=((1, times[1]),), grep="über", lines=9) == ["über 2", "ÜBER 3", "über 4"]


async def test_followed_search_goes_on_with_new_matches(autojump_clock: MockClock, scene: LogScene) -> None:
    await removed(scene, 1, "error 1", "fine")
    live = await scene.add(2)
    for text in ("error 2", "fine", "fine"):
        scene.say(live, text)
    async with reading(scene, kept=True, grep="error", lines=2) as reader:
        assert await reader.lines(2) == ["error 1", "error 2"]
        scene.say(live, "fine")
        scene.say(live, "error 3")
        assert await reader.lines(1) == ["error 3"]


async def test_tail_that_outgrows_its_memory_loses_no_line(
    autojump_clock: MockClock, scene: LogScene, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(kept_logs, "MAX_TAIL_BYTES", 1000)
    monkeypatch.setattr(log_search, "MAX_TAIL_BYTES", 1000)
    await removed(scene, 1, *(f"n{number}" for number in range(20)))
    live = await scene.add(2)
    for number in range(20, 40):
        scene.say(live, f"n{number}")
    assert (await kept(scene, grep="n", lines=30))[-30:] == [f"n{number}" for number in range(10, 40)]


async def test_hosts_that_do_not_answer_are_named_and_the_rest_is_shown(
    autojump_clock: MockClock, scene: LogScene
) -> None:
    await removed(scene, 1, "a")
    await removed(scene, 2, "b")
    name = scene.replica.state.hosts[2].name
    scene.silent.add(2)
    assert (await read_all(scene, kept=True))[1:] == [LogEvent("silent", "it does not answer", "1h2", name)]
    scene.cut[2] = "no route"
    assert await kept(scene) == ["a", "silent: no route"]


async def test_host_that_searches_for_long_is_not_silent(
    autojump_clock: MockClock, scene: LogScene, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def slowly(work: Any, *arguments: Any) -> Any:
        await trio.sleep(0.5)
        return work(*arguments)

    monkeypatch.setattr(store, "BLOCK_BYTES", 1)
    await removed(scene, 1, *range(30), "needle")
    monkeypatch.setattr(scene.keepers[1], "_offload", slowly)
    assert await kept(scene, grep="needle") == ["needle"]


async def test_lines_come_once_while_a_container_is_being_removed(autojump_clock: MockClock, scene: LogScene) -> None:
    scene.say(number := await scene.add(1), "a")
    await scene.keepers[1].keep(scene.replica.state.containers[number].uuid, scene.names[number])
    assert await kept(scene) == ["a"]
    await scene.remove(number, reports=False)
    assert await kept(scene) == ["a"]


async def test_other_environments_and_services_get_nothing(autojump_clock: MockClock, scene: LogScene) -> None:
    number = await removed(scene, 1, "secret")
    named = {"kind": "project", "containers": frozenset({number}), "services": frozenset({scene.service})}
    assert await kept(scene, id=DEFAULT_ENVIRONMENT_ID, **named) == ["secret"]
    assert await kept(scene, id=DEFAULT_ENVIRONMENT_ID + 1, **named) == []
    assert await kept(scene, kind="project", id=DEFAULT_ENVIRONMENT_ID, services=frozenset({scene.service + 1})) == []


async def test_logs_end_with_their_stack_and_no_stack_with_its_id_gets_them(
    autojump_clock: MockClock, scene: LogScene, tmp_path: Path
) -> None:
    await removed(scene, 1, "a")
    [log], state = LogFolder(tmp_path / "1").load(), scene.replica.state
    assert not has_owner(state, replace(log.origin, owner_uuid="before a restore"))
    gone = replace(state, stacks={1: replace(state.stacks[1], removed=1)})
    assert plan_deletions(gone, [log], log.kept_at, is_current=True) == [log]
    assert plan_deletions(gone, [log], log.kept_at, is_current=False) == []
    alone = replace(log.origin, stack_id=None, owner_uuid=state.environments[DEFAULT_ENVIRONMENT_ID].uuid)
    assert has_owner(state, alone)
    assert not has_owner(replace(state, environments={}), alone)


async def test_oldest_logs_go_beyond_the_quota_and_the_age(
    autojump_clock: MockClock, scene: LogScene, tmp_path: Path
) -> None:
    await removed(scene, 1, "a")
    [log] = LogFolder(tmp_path / "1").load()
    logs = [replace(log, kept_at=at, blocks=(replace(log.blocks[0], size_bytes=100 << 20),)) for at in (2, 1, 3)]
    assert plan_deletions(scene.replica.state, logs, 4, is_current=True) == [logs[1]]
    scene.replica.apply(SetSetting(name=AGE_SETTING, value="2"))
    scene.replica.now += 2 * DAY_MS
    await removed(scene, 1, "b")
    await trio.sleep(10)
    assert await kept(scene) == ["b"]
    assert len([*(tmp_path / "1").iterdir()]) == 1


async def test_quota_of_zero_keeps_nothing(autojump_clock: MockClock, scene: LogScene, tmp_path: Path) -> None:
    scene.replica.apply(SetSetting(name=QUOTA_SETTING, value="0"))
    await removed(scene, 1, "a")
    assert not (tmp_path / "1").exists()


@pytest.mark.parametrize(("count", "gap"), [(3, None), (8, None), (24, None), (40, 20)])
async def test_long_log_keeps_its_head_and_its_end(
    autojump_clock: MockClock, scene: LogScene, monkeypatch: pytest.MonkeyPatch, count: int, gap: int | None
) -> None:
    monkeypatch.setattr(part, "EDGE_LINES", 6)
    monkeypatch.setattr(part, "MAX_LINES", 20)
    monkeypatch.setattr(store, "BLOCK_BYTES", 100)
    await removed(scene, 1, *range(count))
    lines = [*map(str, range(count))]
    assert await kept(scene) == (lines if gap is None else [*lines[:6], GAP_NOTICE.decode(), *lines[gap:]])
    assert await kept(scene, lines=3) == lines[-3:]


@pytest.mark.parametrize("fault", ["long reads hang", "all reads hang", "unreadable", "full disk"])
async def test_trouble_costs_the_log_or_its_middle_but_not_the_removal(
    autojump_clock: MockClock, scene: LogScene, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    logs = scene.engines[1].logs

    @asynccontextmanager
    async def troubled(name: str, **options: Any) -> AsyncIterator[AsyncIterator[tuple[LogLine, ...]]]:
        if fault == "unreadable":
            raise EngineError("failed", "configured logging driver does not support reading")
        if fault == "all reads hang" or (fault == "long reads hang" and options.get("lines") == part.MAX_LINES):
            await trio.sleep_forever()
        async with logs(name, **options) as batches:
            yield batches

    monkeypatch.setattr(part, "EDGE_LINES", 2)
    monkeypatch.setattr(scene.keepers[1], "_engine", SimpleNamespace(logs=troubled))
    if fault == "full disk":
        monkeypatch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(free=0))
    await removed(scene, 1, *"abcdef")
    assert await kept(scene) == (["a", "b", GAP_NOTICE.decode(), "e", "f"] if fault == "long reads hang" else [])


async def test_files_are_private_and_outlive_a_restart_and_damage_costs_only_one(
    autojump_clock: MockClock, scene: LogScene, tmp_path: Path
) -> None:
    for text in "abc":
        await removed(scene, 1, text)
    _, cut, emptied = files = sorted((tmp_path / "1").iterdir())
    assert {path.stat().st_mode & 0o777 for path in (tmp_path / "1", *files)} == {0o700, 0o600}
    cut.write_bytes(cut.read_bytes()[:-5])
    emptied.write_bytes(b"")
    async with scene.keeping(tmp_path):
        assert await kept(scene) == ["a"]
    assert not emptied.exists()
