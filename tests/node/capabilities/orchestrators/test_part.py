"""A host follows its environment's choice, gives nothing up on an old state, and can leave whatever its keeper does."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node.capabilities.orchestrators.keeper import KeeperDependencies
from node.capabilities.orchestrators.part import FOLDER, MAX_CONTENTS, STEP_TIMEOUT, Orchestrator, remove_stopped
from node.commands import DrainHost, ReportOrchestrator, UpdateEnvironment
from node.engine.memory import MemoryEngine
from node.model import (
    DEFAULT_ENVIRONMENT_ID,
    MAX_STATUS_MESSAGE,
    Host,
    Orchestration,
    OrchestratorStatus,
    Restore,
    State,
)
from node.plan.host.waking import changed_topics
from node.ports import EngineError, OrchestratorError
from node.state.apply import apply
from tests.fakes.consensus import run_here
from tests.fakes.peers import LoopbackLink
from tests.fakes.replica import FakeReplica
from tests.fakes.states import grown, node_id
from tests.node.host.test_agent import until

READY = OrchestratorStatus(phase="ready", is_control=True, serves_api=True)


class CatchingUp(FakeReplica):
    is_current = True


@dataclass
class NotingKeeper:
    """Does what its host's test says, and notes it."""

    name: str
    host: KeptHost

    async def step(self, state: State, host: Host) -> OrchestratorStatus:
        self.host.steps.append(trio.current_time())
        await self._do("step")
        return READY

    async def fence(self) -> None:
        await self._do("fence")

    async def remove(self) -> None:
        await self._do("remove")

    async def contents(self) -> list[str]:
        await self._do("contents")
        return self.host.contents

    async def _do(self, what: str) -> None:
        if self.host.done[-1:] != [f"{what} {self.name}"]:
            self.host.done.append(f"{what} {self.name}")
        if what in self.host.hangs:
            await trio.sleep_forever()
        if what in self.host.fails:
            raise OrchestratorError(self.host.fails[what])


class KeptHost:
    """The part on h1."""

    def __init__(self, folder: Path) -> None:
        self.replica, self.folder = CatchingUp(grown(2)), folder / "orchestrator"
        self.done, self.contents, self.hangs, self.fails = list[str](), list[str](), set[str](), dict[str, str]()
        self.steps = list[float]()
        self.part = self._make_part()
        self.replica.listeners.append(lambda state, changes: self.part._wakeup.set())

    def _make_part(self) -> Orchestrator:
        def make(name: str, outside: KeeperDependencies) -> Any:
            return NotingKeeper(name, self)

        replica = self.replica
        outside = (self.folder, b"", replica.now_ms, replica.rng, run_here, make)
        link = LoopbackLink(node_id(1))
        made = Orchestrator(node_id(1), cast(Any, replica), MemoryEngine(replica.now_ms), cast(Any, link), *outside)
        link.serve(made.part)
        return made

    @property
    def status(self) -> OrchestratorStatus | None:
        return self.replica.state.hosts[1].orchestrator

    def choose(self, name: Orchestration) -> None:
        self.replica.apply(UpdateEnvironment(id=DEFAULT_ENVIRONMENT_ID, orchestration=name))

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """One run of the daemon."""
        self.part = self._make_part()
        async with trio.open_nursery() as nursery:
            await nursery.start(self.part.run)
            await trio.sleep(1)
            yield
            nursery.cancel_scope.cancel()


@pytest.fixture
async def host(tmp_path: Path) -> KeptHost:
    """A host that was set up for Swarm, and whose daemon has ended."""
    host = KeptHost(tmp_path)
    host.choose("swarm")
    async with host.running():
        assert host.status == READY
    (host.folder / "data").touch()
    host.done.clear()
    return host


