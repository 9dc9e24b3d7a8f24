"""A host's Docker daemon through the API: only for callers with root rights there, and only while they have them."""

import base64
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio
from trio.testing import memory_stream_pair
from wsproto.events import CloseConnection, TextMessage

from node.api.sockets.streaming import stream_routes
from node.commands import SetMembers, SetSetting
from node.engine.memory import MemoryEngine
from node.http.server.messages import HttpLimits
from node.http.server.server import ConnectionPool
from node.peers.streams import Streams
from node.plan import docker_access
from tests.fakes.replica import ME, FakeReplica
from tests.fakes.states import ALLOW_HOST_PRIVILEGES
from tests.node.api.client import Client
from tests.node.api.definitions.test_accounts import enabled, member
from tests.node.api.sockets.test_streaming import PATIENCE, NoLink, admit_here, text_of
from tests.node.http.server.test_websocket import HEADERS, Peer

PING = base64.b64encode(b"GET /_ping HTTP/1.1\r\nHost: docker\r\n\r\n").decode()
HOST = "/v1/projects/1a5/hosts/1h1"


async def ask(client: Client) -> Any:
    """Return the answer to a request for the host's Docker."""
    return await client.post(f"{HOST}/?action=dockersocket")


@asynccontextmanager
async def connected(replica: FakeReplica, access: dict[str, Any], more: str = "") -> AsyncIterator[Peer]:
    routes = stream_routes(Streams(ME, replica, MemoryEngine(replica.now_ms), NoLink()), replica)
    api = Client(replica, sockets=routes).api
    ours, theirs = memory_stream_pair()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(ConnectionPool(api.handle, HttpLimits(), api.upgrade).run, theirs)
        peer = Peer(ours)
        path = access["url"].removeprefix("ws://h1:8080")
        head = await peer.ask(f"GET {path}?token={access['token']}{more} HTTP/1.1\r\n{HEADERS}\r\n")
        assert head.startswith("HTTP/1.1 101"), head
        yield peer
        nursery.cancel_scope.cancel()


async def closed_for(peer: Peer) -> str:
    with trio.fail_after(PATIENCE):
        while not isinstance(event := await peer.receive(), CloseConnection):
            pass
    return event.reason or ""


@pytest.mark.parametrize(("role", "status"), [("owner", 200), ("member", 403), ("restricted", 403), ("readonly", 403)])
async def test_only_owners_among_the_members_talk_to_docker(role: str, status: int) -> None:
    replica, admin = await enabled()
    admit_here(replica)
    client = await member(replica, admin, "alice", role)
    assert (await ask(client)).status == 403
    replica.apply(ALLOW_HOST_PRIVILEGES)
    assert (await ask(client)).status == status
    assert ("dockersocket" in (await client.get(HOST)).body["actions"]) == (status == 200)


async def test_administrator_talks_to_docker_inside_a_project_and_an_environments_key_does_not() -> None:
    replica, admin = await enabled()
    admit_here(replica)
    assert (await ask(admin)).status == 200
    assert (await admin.post(f"{HOST}/?action=dockersocket&_role=member")).status == 403
    key = await admin.make("/v1/projects/1a5/apikeys", {})
    refused = await ask(Client(replica, key=(key["publicValue"], key["secretValue"])))
    assert (refused.status, "root" in refused.body["detail"]) == (403, True)


async def test_socket_is_a_connection_to_docker_in_base64() -> None:
    replica = FakeReplica(open_access=True)
    admit_here(replica)
    access = (await ask(Client(replica))).body
    assert access["url"] == "ws://h1:8080/v1/dockersocket/"
    async with connected(replica, access) as peer:
        for _ in range(2):
            await peer.send(TextMessage(PING))
            assert base64.b64decode(await text_of(peer)).endswith(b"\r\n\r\nOK")


@pytest.mark.tier(2)
async def test_setting_takes_the_socket_away_from_everybody_at_once() -> None:
    replica = FakeReplica(open_access=True)
    admit_here(replica)
    client = Client(replica)
    access = (await ask(client)).body
    async with connected(replica, access) as peer:
        await peer.send(TextMessage(PING))
        await text_of(peer)
        replica.apply(SetSetting(name=docker_access.SETTING, value="false"))
        assert await closed_for(peer) == "the setting host.dockersocket is off"
    async with connected(replica, access) as peer:
        assert await closed_for(peer) == "the setting host.dockersocket is off"
    assert (await ask(client)).status == 403


@pytest.mark.tier(2)
async def test_owner_who_is_none_any_more_is_hung_up_on() -> None:
    replica, admin = await enabled()
    replica.apply(ALLOW_HOST_PRIVILEGES)
    admit_here(replica)
    access = (await ask(await member(replica, admin, "alice", "owner"))).body
    async with connected(replica, access) as peer:
        await peer.send(TextMessage(PING))
        await text_of(peer)
        replica.apply(SetMembers(environment_id=5, members=()))
        assert "only owners" in await closed_for(peer)
