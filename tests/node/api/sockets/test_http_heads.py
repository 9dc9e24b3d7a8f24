"""Heads of requests to a container, and of its answers: credentials and cookies of this API stay out of both."""

from contextlib import suppress
from dataclasses import replace

import pytest
import trio
from hypothesis import given, strategies as st

from node.api.sockets.http_heads import RewrittenHead, copy_body, render_request, rewrite_response
from node.http.connection import ResponseReader
from node.http.parser import (
    MAX_RESPONSE_HEAD_BYTES,
    InvalidMessage,
    ResponseParser,
)
from node.http.server.messages import Request

ASKED = Request(
    "GET",
    "/v1/container-proxy/a",
    headers=(
        ("host", "h1:8080"),
        ("accept", "text/html"),
        ("authorization", "Basic c2VjcmV0"),
        ("cookie", "token=secret"),
        ("x-api-csrf", "secret"),
        ("connection", "keep-alive, x-hop"),
        ("x-hop", "secret"),
        ("x-forwarded-for", "192.0.2.1"),
        ("transfer-encoding", "chunked"),
    ),
    client="192.0.2.9",
)
HANDSHAKE = Request(
    "GET",
    "/v1/container-proxy/",
    headers=(
        ("connection", "Upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-version", "13"),
        ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
    ),
)
ACCEPT = b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"
OWN = [b"Cache-Control: no-store", b"Connection: close"]
CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"


def take_answer(data: bytes, request: Request) -> RewrittenHead | None:
    parser = ResponseParser(request.method)
    parser.feed(data)
    head = parser.take_head()
    return None if head is None else rewrite_response(head, request)


def body_of(data: bytes, request: Request = ASKED, step: int = 4096) -> bytes:
    """Return the body that the client gets from a container that sends `data` and keeps the connection open."""
    pieces, sent = [data[at : at + step] for at in range(0, len(data), step)], bytearray()

    async def receive() -> bytes:
        assert pieces, "the proxy waits for more input"
        return pieces.pop(0)

    async def write(piece: bytes) -> None:
        sent.extend(piece)

    async def run() -> None:
        response = ResponseReader(request.method, receive)
        await copy_body(response, rewrite_response(await response.read_head(), request), write)

    trio.run(run)
    return bytes(sent)


def heads_of(data: bytes, request: Request = ASKED) -> list[bytes]:
    answer = take_answer(data, request)
    assert answer is not None
    return answer.head.removesuffix(b"\r\n\r\n").split(b"\r\n")


def test_request_goes_on_without_what_is_ours_or_of_this_connection() -> None:
    assert render_request(ASKED, "/a?b=1").decode().splitlines() == [
        "GET /a?b=1 HTTP/1.1",
        "host: h1:8080",
        "accept: text/html",
        "x-forwarded-for: 192.0.2.1, 192.0.2.9",
        "x-forwarded-proto: http",
        "connection: close",
        "",
    ]


def test_body_goes_on_with_its_length_however_it_came() -> None:
    asked = Request("POST", "/", headers=(("transfer-encoding", "chunked"),), body=b"hello")
    assert render_request(asked, "/").endswith(b"content-length: 5\r\nconnection: close\r\n\r\nhello")


def test_wish_for_a_websocket_goes_on() -> None:
    assert b"connection: upgrade\r\nupgrade: websocket\r\n" in render_request(HANDSHAKE, "/")


def test_wish_for_another_protocol_does_not() -> None:
    asked = Request("GET", "/", headers=(("connection", "Upgrade"), ("upgrade", "h2c")))
    assert b"upgrade" not in render_request(asked, "/")


def test_websocket_is_accepted_with_its_own_headers_only() -> None:
    more = b"Set-Cookie: a=b\r\nSec-WebSocket-Protocol: chat\r\n\r\n"
    assert heads_of(b"HTTP/1.1 101 x\r\nUpgrade: WebSocket\r\n" + ACCEPT + more, HANDSHAKE) == [
        b"HTTP/1.1 101 Switching Protocols",
        b"Upgrade: websocket",
        b"Connection: Upgrade",
        ACCEPT.strip(),
        b"sec-websocket-protocol: chat",
    ]


@pytest.mark.parametrize(
    ("asked", "headers"),
    [
        (ASKED, b""),
        (ASKED, b"Upgrade: websocket\r\n" + ACCEPT),
        (replace(HANDSHAKE, method="POST"), b"Upgrade: websocket\r\n" + ACCEPT),
        (HANDSHAKE, b"Upgrade: websocket\r\n"),
        (HANDSHAKE, b"Upgrade: websocket\r\n" + ACCEPT.lower()),
        (HANDSHAKE, b"Upgrade: h2c\r\n" + ACCEPT),
    ],
)
def test_101_is_refused_unless_it_accepts_a_handshake(asked: Request, headers: bytes) -> None:
    with pytest.raises(InvalidMessage):
        take_answer(b"HTTP/1.1 101 x\r\n" + headers + b"\r\n", asked)


def test_answer_can_neither_set_cookies_here_nor_act_as_this_address() -> None:
    first, *headers = heads_of(
        b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nSet-Cookie: token=x\r\n"
        b"Connection: keep-alive\r\nKeep-Alive: 5\r\nClear-Site-Data: *\r\nService-Worker-Allowed: /\r\n"
        b"Refresh: 0; /v1\r\nWWW-Authenticate: Basic\r\nX-Accel-Redirect: /v1\r\nNot-Invented-Yet: 1\r\n\r\n<html>"
    )
    assert first == b"HTTP/1.1 200 OK"
    assert headers[:3] == [b"Content-Type: text/html", *OWN]
    assert headers[3].startswith(b"Content-Security-Policy: sandbox ")
    assert b"allow-same-origin" not in headers[3]
    assert len(headers) == 4


