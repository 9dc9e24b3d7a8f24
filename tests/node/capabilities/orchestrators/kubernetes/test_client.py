"""The client takes no answer that is too long, too late or no HTTP."""

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from itertools import chain, repeat

import pytest
import trio
from trio.testing import MockClock

from node.capabilities.orchestrators.kubernetes.client import JsonClient
from node.ports import Connection, OrchestratorError

HEAD = b"HTTP/1.0 200 OK\r\n\r\n"


class Answering:
    """A connection on which these pieces arrive, and then nothing."""

    def __init__(self, pieces: Iterable[bytes]) -> None:
        self._pieces = iter(pieces)

    async def send(self, data: bytes) -> None: ...

    async def end_input(self) -> None: ...

    async def receive(self) -> bytes:
        if (piece := next(self._pieces, None)) is None:
            await trio.sleep_forever()
        return piece

    @asynccontextmanager
    async def connect(self) -> AsyncIterator[Connection]:
        yield self


async def test_answer_may_come_byte_by_byte() -> None:
    server = Answering([*(bytes([each]) for each in HEAD + b"[1]"), b""])
    assert await JsonClient("etcd", server.connect).call("GET", "/", into=list[int]) == [1]


@pytest.mark.parametrize(
    ("pieces", "told"),
    [
        (chain([HEAD], repeat(bytes(65536))), "longer than 8 MiB"),
        (repeat(bytes(65536)), "without an answer"),
        ([b"SSH-2.0\r\n\r\n"], "without an answer"),
        ([HEAD, b"[1"], "has not answered within 10 s"),
        ([b"HTTP/1.0 200 OK\r\nContent-Length: 9\r\n\r\n[1]", b""], "ended before the message did"),
        ([HEAD, b"[1", b""], "cannot be read"),
        ([b'HTTP/1.0 403 No\r\n\r\n{"message": "not you"}', b""], "etcd answers 403: not you"),
    ],
)
async def test_bad_answer_is_an_error_for_people(pieces: Iterable[bytes], told: str, autojump_clock: MockClock) -> None:
    with pytest.raises(OrchestratorError, match=told):
        await JsonClient("etcd", Answering(pieces).connect).call("GET", "/", into=list[int])
