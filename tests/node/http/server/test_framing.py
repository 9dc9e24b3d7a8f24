"""HTTP framing: ambiguous requests are refused, and h11 agrees about all others."""

import random
from contextlib import suppress

import h11
import pytest
from hypothesis import given, strategies as st

from node.http.parser import (
    CHUNKS_PER_STEP,
    MAX_FIELDS,
    MIN_AVERAGE_CHUNK_BYTES,
    InvalidMessage,
    RequestHead,
    RequestParser,
)
from node.http.rendering import render_head
from node.http.server.messages import HttpLimits
from tests.fakes.steps import processor_time

LIMITS = HttpLimits()
HOST = "Host: h\r\n"


def read(data: bytes, sizes: tuple[int, ...] = ()) -> tuple[RequestHead, bytes, bytes] | None:
    """Read a request that arrives in pieces; return it with the remaining input."""
    parser, body, at = RequestParser(LIMITS.head_bytes, LIMITS.chunks), b"", 0
    head: RequestHead | None = None
    remaining_sizes = iter(sizes)
    while piece := data[at : at + next(remaining_sizes, 2**16)]:
        parser.feed(piece)
        at += len(piece)
        if head := head or parser.take_head():
            body += b"".join(iter(parser.take_body, b""))
            if parser.is_complete:
                return head, body, parser.buffered + data[at:]
    return None


