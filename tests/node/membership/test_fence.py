"""Only the news of a committed removal or recovery fences a host, which then stops its containers for good."""

from pathlib import Path
from typing import cast

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node.commands import RemoveHost, RemoveService, RestartContainer
from node.consensus.driver import Consensus
from node.engine.memory import MemoryEngine
from node.host.agent import LAST_STEPS_TIMEOUT, MAX_ROUND_INTERVAL, Agent
from node.membership.fence import Fence
from node.model.cluster import ClusterRecovery
from node.peers.link import REFUSAL, WRONG_ENVIRONMENT
from node.plan.host.agent import MAX_PENDING_STEPS
from node.plan.host.agent_steps import STOP_TIMEOUT
from node.plan.host.recovery import explain_given_up, explain_removed
from node.ports import ContainerSpec, EngineError
from node.state.jobs import START_ONCE
from tests.fakes.consensus import run_here
from tests.fakes.states import done, found, grown, launch, node_id, resolved, with_service, with_stack
from tests.node.host.test_agent import labels_of, one_host, until
from tests.node.host.test_agent_return import Returning
from tests.node.host.test_agent_shutdown import FAILED, JobHost
from tests.node.plan.leader.services.test_lifecycle import planned

RECOVERY = ClusterRecovery(generation=100, founder=node_id(2), given_up={node_id(1): "h1"})
GIVEN_UP = str(explain_given_up(replace(found(), cluster=replace(found().cluster, recovery=RECOVERY)), node_id(1)))
REMOVED = str(explain_removed(done(grown(2), RemoveHost(id=1)), node_id(1)))


def host(*, has_leader: bool) -> Returning:
    replica = Returning(resolved(planned(with_service(with_stack(grown(1)), scale=1))))
    replica.is_current, replica.leaderless_since = has_leader, None if has_leader else 1
    return replica


@pytest.mark.parametrize(
    ("why", "has_leader", "is_fenced"),
    [
        (REMOVED, False, True),
        (REMOVED, True, False),
        (GIVEN_UP, False, True),
        (GIVEN_UP, True, True),
        (REFUSAL.decode(), False, False),
        (WRONG_ENVIRONMENT.decode(), False, False),
    ],
)
def test_refusal_fences_only_if_it_is_proof(tmp_path: Path, why: str, has_leader: bool, is_fenced: bool) -> None:
    fence = Fence(cast(Consensus, host(has_leader=has_leader)), tmp_path / "fenced", run_here, lambda: None)
    fence.note_refusal(why)
    assert (fence.is_fenced, bool(fence.alarms())) == (is_fenced, is_fenced)
    assert all("Swarm or Kubernetes are halted" in each for each in fence.alarms())


