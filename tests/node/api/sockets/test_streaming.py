"""Logs, commands and stats through the API: who gets a ticket, and the messages on its websocket."""

import base64
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import msgspec
import pytest
import trio
from trio.testing import memory_stream_pair
from wsproto.events import CloseConnection, TextMessage

from node.api.sockets.streaming import stream_routes
from node.auth import tickets
from node.commands import ChangeMember, CreateService, RemoveHost, SetContainerDesired
from node.engine.memory import MemoryEngine
from node.http.server.messages import HttpLimits
from node.http.server.server import ConnectionPool
from node.peers.streams import Streams
from node.ports import ERR, ContainerSpec
from tests.fakes import states
from tests.fakes.replica import ME, FakeReplica
from tests.node.api.client import KEYS, Client, make_service, make_stack
from tests.node.api.definitions.test_accounts import ENABLE, logged_in, member
from tests.node.api.resources.test_methods import add_container, report
from tests.node.http.server.test_websocket import HEADERS, Peer
from tests.tiers import variants

pytestmark = pytest.mark.tier(2)

PATIENCE = 10.0


class NoLink:
    """All containers run here."""

    async def open_unpooled(self, node: object) -> Any:
        raise AssertionError("all containers run here")


def admit_here(replica: FakeReplica) -> int:
    return replica.apply(msgspec.structs.replace(states.admit(1), node=ME)).id


class Scene:
    """A node with one running container, its engine and its API."""

    def __init__(self) -> None:
        self.replica = FakeReplica(open_access=True)
        self.engine = MemoryEngine(self.replica.now_ms)
        self.streams = Streams(ME, self.replica, self.engine, NoLink())
        routes = stream_routes(self.streams, self.replica)
        self.client = Client(self.replica, sockets=routes)

    async def run(self) -> Scene:
        host = admit_here(self.replica)
        stack = await make_stack(self.client)
        self.service = (await make_service(self.client, stack, startOnCreate=True))["id"]
        number = add_container(self.replica, int(self.service[2:]), host)
        self.external_id = await self.engine.create(ContainerSpec(name="r-web", launch=states.launch()))
        await self.engine.start(self.external_id)
        report(self.replica, number, status="running", external_id=self.external_id, started=1, starts=1)
        self.path = f"/v1/containers/1i{number}"
        self.number = number
        return self

    async def access(self, action: str, body: Any = None) -> dict[str, Any]:
        answer = await self.client.post(f"{self.path}/?action={action}", body)
        assert answer.status == 200, answer.body
        return dict(answer.body)

    @asynccontextmanager
    async def connected(self, access: dict[str, Any], more: str = "") -> AsyncIterator[Peer]:
        ours, theirs = memory_stream_pair()
        path = access["url"].removeprefix("ws://h1:8080")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(
                ConnectionPool(self.client.api.handle, HttpLimits(), self.client.api.upgrade).run, theirs
            )
            peer = Peer(ours)
            head = await peer.ask(f"GET {path}?token={access['token']}{more} HTTP/1.1\r\n{HEADERS}\r\n")
            assert head.startswith("HTTP/1.1 101"), head
            yield peer
            nursery.cancel_scope.cancel()


@pytest.fixture
async def scene() -> Scene:
    return await Scene().run()


async def text_of(peer: Peer) -> str:
    with trio.fail_after(PATIENCE):
        event = await peer.receive()
    assert isinstance(event, TextMessage), event
    return event.data


async def test_ticket_names_what_it_opens_as_clients_expect(scene: Scene) -> None:
    access = await scene.access("logs", {"follow": False, "lines": 5})
    assert (access["type"], access["url"]) == ("hostAccess", "ws://h1:8080/v1/logs/")
    claims = tickets.read(KEYS, access["token"], scene.replica.now)
    assert claims is not None
    assert claims["logs"] == {"Container": scene.external_id, "Lines": 5, "Follow": False, "Since": None}
    assert claims["hostUuid"]


