"""Who may aim a receiver where; tests/node/api/rights.txt has who may do what."""

import pytest
from msgspec.structs import replace

from node.api.v1 import Api
from node.capabilities.alerts.dispatcher import AlertSender
from node.capabilities.keys.cluster_secrets import ClusterSecrets
from node.commands import AddEnvironmentKey
from node.model import CLUSTER_WIDE
from node.model.sealing import generate_key_pair, seal_key_to
from node.state.secrets import keys_of
from protocol.seal import public_of
from tests.fakes import states
from tests.fakes.alerts import Webhook, serving
from tests.fakes.sealed import PRIVATE
from tests.node.api.client import context_of
from tests.node.api.world import OWN, World

RECEIVERS = f"/v1/projects/{OWN}/alertreceivers"


@pytest.mark.tier(2)
async def test_owner_cannot_aim_at_the_host_neither_at_once_nor_by_a_name_that_changes(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner = next(each for each in world.callers if each.name == "owner").client
    after = keys_of(world.replica.state, CLUSTER_WIDE)[-1].id
    world.replica.apply(replace(states.admit(9), seal_key=public_of(PRIVATE)))
    private, public = generate_key_pair(world.replica.rng)
    copies = {public_of(PRIVATE).hex(): seal_key_to(public_of(PRIVATE), private, world.replica.rng)}
    world.replica.apply(AddEnvironmentKey(uuid="k", environment_id=0, after=after, public=public, copies=copies))
    secrets = ClusterSecrets(PRIVATE, world.replica, world.replica.rng)
    with serving(Webhook()) as hook:
        body = {"name": "rebound", "url": hook.url}
        passed = await owner.make(RECEIVERS, body)  # Nothing is checked yet, as if the name had been elsewhere.
        api = Api(context_of(world.replica, cluster_secrets=secrets, alerts=AlertSender(secrets, world.replica.now_ms)))
        for client in (owner, world.root):
            monkeypatch.setattr(client, "api", api)
        for answer in (
            await owner.post(RECEIVERS, {**body, "name": "direct"}),
            await owner.post(passed["actions"]["test"]),
            await world.root.post(passed["actions"]["test"]),
        ):
            assert "only administrators" in answer.body["detail"]
        assert hook.asked == 0
        trusted = await world.root.make(RECEIVERS, {**body, "name": "trusted"})
        assert (await world.root.post(trusted["actions"]["test"])).status == 202


async def test_owner_sees_nothing_of_the_cluster_and_needs_a_host(world: World) -> None:
    owner = next(each for each in world.callers if each.name == "owner").client
    made = await world.root.make("/v1/alertreceivers", {"name": "all", "url": "https://hooks.example/x"})
    assert made["accountId"] is None
    for path in ("/v1/alertreceivers", RECEIVERS):
        assert (await owner.get(f"{path}/{made['id']}")).status == 404
    mine = await owner.make("/v1/projects", {"name": "empty"})
    answer = await owner.post(f"/v1/projects/{mine['id']}/alertreceivers", {"name": "a", "url": "http://192.0.2.1"})
    assert "has no host" in answer.body["detail"]


async def test_members_learn_whether_the_cluster_has_a_receiver(world: World) -> None:
    owner = next(each for each in world.callers if each.name == "owner").client
    assert not (await owner.get(f"/v1/projects/{OWN}")).body["hasClusterReceiver"]
    made = await world.root.make("/v1/alertreceivers", {"name": "all", "url": "https://hooks.example/x"})
    assert (await owner.get(f"/v1/projects/{OWN}")).body["hasClusterReceiver"]
    await world.root.delete(made["links"]["self"])
    assert not (await owner.get(f"/v1/projects/{OWN}")).body["hasClusterReceiver"]
