"""Many connections to one listener: which are closed at the limit, whose turn it is, and that errors stay local."""

import socket
import ssl
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

import pytest
import trio
from trio.testing import MockClock, lockstep_stream_pair, memory_stream_pair, wait_all_tasks_blocked

from node.http.server.listeners import open_tcp_listeners
from node.http.server.messages import HttpLimits, Request, Response, Tunnel
from node.http.server.places import network_of
from node.http.server.server import ConnectionPool, serve
from node.http.server.websocket import Socket, SocketServer
from node.runtime.checkpoints import with_checkpoints
from tests.fakes.steps import crowded_rounds
from tests.node.http.server import test_websocket
from tests.node.http.server.test_server import echo, open_from, say

GET = "GET / HTTP/1.1\r\nHost: h\r\n\r\n"
HALVES = {
    "nothing": "",
    "half a head": "GET / HTTP/1.1\r\nHost: h\r\n",
    "half a body": "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\nab",
    "half of a body in chunks": "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n3\r\na",
}


@asynccontextmanager
async def serving(limits: HttpLimits) -> AsyncIterator[int]:
    """Serve a port."""
    listeners = await open_tcp_listeners("127.0.0.1", 0)
    async with trio.open_nursery() as nursery:
        await nursery.start(partial(serve, echo, listeners, limits=limits))
        yield listeners[0].socket.getsockname()[1]
        nursery.cancel_scope.cancel()


@pytest.mark.tier(2)
@pytest.mark.parametrize("half", HALVES)
async def test_addresses_that_hold_half_a_request_open_keep_nobody_else_out(half: str) -> None:
    async with serving(HttpLimits(connections=16, connections_per_client=2)) as port, AsyncExitStack() as held:
        for number in range(16):
            stream = await held.enter_async_context(await open_from(f"127.0.{number % 8}.1", port))
            await stream.send_all(HALVES[half].encode())
        await trio.sleep(0.05)
        for number in range(20):
            async with await open_from(f"127.1.{number}.1", port) as other:
                assert "200 OK" in await say(other, GET)


@pytest.mark.tier(2)
async def test_neighbouring_addresses_cannot_have_most_places() -> None:
    limits = HttpLimits(connections=16, connections_per_client=2, connections_per_network=8)
    async with serving(limits) as port, AsyncExitStack() as held:
        kept = await held.enter_async_context(await open_from("127.2.0.1", port))
        assert "200 OK" in await say(kept, GET)
        for number in range(40):
            stream = await held.enter_async_context(await open_from(f"127.0.0.{number + 1}", port))
            await stream.send_all(b"GET /")
        await trio.sleep(0.05)
        assert "200 OK" in await say(kept, GET), "a client of another network has kept its connection"


def test_neighbours_are_known_by_their_network() -> None:
    assert (
        network_of("192.0.2.7") == network_of("192.0.2.8") == network_of("::ffff:192.0.2.9") != network_of("192.0.3.7")
    )
    assert network_of("2001:db8::1") == network_of("2001:db8:0:0:ffff::2") != network_of("2001:db8:0:1::1")
    assert network_of("fe80::1%eth0") == network_of("fe80::2")


async def test_head_that_trickles_has_its_time_from_the_first_byte(autojump_clock: MockClock) -> None:
    ours, theirs = memory_stream_pair()
    limits = HttpLimits()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(ConnectionPool(echo, limits).run, theirs)
        began, answer = trio.current_time(), ""
        for letter in GET + "x" * 100:
            await ours.send_all(letter.encode())
            with trio.move_on_after(limits.head_timeout / 10):
                answer = bytes(await ours.receive_some()).decode()
                break
    assert answer.startswith("HTTP/1.1 408")
    assert trio.current_time() - began == pytest.approx(limits.head_timeout)


@pytest.mark.tier(4)
async def test_bodies_in_chunks_of_one_byte_do_not_keep_others_from_the_loop() -> None:
    """Thirty such requests at once once blocked a node for half a minute."""
    pool, longest = ConnectionPool(echo, HttpLimits()), 0.0
    head = "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n"
    answers: list[str] = []

    async def flood() -> None:
        ours, theirs = memory_stream_pair()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(pool.run, theirs)
            await ours.send_all(head.encode() + b"1\r\na\r\n" * 100_000)
            answers.append(bytes(await ours.receive_some()).decode())
            await ours.aclose()

    async with trio.open_nursery() as nursery:
        for _ in range(30):
            nursery.start_soon(flood)
        while len(answers) < 30:
            began = time.process_time()
            await trio.lowlevel.checkpoint()
            longest = max(longest, time.process_time() - began)
    assert all(answer.startswith("HTTP/1.1 413") for answer in answers)
    assert longest < 0.5


@pytest.mark.parametrize("end", ["closed", "late"])
@pytest.mark.parametrize("sent", [*HALVES, "a request", "an upgrade"])
async def test_connections_that_end_together_crowd_one_round_only(sent: str, end: str, mock_clock: MockClock) -> None:
    """A thousand once took five rounds of a tenth of a second each, and their leader was replaced."""
    texts = HALVES | {"a request": GET, "an upgrade": f"GET / HTTP/1.1\r\n{test_websocket.HEADERS}\r\n"}
    pool = ConnectionPool(echo, HttpLimits(requests_at_a_time=2), test_websocket.upgrading(test_websocket.echo))
    pairs = [socket.socketpair() for _ in range(100)]
    async with trio.open_nursery() as nursery:
        for ours, theirs in pairs:
            ours.sendall(texts[sent].encode())
            nursery.start_soon(pool.run, trio.SocketStream(trio.socket.from_stdlib_socket(theirs)))
        await wait_all_tasks_blocked()
        with crowded_rounds(50) as crowded:
            if end == "late":
                mock_clock.jump(pool.limits.idle_timeout)
            else:
                for ours, _ in pairs:
                    ours.shutdown(socket.SHUT_RDWR)
            await wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    for ours, _ in pairs:
        ours.close()
    assert crowded() == 1


