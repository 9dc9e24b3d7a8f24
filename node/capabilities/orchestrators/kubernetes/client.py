"""Minimal JSON-over-HTTP client for the apiserver and etcd, with limits on time and response size.

Each request uses its own connection and HTTP/1.0, so a response is not chunked and ends with the connection.
"""

from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field

import msgspec
import trio

from node.http.connection import ResponseReader
from node.http.parser import InvalidMessage
from node.http.rendering import render_request
from node.ports import Connection, OrchestratorError

TIMEOUT = 10.0
MAX_RESPONSE_BYTES = 8 * 1024 * 1024
AS_CORRAL = {"X-Remote-User": "system:corral", "X-Remote-Group": "system:masters"}
"""Front-proxy headers that authenticate the daemon to the apiserver; human users' names begin with `corral:`."""


class StatusError(OrchestratorError):
    """The server responded with an HTTP status of 300 or above."""

    def __init__(self, server: str, status: int, reason: str) -> None:
        super().__init__(f"{server} answers {status}: {reason}")
        self.status, self.reason = status, reason


class _Refusal(msgspec.Struct):
    message: str


@dataclass(frozen=True, slots=True)
class JsonClient:
    """JSON client for one server. Each call may raise OrchestratorError, and whatever `connect` raises."""

    name: str
    """The server's name in error messages: `etcd`, `the apiserver`."""
    connect: Callable[[], AbstractAsyncContextManager[Connection]]
    headers: Mapping[str, str] = field(default_factory=dict)

    async def call[T](
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        into: type[T],
        headers: Mapping[str, str] | None = None,
        timeout: float = TIMEOUT,
    ) -> T:
        """Send a request and decode the response as `into` (`msgspec.Raw` accepts any). Raises StatusError."""
        with trio.move_on_after(timeout):
            async with self.open(method, path, body, headers=headers) as response:
                answer = await response.read_body(MAX_RESPONSE_BYTES)
            try:
                return msgspec.json.decode(answer, type=into)
            except msgspec.DecodeError as error:
                raise OrchestratorError(f"the answer of {self.name} cannot be read: {error}") from None
        raise OrchestratorError(f"{self.name} has not answered within {timeout:g} s")

    async def attempt(
        self, method: str, path: str, body: object, *, unless: Collection[int], kind: str = "application/json"
    ) -> bool:
        """Send a write request with the Content-Type `kind`, and return True if it succeeds.

        An HTTP error status that is listed in `unless` returns False. Any other raises StatusError.
        """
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
                refusal = await response.read_body(MAX_RESPONSE_BYTES)
            except InvalidMessage as error:
                if status is None:
                    raise OrchestratorError(f"{self.name} has ended the connection without an answer") from None
                raise OrchestratorError(f"the answer of {self.name} cannot be read: {error}") from None
        raise StatusError(self.name, status, _reason(refusal)[:300])


def _reason(refusal: bytes) -> str:
    try:
        return msgspec.json.decode(refusal, type=_Refusal).message
    except msgspec.DecodeError, UnicodeDecodeError:
        return refusal.decode(errors="replace").strip()
