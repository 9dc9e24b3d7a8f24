"""Who chooses an environment's orchestration, how, and when it is empty enough."""

from pathlib import Path
from typing import Any

import pytest
from trio.testing import MockClock

from node.api.v1 import Api
from tests.fakes.replica import FakeReplica
from tests.node.api.client import Client, context_of
from tests.node.capabilities.orchestrators.test_part import KeptHost

DEFAULT = "/v1/projects/1a5"


@pytest.mark.parametrize(
    ("body", "chosen"),
    [
        ({"name": "x"}, "swarm"),
        ({"swarm": False}, "cattle"),
        ({"kubernetes": False}, "swarm"),
        ({"kubernetes": True}, "kubernetes"),
        ({"kubernetes": True, "swarm": False, "orchestration": "swarm"}, "kubernetes"),
        ({"kubernetes": False, "swarm": True, "orchestration": "cattle"}, "cattle"),
        ({"kubernetes": True, "swarm": True}, None),
        ({"kubernetes": True, "orchestration": "cattle"}, None),
    ],
)
async def test_what_differs_from_the_present_choice_counts(body: dict[str, Any], chosen: str | None) -> None:
    client = Client(FakeReplica(), is_local=True)
    made = await client.make("/v1/projects", {"name": "ci", "swarm": True})
    answer = await client.put(made["links"]["self"], body)
    assert (answer.status, answer.body.get("orchestration")) == (200 if chosen else 422, chosen)
    assert answer.body.get("kubernetes", False) == (chosen == "kubernetes")


async def test_key_of_the_environment_does_not_choose() -> None:
    replica = FakeReplica()
    key = await Client(replica, is_local=True).make(f"{DEFAULT}/apikeys", {"name": "ci"})
    answer = await Client(replica, key=(key["publicValue"], key["secretValue"])).put(DEFAULT, {"swarm": True})
    assert (answer.status, replica.state.environments[5].orchestration) == (405, "cattle")


async def test_choice_changes_only_if_a_keeper_says_that_it_has_nothing(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    host = KeptHost(tmp_path)
    host.choose("swarm")
    async with host.running():
        client = Client(host.replica, is_local=True)
        client.api = Api(context_of(host.replica, orchestrator=host.part), None)
        host.contents = ["service web"]
        assert "Swarm has service web" in (await client.put(DEFAULT, {"swarm": False})).body["detail"]
        host.contents, host.fails = [], {"contents": "no majority"}
        assert "cannot tell whether Swarm is empty" in (await client.put(DEFAULT, {"swarm": False})).body["detail"]
        host.fails.clear()
        assert (await client.put(DEFAULT, {"swarm": False})).body["orchestration"] == "cattle"


async def test_no_choice_removes_what_a_restored_state_does_not_know(autojump_clock: MockClock, tmp_path: Path) -> None:
    host = KeptHost(tmp_path)
    backup = host.replica.state
    host.choose("swarm")
    async with host.running():
        host.replica.restore(backup)
    async with host.running():
        client = Client(host.replica, is_local=True)
        client.api = Api(context_of(host.replica, orchestrator=host.part), None)
        assert "cannot tell whether" in (await client.put(DEFAULT, {"swarm": True})).body["detail"]
    assert "remove swarm" not in host.done
