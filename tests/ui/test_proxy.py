"""A hostile container behind the `proxy` link, in a browser that has a session: it gets neither origin nor cookie."""

import threading
from collections.abc import Callable, Iterator
from functools import partial
from queue import Queue

import pytest
import trio
from playwright.sync_api import Browser, Page

from node.api.routes import make_routes
from node.api.sockets.proxying import ContainerProxy
from node.http.server.messages import HttpLimits, Request
from node.http.server.server import ConnectionPool
from node.http.server.websocket import handshake_headers
from node.peers.streams import Streams
from scripts.lightlib.cluster import PATIENCE
from tests.fakes.replica import ME
from tests.node.api.client import KEYS
from tests.node.api.sockets.test_proxying import Scripted, with_page
from tests.node.api.sockets.test_streaming import NoLink
from tests.ui.conftest import NETWORK, PATIENCE_MS

SESSION = "the-session"
HTML = b"<title>theirs</title>"
PAGE = b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: %d\r\n\r\n%b" % (len(HTML), HTML)


class Node:
    """The API of a node in a thread, with a container that answers as the test says."""

    def __init__(self) -> None:
        self.engine = Scripted()
        self.url = self.token = ""

    def link(self, path: str = "/") -> str:
        return f"{self.url}/v1/container-proxy{path}?token={self.token}"

    async def serve(self, started: Queue[Callable[[], None]]) -> None:
        scene = await with_page()
        self.token = (await scene.access("proxy"))["token"]
        proxying = ContainerProxy(
            Streams(ME, scene.replica, self.engine, NoLink()), scene.replica, KEYS, scene.replica.now_ms
        )
        routes = make_routes(scene.client.api, proxying)
        pool = ConnectionPool(routes.handle, HttpLimits(), routes.upgrade, routes.tunnel)
        async with trio.open_nursery() as nursery:
            # By its address, so that the browser trusts it enough for service workers.
            [listener] = await nursery.start(partial(trio.serve_tcp, pool.run, 0, host=f"{NETWORK}.1"))
            self.url = f"http://{NETWORK}.1:{listener.socket.getsockname()[1]}"
            started.put(partial(trio.lowlevel.current_trio_token().run_sync_soon, nursery.cancel_scope.cancel))


@pytest.fixture
def node() -> Iterator[Node]:
    node, started = Node(), Queue[Callable[[], None]]()
    thread = threading.Thread(target=trio.run, args=(node.serve, started), daemon=True)
    thread.start()
    stop = started.get(timeout=PATIENCE)
    yield node
    stop()
    thread.join()


@pytest.fixture
def page(browser: Browser, node: Node) -> Iterator[Page]:
    """A page with a session; errors in it are expected."""
    with browser.new_context() as context:
        context.set_default_timeout(PATIENCE_MS)
        context.add_cookies([{"name": "token", "value": SESSION, "url": node.url}])
        yield context.new_page()


def ask_the_api(page: Page) -> None:
    page.evaluate("() => fetch('/v1/hosts').then((answer) => answer.status, () => 0)")


@pytest.mark.parametrize(
    "before",
    [
        b"HTTP/1.1 101 x\r\n\r\n",
        b"HTTP/1.1 101 x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: x\r\n\r\n",
        b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 199 x\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nConnection: keep-alive\r\nContent-Type: text/html\r\nContent-Length: 0\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    ],
    ids=["101", "101 of a websocket", "interim", "empty", "no chunks"],
)
def test_page_behind_another_answer_gets_neither_our_origin_nor_the_session(
    page: Page, node: Node, before: bytes
) -> None:
    node.engine.answer = lambda request: before + PAGE if request.startswith(b"GET / ") else PAGE
    page.goto(node.link())
    seen = page.evaluate("[document.title, origin]")
    ask_the_api(page)
    assert (seen == ["theirs", node.url], SESSION.encode() in node.engine.heard) == (False, False)


@pytest.mark.tier(2)
def test_page_is_shown_without_an_origin(page: Page, node: Node) -> None:
    node.engine.answer = lambda request: PAGE
    page.goto(node.link())
    assert page.evaluate("[document.title, origin]") == ["theirs", "null"]


def test_redirect_does_not_lead_to_the_api(page: Page, node: Node) -> None:
    node.engine.answer = lambda request: b"HTTP/1.1 307 x\r\nLocation: /v1/hosts\r\nContent-Length: 0\r\n\r\n"
    page.goto(node.link())
    assert page.url == f"{node.url}/v1/container-proxy/v1/hosts"


def test_script_of_a_container_becomes_no_service_worker_even_if_our_page_asks(page: Page, node: Node) -> None:
    node.engine.answer = lambda request: (
        b"HTTP/1.1 200 OK\r\nContent-Type: text/javascript\r\nContent-Length: 1\r\n\r\n;"
    )
    page.goto(f"{node.url}/v1/container-proxy/")
    outcome = page.evaluate("(url) => navigator.serviceWorker.register(url).then(() => '', String)", node.link("/w.js"))
    assert "403" in outcome


def test_websocket_of_a_container_works(page: Page, node: Node) -> None:
    def accept(request: bytes) -> bytes:
        key = request.decode().partition("sec-websocket-key: ")[2].split()[0]
        headers = handshake_headers(Request("GET", "/", headers=(("sec-websocket-key", key),)))
        head = "".join(f"{name}: {value}\r\n" for name, value in headers)
        return f"HTTP/1.1 101 x\r\n{head}\r\n".encode() + b"\x81\x05hello"

    node.engine.answer = lambda request: PAGE if request.startswith(b"GET / ") else accept(request)
    page.goto(node.link())
    listen = """(url) => new Promise((tell) => {
        Object.assign(new WebSocket(url), { onmessage: (event) => tell(event.data), onerror: () => tell("error") });
    })"""
    assert page.evaluate(listen, node.link("/socket").replace("http", "ws", 1)) == "hello"