async def test_host_of_cattle_loads_and_writes_nothing(autojump_clock: MockClock, tmp_path: Path) -> None:
    host = KeptHost(tmp_path)
    async with host.running():
        await trio.sleep(3600)
        await host.part.remove_all()
    assert (host.part._keeper, host.done, host.replica.submitted, list(tmp_path.iterdir())) == (None, [], [], [])


async def test_restart_removes_nothing_and_old_news_is_not_reported(autojump_clock: MockClock, host: KeptHost) -> None:
    before = host.replica.state
    async with host.running():
        await trio.sleep(60)
    assert host.done == ["step swarm"]
    assert host.replica.state is before


async def test_steps_come_soon_after_a_new_status_and_seldom_later(autojump_clock: MockClock, tmp_path: Path) -> None:
    host = KeptHost(tmp_path)
    host.choose("swarm")
    async with host.running():
        assert len(host.steps) > 5
        await trio.sleep(30)
    assert host.steps[-1] - host.steps[-2] == pytest.approx(3)


async def test_other_choice_takes_the_former_away_first(autojump_clock: MockClock, host: KeptHost) -> None:
    async with host.running():
        host.choose("kubernetes")
        assert host.status is None
        await until(lambda: host.status == READY)
        assert not (host.folder / "data").exists()
        host.choose("cattle")
        await trio.sleep(1)
    assert host.done == ["step swarm", "remove swarm", "step kubernetes", "remove kubernetes"]
    assert (host.status, host.folder.exists()) == (None, False)


async def test_host_that_was_away_does_not_bring_the_former_swarm_into_the_new_one(
    autojump_clock: MockClock, host: KeptHost
) -> None:
    host.choose("cattle")
    host.choose("swarm")
    async with host.running():
        assert host.done == ["remove swarm", "step swarm"]


@pytest.mark.parametrize("why", ["stale", "paused", "older"])
async def test_state_that_may_be_old_removes_nothing(autojump_clock: MockClock, host: KeptHost, why: str) -> None:
    host.choose("cattle")
    state = host.replica.state
    host.replica.is_current = why != "stale"
    paused = replace(state, cluster=replace(state.cluster, restore=Restore(at=1, is_paused=True)))
    host.replica.restore({"stale": state, "paused": paused, "older": grown(2)}[why])
    async with host.running():
        await trio.sleep(60)
        assert (host.done, (host.folder / "data").exists()) == ([], True)
        assert host.status is not None
        assert host.status.phase == ("problem" if why == "older" else "starting")
        assert host.status.is_control == (why == "older"), "or a new choice would pass as empty, and remove it"
        host.replica.is_current = True
        host.replica.restore(state)
        await until(lambda: not host.folder.exists())


async def test_failing_keeper_is_reported_with_its_role_and_tried_again(
    autojump_clock: MockClock, host: KeptHost
) -> None:
    host.fails["step"] = "x" * 5000
    async with host.running():
        assert host.status == replace(READY, phase="problem", message="x" * MAX_STATUS_MESSAGE)
        host.fails.clear()
        await until(lambda: host.status == READY)


async def test_step_that_hangs_becomes_a_problem(autojump_clock: MockClock, host: KeptHost) -> None:
    host.hangs.add("step")
    async with host.running():
        await trio.sleep(STEP_TIMEOUT)
        assert host.status is not None
        assert "has not ended" in host.status.message


async def test_step_that_hangs_does_not_keep_the_host_from_leaving(autojump_clock: MockClock, host: KeptHost) -> None:
    host.hangs.add("step")
    async with host.running():
        with trio.fail_after(STEP_TIMEOUT / 10):
            await host.part.remove_all()
        await trio.sleep(60)
    assert (host.done, host.folder.exists()) == (["step swarm", "remove swarm"], False)


