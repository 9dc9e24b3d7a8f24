"""Administrators read the command for new hosts as often as they like, as the UI's page "Add host" does."""

import pytest
from msgspec.structs import replace

from node.capabilities.keys.join_secrets import JoinSecrets
from node.commands import SetSetting
from node.installation.archives import own_digest
from node.peers.rpc import LinkDownError
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.replica import ME, FakeReplica
from tests.fakes.sealed import give_key
from tests.node.api.client import Client
from tests.node.api.resources.test_methods import admit
from tests.sim.state_parts import admission

URL = "/v1/projects/1a5/registrationtokens"
SHOWN = ("command", "token", "registrationUrl")


class Nobody:
    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        raise LinkDownError("there are no other hosts")


def opened(replica: FakeReplica) -> Client:
    return Client(replica, is_local=True, join_secrets=JoinSecrets(ME, bytes(32), lambda: replica.state, Nobody()))


async def test_active_token_shows_its_command_again_and_others_do_not() -> None:
    replica = FakeReplica()
    admit(replica)
    give_key(replica)
    client = opened(replica)
    made = await client.make(URL, {})
    [row] = (await client.get(f"{URL}?state=active")).data
    assert [row[name] for name in SHOWN] == [made[name] for name in SHOWN]
    assert made["token"] in row["command"]
    assert (await client.get(made["links"]["self"])).body["command"] == made["command"]
    assert made["token"] not in str([*replica.state.tokens.values(), *client.audited])
    await client.post(row["actions"]["deactivate"])
    assert (await client.get(URL)).data[0]["command"] is None


async def test_token_is_shown_by_no_host_that_cannot_open_it() -> None:
    replica = FakeReplica()
    admit(replica)
    give_key(replica)
    await opened(replica).make(URL, {})
    [row] = (await opened(replica).get(URL)).data
    assert [row[name] for name in SHOWN] == [None] * 3


@pytest.mark.tier(2)
@pytest.mark.parametrize("has_host", [False, True])
async def test_token_is_made_while_its_environment_has_no_key(has_host: bool) -> None:
    replica = FakeReplica()
    if has_host:
        admit(replica)
    assert (await opened(replica).make(URL, {}))["command"]
    assert replica.state.tokens[1].secret is None


@pytest.mark.tier(2)
@pytest.mark.parametrize(
    ("told", "url"),
    [
        ("http://corral.example.org:8080/", "http://corral.example.org:8080"),
        ("corral.example.org", "http://corral.example.org"),
        ("http://x$(reboot)", "http://10.0.0.1:8080"),
        ("", "http://10.0.0.1:8080"),
    ],
)
async def test_command_has_the_address_that_the_cluster_was_told(told: str, url: str) -> None:
    replica = FakeReplica()
    admit(replica)
    client = opened(replica)
    replica.apply(SetSetting(name="api.host", value=told))  # The API checks the value; the state does not.
    made = await client.make(URL, {})
    assert made["command"].startswith(f"(s=$(curl -fsSL {url}/v1/scripts/{made['token']}/join.sh)")
    assert made["command"].endswith(f"| sudo sh -s {url} {own_digest()})")


async def test_token_at_its_limit_is_not_listed_as_active_and_one_without_options_has_none() -> None:
    replica = FakeReplica()
    client = opened(replica)
    made = [await client.make(URL, body) for body in ({"usesLeft": 1}, {"expires": replica.now + 1000}, {})]
    assert [each["usesLeft"] for each in made] == [1, None, None]
    replica.apply(replace(admission(1), counted_token=1))
    replica.now += 365 * 86_400_000
    assert [row["id"] for row in (await client.get(f"{URL}?state=active")).data] == [made[2]["id"]]
    spent = (await client.get(f"{URL}?state=inactive")).data
    assert [row["description"] for row in spent] == ["refused: it is used up", "refused: it has expired"]
    assert [list(row["actions"]) for row in spent] == [["remove"]] * 2