def test_answer_on_the_way_is_not_the_answer() -> None:
    data = b"HTTP/1.1 103 Early Hints\r\nSet-Cookie: a=b\r\n\r\nHTTP/1.1 404 No\r\nContent-Length: 4\r\n\r\nrest"
    answer = take_answer(data, ASKED)
    assert answer is not None
    assert (answer.status, body_of(data)) == (404, b"rest")
    assert b"Cookie" not in answer.head


def test_head_that_is_not_whole_is_waited_for() -> None:
    assert take_answer(b"HTTP/1.1 200 OK\r\nA: b\r\n", ASKED) is None


@pytest.mark.parametrize(
    "data",
    [
        b"HTTP/1.1 600 OK\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nA: \x01\r\n\r\n",
        b"HTTP/1.1 200 OK\r\n" + b"A: b\r\n" * 257 + b"\r\n",
        b"SSH-2.0-OpenSSH\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nA: b\rSet-Cookie: token=x\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nA: b\r\n folded\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nSet-Cookie : token=x\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nA: \0\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nA: " + b"x" * MAX_RESPONSE_HEAD_BYTES,
        b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: +1\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked, gzip\r\n\r\n",
        b"HTTP/1.1 100 Continue\r\n\r\n" * 3000,
        b"HTTP/1.1 100 Continue\r\n\r\n" * 9,
    ],
)
def test_head_that_others_could_read_otherwise_is_refused(data: bytes) -> None:
    with pytest.raises(InvalidMessage):
        take_answer(data, ASKED)


def test_header_behind_a_bare_line_feed_is_a_header_too() -> None:
    assert not [line for line in heads_of(b"HTTP/1.1 200 OK\r\nA: b\nSet-Cookie: token=x\r\n\r\n") if b"Cookie" in line]


@pytest.mark.parametrize(("method", "status"), [("HEAD", 200), ("GET", 204), ("GET", 304)])
@pytest.mark.parametrize("header", [b"A: b", b"Content-Length: 4", b"Transfer-Encoding: chunked"])
def test_answer_that_has_no_body_gets_none(method: str, status: int, header: bytes) -> None:
    data = b"HTTP/1.1 %d x\r\n%b\r\n\r\n4\r\nmore\r\n" % (status, header)
    assert body_of(data, replace(ASKED, method=method)) == b""


@given(st.lists(st.binary(min_size=1, max_size=40), max_size=5), st.integers(1, 60), st.binary())
def test_chunks_are_written_again_without_extensions_trailers_or_what_follows(
    chunks: list[bytes], step: int, behind: bytes
) -> None:
    data = (
        b"".join(b"%X;a=b\r\n%b\r\n" % (len(each), each) for each in chunks) + b"0\r\nSet-Cookie: a=b\r\n\r\n" + behind
    )
    sent, content = body_of(CHUNKED + data, step=step), b""
    while sent != b"0\r\n\r\n":
        size, _, sent = sent.partition(b"\r\n")
        content, sent = content + sent[: int(size, 16)], sent[int(size, 16) + 2 :]
    assert content == b"".join(chunks)


@pytest.mark.parametrize("data", [b"x\r\n", b"1\n", b"-1\r\n", b"1;" + b"x" * 2000])
def test_chunk_without_a_valid_size_ends_the_answer(data: bytes) -> None:
    with pytest.raises(InvalidMessage):
        body_of(CHUNKED + data)


@pytest.mark.parametrize("kind", [b"multipart/x-mixed-replace; boundary=a", b"text/plain, Multipart/Related"])
def test_body_that_holds_further_answers_is_only_a_download(kind: bytes) -> None:
    assert (
        heads_of(b"HTTP/1.1 200 OK\r\nContent-Type: %b\r\n\r\n" % kind)[1] == b"Content-Type: application/octet-stream"
    )


@pytest.mark.parametrize(
    ("location", "below"),
    [
        ("/v1/accounts?a=b", "/v1/accounts?a=b"),
        ("b/", "/b/"),
        ("?a=b", "/a?a=b"),
        ("http://h1/a/", "/a/"),
        ("\\\\other.example", "/\\\\other.example"),
        ("//other.example/", None),
        ("../accounts", None),
        ("/%2E%2e/accounts", None),
        ("/.\t./accounts", None),
        ("/a\\..\\..\\accounts", None),
        ("http://[", None),
    ],
)
def test_redirect_stays_below_the_proxy(location: str, below: str | None) -> None:
    heads = heads_of(f"HTTP/1.1 307 x\r\nLocation: {location}\r\n\r\n".encode())
    assert [each.decode() for each in heads if each.startswith(b"Location")] == (
        [f"Location: /v1/container-proxy{below}"] if below else []
    )


@given(st.text(st.characters(max_codepoint=255)), st.sampled_from(["Location", "Etag"]))
def test_any_header_is_passed_on_or_refused(value: str, name: str) -> None:
    with suppress(InvalidMessage):
        take_answer(f"HTTP/1.1 200 OK\r\n{name}: {value}\r\n\r\n".encode("latin-1"), ASKED)
