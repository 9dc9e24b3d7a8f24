"""Polls, with the real subprocess and a real git server."""

from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from node.capabilities.git_deploys.deployer import GitDeployer
from node.capabilities.keys.cluster_secrets import ClusterSecrets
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
