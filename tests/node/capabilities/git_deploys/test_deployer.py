"""Polls, with the real subprocess and a real git server, and the limits on subprocesses."""

from pathlib import Path
from random import Random

import pytest
import trio
from msgspec.structs import replace
from trio.testing import wait_all_tasks_blocked

from node.capabilities.git_deploys.deployer import GitDeployer
from node.capabilities.keys.cluster_secrets import ClusterSecrets
from node.model import GitCommit
from tests.fakes.catalogs import GitRepository
from tests.node.capabilities.git_deploys.test_plan import SOURCE, Leader

pytestmark = pytest.mark.tier(2)


async def test_poll_writes_only_what_is_new(tmp_path: Path) -> None:
    leader, repository = Leader(), GitRepository(tmp_path)
    replica = leader.replica
    deployer = GitDeployer(replica, lambda: True, ClusterSecrets(b"", replica, Random(1)), bytes, "", replica.now_ms)

    async def writes() -> int:
        before = replica.applied_index
        await deployer.poll(leader.source)
        return replica.applied_index - before

    first = repository.commit({"a": "1"})
    with repository.daemon() as url:
        leader.apply(replace(SOURCE, url=url))
        leader.run(first)
        assert await writes() == 0
        repository.commit({"a": "2"})
        assert await writes() == 1
        assert replica.state.stacks[1].redeploy_request is not None
    assert [await writes(), await writes()] == [1, 0]
    assert "not reachable" in leader.source.error


async def test_deployments_share_a_total_limit_in_turn_and_say_why_they_wait() -> None:
    leader = Leader()
    replica, step = leader.replica, leader.begin()
    deployer = GitDeployer(replica, lambda: True, ClusterSecrets(b"", replica, Random(1)), bytes, "", replica.now_ms)
    running: list[tuple[int, trio.Event]] = []

    async def deploy(environment_id: int) -> None:
        async with deployer.take_turn(replace(replica.state.stacks[1], environment_id=environment_id)):
            running.append((environment_id, done := trio.Event()))
            await done.wait()

    async with trio.open_nursery() as nursery:
        for environment_id in [5] * 10 + [6] * 10 + [7]:
            nursery.start_soon(deploy, environment_id)
            await wait_all_tasks_blocked()
        assert [each for each, _ in running] == [5, 5, 5, 6, 6, 6]
        assert "the cluster runs 6 deployments at once" in leader.redeploy.steps["git"].message
        running[0][1].set()
        await wait_all_tasks_blocked()
        assert [each for each, _ in running[6:]] == [7]
        nursery.cancel_scope.cancel()
    leader.apply(replace(step, commit=GitCommit(id="a")))
    assert not leader.redeploy.steps


async def test_nothing_is_fetched_for_an_environment_that_nobody_has_accepted(tmp_path):
    leader, repository = Leader(), GitRepository(tmp_path)
    replica = leader.replica
    deployer = GitDeployer(replica, lambda: True, ClusterSecrets(b"", replica, Random(1)), bytes, "", replica.now_ms)
    repository.commit({"a": "1"})
    with repository.daemon() as url:
        leader.apply(replace(SOURCE, url=url))
        environments = {5: replace(replica.state.environments[5], creator=99)}
        replica.restore(replace(replica.state, environments=environments, hosts={}))
        await deployer.poll(leader.source)
    assert "no administrator has accepted" in leader.source.error