async def test_client_over_tls_is_sent_to_a_socket_over_tls(scene: Scene) -> None:
    headers = {"X-Forwarded-Proto": "https"}
    answer = await scene.client.ask("POST", f"{scene.path}/?action=logs", {"follow": False}, headers)
    assert answer.body["url"] == "wss://h1:8080/v1/logs/"


async def test_logs_have_a_frame_a_line_with_where_it_came_from(scene: Scene) -> None:
    scene.engine.say(scene.external_id, b"one")
    scene.engine.say(scene.external_id, b"two \xff", kind=ERR)
    async with scene.connected(await scene.access("logs")) as peer:
        assert await text_of(peer) == "01 2016-04-12T06:00:00.000000000Z one"
        assert await text_of(peer) == "02 2016-04-12T06:00:00.000000001Z two \ufffd"
        scene.engine.say(scene.external_id, b"later")
        assert (await text_of(peer)).endswith(" later")


async def test_logs_that_are_not_followed_end(scene: Scene) -> None:
    scene.engine.say(scene.external_id, b"one")
    async with scene.connected(await scene.access("logs", {"follow": False})) as peer:
        assert await peer.is_closed_with() == 1000


async def test_command_speaks_base64_both_ways(scene: Scene) -> None:
    async with scene.connected(await scene.access("execute", {"command": ["cat"]})) as peer:
        await peer.send(TextMessage(base64.b64encode(b"hello").decode()))
        assert base64.b64decode(await text_of(peer)) == b"hello"


async def test_command_under_control_tells_outputs_apart_and_how_it_ended(scene: Scene) -> None:
    access = await scene.access("execute", {"command": ["cat"], "tty": False})
    async with scene.connected(access, "&control=true") as peer:
        await peer.send(TextMessage(":resize 132 43"))
        await peer.send(TextMessage(base64.b64encode(b"hello").decode()))
        assert await text_of(peer) == f"01 {base64.b64encode(b'hello').decode()}"
        await peer.send(TextMessage(":eof"))
        assert await text_of(peer) == ":exit 0"
        assert await peer.is_closed_with() == 1000


async def test_input_that_is_no_base64_ends_the_command(scene: Scene) -> None:
    async with scene.connected(await scene.access("execute", {"command": ["cat"]})) as peer:
        await peer.send(TextMessage("!!"))
        assert await peer.is_closed_with() == 1007
    with trio.fail_after(PATIENCE):
        while scene.streams.count:
            await trio.sleep(0.01)


async def test_client_that_goes_away_ends_the_stream(scene: Scene) -> None:
    async with scene.connected(await scene.access("logs")) as peer:
        scene.engine.say(scene.external_id, b"one")
        await text_of(peer)
        assert scene.streams.count == 1
        await peer.send(CloseConnection(1000))
        with trio.fail_after(PATIENCE):
            while scene.streams.count:
                await trio.sleep(0.01)


@pytest.mark.parametrize("link", ["stats", "containerStats"])
async def test_figures_are_rows_of_one_frame_a_second(scene: Scene, link: str) -> None:
    resource = (await scene.client.get(scene.path)).body
    access = (await scene.client.get(resource["links"][link])).body
    assert access["type"] == "statsAccess"
    async with scene.connected(access) as peer:
        [row] = msgspec.json.decode(await text_of(peer))
    assert (row["id"], row["resourceType"]) == (f"1i{scene.number}", "container")
    assert row["memory"]["usage"] > 0


async def test_figures_of_a_service_are_those_of_the_containers_that_it_has_by_then(scene: Scene) -> None:
    resource = (await scene.client.get(f"/v1/services/{scene.service}")).body
    access = (await scene.client.get(resource["links"]["containerStats"])).body
    assert access["url"] == "ws://h1:8080/v1/containerstats/service"
    async with scene.connected(access) as peer:
        assert [row["id"] for row in msgspec.json.decode(await text_of(peer))] == [f"1i{scene.number}"]
        await scene.client.put(f"/v1/services/{scene.service}", {"scale": 2})
        later = add_container(scene.replica, int(scene.service[2:]), 1, number=2)
        external_id = await scene.engine.create(ContainerSpec(name="r-web-2", launch=states.launch()))
        await scene.engine.start(external_id)
        report(scene.replica, later, status="running", external_id=external_id, started=1, starts=1)
        seen: set[str] = set()
        while f"1i{later}" not in seen:
            seen |= {row["id"] for row in msgspec.json.decode(await text_of(peer))}


