"""HTTP client for a connection that the caller has opened, such as Docker's socket or a stream to another host.

The caller sends one request from node.http.rendering, sets the deadline, and closes the connection.
"""

from collections.abc import Awaitable, Callable

import trio

from node.http.parser import InvalidMessage, MessageParser, ResponseHead, ResponseParser

ReceiveBytes = Callable[[], Awaitable[bytes | bytearray]]
"""A function that returns the next bytes of a connection, or b"" at its end."""


async def receive_body(parser: MessageParser, receive: ReceiveBytes) -> bytes:
    """Return the next part of a message's body, or b"" at its end.  Raises InvalidMessage."""
    await trio.lowlevel.checkpoint()
    while not (data := parser.take_body()) and not parser.is_complete:
        parser.feed(bytes(await receive()))
    return data


class ResponseReader:
    """Reads the response to one request: first the head, then the body.  Each method raises InvalidMessage."""

    def __init__(self, method: str, receive: ReceiveBytes) -> None:
        self._parser = ResponseParser(method)
        self._receive = receive

    async def read_head(self) -> ResponseHead:
        """Return the head of the final response."""
        while (head := self._parser.take_head()) is None:
            self._parser.feed(bytes(await self._receive()))
        return head

    async def receive(self) -> bytes:
        """Return the next part of the body, or b"" at its end."""
        return await receive_body(self._parser, self._receive)

    async def read_body(self, max_bytes: int) -> bytes:
        """Return the whole body.  The error for a body that is too long has status 413."""
        body = bytearray()
        while data := await self.receive():
            body += data
            if len(body) > max_bytes:
                raise InvalidMessage(f"the body is longer than {max_bytes / 2**20:g} MiB", 413)
        return bytes(body)
