"""Administrators download backups and set their schedule; passphrases stay out of the audit log."""

import msgspec
import pytest

from node.api.v1 import Api
from node.capabilities.state_backups.file import read_header
from tests.fakes.states import node_id
from tests.node.api.client import Client, context_of
from tests.node.api.world import World
from tests.node.capabilities.state_backups.test_file import RECIPIENT
from tests.node.capabilities.state_backups.test_part import BackingUp

CLUSTER = "/v1/clusters/cluster"
BACKUP = f"{CLUSTER}?action=backup"
PASSPHRASE = "correct horse battery staple"


def client_of(hosts: BackingUp, *, is_local: bool = True) -> Client:
    client = Client(hosts.replica, is_local=is_local)
    client.api = Api(context_of(hosts.replica, backups=hosts.each[3], audit=client.audited.append))
    return client


async def test_download_is_a_file_that_is_listed_and_audited_without_its_passphrase() -> None:
    client = client_of(BackingUp())
    answer = await client.post(BACKUP, {"passphrase": PASSPHRASE})
    assert read_header(answer.body).host == "h3"
    assert answer.headers["Content-Disposition"].endswith('-manual.backup"')
    assert [(each.event, each.code) for each in client.audited] == [("api.cluster.backup", 200)]
    assert b"horse" not in msgspec.json.encode(client.audited)
    assert [each["bytes"] for each in (await client.get(CLUSTER)).body["backups"]] == [len(answer.body)]


async def test_incomplete_backup_is_given_only_on_request_and_says_so() -> None:
    hosts = BackingUp()
    hosts.gone.add(node_id(1))
    refused = await client_of(hosts).post(BACKUP, {"recipient": RECIPIENT})
    assert (refused.status, hosts.makers) == (409, [])
    given = await client_of(hosts).post(BACKUP, {"recipient": RECIPIENT, "allowIncomplete": True})
    assert "incomplete" in given.headers["Content-Disposition"]


@pytest.mark.parametrize("body", [{}, {"passphrase": "short"}, {"recipient": RECIPIENT[:-1]}])
async def test_there_is_no_backup_without_a_good_key(body: dict[str, str]) -> None:
    assert (await client_of(BackingUp()).post(BACKUP, body)).status == 422


async def test_passphrase_is_refused_over_plain_http() -> None:
    hosts = BackingUp()
    key = await client_of(hosts).make("/v1/apikeys", {"name": "mine"})
    client = client_of(hosts, is_local=False)
    client.key = key["publicValue"], key["secretValue"]
    assert (await client.post(BACKUP, {"passphrase": PASSPHRASE})).status == 403
    assert (await client.post(BACKUP, {"recipient": RECIPIENT})).status == 200


async def test_only_administrators_get_backups_or_their_list(world: World) -> None:
    for caller in (each for each in world.callers if not each.name.startswith("admin")):
        assert (await caller.client.ask("POST", BACKUP, {"recipient": RECIPIENT}, caller.headers)).status < 405
        assert (await caller.client.ask("GET", CLUSTER, None, caller.headers)).body.get("backups") is None


@pytest.mark.parametrize("name", ["every", "keep", "recipient", "to"])
async def test_schedule_refuses_a_value_that_it_could_not_use(name: str) -> None:
    assert (await client_of(BackingUp()).post("/v1/settings", {"name": f"backup.{name}", "value": "0"})).status == 422
