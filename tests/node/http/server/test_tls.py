"""TLS and plain HTTP on one port: both work, and invalid TLS affects no other connection."""

import select
import socket as sockets
import ssl
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from itertools import pairwise
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from node.api.calls.plain_http import refuse_plain_http
from node.http.server.listeners import open_tcp_listeners
from node.http.server.messages import Gate, Handler, HttpLimits, Request, Response
from node.http.server.server import serve
from node.http.server.websocket import Socket, SocketServer
from node.membership.api_certificate import ActiveCertificate, new_context
from tests.node.peers.certificates import ca_pem, client_hello, show

pytestmark = pytest.mark.tier(2)

GET = b"GET / HTTP/1.1\r\nHost: h\r\n\r\n"
HELLO = b"\x16\x03\x01\x02\x00\x01"
"""The beginning of a TLS client's hello, which would have 512 bytes."""


async def tell_scheme(request: Request) -> Response:
    return Response(200, f"{request.scheme} {len(request.body)}".encode())


@pytest.fixture
def shown(tmp_path: Path) -> ActiveCertificate:
    shown = ActiveCertificate()
    show(shown, tmp_path, "h1", "127.0.0.1")
    return shown


class Port:
    """A served port, and clients of it."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.dialled: list[trio.SocketStream] = []

    async def dial(self) -> trio.SocketStream:
        self.dialled.append(await trio.open_tcp_stream("127.0.0.1", self.number))
        return self.dialled[-1]

    async def dial_tls(self, name: str = "h1", **more: ssl.TLSVersion) -> trio.SSLStream[trio.SocketStream]:
        context = ssl.create_default_context(cadata=ca_pem())
        for field, value in more.items():
            setattr(context, field, value)
        stream = trio.SSLStream(await self.dial(), context, server_hostname=name, https_compatible=True)
        await stream.do_handshake()
        return stream


@asynccontextmanager
async def served(
    shown: ActiveCertificate,
    limits: HttpLimits | None = None,
    *,
    handler: Handler = tell_scheme,
    gate: Gate | None = None,
    socket: SocketServer | None = None,
) -> AsyncIterator[Port]:
    async def upgrade(request: Request) -> Response | SocketServer:
        assert socket is not None
        return socket

    listeners = await open_tcp_listeners("127.0.0.1", 0)
    async with trio.open_nursery() as nursery:

        async def run(task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
            upgrader = upgrade if socket is not None else None
            await serve(
                handler,
                listeners,
                upgrader=upgrader,
                limits=limits,
                contexts=shown.current,
                gate=gate,
                task_status=task_status,
            )

        await nursery.start(run)
        port = Port(listeners[0].socket.getsockname()[1])
        try:
            yield port
        finally:
            nursery.cancel_scope.cancel()
            for stream in port.dialled:
                stream.socket.close()


async def ask(stream: trio.abc.Stream, request: bytes = GET) -> str:
    await stream.send_all(request)
    answer = bytes(await stream.receive_some(65536)).decode()
    return answer.partition("\r\n\r\n")[2]


async def test_port_speaks_what_the_client_has_begun(shown: ActiveCertificate) -> None:
    async with served(shown) as port:
        plain, secure = await port.dial(), await port.dial_tls()
        for _ in range(2):
            assert await ask(plain) == "http 0"
            assert await ask(secure) == "https 0"


async def test_large_bodies_arrive_whole_over_tls(shown: ActiveCertificate) -> None:
    async with served(shown) as port:
        size = 300_000
        head = f"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: {size}\r\n\r\n".encode()
        assert await ask(await port.dial_tls(), head + bytes(size)) == f"https {size}"


async def test_many_requests_at_once_over_tls_leave_others_their_turn(shown: ActiveCertificate) -> None:
    turns = 0
    seen: set[int] = set()

    async def note(request: Request) -> Response:
        seen.add(turns)
        return Response(200)

    async with served(shown, handler=note) as port, trio.open_nursery() as nursery:
        stream = await port.dial_tls()

        async def take_turns() -> None:
            nonlocal turns
            while True:
                turns += 1
                await trio.lowlevel.checkpoint()

        nursery.start_soon(take_turns)
        await stream.send_all(GET * 100)
        answers = b""
        while answers.count(b"HTTP/1.1 200") < 100:
            answers += await stream.receive_some()
        nursery.cancel_scope.cancel()
    assert len(seen) > 50


async def test_tls_1_2_is_the_least_that_is_spoken(shown: ActiveCertificate) -> None:
    async with served(shown) as port:
        old = await port.dial_tls(maximum_version=ssl.TLSVersion.TLSv1_2)
        assert await ask(old) == "https 0"
    context = new_context()
    assert context.minimum_version is ssl.TLSVersion.TLSv1_2
    assert context.options & ssl.OP_NO_RENEGOTIATION
    weak = [each["name"] for each in context.get_ciphers() if not each["aead"] or each["kea"] == "kx-rsa"]
    assert not weak


async def test_last_answer_over_tls_ends_with_a_farewell(shown: ActiveCertificate) -> None:
    async with served(shown) as port:
        stream = await port.dial_tls()
        strict = trio.SSLStream(await port.dial(), ssl.create_default_context(cadata=ca_pem()), server_hostname="h1")
        for each in (stream, strict):
            assert await ask(each, b"GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n") == "https 0"
            # Without close_notify, a strict client raises an error here, since the answer could have been cut off.
            assert await each.receive_some() == b""


async def test_open_connection_goes_on_when_the_certificate_changes(shown: ActiveCertificate, tmp_path: Path) -> None:
    async with served(shown) as port:
        before = await port.dial_tls()
        assert await ask(before) == "https 0"
        show(shown, tmp_path, "h9")
        assert await ask(before) == "https 0"
        assert await ask(await port.dial_tls("h9")) == "https 0"
        with pytest.raises(trio.BrokenResourceError):
            await port.dial_tls("h1")


async def test_client_waits_for_the_first_certificate(tmp_path: Path, autojump_clock: MockClock) -> None:
    shown = ActiveCertificate()
    async with served(shown) as port, trio.open_nursery() as nursery:

        async def certify() -> None:
            await trio.sleep(1)
            show(shown, tmp_path, "h1")

        nursery.start_soon(certify)
        assert await ask(await port.dial_tls()) == "https 0"


async def test_websocket_is_served_over_tls(shown: ActiveCertificate) -> None:
    async def greet(socket: Socket) -> None:
        await socket.send_text(f"hello {await socket.receive()!r}")

    lines = "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
    handshake = f"GET /ws HTTP/1.1\r\nHost: h\r\n{lines}Sec-WebSocket-Key: {'A' * 22}==\r\n\r\n"
    async with served(shown, socket=greet) as port:
        stream = await port.dial_tls()
        await stream.send_all(handshake.encode())
        assert bytes(await stream.receive_some()).startswith(b"HTTP/1.1 101")
        await stream.send_all(b"\x81\x82\x00\x00\x00\x00me")
        assert b"hello 'me'" in await stream.receive_some()


async def test_plain_request_is_refused_before_its_body_is_read(shown: ActiveCertificate) -> None:
    def refuse(request: Request) -> Response | None:
        assert not request.body
        return None if request.scheme == "https" else Response(403, b"use https")

    async with served(shown, gate=refuse) as port:
        head = b"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 100\r\nExpect: 100-continue\r\n\r\n"
        assert await ask(await port.dial(), head) == "use https"
        assert await ask(await port.dial_tls()) == "https 0"


async def test_own_host_may_speak_plain_http_where_others_may_not(shown: ActiveCertificate) -> None:
    async with served(shown, gate=refuse_plain_http) as port:
        assert await ask(await port.dial()) == "http 0"


@pytest.mark.parametrize("garbage", [b"\x16", b"\x16" * 4096, b"\x16\x03\x01\x00\x05GET /", HELLO + bytes(512)])
async def test_garbage_behind_the_first_byte_ends_that_connection_alone(
    shown: ActiveCertificate, garbage: bytes, autojump_clock: MockClock
) -> None:
    async with served(shown) as port:
        bad = await port.dial()
        await bad.send_all(garbage)
        with trio.fail_after(HttpLimits().handshake_timeout + 1):
            while await bad.receive_some():
                pass  # An alert may come first.
        assert await ask(await port.dial_tls()) == "https 0"


async def test_half_a_hello_is_cut_off_in_time(shown: ActiveCertificate, autojump_clock: MockClock) -> None:
    async with served(shown) as port:
        slow = await port.dial()
        began_at = trio.current_time()
        await slow.send_all(HELLO)
        assert await slow.receive_some() == b""
        assert trio.current_time() - began_at == pytest.approx(HttpLimits().handshake_timeout, abs=0.1)


async def test_handshakes_that_never_end_make_room_for_those_that_do(
    shown: ActiveCertificate, autojump_clock: MockClock
) -> None:
    limits = HttpLimits(handshakes=20, connections_per_client=500)
    async with served(shown, limits) as port:
        slow = [await port.dial() for _ in range(100)]
        for each in slow:
            await each.send_all(HELLO)
        await trio.testing.wait_all_tasks_blocked()
        assert await ask(await port.dial_tls()) == "https 0"
        # The oldest were closed for the newest, long before their timeout.
        with trio.fail_after(0.1):
            assert await slow[0].receive_some() == b""


async def test_thousands_of_silent_connections_leave_room_for_tls(
    shown: ActiveCertificate, autojump_clock: MockClock
) -> None:
    limits = HttpLimits(connections=50, connections_per_client=50)
    async with served(shown, limits) as port:
        for _ in range(1000):
            await port.dial()
        assert await ask(await port.dial_tls()) == "https 0"


async def test_hellos_that_end_together_are_answered_a_few_at_a_time(shown: ActiveCertificate) -> None:
    hello, answered = client_hello(), [0]
    async with served(shown, HttpLimits(requests_at_a_time=2)) as port:
        with ExitStack() as stack:
            clients = [stack.enter_context(sockets.create_connection(("127.0.0.1", port.number))) for _ in range(40)]
            for part in (hello[:10], hello[10:]):
                await wait_all_tasks_blocked()
                for each in clients:
                    each.sendall(part)
            while answered[-1] < len(clients):
                await trio.lowlevel.checkpoint()
                answered.append(len(select.select(clients, [], [], 0)[0]))
    assert max(after - before for before, after in pairwise(answered)) <= 8
