"""A container's web pages through the API: with a ticket, and only those of the ticket's container."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import msgspec
import pytest
import trio
from msgspec.structs import replace
from trio.testing import memory_stream_pair

from node.api.routes import make_routes
from node.api.sockets.proxying import ContainerProxy
from node.commands import RemoveHost
from node.engine.memory import MemoryEngine
from node.engine.memory_streams import MemoryServer
from node.http.server.messages import HttpLimits
from node.http.server.server import ConnectionPool
from node.peers.streams import Streams
from node.ports import ContainerSpec
from tests.fakes.replica import ME
from tests.fakes.states import launch
from tests.node.api.client import KEYS
from tests.node.api.definitions.test_accounts import ENABLE
from tests.node.api.resources.test_methods import report
from tests.node.api.sockets.test_streaming import PATIENCE, NoLink, Scene


class Scripted(MemoryEngine):
    """Its containers answer each request with the bytes that a test gives, and never close the connection."""

    def __init__(self, answer: bytes = b"") -> None:
        super().__init__(lambda: 0)
        self.answer: Callable[[bytes], bytes] = lambda request: answer
        self.heard = b""

    @asynccontextmanager
    async def reach(self, address: str, port: int) -> AsyncIterator[MemoryServer]:
        yield _ScriptedServer(self)


class _ScriptedServer(MemoryServer):
    def __init__(self, engine: Scripted) -> None:
        super().__init__(lambda path: (200, b""))
        self._engine = engine

    async def send(self, data: bytes) -> None:
        self._engine.heard += data
        if data.endswith(b"\r\n\r\n"):
            await self._to_client.send(self._engine.answer(data))


@pytest.fixture
async def scene() -> Scene:
    return await with_page()


async def with_page() -> Scene:
    """Return a scene whose container answers on port 80 with its address."""
    scene = await Scene().run()
    address = scene.replica.state.containers[scene.number].address
    external_id = await scene.engine.create(ContainerSpec(name="r-page", launch=launch(), address=address))
    await scene.engine.start(external_id)
    report(scene.replica, scene.number, status="running", external_id=external_id, started=1, starts=1)
    return scene


async def asked(scene: Scene, path: str, *headers: str) -> tuple[str, str]:
    """Return head and body of the answer to a GET."""
    proxying = ContainerProxy(
        Streams(ME, scene.replica, scene.engine, NoLink()), scene.replica, KEYS, scene.replica.now_ms
    )
    routes = make_routes(scene.client.api, proxying)
    pool = ConnectionPool(routes.handle, HttpLimits(), routes.upgrade, routes.tunnel)
    ours, theirs = memory_stream_pair()
    answer = b""
    with trio.fail_after(PATIENCE):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(pool.run, theirs)
            lines = "".join(f"{line}\r\n" for line in ("Host: h1:8080", *headers))
            await ours.send_all(f"GET {path} HTTP/1.1\r\n{lines}\r\n".encode())
            while data := await ours.receive_some(10_000):
                answer += data
    head, _, body = answer.decode().partition("\r\n\r\n")
    return head, body


async def test_page_of_a_container_is_reached_by_its_ticket(scene: Scene) -> None:
    access = await scene.access("proxy")
    assert access["url"] == "http://h1:8080/v1/container-proxy"
    path = access["url"].removeprefix("http://h1:8080")
    address = scene.replica.state.containers[scene.number].address
    head, body = await asked(scene, f"{path}/a/b?x=1&token={access['token']}&y=2")
    assert head.startswith("HTTP/1.1 200 ")
    assert "Content-Security-Policy: sandbox" in head
    assert body == f"this is {address}/a/b?x=1&y=2\n"
    _, body = await asked(scene, path, f"Authorization: Bearer {access['token']}")
    assert body == f"this is {address}/\n"


async def test_port_on_which_nothing_listens_is_told(scene: Scene) -> None:
    access = await scene.access("proxy", {"port": 81})
    head, body = await asked(scene, f"/v1/container-proxy?token={access['token']}")
    assert head.startswith("HTTP/1.1 502 Bad Gateway")
    assert "nothing answers on port 81" in msgspec.json.decode(body)["detail"]


@pytest.mark.parametrize("action", ["logs", None])
async def test_page_is_closed_to_whoever_has_no_ticket_for_it(scene: Scene, action: str | None) -> None:
    token = "nonsense" if action is None else (await scene.access(action))["token"]
    head, _ = await asked(scene, f"/v1/container-proxy/?token={token}", "Connection: close")
    assert head.startswith("HTTP/1.1 401 ")


async def test_ticket_is_worth_nothing_once_the_container_is_gone(scene: Scene) -> None:
    access = await scene.access("proxy")
    scene.replica.apply(RemoveHost(id=1))
    head, _ = await asked(scene, f"/v1/container-proxy/?token={access['token']}", "Connection: close")
    assert head.startswith("HTTP/1.1 404 ")


async def test_ticket_is_worth_nothing_once_its_holder_is_a_stranger(scene: Scene) -> None:
    access = await scene.access("proxy")
    await scene.client.make("/v1/localauthconfig", ENABLE)
    head, _ = await asked(scene, f"/v1/container-proxy/?token={access['token']}", "Connection: close")
    assert head.startswith("HTTP/1.1 401 ")


@pytest.mark.parametrize(
    ("body", "field"), [({"port": 0}, "port"), ({"port": 65536}, "port"), ({"scheme": "https"}, "scheme")]
)
async def test_what_cannot_be_reached_is_refused(scene: Scene, body: dict[str, Any], field: str) -> None:
    answer = await scene.client.post(f"{scene.path}/?action=proxy", body)
    assert (answer.status, answer.body["fieldName"]) == (422, field)


async def test_other_requests_are_left_to_the_api(scene: Scene) -> None:
    head, _ = await asked(scene, "/v1/container-proxys", "Connection: close")
    assert head.startswith("HTTP/1.1 404 ")
    head, _ = await asked(scene, "/v1/hosts", "Connection: close")
    assert head.startswith("HTTP/1.1 200 ")


PAGE = b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\n\r\n<title>theirs</title>"


@pytest.mark.parametrize(
    ("answer", "status", "body"),
    [
        (b"HTTP/1.1 101 x\r\n\r\n", "502", None),
        (b"HTTP/1.1 204 x\r\n\r\n", "204", ""),
        (b"HTTP/1.1 200 x\r\nContent-Length: 2\r\n\r\nhi", "200", "hi"),
        (b"HTTP/1.1 200 x\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n", "200", "2\r\nhi\r\n0\r\n\r\n"),
        (b"HTTP/1.1 200 x\r\nTransfer-Encoding: chunked\r\n\r\n", "200", ""),
    ],
)
async def test_connection_ends_with_the_first_answer(
    scene: Scene, answer: bytes, status: str, body: str | None
) -> None:
    access = await scene.access("proxy")
    scene.engine = Scripted(answer + PAGE)
    head, got = await asked(scene, f"/v1/container-proxy/?token={access['token']}")
    assert head.split()[1] == status
    assert "theirs" not in got
    assert body in (None, got)


async def test_open_connection_ends_when_its_holder_loses_access(scene, autojump_clock):
    access = await scene.access("proxy")
    accepted = "Upgrade: websocket\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
    scene.engine = Scripted(f"HTTP/1.1 101 x\r\n{accepted}\r\n\r\n".encode())
    key = ("Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==", "Sec-WebSocket-Version: 13")
    upgrade = ("Connection: Upgrade", "Upgrade: websocket", *key)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(asked, scene, f"/v1/container-proxy/?token={access['token']}", *upgrade)
        await trio.sleep(PATIENCE / 2)
        assert (len(nursery.child_tasks), b"websocket" in scene.engine.heard) == (1, True)
        scene.replica.restore(
            replace(scene.replica.state, cluster=replace(scene.replica.state.cluster, open_access=False))
        )
