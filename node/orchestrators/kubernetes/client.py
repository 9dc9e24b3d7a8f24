"""Plain requests with JSON, to the apiserver and to etcd; bounded in time and size.

Each has a connection of its own and says HTTP/1.0, so an answer has no chunks and ends with the connection.
"""

from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field
from typing import TypeVar

import msgspec
import trio

from node.orchestrators.keeper import OrchestratorError
from node.ports import Connection

TIMEOUT = 10.0
MAX_HEAD_BYTES = 64 * 1024
MAX_ANSWER_BYTES = 8 * 1024 * 1024
AS_CORRAL = {"X-Remote-User": "system:corral", "X-Remote-Group": "system:masters"}
"""Who the daemon is to the apiserver; the names of people begin with `corral:`."""

_T = TypeVar("_T")


class StatusError(OrchestratorError):
    """The server has refused a request."""

    def __init__(self, server: str, status: int, reason: str) -> None:
        super().__init__(f"{server} answers {status}: {reason}")
        self.status, self.reason = status, reason


class _Refusal(msgspec.Struct):
    message: str


@dataclass(frozen=True, slots=True)
class JsonClient:
    """One server.  Each call may raise OrchestratorError, and what `connect` raises."""

    name: str
    """For people: `etcd`, `the apiserver`."""
    connect: Callable[[], AbstractAsyncContextManager[Connection]]
    headers: Mapping[str, str] = field(default_factory=dict)

    async def call(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        into: type[_T],
        headers: Mapping[str, str] | None = None,
        timeout: float = TIMEOUT,
    ) -> _T:
        """Return the answer as a type that msgspec reads; `msgspec.Raw` takes any.  A refusal is a StatusError."""
        with trio.move_on_after(timeout):
            async with self.open(method, path, body, headers=headers) as (first, connection):
                answer = await self._rest(first, connection)
            try:
                return msgspec.json.decode(answer, type=into)
            except msgspec.DecodeError as error:
                raise OrchestratorError(f"the answer of {self.name} cannot be read: {error}") from None
        raise OrchestratorError(f"{self.name} has not answered within {timeout:g} s")

    async def attempt(
        self, method: str, path: str, body: object, *, unless: Collection[int], kind: str = "application/json"
    ) -> bool:
        """Ask for a change, and tell whether it was made; refusals with a status in `unless` are no errors."""
        try:
            await self.call(method, path, body, into=msgspec.Raw, headers={"Content-Type": kind})
        except StatusError as error:
            if error.status not in unless:
                raise
            return False
        return True

    @asynccontextmanager
    async def open(
        self, method: str, path: str, body: object = None, *, headers: Mapping[str, str] | None = None
    ) -> AsyncIterator[tuple[bytes, Connection]]:
        """Give the first bytes of a long answer, and the connection with the others; the caller bounds them."""
        content = b"" if body is None else msgspec.json.encode(body)
        fields = {"Host": "localhost", "Content-Type": "application/json", **self.headers, **(headers or {})}
        lines = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        request = f"{method} {path} HTTP/1.0\r\n{lines}Content-Length: {len(content)}\r\n\r\n".encode() + content
        async with self.connect() as connection:
            await connection.send(request)
            status, first = await self._head(connection)
            if status < 300:
                yield first, connection
                return
            refusal = await self._rest(first, connection)
        raise StatusError(self.name, status, _reason(refusal)[:300])

    async def _head(self, connection: Connection) -> tuple[int, bytes]:
        received = b""
        while b"\r\n\r\n" not in received and len(received) <= MAX_HEAD_BYTES and (more := await connection.receive()):
            received += more
        head, end, first = received.partition(b"\r\n\r\n")
        if not end or not head.startswith(b"HTTP/1.") or not head[9:12].isdigit():
            raise OrchestratorError(f"{self.name} has ended the connection without an answer")
        return int(head[9:12]), first

    async def _rest(self, first: bytes, connection: Connection) -> bytearray:
        answer = bytearray(first)
        while more := await connection.receive():
            answer += more
            if len(answer) > MAX_ANSWER_BYTES:
                raise OrchestratorError(f"an answer of {self.name} is longer than {MAX_ANSWER_BYTES >> 20} MiB")
        return answer


def _reason(refusal: bytearray) -> str:
    try:
        return msgspec.json.decode(refusal, type=_Refusal).message
    except (msgspec.DecodeError, UnicodeDecodeError):
        return refusal.decode(errors="replace").strip()