async def test_figures_of_a_project_are_those_of_its_hosts(scene: Scene) -> None:
    resource = (await scene.client.get("/v1/projects/1a5")).body
    access = (await scene.client.get(resource["links"]["hostStats"])).body
    assert access["url"] == "ws://h1:8080/v1/hoststats/project"
    async with scene.connected(access) as peer:
        [row] = msgspec.json.decode(await text_of(peer))
    assert (row["id"], row["resourceType"]) == ("1h1", "host")
    assert row["memLimit"] == row["memory"]["limit"] > 0


async def test_figures_end_with_what_they_are_of(scene: Scene) -> None:
    resource = (await scene.client.get(scene.path)).body
    access = (await scene.client.get(resource["links"]["stats"])).body
    async with scene.connected(access) as peer:
        await text_of(peer)
        scene.replica.apply(RemoveHost(id=1))
        with trio.fail_after(PATIENCE):
            while not isinstance(event := await peer.receive(), CloseConnection):
                pass
        assert (event.code, event.reason) == (1008, "the container is gone")


async def test_figures_of_a_host_are_its_own(scene: Scene) -> None:
    [host] = (await scene.client.get("/v1/hosts")).data
    access = (await scene.client.get(host["links"]["hostStats"])).body
    assert access["url"] == "ws://h1:8080/v1/hoststats/"
    async with scene.connected(access) as peer:
        [row] = msgspec.json.decode(await text_of(peer))
    assert (row["id"], row["resourceType"]) == (host["id"], "host")


async def test_actions_are_offered_in_the_states_they_work_in(scene: Scene) -> None:
    assert {"logs", "execute"} <= (await scene.client.get(scene.path)).body["actions"].keys()
    report(scene.replica, scene.number, status="exited", external_id=scene.external_id, exit_code=0)
    scene.replica.apply(SetContainerDesired(id=scene.number, desired="stopped", why="test"))
    actions = (await scene.client.get(scene.path)).body["actions"].keys()
    assert "logs" in actions
    assert "execute" not in actions
    assert (await scene.client.post(f"{scene.path}/?action=execute", {"command": ["ls"]})).status == 409


OWNER = {"role": "owner", "externalId": "1a1", "externalIdType": "rancher_id"}
LOSSES = {
    "logout": ("DELETE", "/v1/token", None),
    "membership": ("POST", "/v1/projects/1a5/?action=setmembers", {"members": [OWNER]}),
}


@pytest.mark.parametrize("loss", variants(["logout"], ["membership"]))
@pytest.mark.parametrize("door", ["logs", "stack's logs", "project's logs", "execute", "stats", "project's stats"])
async def test_open_websocket_ends_with_the_rights_of_who_opened_it(scene: Scene, door: str, loss: str) -> None:
    await scene.client.make("/v1/localauthconfig", ENABLE)
    root = await logged_in(scene.replica, "root", "secret of root")
    alice = await member(scene.replica, root, "alice", "member")
    inside = "/v1/projects/1a5"
    container, cat = f"{inside}/containers/1i{scene.number}", {"command": ["cat"]}
    access = await {
        "logs": lambda: alice.post(f"{container}/?action=logs"),
        "stack's logs": lambda: alice.post(f"{inside}/environments/1e1/?action=logs"),
        "project's logs": lambda: alice.post(f"{inside}/?action=logs", {"instanceIds": [f"1i{scene.number}"]}),
        "execute": lambda: alice.post(f"{container}/?action=execute", cat),
        "stats": lambda: alice.get(f"{container}/stats"),
        "project's stats": lambda: alice.get(f"{inside}/stats"),
    }[door]()
    scene.engine.say(scene.external_id, b"one")
    async with scene.connected(access.body) as peer:
        if door == "execute":
            await peer.send(TextMessage(base64.b64encode(b"hello").decode()))
        await text_of(peer)
        method, path, body = LOSSES[loss]
        assert (await (alice if loss == "logout" else root).ask(method, path, body)).status in (200, 202)
        with trio.fail_after(PATIENCE):
            while not isinstance(event := await peer.receive(), CloseConnection):
                pass
        assert event.code == 1008


