"""A run-once container's exit with 0 is a success only if the agent has seen it before Docker went down,
and Corral has not stopped it.
"""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import cast

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node.commands import RestartContainer, SetContainerDesired
from node.consensus.driver import Consensus
from node.engine.memory import MemoryEngine
from node.host.agent import CATCH_UP_WITH_LEADER, Agent
from node.model import ContainerStatus, Sidekick
from node.plan.host.interrupted import INTERRUPTED, STOPPED
from node.plan.host.unseen_ends import ENDED_UNSEEN
from node.ports import EngineError
from node.state.jobs import START_ONCE
from tests.fakes.replica import FakeReplica
from tests.fakes.states import grown, launch, node_id, resolved, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import planned

SUCCEEDED, RESTARTED, FAILED = ("exited", 0, 1), ("running", None, 2), ("exited", None, 1)


class Replica(FakeReplica):
    is_current = True


class StoppingEngine(MemoryEngine):
    """Like Docker, it still lists its containers while it shuts down."""

    is_stopping = False
    start_takes = 0.0

    async def start(self, external_id: str) -> None:
        await trio.sleep(self.start_takes)
        await super().start(external_id)

    async def inherited_exits(self) -> Mapping[str, int]:
        if self.is_stopping:
            raise EngineError("unavailable", "Docker is stopping")
        return await super().inherited_exits()


class JobHost:
    """A host with one job, whose agent a test starts and stops."""

    def __init__(self, policy: str, *, has_vpn: bool = False) -> None:
        """With `has_vpn`, the job shares the network of a sidekick."""
        job, sidekicks = launch(labels={START_ONCE: "true"}, restart_policy=policy), list[Sidekick]()
        if has_vpn:
            job = replace(job, network_mode="container", network_launch_config="vpn")
            sidekicks.append(Sidekick(name="vpn", launch=launch()))
        state = with_service(with_stack(grown(1)), scale=1, launch=job, sidekicks=tuple(sidekicks))
        self.replica = Replica(resolved(planned(state)))
        self.engine = StoppingEngine(self.replica.now_ms)
        self.is_fenced = False

    @property
    def seen(self) -> ContainerStatus:
        return self.replica.state.containers[1].seen

    @property
    def outcome(self) -> tuple[str, int | None, int]:
        return self.seen.status, self.seen.exit_code, self.seen.starts

    @asynccontextmanager
    async def agent(self) -> AsyncIterator[Agent]:
        """Run a new agent, and let it settle before and after the block."""
        consensus = cast(Consensus, self.replica)
        agent = Agent(node_id(1), consensus, self.engine, now_ms=self.replica.now_ms, is_fenced=lambda: self.is_fenced)
        async with trio.open_nursery() as nursery:
            await nursery.start(agent.run)
            await trio.sleep(40)
            yield agent
            await trio.sleep(40)
            nursery.cancel_scope.cancel()

    async def run_agent(self) -> None:
        async with self.agent():
            pass

    def exit(self) -> None:
        self.replica.now += 1000
        self.engine.exit(self.seen.external_id or "", 0)

    def start_engine(self, clock_step_ms: int = 1000) -> None:
        self.replica.now += clock_step_ms
        self.engine.is_stopping = False
        self.engine.restart()


@pytest.mark.parametrize(("policy", "outcome"), [("on-failure", RESTARTED), ("no", FAILED)])
async def test_exit_while_docker_shuts_down_is_no_success(
    autojump_clock: MockClock, policy: str, outcome: object
) -> None:
    host = JobHost(policy)
    async with host.agent() as agent:
        host.engine.is_stopping = True
        host.exit()
        await trio.sleep(5)
        host.engine.is_up = False
        await agent.report_exited()
        assert host.seen.message == ENDED_UNSEEN
        host.start_engine()
    assert host.outcome == outcome


@pytest.mark.parametrize("clock_step_ms", [1000, -500, -3_600_000])
async def test_job_that_a_reboot_interrupts_fails_for_good_whatever_the_clock_does(
    autojump_clock: MockClock, clock_step_ms: int
) -> None:
    host = JobHost("no")
    await host.run_agent()
    host.exit()
    host.start_engine(clock_step_ms)
    await host.run_agent()
    assert (host.outcome, host.seen.message) == (FAILED, INTERRUPTED)
    host.engine._inherited_exits.clear()
    await host.run_agent()
    assert (host.outcome, host.seen.message) == (FAILED, INTERRUPTED)


