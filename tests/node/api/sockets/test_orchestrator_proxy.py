"""The proxy to Kubernetes and Swarm, against an orchestrator whose bytes each test writes."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import msgspec
import pytest
import trio
from trio.testing import MockClock, memory_stream_pair, wait_all_tasks_blocked

from node.api.calls.browser import split_session
from node.api.routes import make_routes
from node.api.serving import orchestrator_relay
from node.api.sockets.orchestrator_proxy import MAX_PER_CALLER, ROLE_CHECK_INTERVAL
from node.auth.container_keys import container_secret
from node.commands import ReportOrchestrator
from node.compose.syntax import parse_plain_yaml
from node.engine.memory import MemoryEngine
from node.http.server.messages import HttpLimits
from node.http.server.server import ConnectionPool
from node.model import OrchestratorStatus
from node.peers.rpc import LinkDownError
from node.peers.streams import Streams
from node.ports import OrchestratorError
from node.state.rules.privileges import AGENT_LABEL, AGENT_ROLE_LABEL
from protocol.ids import NodeId
from tests.fakes import states
from tests.fakes.replica import ME, FakeReplica
from tests.fakes.states import ALLOW_HOST_PRIVILEGES
from tests.node.api.client import Client, context_of, make_service
from tests.node.api.definitions.test_accounts import enabled, logged_in, member, person
from tests.node.api.resources.test_methods import add_container

SERVES = OrchestratorStatus(phase="ready", serves_api=True)
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
SECOND = b"DELETE /secrets/a HTTP/1.1\r\nHost: h\r\nX-Remote-Group: system:masters\r\n\r\n"
BROWSER = "User-Agent: Mozilla/5.0"


@dataclass
class Wire:
    """One end of a connection; also the Connection that a keeper gives."""

    stream: Any

    async def send(self, data: bytes) -> None:
        await self.stream.send_all(data)

    async def end_input(self) -> None:
        await self.stream.send_eof()

    async def receive(self) -> bytes:
        return bytes(await self.stream.receive_some())

    async def heard(self) -> bytes:
        """Return all that arrives without anybody's further doing, and `<end>` for the end of the connection."""
        data = b""
        with trio.move_on_after(ROLE_CHECK_INTERVAL / 1000):
            while more := await self.receive():
                data += more
            data += b"<end>"
        return data


async def without_thread(work: Any, **options: Any) -> Any:
    """Virtual time would jump while a thread works."""
    return work()


class Scene:
    """A node whose host serves the orchestrator's API; other hosts are silent, or refuse."""

    def __init__(self, replica: FakeReplica, admin: Client, nursery: trio.Nursery, name: str) -> None:
        self.replica, self.admin, self.nursery, self.name = replica, admin, nursery, name
        self.upstreams: list[Wire] = []
        self.audited: list[Any] = []
        self.problem = ""
        streams = Streams(ME, replica, MemoryEngine(replica.now_ms), self, connect_orchestrator=self.connect)
        context = context_of(replica, audit=self.audited.append, offload=without_thread)
        relay = orchestrator_relay(context, admin.api, streams)
        routes = make_routes(admin.api, orchestrators=relay)
        self.pool = ConnectionPool(routes.handle, HttpLimits(), relays=routes.relay)

    async def open_unpooled(self, node: NodeId) -> Any:
        if node == states.node_id(2):
            await trio.sleep_forever()
        raise LinkDownError("it cannot be reached")

    @asynccontextmanager
    async def connect(self, name: str) -> AsyncIterator[Wire]:
        assert name == self.name
        if self.problem:
            raise OrchestratorError(self.problem)
        ours, theirs = memory_stream_pair()
        self.upstreams.append(Wire(theirs))
        try:
            yield Wire(ours)
        finally:
            await trio.aclose_forcefully(ours)

    def add_host(self, number: int, node: NodeId, status: OrchestratorStatus = SERVES) -> None:
        self.replica.apply(msgspec.structs.replace(states.admit(number), node=node))
        self.replica.apply(ReportOrchestrator(node=node, status=status))

    async def ask(self, line: str, *headers: str, by: Client | str | None = None, body: bytes = b"") -> Wire:
        method, path = line.split()
        token = by if isinstance(by, str) else (by or self.admin).token
        lines = ["Host: h1:8080", *([f"Authorization: Bearer {token}"] if token else []), *headers]
        head = "\r\n".join([f"{method} /r/projects/1a5/{self.name}{path} HTTP/1.1", *lines, "", ""])
        ours, theirs = memory_stream_pair()
        self.nursery.start_soon(self.pool.run, theirs)
        await ours.send_all(head.encode() + body)
        await wait_all_tasks_blocked()
        return Wire(ours)

    async def answer(self, client: Wire, data: bytes = OK) -> bytes:
        await self.upstreams[-1].send(data)
        return await client.heard()

    async def refusal(self, client: Wire) -> tuple[int, Any]:
        head, _, body = (await client.heard()).removesuffix(b"<end>").partition(b"\r\n\r\n")
        return int(head.split()[1]), msgspec.json.decode(body)


