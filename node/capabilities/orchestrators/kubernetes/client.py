"""Plain requests with JSON, to the apiserver and to etcd; bounded in time and size.

Each has a connection of its own and says HTTP/1.0, so an answer has no chunks and ends with the connection.
"""

from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field
from typing import TypeVar

import msgspec
import trio

from node.http.connection import ResponseReader
from node.http.parser import InvalidMessage
from node.http.rendering import render_request
from node.ports import Connection, OrchestratorError

TIMEOUT = 10.0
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
            async with self.open(method, path, body, headers=headers) as response:
                answer = await response.read_body(MAX_ANSWER_BYTES)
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
    ) -> AsyncIterator[ResponseReader]:
        """Send a request, and yield the reader of the response body.  The caller limits its time and size."""
        content = b"" if body is None else msgspec.json.encode(body)
        fields = {"Host": "localhost", "Content-Type": "application/json", **self.headers, **(headers or {})}
        async with self.connect() as connection:
            await connection.send(render_request(method, path, fields, content))
            response, status = ResponseReader(method, connection.receive), None
            try:
                if (status := (await response.read_head()).status) < 300:
                    yield response
                    return
                refusal = await response.read_body(MAX_ANSWER_BYTES)
            except InvalidMessage as error:
                if status is None:
                    raise OrchestratorError(f"{self.name} has ended the connection without an answer") from None
                raise OrchestratorError(f"the answer of {self.name} cannot be read: {error}") from None
        raise StatusError(self.name, status, _reason(refusal)[:300])


def _reason(refusal: bytes) -> str:
    try:
        return msgspec.json.decode(refusal, type=_Refusal).message
    except (msgspec.DecodeError, UnicodeDecodeError):
        return refusal.decode(errors="replace").strip()