async def test_job_succeeds_after_the_clock_was_set_back_to_before_the_start_of_docker(
    autojump_clock: MockClock,
) -> None:
    host = JobHost("on-failure")
    host.start_engine(3_600_000)
    host.replica.now -= 3_600_000
    async with host.agent():
        host.exit()
    assert host.outcome == SUCCEEDED


async def test_job_that_finishes_while_the_daemon_restarts_has_succeeded_for_good(autojump_clock: MockClock) -> None:
    host = JobHost("on-failure")
    host.start_engine()
    await host.run_agent()
    host.exit()
    await host.run_agent()
    host.start_engine()
    await host.run_agent()
    assert host.outcome == SUCCEEDED


async def test_success_that_a_partition_delays_outlasts_a_restart_of_docker(autojump_clock: MockClock) -> None:
    host = JobHost("on-failure")
    async with host.agent():
        host.replica.leaderless_since = 1
        host.exit()
        await trio.sleep(5)
        host.start_engine()
        await trio.sleep(40)
        host.replica.leaderless_since = None
    assert host.outcome == SUCCEEDED


async def test_replica_that_lacks_the_success_after_a_reboot_does_not_run_the_job_again(
    autojump_clock: MockClock,
) -> None:
    host = JobHost("on-failure")
    async with host.agent():
        stale = host.replica.state
        host.exit()
    latest = host.replica.state
    host.start_engine()
    host.replica.restore(stale)
    host.replica.is_current = False
    async with host.agent():
        await trio.sleep(2 * CATCH_UP_WITH_LEADER)
        assert host.replica.state is stale
        host.replica.restore(latest)
        host.replica.is_current = True
    assert host.outcome == SUCCEEDED


@pytest.mark.parametrize("change", ["none", "restarted", "replaced"])
async def test_job_that_the_agent_stops_for_a_change_of_its_network_is_no_success(
    autojump_clock: MockClock, change: str
) -> None:
    host, exit_codes = JobHost("no", has_vpn=True), set[int | None]()
    host.replica.listeners.append(lambda state, changes: exit_codes.add(host.seen.exit_code))
    async with host.agent():
        host.engine.start_takes = 5
        host.replica.now += 60_000
        vpn = host.replica.state.containers[2].seen.external_id or ""
        if change == "restarted":
            host.engine.exit(vpn, 1)
        elif change == "replaced":
            await host.engine.remove(vpn)
        else:
            host.exit()
    assert host.outcome != ("running", None, 1)
    assert (0 in exit_codes) == (change == "none")


async def test_job_that_has_ended_before_its_network_restarts_has_succeeded(autojump_clock: MockClock) -> None:
    host = JobHost("on-failure", has_vpn=True)
    await host.run_agent()
    host.exit()
    host.replica.now += 1000
    host.engine.exit(vpn := host.replica.state.containers[2].seen.external_id or "", 1)
    await host.engine.start(vpn)
    await host.run_agent()
    assert host.outcome == SUCCEEDED


async def test_job_that_was_stopped_for_its_network_is_no_success_after_another_restart_of_that(
    autojump_clock: MockClock,
) -> None:
    host = JobHost("no", has_vpn=True)
    await host.run_agent()
    vpn = host.replica.state.containers[2].seen.external_id or ""
    for _ in range(2):
        host.replica.now += 1000
        host.engine.exit(vpn, 1)
        await host.engine.start(vpn)
        await host.engine.stop(host.seen.external_id or "", 10)  # As by a daemon that ends before its report.
    await host.run_agent()
    assert (host.outcome, host.seen.message) == (FAILED, STOPPED)


@pytest.mark.parametrize(("policy", "outcome"), [("on-failure", RESTARTED), ("no", FAILED)])
async def test_job_whose_stop_a_restore_forgets_is_no_success(
    autojump_clock: MockClock, policy: str, outcome: object
) -> None:
    host = JobHost(policy)
    async with host.agent():
        backup = host.replica.state
        host.replica.apply(SetContainerDesired(id=1, desired="stopped", why="test"))
    assert host.seen.status == "exited"
    host.replica.now += 1000
    host.replica.restore(backup)
    await host.run_agent()
    assert host.outcome == outcome


async def test_restart_that_a_daemon_began_is_finished_by_the_next_without_a_quorum(autojump_clock: MockClock) -> None:
    host = JobHost("no")
    await host.run_agent()
    host.replica.apply(RestartContainer(id=1))
    await host.engine.stop(host.seen.external_id or "", 10)
    host.replica.is_current = False
    async with host.agent():
        await trio.sleep(2 * CATCH_UP_WITH_LEADER)
    assert [each.status for each in await host.engine.list_containers()] == ["running"]
