"""Attacks on the API port: large bodies, idle connections, ambiguous headers, and timing of guesses."""

import base64
from typing import Any

import pytest
import trio
from trio.testing import MockClock, memory_stream_pair

from node.api.calls.call import Call
from node.api.resources.listing import Params
from node.api.sockets.socket_routes import SocketRoute
from node.auth import tickets
from node.auth.keys import secret_matches
from node.auth.sessions import SESSION_MS, issue_session
from node.http.server.messages import HttpLimits, Request, Response
from node.http.server.server import ConnectionPool
from node.http.server.websocket import Socket
from node.state.tables.members import find_account
from protocol.seal import Keyring
from tests.fakes.replica import FakeReplica
from tests.fakes.signing import FixedKeys, derive_keys
from tests.node.api.client import KEYS, Client
from tests.node.api.world import SIGNING, World
from tests.node.http.server.test_server import SMALL, ask, connected, echo

TEN_MB = 10 * 1024 * 1024
PIECE = 64 * 1024


async def send_until_cut(stream: trio.abc.Stream, size: int) -> int:
    """Send as much of a body as the server accepts; return how much that was."""
    sent = 0
    with trio.move_on_after(5.0):
        while sent < size:
            try:
                await stream.send_all(b"x" * PIECE)
            except trio.BrokenResourceError:
                break
            sent += PIECE
    return sent


async def test_server_never_holds_a_body_of_ten_megabytes(autojump_clock: MockClock) -> None:
    ours, theirs = memory_stream_pair()
    pool = ConnectionPool(echo, HttpLimits())
    held = 0
    async with trio.open_nursery() as nursery:
        nursery.start_soon(pool.run, theirs)
        answer = await ask(ours, f"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: {TEN_MB}\r\n\r\n")
        assert answer.startswith("HTTP/1.1 413")
        await send_until_cut(ours, TEN_MB)
        held = pool.buffered
        nursery.cancel_scope.cancel()
    assert held == 0


async def test_server_stays_open_to_others_beside_thousands_of_idle_connections(autojump_clock: MockClock) -> None:
    pool = ConnectionPool(echo, HttpLimits(connections=500))
    async with trio.open_nursery() as nursery:
        idle = []
        for _ in range(3000):
            ours, theirs = memory_stream_pair()
            nursery.start_soon(pool.run, theirs)
            idle.append(ours)
        await trio.testing.wait_all_tasks_blocked()
        ours, theirs = memory_stream_pair()
        nursery.start_soon(pool.run, theirs)
        assert (await ask(ours, "GET /alive HTTP/1.1\r\nHost: h\r\n\r\n")).startswith("HTTP/1.1 200")
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    "head",
    [
        "GET / HTTP/1.1\r\nHost: h\r\nX: a\rb\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: h\r\n folded: x\r\n\x00\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: h\r\nBad Name: x\r\n\r\n",
        "GET /a b HTTP/1.1\r\nHost: h\r\n\r\n",
        "GET /\x01 HTTP/1.1\r\nHost: h\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n",
        "GET / HTTP/1.1\r\n\r\n",
        "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n",
        "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: -1\r\n\r\n",
        "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: gzip, chunked\r\n\r\n",
    ],
)
async def test_header_tricks_are_no_request(head: str, autojump_clock: MockClock) -> None:
    async with connected(SMALL) as stream:
        answer = await ask(stream, head)
    assert answer.split(" ")[1] in ("400", "501"), answer


async def test_unknown_and_wrong_keys_cost_the_same_work(monkeypatch: pytest.MonkeyPatch) -> None:
    """Counts the work instead of measuring time, which would depend on the machine's load."""
    replica = FakeReplica()
    key = await Client(replica, is_local=True).make("/v1/apikeys", {})
    hashed: list[int] = []

    def counted(stored: bytes, secret: str) -> bool:
        hashed.append(len(stored))
        return secret_matches(stored, secret)

    monkeypatch.setattr("node.auth.access.secret_matches", counted)
    costs: list[Any] = []
    for access in (key["publicValue"], "F" * 20):
        hashed.clear()
        pair = base64.b64encode(f"{access}:{'x' * 40}".encode()).decode()
        response = await Client(replica).raw("GET", "/v1/services", headers={"Authorization": f"Basic {pair}"})
        assert response.status == 401
        costs.append((list(hashed), len(response.body)))
    assert costs[0] == costs[1]


def altered(token: str) -> str:
    """The same token with one letter of its claims changed."""
    head, claims, signature = token.split(".")
    return ".".join((head, claims[:20] + ("A" if claims[20] != "A" else "B") + claims[21:], signature))


def unsigned(token: str) -> str:
    none = base64.urlsafe_b64encode(b'{"alg":"none","typ":"JWT"}').rstrip(b"=").decode()
    return f"{none}.{token.split('.')[1]}."


@pytest.mark.parametrize("way", ["bearer", "cookie", "query", "basic"])
async def test_session_counts_only_as_it_was_issued_by_this_cluster_and_in_its_time(way: str, world: World) -> None:
    replica, admin = world.replica, find_account(world.replica.state, 1)
    assert admin is not None

    def issue(cluster_id: str = replica.state.cluster.id, key: bytes = SIGNING) -> str:
        return issue_session((key,), admin, cluster_id=cluster_id, session_id="5" * 32, now_ms=replica.now)[0]

    async def status(token: str) -> int:
        basic = base64.b64encode(f"X-API-BEARER=1a5:{token}".encode()).decode()
        headers = {
            "bearer": {"Authorization": f"Bearer {token}"},
            "cookie": {"Cookie": f"token={token}"},
            "query": {},
            "basic": {"Authorization": f"Basic {basic}"},
        }
        target = f"/v1/services?token={token}" if way == "query" else "/v1/services"
        return (await Client(replica).raw("GET", target, headers=headers[way])).status

    ticket = tickets.issue(FixedKeys((SIGNING,)), {"logs": {}}, replica.now)
    good = issue()
    assert await status(good) == 200
    for bad in (altered(good), unsigned(good), good[:-4], issue("d" * 32), issue(key=b"x" * 32), ticket):
        assert await status(bad) == 401
    replica.now += SESSION_MS
    assert await status(good) == 401
    replica.now -= SESSION_MS


async def test_websocket_opens_to_a_ticket_only_as_it_was_issued_by_this_cluster(world: World) -> None:
    async def serve(call: Call, socket: Socket, params: Params) -> None:
        raise AssertionError("nobody talks here")

    client = Client(world.replica, sockets={"logs": SocketRoute(serve, claim="logs")})
    good = tickets.issue(KEYS, {"logs": {}}, world.replica.now)
    theirs = tickets.issue(derive_keys(Keyring(bytes(32))), {"logs": {}}, world.replica.now)
    opened = []
    for token in (good, altered(good), unsigned(good), theirs, str(world.callers[0].client.token), ""):
        answer = await client.api.upgrade(Request("GET", "/v1/logs/", f"token={token}", (("host", "h1"),)))
        opened.append(answer.status if isinstance(answer, Response) else 101)
    assert opened == [101, 401, 401, 401, 401, 401]