async def test_removal_that_hangs_or_fails_says_so_and_can_be_repeated(
    autojump_clock: MockClock, host: KeptHost
) -> None:
    host.hangs.add("remove")
    async with host.running():
        with pytest.raises(EngineError, match="removing swarm has not ended"):
            await host.part.remove_all()
        host.hangs, host.fails = set(), {"remove": "it is mounted"}
        with pytest.raises(EngineError, match="it is mounted"):
            await host.part.remove_all()
        assert (host.folder / "data").exists()
        host.fails.clear()
        await host.part.remove_all()
    assert not host.folder.exists()


@pytest.mark.tier(2)
@pytest.mark.parametrize("name", ["kubernetes", "swarm"])
async def test_real_keepers_are_removed_without_a_daemon(tmp_path: Path, name: str) -> None:
    (tmp_path / FOLDER).mkdir()
    (tmp_path / FOLDER / "choice").write_text(f"{name} 1")
    await remove_stopped(tmp_path, MemoryEngine(lambda: 0))
    assert not list(tmp_path.iterdir())


async def test_drain_is_not_done_before_the_keeper_has_seen_it(autojump_clock: MockClock, host: KeptHost) -> None:
    async with host.running():
        host.replica.apply(DrainHost(id=1))
        assert host.status == replace(READY, phase="starting")
        await until(lambda: host.status == READY)


async def test_contents_are_bounded_and_silence_is_not_emptiness(autojump_clock: MockClock, host: KeptHost) -> None:
    host.contents = ["service web"] * 1000
    async with host.running():
        assert await host.part.contents(DEFAULT_ENVIRONMENT_ID) == ["service web"] * MAX_CONTENTS
        host.hangs.add("contents")
        with pytest.raises(OrchestratorError, match="h1 does not answer"):
            await host.part.contents(DEFAULT_ENVIRONMENT_ID)


async def test_new_message_wakes_no_loop_and_no_report_makes_history(autojump_clock: MockClock, host: KeptHost) -> None:
    before = host.replica.state
    for status, wakes in ((replace(READY, message="waits"), False), (replace(READY, is_control=False), True)):
        after = apply(before, ReportOrchestrator(node=node_id(1), status=status), at=before.last_at + 1)
        assert [change.table for change in after.changes] == ["hosts"]
        assert ("hosts" in changed_topics(node_id(2), before, after.state, after.changes)) == wakes


async def test_request_for_kubernetes_never_reaches_the_docker_of_a_swarm(
    autojump_clock: MockClock, host: KeptHost
) -> None:
    async with host.running():
        with pytest.raises(OrchestratorError, match="kubernetes is not set up"):
            host.part.connect("kubernetes")


async def test_fenced_host_only_halts_its_workloads_and_can_resume_or_leave(
    autojump_clock: MockClock, host: KeptHost
) -> None:
    async with host.running():
        host.fails["fence"] = "Docker is down"
        for is_fenced in (lambda: True, lambda: False, lambda: True):
            host.part.is_fenced = is_fenced
            await trio.sleep(60)
        assert (host.folder / "data").exists()
        await host.part.remove_all()
        await trio.sleep(60)
    assert host.done == ["step swarm", "fence swarm", "step swarm", "fence swarm", "remove swarm"]


async def test_fence_interrupts_a_hanging_step(autojump_clock: MockClock, host: KeptHost) -> None:
    host.hangs.add("step")
    async with host.running():
        host.part.is_fenced = lambda: True
        host.part._wake()
        await until(lambda: "fence swarm" in host.done, 2)


async def test_workloads_count_as_halted_only_after_a_fencing_that_succeeded(
    autojump_clock: MockClock, host: KeptHost
) -> None:
    async with host.running():
        why_not_halted = host.part.part.why_not_halted
        host.fails["fence"], host.part.is_fenced = "Docker is down", lambda: True
        assert why_not_halted()
        await until(lambda: "Docker is down" in str(why_not_halted()), 10)
        host.fails.clear()
        await until(lambda: not why_not_halted(), 10)
        host.part.is_fenced = lambda: False
        await until(lambda: bool(why_not_halted()), 10)
