"""Websocket client for the API: one connection that sends and receives, in one thread, with deadlines.

Supports TCP, TLS and the unix socket, and limits the size of messages.  Explains why a
handshake was refused.  Rules: RFC 6455, by wsproto.
"""

import base64
import contextlib
import json
import os
import socket
import ssl
import time
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

lazy from wsproto.connection import CLIENT, Connection
lazy from wsproto.events import CloseConnection, Message, Ping, TextMessage
lazy from wsproto.utilities import LocalProtocolError, generate_accept_token

from node.cli.errors import CliError
from node.cli.reach import Target
from node.cli.trust import explain_verify_error
from node.http.rendering import render_request
lazy from node.cli.client import tls_context
lazy from node.http.parser import InvalidMessage, ResponseParser

CONNECT_TIMEOUT = 10.0
"""Timeout in seconds for connecting, and for each read and write of the handshake."""
RECEIVE_BYTES = 64 * 1024
"""The buffer size of one `recv` call."""
MAX_MESSAGE = 4 * 1024 * 1024
"""Maximum size of a received message: in bytes if it is binary, in characters if it is text."""
_WOULD_BLOCK = (TimeoutError, BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class SocketEnded(Exception):
    """The connection ended; `code` is 1006 if the other side did not close it properly."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(reason or f"the connection ended (code {code})")
        self.code = code


class SocketRefused(CliError):
    """The API refuses the websocket; a retry would not help."""


class ClientSocket:
    """One open websocket, for one thread."""

    def __init__(self, connection: socket.socket, trailing: bytes = b"") -> None:
        """Wrap a `connection` whose handshake is done. `trailing` holds the bytes already read past the handshake."""
        self._connection = connection
        self._ws = Connection(CLIENT, trailing_data=trailing)
        self._outgoing = bytearray()
        self._parts: list[Any] = []
        self._size = 0

    def fileno(self) -> int:
        """Return the file descriptor for `select`."""
        return self._connection.fileno()

    @property
    def is_behind(self) -> bool:
        """Whether outgoing data is still buffered, so that `flush` must be called again."""
        return bool(self._outgoing)

    def post(self, message: str) -> None:
        """Send a text message as far as possible without blocking; `flush` sends the rest."""
        self._outgoing += self._ws.send(TextMessage(message))
        self.flush()

    def flush(self) -> None:
        """Send more of the remaining data, without blocking."""
        self._connection.settimeout(0)
        try:
            while self._outgoing:
                del self._outgoing[: self._connection.send(self._outgoing)]
        except _WOULD_BLOCK:
            return
        except OSError as error:
            raise SocketEnded(1006, str(error)) from None

    def receive(self, timeout: float | None = None) -> str | bytes:
        """Return the next message; a timeout of 0 does not block, and None waits without limit.

        Raises TimeoutError if none arrives in time, and SocketEnded if the connection is closed.
        """
        give_up_at = None if timeout is None else time.monotonic() + timeout
        while (message := self._next_message()) is None:
            self.flush()
            self._connection.settimeout(None if give_up_at is None else max(0.0, give_up_at - time.monotonic()))
            try:
                chunk = self._connection.recv(RECEIVE_BYTES)
            except _WOULD_BLOCK:
                raise TimeoutError from None
            except OSError as error:
                raise SocketEnded(1006, str(error)) from None
            if not chunk:
                raise SocketEnded(1006, "the connection was cut")
            self._ws.receive_data(chunk)
        return message

    def close(self) -> None:
        """Close the connection properly."""
        with contextlib.suppress(SocketEnded, LocalProtocolError):
            self._outgoing += self._ws.send(CloseConnection(1000))
            self.flush()
        self._connection.close()

    def _next_message(self) -> str | bytes | None:
        for event in self._ws.events():
            match event:
                case Message(data=piece, message_finished=is_whole):
                    self._parts.append(piece)
                    self._size += len(piece)
                    if self._size > MAX_MESSAGE:
                        raise SocketEnded(1009, f"a message is larger than {MAX_MESSAGE} bytes")
                    if is_whole:
                        return self._take_message()
                case Ping():
                    self._outgoing += self._ws.send(event.response())
                case CloseConnection(code=code, reason=reason):
                    raise SocketEnded(int(code), reason or "")
        return None

    def _take_message(self) -> str | bytes:
        parts, self._parts, self._size = self._parts, [], 0
        return "".join(parts) if isinstance(parts[0], str) else b"".join(parts)


def connect_with(target: Target, access: Mapping[str, Any], extra_query: str = "") -> ClientSocket:
    """Open the websocket whose URL and token an API action returned in `access`.

    `extra_query` is appended to the query string as it is, so it must start with `&`.
    """
    return connect(target, f"{urlsplit(str(access['url'])).path}?token={access['token']}{extra_query}")


def connect(target: Target, path: str, headers: Mapping[str, str] | None = None) -> ClientSocket:
    """Open the websocket at `path`; raise CliError with the reason if that fails."""
    key = base64.b64encode(os.urandom(16)).decode()
    lines = {
        "Host": urlsplit(target.base).netloc,
        "Upgrade": "websocket",
        "Connection": "Upgrade",
        "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": key,
        "X-API-No-Challenge": "true",
        **_authorization(target),
        **(headers or {}),
    }
    connection = _dial(target)
    try:
        connection.settimeout(CONNECT_TIMEOUT)
        connection.sendall(render_request("GET", path, lines))
        rest = _read_handshake(target, connection, key)
    except (OSError, ValueError) as error:
        connection.close()
        raise CliError(
            f"cannot open a websocket at {target.place}", str(error), "check host, port and network"
        ) from None
    except BaseException:
        connection.close()
        raise
    return ClientSocket(connection, rest)


def _authorization(target: Target) -> dict[str, str]:
    if target.session is not None:
        return {"Authorization": f"Bearer {target.session}"}
    if target.access_key is None and target.secret_key is None:
        return {}
    pair = f"{target.access_key or ''}:{target.secret_key or ''}"
    return {"Authorization": f"Basic {base64.b64encode(pair.encode()).decode()}"}


def _dial(target: Target) -> socket.socket:
    try:
        if target.socket is not None:
            return _dial_unix(target.socket)
        url = urlsplit(target.base)
        port = url.port or (443 if url.scheme == "https" else 80)
        source = (target.source_address, 0) if target.source_address else None
        plain = socket.create_connection((url.hostname or "", port), CONNECT_TIMEOUT, source)
        if url.scheme != "https":
            return plain
        return tls_context(target).wrap_socket(plain, server_hostname=url.hostname)
    except ssl.SSLCertVerificationError as error:
        raise explain_verify_error(error, target.place) from None
    except OSError as error:
        raise CliError(f"cannot reach {target.place}", str(error), "check host, port and network") from None


def _dial_unix(path: str) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        connection.settimeout(CONNECT_TIMEOUT)
        connection.connect(path)
    except BaseException:
        connection.close()
        raise
    return connection


def _read_handshake(target: Target, connection: socket.socket, key: str) -> bytes:
    """Return the bytes that follow the response, or raise an error unless the response accepts this handshake."""
    parser, head = ResponseParser("GET"), None
    try:
        while (head := parser.take_head()) is None:
            parser.feed(connection.recv(RECEIVE_BYTES))
        rest, token = parser.take_body(), dict(head.fields).get("sec-websocket-accept")
        if head.status == 101 and token == generate_accept_token(key.encode()).decode():
            return rest
        detail = f"status {head.status}"
        with contextlib.suppress(ValueError, AttributeError):
            detail = str(json.loads(rest).get("detail") or json.loads(rest).get("code"))
    except InvalidMessage as error:
        detail = error.detail
    refusal = CliError if head and head.status == 503 else SocketRefused
    raise refusal(
        f"{target.place} refuses the websocket", detail, "check that the key may do this, and that the URL is right"
    )