async def chosen(nursery: trio.Nursery, name: str) -> Scene:
    replica, admin = await enabled()
    replica.apply(ALLOW_HOST_PRIVILEGES)
    assert (await admin.put("/v1/projects/1a5", {"orchestration": name})).status == 200
    return Scene(replica, admin, nursery, name)


@pytest.fixture
async def kube(nursery: trio.Nursery) -> Scene:
    scene = await chosen(nursery, "kubernetes")
    scene.add_host(1, ME)
    return scene


@pytest.fixture
async def swarm(nursery: trio.Nursery) -> Scene:
    scene = await chosen(nursery, "swarm")
    scene.add_host(1, ME)
    return scene


async def new_key(scene: Scene) -> tuple[str, str]:
    made = await scene.admin.make("/v1/projects/1a5/apikeys", {"name": "ci"})
    return made["id"], f"{made['publicValue']}:{made['secretValue']}"


async def test_kubernetes_hears_who_asks_from_us_only_and_none_of_our_credentials(
    kube: Scene, autojump_clock: MockClock
) -> None:
    ann = await member(kube.replica, kube.admin, "ann", "readonly")
    forged = ("X-Remote-Group: system:masters", "X-Remote-Extra-a: b", "Cookie: a=b", "Connection: x-remote-user")
    client = await kube.ask("GET /api/v1/pods?limit=5", *forged, "Accept: application/json", by=ann)
    assert (await kube.upstreams[0].heard()).decode().split("\r\n") == [
        *("GET /api/v1/pods?limit=5 HTTP/1.1", "host: h1:8080", "accept: application/json"),
        *("x-forwarded-for: ", "x-forwarded-proto: http", "connection: close"),
        *("x-remote-user: corral:ann", "x-remote-group: corral:readonly", "", ""),
    ]
    assert (await kube.answer(client)).endswith(b"Connection: close\r\n\r\nok<end>")
    assert not kube.audited


@pytest.mark.parametrize("token", ["", "A:B"])
async def test_stranger_gets_a_status_and_its_body_is_no_request(
    kube: Scene, autojump_clock: MockClock, token: str
) -> None:
    client = await kube.ask("POST /api", f"Content-Length: {len(SECOND)}", by=token, body=SECOND)
    status, body = await kube.refusal(client)
    assert (status, body["kind"], body["reason"], body["code"]) == (401, "Status", "Unauthorized", 401)
    assert not kube.upstreams