async def test_fenced_host_stops_its_containers_until_a_restored_cluster_takes_it_back(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    replica = host(has_leader=True)
    consensus, engine = cast(Consensus, replica), MemoryEngine(replica.now_ms)

    async def statuses_after_a_daemon(refusal: str = "") -> list[str]:
        fence = Fence(consensus, tmp_path / "fenced", run_here, lambda: agent.wakeup.set())
        agent = Agent(node_id(1), consensus, engine, now_ms=replica.now_ms, is_fenced=lambda: fence.is_fenced)
        async with trio.open_nursery() as nursery:
            await nursery.start(fence.run)
            await nursery.start(agent.run)
            await trio.sleep(2 * MAX_ROUND_INTERVAL + 1)
            fence.note_refusal(refusal)
            await trio.sleep(2)
            nursery.cancel_scope.cancel()
        return [each.status for each in await engine.list_containers()]

    assert await statuses_after_a_daemon() == ["running"]
    assert await statuses_after_a_daemon(GIVEN_UP) == ["exited"]
    assert await statuses_after_a_daemon() == ["exited"]
    restored = ClusterRecovery(generation=RECOVERY.generation + 1, founder=node_id(3))
    replica.restore(replace(replica.state, cluster=replace(replica.state.cluster, recovery=restored)))
    assert await statuses_after_a_daemon(GIVEN_UP) == ["running"], "a peer that has yet to follow says so once more"


@pytest.mark.parametrize("grace_period", [None, 3, 86400])
@pytest.mark.parametrize("earlier_stop", ["none", "of its service", "of a stray"])
async def test_fenced_host_kills_all_that_ignore_their_signal_after_a_short_grace_period(
    autojump_clock: MockClock, grace_period: int | None, earlier_stop: str
) -> None:
    is_fenced, count = False, MAX_PENDING_STEPS + 2
    async with one_host(is_fenced=lambda: is_fenced) as host:
        host.engine.ignores_signals = True
        await host.create_service(count, launch=launch(stop_timeout=grace_period))
        await host.create_service(name="slow", launch=(slow := launch(stop_timeout=86400)))
        await until(lambda: host.are_running(count + 1))
        if earlier_stop == "of its service":
            await host.consensus.submit(RemoveService(id=2))
        elif earlier_stop == "of a stray":
            stray = ContainerSpec(name="r-stray", launch=replace(slow, labels=labels_of("stray")))
            await host.engine.start(await host.engine.create(stray))
        await trio.sleep(5)
        running = len(host.held())

        is_fenced = True
        host.agent.wakeup.set()
        await trio.sleep((own := min(grace_period or STOP_TIMEOUT, STOP_TIMEOUT)) - 0.5)
        assert [each.status for each in host.held()] == ["running"] * running
        await trio.sleep(2)
        assert sum(each.status == "exited" for each in host.held()) >= count
        await trio.sleep(STOP_TIMEOUT - own)
        assert [each.status for each in host.held()] == ["exited"] * running


@pytest.mark.parametrize("earlier_step", ["restart", "queued creation"])
async def test_no_step_from_before_the_fence_starts_a_container(autojump_clock: MockClock, earlier_step: str) -> None:
    is_fenced, count = False, MAX_PENDING_STEPS - 2
    async with one_host(is_fenced=lambda: is_fenced) as host:
        host.engine.ignores_signals = True
        await host.create_service(count)
        await until(lambda: host.are_running(count))
        if earlier_step == "restart":
            await host.consensus.submit(RestartContainer(id=1))
        else:
            await host.consensus.submit(RemoveService(id=1))
            await trio.sleep(2)
            await host.create_service(name="db")
        await trio.sleep(3)
        runs = {(each.external_id, each.started) for each in host.held()}

        is_fenced = True
        host.agent.wakeup.set()
        await until(lambda: all(each.status == "exited" for each in host.held()), STOP_TIMEOUT + 1)
        await trio.sleep(LAST_STEPS_TIMEOUT / 2)
        assert host.agent.part.why_not_halted(), "Docker may still carry out the cancelled step"
        await trio.sleep(300)
        assert host.agent.part.why_not_halted() is None
        assert {(each.external_id, each.started) for each in host.held()} == runs


async def test_job_that_was_stopped_on_a_cut_off_host_is_no_success_after_its_fence(autojump_clock: MockClock) -> None:
    host = JobHost("no")
    async with host.agent():
        host.replica.leaderless_since = 1
        await host.engine.stop(host.seen.external_id or "", 10)  # As for a backup, which cannot be reported.
        await trio.sleep(5)
        host.is_fenced = True
        await trio.sleep(2 * MAX_ROUND_INTERVAL)
        host.is_fenced, host.replica.leaderless_since = False, None
    assert host.outcome == FAILED


async def test_fenced_host_kills_jobs_and_stops_the_rest(autojump_clock: MockClock) -> None:
    is_fenced = False
    async with one_host(is_fenced=lambda: is_fenced) as host:
        await host.create_service(name="db")
        await host.create_service(name="job", launch=launch(labels={START_ONCE: "true"}))
        await until(lambda: host.are_running(2))
        is_fenced = True
        await until(lambda: host.agent.part.why_not_halted() is None)
        exit_codes = {each.uuid: each.exit_code for each in host.held()}
        assert [exit_codes[row.uuid] for row in host.rows()] == [0, 137]


class StuckEngine(MemoryEngine):
    """An engine whose containers cannot be stopped, as with a hanging NFS mount."""

    is_stuck = True

    async def stop(self, external_id: str, timeout: float) -> None:
        if self.is_stuck:
            raise EngineError("failed", "tried to kill container, but did not receive an exit event")
        await super().stop(external_id, timeout)


async def test_alarm_says_halted_only_once_docker_runs_no_container(autojump_clock: MockClock, tmp_path: Path) -> None:
    replica = host(has_leader=True)
    consensus, engine = cast(Consensus, replica), StuckEngine(replica.now_ms)
    agent = Agent(node_id(1), consensus, engine, now_ms=replica.now_ms, is_fenced=lambda: fence.is_fenced)
    fence: Fence = Fence(
        consensus, tmp_path / "f", run_here, agent.wakeup.set, lambda: agent.part.why_not_halted() or ""
    )
    async with trio.open_nursery() as nursery:
        await nursery.start(agent.run)
        await trio.sleep(2 * MAX_ROUND_INTERVAL + 1)
        fence.note_refusal(GIVEN_UP)
        for _ in range(20):
            assert "MAY STILL RUN" in fence.alarms()[0]
            await trio.sleep(1)
        engine.is_stuck = False
        replica.now += 60_000
        await until(lambda: "are halted" in fence.alarms()[0], 60)
        assert [each.status for each in await engine.list_containers()] == ["exited"]
        nursery.cancel_scope.cancel()