@pytest.mark.parametrize(
    ("text", "status"),
    [
        ("POST / HTTP/1.1\r\n" + HOST + "Content-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400),
        ("POST / HTTP/1.1\r\n" + HOST + "Transfer-Encoding: chunked\r\nContent-Length: 3\r\n\r\n0\r\n\r\n", 400),
        ("POST / HTTP/1.0\r\n" + HOST + "Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400),
        ("POST / HTTP/1.1\r\n" + HOST + "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n", 501),
        ("POST / HTTP/1.1\r\n" + HOST + "Transfer-Encoding: identity\r\n\r\n", 501),
        ("POST / HTTP/1.1\r\n" + HOST + "Transfer-Encoding: xchunked\r\n\r\n", 501),
        ("POST / HTTP/1.1\r\n" + HOST + "Transfer-Encoding: chunked, chunked\r\n\r\n", 501),
        ("POST / HTTP/1.1\r\n" + HOST + "Transfer-Encoding : chunked\r\n\r\n", 400),
        ("POST / HTTP/1.1\r\n" + HOST + "Transfer-Encoding\t: chunked\r\n\r\n", 400),
        ("POST / HTTP/1.1\r\n" + HOST + "Transfer-Encoding:\r\n chunked\r\n\r\n", 400),
        ("POST / HTTP/1.1\r\n" + HOST + "Content-Length: 1\r\nContent-Length: 1\r\n\r\na", 400),
        ("POST / HTTP/1.1\r\n" + HOST + "Content-Length: 1, 1\r\n\r\na", 400),
        ("POST / HTTP/1.1\r\n" + HOST + "Content-Length: +1\r\n\r\na", 400),
        ("POST / HTTP/1.1\r\n" + HOST + "Content-Length: ²\r\n\r\na", 400),
        ("POST / HTTP/1.1\r\n" + HOST + "Content-Length:\r\n\r\na", 400),
        ("GET / HTTP/1.1\nHost: h\n\n", 400),
        ("GET / HTTP/1.1\r\nHost: h\nX: y\r\n\r\n", 400),
        ("GET / HTTP/1.1\r\nHost: h\rX: y\r\n\r\n", 400),
        ("GET / HTTP/1.1\r\nHost: h\r\nX: \0\r\n\r\n", 400),
        ("GET / HTTP/1.1\r\n Host: h\r\n\r\n", 400),
        ("GET / HTTP/1.1\r\nHost: h\r\n: x\r\n\r\n", 400),
        ("GET / HTTP/1.1\r\nHost: h\r\nHost: h\r\n\r\n", 400),
        ("GET / HTTP/1.1\r\n\r\n", 400),
        ("GET  / HTTP/1.1\r\n" + HOST + "\r\n", 400),
        ("GET /é HTTP/1.1\r\n" + HOST + "\r\n", 400),
        ("GET / HTTP/2.0\r\n" + HOST + "\r\n", 505),
        ("\r\n\r\n", 400),
        ("GET / HTTP/1.1\r\n" + HOST + "a: b\r\n" * MAX_FIELDS + "\r\n", 431),
        ("GET / HTTP/1.1\r\n" + HOST + "a:" + " " * 40_000 + "\r\n\r\n", 431),
    ],
)
def test_request_that_could_be_read_in_two_ways_is_refused(text: str, status: int) -> None:
    with pytest.raises(InvalidMessage) as caught:
        read(text.encode())
    assert caught.value.status == status


@pytest.mark.parametrize(
    "body",
    ["1\na\r\n0\r\n\r\n", "1\r\nab\r\n0\r\n\r\n", "0x1\r\na\r\n", "-1\r\n", "\r\n", "g\r\n", "1 \r\na\r\n",
     "1" * 9 + "\r\n", "1;" + "a" * 300 + "\r\na\r\n", "1;a\nb\r\na\r\n", "0\r\n" + "a: b\r\n" * 200 + "\r\n",
     "0\r\n\n", "0\r\na: b\n\n", "1;a\rb\r\na\r\n"],
)  # fmt: skip
@pytest.mark.parametrize("sizes", [(), (1,) * 2000], ids=["whole", "bytes"])
@pytest.mark.parametrize("first", ["", "1\r\na\r\n"])
def test_chunks_that_could_be_read_in_two_ways_are_refused(first: str, body: str, sizes: tuple[int, ...]) -> None:
    with pytest.raises(InvalidMessage):
        read(f"POST / HTTP/1.1\r\n{HOST}Transfer-Encoding: chunked\r\n\r\n{first}{body}".encode(), sizes)


def test_chunks_of_one_byte_are_refused_soon_and_small_ones_are_not() -> None:
    head = f"POST / HTTP/1.1\r\n{HOST}Transfer-Encoding: chunked\r\n\r\n".encode()
    with pytest.raises(InvalidMessage) as caught:
        read(head + b"1\r\na\r\n" * (LIMITS.chunks * 2))
    assert caught.value.status == 413
    line = b"%x\r\n%s\r\n" % (MIN_AVERAGE_CHUNK_BYTES, b"x" * MIN_AVERAGE_CHUNK_BYTES)
    found = read(head + line * 16_000 + b"0\r\n\r\n")
    assert found is not None
    assert len(found[1]) == 16_000 * MIN_AVERAGE_CHUNK_BYTES


def test_one_call_parses_a_bounded_number_of_chunks() -> None:
    head = f"POST / HTTP/1.1\r\n{HOST}Transfer-Encoding: chunked\r\n\r\n".encode()
    parser = RequestParser(LIMITS.head_bytes, LIMITS.chunks, head + b"1\r\na\r\n" * (CHUNKS_PER_STEP + 1))
    assert parser.take_head()
    assert [len(piece) for piece in iter(parser.take_body, b"")] == [CHUNKS_PER_STEP, 1]


@pytest.mark.tier(4)
def test_head_is_read_in_linear_time_whatever_is_in_it() -> None:
    """Spaces before a control character once took h11 two seconds."""
    with processor_time() as took:
        for filling in (" " * 32_000 + "\0", "a " * 16_000, " \t" * 16_000 + "\r", "a:" * 16_000):
            with suppress(InvalidMessage):
                read(f"GET / HTTP/1.1\r\n{HOST}X:{filling}\r\n\r\n".encode())
    assert took() < 0.1


names = st.sampled_from(["X-A", "Accept", "cookie", "X_b", "Expect", "Connection"])
values = st.text(alphabet='a ,;=\t"é\x7f100-continueclose', max_size=12)
bodies = st.binary(max_size=40)


@given(
    method=st.sampled_from(["GET", "POST", "PUT", "FOO"]),
    target=st.text(alphabet="/?&=%aB~", min_size=1, max_size=12),
    fields=st.lists(st.tuples(names, values), max_size=5),
    pieces=st.lists(bodies, max_size=4),
    is_chunked=st.booleans(),
    sizes=st.lists(st.integers(1, 60), max_size=12),
)
def test_request_in_any_pieces_is_what_h11_reads(
    method: str, target: str, fields: list[tuple[str, str]], pieces: list[bytes], is_chunked: bool, sizes: list[int]
) -> None:
    whole = b"".join(pieces)
    framing = "Transfer-Encoding: chunked" if is_chunked else f"Content-Length: {len(whole)}"
    lines = [f"{method} {target} HTTP/1.1", "Host: h", *(f"{name}:{value}" for name, value in fields), framing]
    sent = "\r\n".join([*lines, "", ""]).encode("latin-1")
    if is_chunked:
        sent += b"".join(b"%X;a=b\r\n%s\r\n" % (len(piece), piece) for piece in pieces if piece) + b"0\r\nT: x\r\n\r\n"
    else:
        sent += whole
    found = read(sent + b"NEXT", tuple(sizes))
    assert found is not None
    head, body, rest = found
    assert (body, rest) == (whole, b"NEXT")
    theirs = h11.Connection(h11.SERVER)
    theirs.receive_data(sent)
    request = theirs.next_event()
    assert isinstance(request, h11.Request)
    assert (head.method.encode(), head.target.encode()) == (request.method, request.target)
    assert [(name.encode(), value.encode("latin-1")) for name, value in head.fields] == list(request.headers)
    assert head.waits_for_continue == (head.length != 0 and theirs.they_are_waiting_for_100_continue)


def test_random_bytes_are_a_request_or_refused() -> None:
    seed = random.getrandbits(32)
    rng = random.Random(seed)
    for _ in range(3000):
        text = bytearray(f"POST /v1 HTTP/1.1\r\n{HOST}Transfer-Encoding: chunked\r\n\r\n1;a\r\na\r\n0\r\n\r\n".encode())
        for _ in range(rng.randrange(1, 4)):
            text[rng.randrange(len(text))] = rng.choice(b"\r\n\0 \t:;0aZ\xff")
        try:
            read(bytes(text), tuple(rng.randrange(1, 30) for _ in range(5)))
        except InvalidMessage:
            pass
        except Exception as error:
            raise AssertionError(f"seed {seed}: {bytes(text)!r}") from error


def test_answer_never_has_more_lines_than_fields() -> None:
    assert render_head(204, [("X", "é")]) == b"HTTP/1.1 204 No Content\r\nX: \xe9\r\n\r\n"
    for value in ("a\r\nSet-Cookie: b", "a\nb", "a\rb", "\0", "…"):
        with pytest.raises(ValueError, match=r"header|codec"):
            render_head(200, [("X", value)])
