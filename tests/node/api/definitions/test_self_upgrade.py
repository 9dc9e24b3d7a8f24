"""Who may upgrade Corral itself, over which connection, and what the cluster shows of it."""

import base64
from pathlib import Path

import pytest
from msgspec.structs import replace

from node import commands as c
from node.api.v1 import Api
from node.auth.keys import SALT_BYTES, hash_secret
from node.capabilities.self_upgrade.archive_store import UpgradeStore
from node.model import HostFacts
from tests.fakes.replica import ME, FakeReplica
from tests.fakes.states import admit, node_id
from tests.node.api.client import Client, context_of
from tests.node.capabilities.self_upgrade.test_upgrader import NOBODY, at_once, small_archive
from tests.node.plan.leader.test_self_upgrade import START, upgrade_of

pytestmark = pytest.mark.tier(2)

CLUSTER = "/v1/clusters/cluster"
CONTENT, DIGEST = small_archive()
PART = {"digest": DIGEST, "data": base64.b64encode(CONTENT).decode()}


def client_of(folder: Path, *, environment_id: int | None = None, **how: bool) -> tuple[Client, FakeReplica]:
    replica = FakeReplica(open_access=how.get("is_open", False))
    replica.apply(replace(admit(1), node=ME))
    for number in (2, 3):
        replica.apply(admit(number))
    hashed = hash_secret("secret", bytes(SALT_BYTES))
    replica.apply(c.CreateApiKey(uuid="k", environment_id=environment_id, public="key", secret_hash=hashed))
    client = Client(replica, key=None if how else ("key", "secret"), is_local=how.get("is_local", False))
    archives = UpgradeStore(folder, NOBODY, at_once)
    client.api = Api(context_of(replica, archives=archives, audit=client.audited.append))
    return client, replica


async def test_archive_is_refused_over_plain_http_and_without_credentials(tmp_path: Path) -> None:
    for client, words in ((client_of(tmp_path)[0], "plain HTTP"), (client_of(tmp_path, is_open=True)[0], "key")):
        for action in ("upload", "upgrade"):
            answer = await client.post(f"{CLUSTER}?action={action}", PART)
            assert (answer.status, words in answer.body["detail"]) == (403, True)
    assert not [*tmp_path.iterdir()]


async def test_key_of_an_environment_can_do_nothing_and_sees_nothing(tmp_path: Path) -> None:
    client, replica = client_of(tmp_path, environment_id=5)
    archives = UpgradeStore(tmp_path, NOBODY, at_once)
    await archives.add(DIGEST, 0, CONTENT)
    replica.apply(c.UpgradeCluster(release=await archives.complete([DIGEST]), source=ME))
    for action in ("upload", "upgrade", "rollback", "finishupgrade"):
        answer = await client.post(f"{CLUSTER}?action={action}", PART)
        assert (answer.status, "administrators only" in answer.body["detail"]) == (403, True)
    assert (await client.get(CLUSTER)).body["upgrade"] is None


async def test_upgrade_is_audited_by_its_digest_and_names_the_hosts_that_are_left(tmp_path: Path) -> None:
    client, replica = client_of(tmp_path, is_local=True)
    assert (await client.post(f"{CLUSTER}?action=upgrade", {"digest": DIGEST})).status == 409
    assert (await client.post(f"{CLUSTER}?action=upload", PART)).body["type"] == "cluster"
    assert (await client.post(f"{CLUSTER}?action=upgrade", {"digest": DIGEST})).body["upgrade"]["version"] == "9.0"
    assert [entry.event for entry in client.audited] == ["api.cluster.upload", "api.cluster.upgrade"]
    assert all(DIGEST in entry.request and PART["data"][:40] not in entry.request for entry in client.audited)
    assert (await client.post(f"{CLUSTER}?action=upload", PART)).status == 409
    for node, method in ((ME, "deb"), (node_id(2), "image")):
        replica.apply(c.ReportHostUpgrade(node=node, number=1, status="manual", message=method))
    replica.apply(c.EndClusterUpgrade(number=1))
    hosts = (await client.get(CLUSTER)).body["upgrade"]["hosts"]
    assert [host["status"] for host in hosts] == ["manual", "manual", "skipped"]
    for host, words in zip(hosts, ("apt install", "docker run", "node host add root@h3"), strict=True):
        assert words in host["message"]
    assert (await client.post(f"{CLUSTER}?action=finishupgrade")).body["upgrade"]["state"] == "finished"


@pytest.mark.parametrize(("previous", "shown"), [("1.0-old", "done"), ("9.0-build", "skipped")])
async def test_host_that_has_joined_with_the_release_is_done_but_has_no_way_back(
    tmp_path: Path, previous: str, shown: str
) -> None:
    async def statuses() -> list[str]:
        return [host["status"] for host in (await client.get(CLUSTER)).body["upgrade"]["hosts"]]

    client, replica = client_of(tmp_path, is_local=True)
    replica.apply(replace(START, source=ME))
    replica.apply(c.ReportHostUpgrade(node=ME, number=1, status="done", running=previous))
    replica.apply(c.EndClusterUpgrade(number=1))
    replica.apply(replace(admit(4), facts=HostFacts(node_version="9.0")))
    assert await statuses() == ["done", "skipped", "skipped", shown]
    replica.apply(c.RollBackClusterUpgrade())
    replica.apply(c.ReportHostUpgrade(node=node_id(4), number=2, status="done", running="9.0-joined"))
    assert (await statuses())[3] != shown


async def test_upgrade_takes_an_archive_for_each_architecture(tmp_path: Path) -> None:
    client, replica = client_of(tmp_path, is_local=True)
    content, other = small_archive(architecture="riscv64")
    for part in (PART, {"digest": other, "data": base64.b64encode(content).decode()}):
        await client.post(f"{CLUSTER}?action=upload", part)
    assert (await client.post(f"{CLUSTER}?action=upgrade", {"digest": DIGEST, "otherDigests": [other]})).status < 300
    assert [each.digest for each in upgrade_of(replica.state).release.archives] == [DIGEST, other]