@pytest.mark.parametrize(
    ("headers", "body"),
    [
        ((), b""),
        (("Content-Length: 2",), b"ab"),
        (("Transfer-Encoding: chunked",), b"2;x\r\nab\r\n0\r\nX-Remote-Group: system:masters\r\n\r\n"),
        (("Connection: Upgrade", "Upgrade: SPDY/3.1"), b""),
        (("Connection: Upgrade", "Upgrade: h2c"), b""),
    ],
)
async def test_no_second_request_rides_on_the_first(
    kube: Scene, autojump_clock: MockClock, headers: tuple[str, ...], body: bytes
) -> None:
    client = await kube.ask("POST /api", *headers, body=body + SECOND)
    await kube.answer(client, b"HTTP/1.1 403 Forbidden\r\nContent-Length: 2\r\n\r\nn")
    await client.send(SECOND)
    assert await kube.answer(client, b"o" + OK) == b"o<end>"
    heard = await kube.upstreams[0].heard()
    assert (b"masters" in heard, b"h2c" in heard, len(kube.upstreams)) == (False, False, 1)


async def test_switch_of_protocols_that_nobody_asked_for_is_an_error(kube: Scene, autojump_clock: MockClock) -> None:
    client = await kube.ask("GET /api", body=SECOND)
    assert (await kube.answer(client, b"HTTP/1.1 101 OK\r\nUpgrade: tcp\r\n\r\n")).startswith(b"HTTP/1.1 503")


