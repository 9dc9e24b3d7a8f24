"""The HTTP client for URLs, against real servers that are slow, endless or hostile."""

import gzip
import logging
import subprocess
import sys
from typing import Any

import pytest

from node.http.client import FetchError, FetchResponse, environment_proxy, fetch, tls_context
from tests.fakes.alerts import Webhook, serving
from tests.fakes.raw_http import OK, answering

pytestmark = pytest.mark.tier(2)
DEFAULTS: dict[str, Any] = {"headers": {}, "timeout": 60, "max_bytes": 2**16, "tls": tls_context("")}


def post(url: str, **options: Any) -> FetchResponse:
    return fetch("POST", url, **DEFAULTS | options)


def error_code(url: str, **options: Any) -> str:
    with pytest.raises(FetchError) as caught:
        post(f"{url}/canary", **options)
    assert "canary" not in str(caught.value)
    return caught.value.code


@pytest.mark.parametrize(
    ("scheme", "start"),
    [("https", b"\x16\x03\x03\x3f\xff"), ("http", b"HTTP/1.1 200 OK\r\nX: "), ("http", OK)],
    ids=["handshake", "headers", "body"],
)
def test_deadline_covers_a_server_that_drips(scheme: str, start: bytes) -> None:
    with answering(start, b"x", 0.01) as url:
        assert error_code(url.replace("http", scheme), timeout=0.3) == "timeout"


def test_endless_body_is_refused_or_not_read() -> None:
    with answering(OK, b"x" * 4096) as url:
        assert error_code(url) == "too-large"
        assert post(url, max_bytes=0).status == 200


def test_body_is_never_decompressed() -> None:
    bomb = gzip.compress(bytes(2**20))
    with answering(b"HTTP/1.0 200 OK\r\nContent-Encoding: gzip\r\n\r\n" + bomb) as url:
        assert post(url).body == bomb


def test_errors_quote_neither_request_nor_response() -> None:
    assert error_code("http://127.0.0.1:1") == "unreachable"
    assert error_code("http://127.0.0.1:canary") == "protocol"
    with answering(b"canary\r\n\r\n") as url:
        assert error_code(url) == "protocol"
        assert error_code(url, headers={"Authorization": "canary\n"}) == "protocol"


def test_checked_addresses_are_tried_without_resolving_or_logging_the_url(caplog: pytest.LogCaptureFixture) -> None:
    with serving(Webhook()) as hook, caplog.at_level(logging.DEBUG):
        post(f"http://hook.invalid:{hook.port}/canary", addresses=["127.0.0.2", "127.0.0.1"])
    assert hook.posts[0].headers["Host"] == f"hook.invalid:{hook.port}"
    assert "canary" not in caplog.text


def test_proxy_comes_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    with serving(Webhook()) as proxy:
        monkeypatch.setenv("http_proxy", f"ada:secret@127.0.0.1:{proxy.port}")
        monkeypatch.setenv("no_proxy", ".near.invalid")
        assert environment_proxy("http://a.near.invalid/") is None
        post("http://far.invalid/", proxy=environment_proxy("http://far.invalid/"))
    assert proxy.posts[0].path == "http://far.invalid/"
    assert proxy.posts[0].headers["Proxy-Authorization"] == "Basic YWRhOnNlY3JldA=="


def test_daemon_loads_httpx_only_on_use_and_without_click() -> None:
    code = "import sys, node.daemon; assert 'httpx' not in sys.modules; import node.http.client"
    subprocess.run([sys.executable, "-c", f"{code}; assert 'click' not in sys.modules"], check=True)


@pytest.mark.parametrize("start", [b"X:", b"Transfer-Encoding: chunked\r\n\r\n1;"], ids=["header", "chunk"])
def test_spaces_before_an_invalid_character_do_not_make_h11_backtrack(start: bytes) -> None:
    """Without node.http.h11_patch, this input takes hours."""
    code = """
import sys, h11, node.http.client
connection = h11.Connection(h11.SERVER)
connection.receive_data(sys.stdin.buffer.read())
while True: connection.next_event()
"""
    request = b"PUT / HTTP/1.0\r\n" + start + b" " * 2**22 + b"\0\nx\r\n\r\n"
    result = subprocess.run([sys.executable, "-c", code], input=request, capture_output=True, timeout=60)
    assert b"RemoteProtocolError: illegal" in result.stderr