async def test_large_answers_are_refused_while_others_are_not_read_and_small_ones_are_given() -> None:
    async def answer(request: Request) -> Response:
        return Response(200, b"x" * int(request.path[1:]))

    pool = ConnectionPool(answer, HttpLimits(answered_bytes=100_000))
    async with trio.open_nursery() as nursery:

        async def asked(size: int) -> str:
            ours, theirs = lockstep_stream_pair()
            nursery.start_soon(pool.run, theirs)
            await ours.send_all(f"GET /{size} HTTP/1.1\r\nHost: h\r\n\r\n".encode())
            return bytes(await ours.receive_some(12)).decode()

        assert await asked(150_000) == "HTTP/1.1 200"
        assert await asked(150_000) == "HTTP/1.1 503"
        assert await asked(1000) == "HTTP/1.1 200"
        nursery.cancel_scope.cancel()
    assert pool.answering == 0


async def test_of_many_long_answers_one_goes_on_each_time_the_loop_comes_round() -> None:
    """Ninety parallel answers once delayed a leader's heartbeats by eight seconds."""
    pieces: list[int] = []

    async def answer(number: int) -> None:
        async for _ in with_checkpoints(range(10), 1):
            pieces.append(number)

    most = 0
    async with trio.open_nursery() as nursery:
        for number in range(90):
            nursery.start_soon(answer, number)
        await trio.lowlevel.checkpoint()  # Start all of them.
        while len(pieces) < 800:
            before = len(pieces)
            await trio.lowlevel.checkpoint()
            most = max(most, len(pieces) - before)
    assert len(pieces) == 900
    assert most <= 2


def raising(*_: object) -> Response:
    raise RuntimeError("planted")


async def raising_later(*_: object) -> Response:
    raise RuntimeError("planted")


async def failing_group(*_: object) -> None:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(raising_later)
        nursery.start_soon(trio.sleep_forever)


async def odd_header(request: Request) -> Response:
    return Response(200, b"", (("X", "a\r\nb"),))


async def upgrade_to_failure(request: Request) -> SocketServer:
    async def talk(socket: Socket) -> None:
        await failing_group()

    return talk


UPGRADE = (
    "GET / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
)
FAILING: dict[str, tuple[str, Callable[[], ConnectionPool]]] = {
    "handler": (GET, lambda: ConnectionPool(raising_later, HttpLimits())),
    "handler's header": (GET, lambda: ConnectionPool(odd_header, HttpLimits())),
    "gate": (GET, lambda: ConnectionPool(echo, HttpLimits(), gate=raising)),
    "tunneller": (GET, lambda: ConnectionPool(echo, HttpLimits(), tunneller=raising)),
    "tunnel": (GET, lambda: ConnectionPool(echo, HttpLimits(), tunneller=lambda request: Tunnel(failing_group))),
    "upgrader": (UPGRADE, lambda: ConnectionPool(echo, HttpLimits(), raising_later)),
    "websocket": (UPGRADE, lambda: ConnectionPool(echo, HttpLimits(), upgrade_to_failure)),
}


@pytest.mark.parametrize("place", FAILING)
async def test_failure_in_one_connection_is_logged_and_ends_nothing_else(
    place: str, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    text, make = FAILING[place]
    pool = make()
    ours, theirs = memory_stream_pair()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(pool.run, theirs)
        await ours.send_all(text.encode())
        answer = bytes(await ours.receive_some())
        await ours.aclose()
    assert place in ("tunnel", "websocket") or answer.startswith(b"HTTP/1.1 500"), answer
    assert "planted" in caplog.text or "line break" in caplog.text


@pytest.mark.parametrize("error", [OSError(5, "planted"), ExceptionGroup("planted", [ValueError("planted")])])
@pytest.mark.parametrize("way", ["receive", "send"])
async def test_connection_that_fails_in_an_unknown_way_ends_alone(
    way: str, error: Exception, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    async def fail() -> None:
        raise error

    ours, theirs = memory_stream_pair()
    await ours.send_all(GET.encode())
    if way == "receive":
        theirs.receive_stream.receive_some_hook = fail
    else:
        theirs.send_stream.send_all_hook = fail
    await ConnectionPool(echo, HttpLimits()).run(theirs)
    assert "planted" in caplog.text


@pytest.mark.tier(2)
async def test_tls_that_cannot_begin_ends_one_connection(caplog: pytest.LogCaptureFixture) -> None:
    async def no_certificate() -> ssl.SSLContext:
        raise FileNotFoundError("planted")

    listeners = await open_tcp_listeners("127.0.0.1", 0)
    port = listeners[0].socket.getsockname()[1]
    async with trio.open_nursery() as nursery:
        await nursery.start(partial(serve, echo, listeners, contexts=no_certificate))
        async with await open_from("127.0.0.1", port) as stream:
            await stream.send_all(b"\x16\x03\x01\x00\x05hello")
            assert await stream.receive_some() == b""
        async with await open_from("127.0.0.1", port) as other:
            assert "200 OK" in await say(other, GET)
        nursery.cancel_scope.cancel()
    assert "planted" in caplog.text