async def test_body_beyond_the_limit_of_the_api_is_streamed(swarm: Scene, autojump_clock: MockClock) -> None:
    size = 2 * HttpLimits().body_bytes
    client = await swarm.ask("PUT /containers/a/archive", f"Content-Length: {size}", "Expect: 100-continue")
    assert await client.heard() == b"HTTP/1.1 100 Continue\r\n\r\n"
    await swarm.upstreams[0].heard()
    for part in (b"a", b"b"):
        await client.send(part * (size // 2))
        assert await swarm.upstreams[0].heard() == part * (size // 2)


async def test_docker_answers_after_the_end_of_a_commands_input(swarm: Scene, autojump_clock: MockClock) -> None:
    client = await swarm.ask("POST /v1.41/exec/a/start", "Connection: Upgrade", "Upgrade: tcp", body=b"early")
    assert b"early" not in await swarm.upstreams[0].heard()
    assert (await swarm.answer(client, b"HTTP/1.1 101 UPGRADED\r\n\r\nhi")).endswith(b"Upgrade: tcp\r\n\r\nhi")
    await client.end_input()
    assert await swarm.upstreams[0].heard() == b"early<end>"
    assert await swarm.answer(client, b"bye") == b"bye"
    assert [(entry.event, entry.code) for entry in swarm.audited] == [("api.swarm.connect", 101)]


@pytest.mark.parametrize("loss", ["key", "role", "client"])
async def test_quiet_watch_lasts_until_something_is_lost(kube: Scene, autojump_clock: MockClock, loss: str) -> None:
    ann, (key_id, key) = await member(kube.replica, kube.admin, "ann", "member"), await new_key(kube)
    client = await kube.ask("GET /api/v1/pods?watch=1", by=key if loss == "key" else ann)
    await kube.answer(client, b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
    await trio.sleep(400)
    assert await kube.answer(client, b"1\r\na\r\n") == b"1\r\na\r\n"
    if loss == "key":
        await kube.admin.delete(f"/v1/apikeys/{key_id}")
    elif loss == "role":
        rows = (await kube.admin.get("/v1/projects/1a5/projectmembers")).data
        members = [{**row, "role": row["role"].replace("member", "readonly")} for row in rows]
        await kube.admin.post("/v1/projects/1a5/?action=setmembers", {"members": members})
    else:
        await client.end_input()
    await trio.sleep(ROLE_CHECK_INTERVAL)
    assert await client.heard() == b"<end>"
    assert (await kube.upstreams[0].heard()).endswith(b"<end>")


async def test_one_caller_holds_only_so_many_requests(kube: Scene, autojump_clock: MockClock) -> None:
    _, key = await new_key(kube)
    clients = [await kube.ask("GET /api", by=key) for _ in range(MAX_PER_CALLER + 1)]
    assert (await kube.refusal(clients[-1]))[0] == 429
    await kube.answer(clients[-2])
    for by in (key, kube.admin):
        assert (await kube.answer(await kube.ask("GET /api", by=by))).startswith(b"HTTP/1.1 200")


async def test_next_host_is_tried_and_the_error_names_each(nursery: trio.Nursery, autojump_clock: MockClock) -> None:
    scene = await chosen(nursery, "swarm")
    scene.add_host(4, states.node_id(4), OrchestratorStatus(phase="problem", message="port 2377 is taken"))
    status, body = await scene.refusal(await scene.ask("GET /_ping"))
    assert (status, body) == (
        503,
        {"message": "Swarm is not ready yet; host h4: port 2377 is taken; see `node swarm status`"},
    )
    for number, node in ((2, states.node_id(2)), (3, states.node_id(3)), (1, ME)):
        scene.add_host(number, node)
    client = await scene.ask("GET /_ping")
    await trio.sleep(5)
    assert (await scene.answer(client)).startswith(b"HTTP/1.1 200")
    scene.problem = "Docker is down"
    client = await scene.ask("GET /_ping")
    await trio.sleep(4.5)
    said = "host h2: no answer in 4 s; host h3: it cannot be reached; host h1: Docker is down"
    assert said in (await scene.refusal(client))[1]["message"]


@pytest.mark.parametrize("role", ["readonly", "restricted"])
async def test_readers_get_a_few_reads_of_docker(swarm: Scene, autojump_clock: MockClock, role: str) -> None:
    ann = await member(swarm.replica, swarm.admin, "ann", role)
    for line in ("HEAD /_ping", "GET /v1.41/services?filters=%7B%7D", "GET /tasks/a.1/logs", "GET /nodes/a"):
        assert (await swarm.answer(await swarm.ask(line, by=ann), OK.replace(b"ok", b"[]"))).startswith(b"HTTP/1.1 200")
    swarm.upstreams.clear()
    assert list((await swarm.refusal(await swarm.ask("GET /v1.41/info", "Connection: close", by=ann)))[1]) == ["Swarm"]
    paths = ["/swarm", "/v1.41/secrets", "/configs", "/events", "/containers/json", "//swarm", "/services/../swarm"]
    paths += ["/networks/%2e%2e", "/networks/..", "/services/a%2f..%2f..%2fswarm", "/v1.41/v1.41/services"]
    lines = [*(f"GET {path}" for path in paths), "DELETE /services/a", "POST /services/create"]
    for line in lines:
        assert (await swarm.refusal(await swarm.ask(line, by=ann)))[0] == 403, line
    assert (await swarm.refusal(await swarm.ask("GET /services", "Upgrade: tcp", by=ann)))[0] == 403
    assert (swarm.upstreams, len(swarm.audited)) == ([], len(lines) + 1)


async def test_other_orchestrator_and_other_environment_are_closed(swarm: Scene, autojump_clock: MockClock) -> None:
    other = await swarm.admin.make("/v1/projects", {"name": "other"})
    made = await swarm.admin.make(f"/v1/projects/{other['id']}/apikeys", {})
    assert (await swarm.refusal(await swarm.ask("GET /_ping", by=f"{made['publicValue']}:{made['secretValue']}")))[
        0
    ] == 403
    swarm.name = "kubernetes"
    assert "has chosen swarm" in (await swarm.refusal(await swarm.ask("GET /containers/json")))[1]["message"]


async def test_only_our_own_pages_act_with_the_session(kube: Scene, autojump_clock: MockClock) -> None:
    page = (BROWSER, f"Cookie: token={kube.admin.token}; CSRF=abc")
    for line, header in (
        ("DELETE /api/v1/pods/a", "X-API-CSRF: abd"),
        ("GET /api/v1/pods/a/exec", "Origin: http://evil.example"),
        ("GET /api/v1/pods/a/proxy", "Sec-Fetch-Site: cross-site"),
    ):
        assert (await kube.refusal(await kube.ask(line, *page, header, by="")))[0] == 403
    await kube.ask("DELETE /api/v1/pods/a", *page, "X-API-CSRF: abc", "Origin: http://h1:8080", by="")
    assert b"corral:owner" in await kube.upstreams[0].heard()


async def test_half_of_a_session_in_the_query_counts_and_reaches_no_pod(kube, autojump_clock):
    own, cookie = halves = split_session(kube.admin.token)
    page = (BROWSER, f"Cookie: token={cookie}")
    assert (await kube.refusal(await kube.ask("GET /api/v1/pods/a/exec?tty=true", *page, by="")))[0] == 401
    await kube.ask(f"GET /api/v1/pods/a/exec?tty=true&token={own}", *page, by="")
    heard = await kube.upstreams[0].heard()
    assert heard.startswith(b"GET /api/v1/pods/a/exec?tty=true HTTP/1.1")
    assert not any(each.encode() in heard for each in halves)
    await kube.ask("GET /api/v1/pods/a/proxy?token=of-the-pod", *page, f"X-API-Session: {own}", by="")
    assert b"?token=of-the-pod " in await kube.upstreams[1].heard()


async def test_answer_of_a_pod_is_inert_in_a_browser(kube: Scene, autojump_clock: MockClock) -> None:
    client = await kube.ask("GET /api/v1/pods/a/proxy/", BROWSER)
    said = "Content-Type: text/html\r\nSet-Cookie: a=b\r\nAccess-Control-Allow-Origin: *\r\nLocation: /v1/hosts"
    head = await kube.answer(client, f"HTTP/1.1 302 OK\r\n{said}\r\nContent-Length: 0\r\n\r\n".encode())
    assert head.decode().split("\r\n")[1:6] == [
        *("Content-Type: text/plain; charset=utf-8", "Location: /r/projects/1a5/kubernetes/v1/hosts"),
        *(
            "Content-Length: 0",
            "Content-Security-Policy: sandbox; default-src 'none'",
            "X-Content-Type-Options: nosniff",
        ),
    ]


async def test_changes_are_audited_also_if_the_client_does_not_wait(kube: Scene, autojump_clock: MockClock) -> None:
    await kube.answer(await kube.ask("POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews"))
    await kube.answer(await kube.ask("PATCH /api/v1/secrets/a?x=hush", "Content-Length: 4", body=b"hush"))
    await (await kube.ask("DELETE /api/v1/pods/a")).end_input()
    await wait_all_tasks_blocked()
    assert [(entry.event, entry.who, entry.code, entry.request) for entry in kube.audited] == [
        ("api.kubernetes.update", "root", 200, '{"method":"PATCH","path":"/api/v1/secrets/a"}'),
        ("api.kubernetes.delete", "root", 502, '{"method":"DELETE","path":"/api/v1/pods/a"}'),
    ]


@pytest.mark.parametrize("path", ["/v1.41/services", "/services/logs", "/tasks/a1"])
@pytest.mark.parametrize("role", ["member", "restricted", "readonly"])
async def test_readers_get_no_settings_of_containers(
    swarm: Scene, autojump_clock: MockClock, role: str, path: str
) -> None:
    container = {"Image": "nginx", "Env": ["A=canary"], "Args": ["canary"], "Healthcheck": {"Test": ["canary"]}}
    spec = {"Labels": {"com.docker.stack.namespace": "shop", "a": "canary"}, "Task": {"ContainerSpec": container}}
    body = msgspec.json.encode([{"Spec": spec, "PreviousSpec": spec}])
    client = await swarm.ask(f"GET {path}", by=await member(swarm.replica, swarm.admin, "ann", role))
    await swarm.upstreams[-1].send(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
    heard = await swarm.answer(client, b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body))
    assert (b"nginx" in heard, b"shop" in heard, b"canary" in heard) == (True, True, role == "member")


async def test_what_is_held_for_a_reader_is_bounded(
    swarm: Scene, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.api.sockets.orchestrator_rules.MAX_SPECS_BYTES", 3)
    client = await swarm.ask("GET /tasks", by=await member(swarm.replica, swarm.admin, "ann", "readonly"))
    assert b"too long" in await swarm.answer(client, b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n[1,2")


async def token_of(maker: Client, project: str) -> str:
    config = (await maker.post(f"/v1/projects/{project}/?action=clientconfig")).body["files"]["config"]
    return str(parse_plain_yaml(config.encode())["users"][0]["user"]["token"])


@pytest.mark.parametrize("role", ["member", "restricted", "readonly"])
async def test_key_of_a_kubeconfig_has_its_makers_role(kube: Scene, autojump_clock: MockClock, role: str) -> None:
    makers = [await member(kube.replica, kube.admin, "ann", role)]
    if role == "restricted":
        made = await makers[0].make("/v1/projects/1a5/apikeys", {})
        makers.append(Client(kube.replica, key=(made["publicValue"], made["secretValue"])))
    for maker in makers:
        token = await token_of(maker, "1a5")
        await kube.ask("GET /api", by=token)
        assert f"x-remote-group: corral:{role}\r\n".encode() in await kube.upstreams[-1].heard()
        assert maker.audited[-1].event == "api.environment.clientconfig"
        assert token.partition(":")[2] not in repr(maker.audited)
    await person(kube.replica, kube.admin, "bob")
    stranger = await logged_in(kube.replica, "bob", "pw of bob")
    assert (await stranger.post("/v1/projects/1a5/?action=clientconfig")).status in (403, 404)


async def test_key_of_a_kubeconfig_works_only_at_the_proxy_of_its_environment(
    kube: Scene, autojump_clock: MockClock
) -> None:
    other = await kube.admin.make("/v1/projects", {"name": "other", "orchestration": "kubernetes"})
    for maker in (kube.admin, await member(kube.replica, kube.admin, "ann", "readonly")):
        token = await token_of(maker, "1a5")
        holder = Client(kube.replica, key=(token.partition(":")[0], token.partition(":")[2]))
        for path in ("/v1/projects/1a5/?action=clientconfig", "/v1/apikeys", "/v1/projects/1a5/apikeys"):
            assert (await holder.post(path, {})).status == 403
        assert (await holder.get("/v1/projects/1a5/services")).status == 403
    status, body = await kube.refusal(await kube.ask("GET /api", by=await token_of(kube.admin, other["id"])))
    assert (status, f"only at /r/projects/{other['id']}/" in body["message"]) == (403, True)
    assert all(row.account_id is not None for row in kube.replica.state.api_keys.values() if row.name == "kubectl")


async def test_key_of_a_container_is_a_member_and_makes_no_key(kube: Scene, autojump_clock: MockClock) -> None:
    launch = {"labels": {AGENT_LABEL: "true", AGENT_ROLE_LABEL: "environment"}}
    stack = await kube.admin.make("/v1/projects/1a5/environments", {"name": "a"})
    service = await make_service(kube.admin, stack, startOnCreate=True, launchConfig=launch)
    number = add_container(kube.replica, int(service["id"][2:]), 1)
    row = kube.replica.state.containers[number]
    key = f"container-1i{number}", container_secret(b"l" * 32, row.uuid)
    await kube.ask("GET /api", by=":".join(key))
    assert b"x-remote-group: corral:member\r\n" in await kube.upstreams[0].heard()
    assert (await Client(kube.replica, key=key).post("/v1/projects/1a5/?action=clientconfig")).status == 403