@pytest.mark.parametrize("last", ["role", "privileges"])
async def test_open_shell_ends_when_its_container_becomes_read_only(scene: Scene, last: str) -> None:
    scene.replica.apply(states.ALLOW_HOST_PRIVILEGES)
    await scene.client.make("/v1/localauthconfig", ENABLE)
    root = await logged_in(scene.replica, "root", "secret of root")
    alice = await member(scene.replica, root, "alice", "restricted" if last == "privileges" else "member")
    privileged = CreateService(uuid="agent", stack_id=1, name="agent", launch=states.launch(privileged=True))
    if last == "role":
        scene.replica.apply(privileged)
    access = await alice.post(f"/v1/projects/1a5/containers/1i{scene.number}/?action=execute", {"command": ["cat"]})
    async with scene.connected(access.body) as peer:
        await peer.send(TextMessage(base64.b64encode(b"hello").decode()))
        await text_of(peer)
        her = f"1a{max(scene.replica.state.accounts)}"
        demotion = ChangeMember(environment_id=5, uuid="her", external_id=her, role="restricted")
        scene.replica.apply(demotion if last == "role" else privileged)
        with trio.fail_after(PATIENCE):
            assert isinstance(event := await peer.receive(), CloseConnection)
        assert event.code == 1008


async def test_ticket_runs_nothing_after_the_logout(scene: Scene) -> None:
    await scene.client.make("/v1/localauthconfig", ENABLE)
    root = await logged_in(scene.replica, "root", "secret of root")
    path = f"/v1/projects/1a5/containers/1i{scene.number}/?action=execute"
    access = (await root.post(path, {"command": ["echo", "done"]})).body
    assert (await root.ask("DELETE", "/v1/token")).status == 200
    async with scene.connected(access) as peer:
        with trio.fail_after(PATIENCE):
            event = await peer.receive()
    assert isinstance(event, CloseConnection)
    assert "ended" in (event.reason or "")


async def test_command_without_words_is_refused(scene: Scene) -> None:
    answer = await scene.client.post(f"{scene.path}/?action=execute", {"command": []})
    assert (answer.status, answer.body["fieldName"]) == (422, "command")


@pytest.mark.parametrize("of", ["container", "service", "environment"])
async def test_logs_in_json_have_the_same_frames_for_all(scene: Scene, of: str) -> None:
    scene.engine.say(scene.external_id, b"one")
    scene.engine.say(scene.external_id, b"two \xff\x1b[0m", kind=ERR)
    path = {"container": scene.path, "service": f"/v1/services/{scene.service}", "environment": "/v1/environments/1e1"}
    answer = await scene.client.post(f"{path[of]}/?action=logs", {"timestamps": False})
    async with scene.connected(answer.body, "&format=json" if of == "container" else "") as peer:
        frames: list[Any] = []
        while len(frames) < 2:
            frames += msgspec.json.decode(await text_of(peer))
        common = {"id": f"1i{scene.number}", "name": "nginx-app-stack_web_1"}
        assert frames == [
            {**common, "stream": "stdout", "line": "one"},
            {**common, "stream": "stderr", "line": "two \ufffd\x1b[0m"},
        ]
        scene.engine.say(scene.external_id, b"later")
        [later] = msgspec.json.decode(await text_of(peer))
        assert later["line"] == "later"
        await peer.send(CloseConnection(1000))
        with trio.fail_after(PATIENCE):
            while scene.streams.count:
                await trio.sleep(0.01)
