"""Receivers of alerts: real HTTP and SMTP servers on loopback, and a sender for tests of the API that sends nothing."""

import base64
import email
import email.policy
import json
import socket
import socketserver
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from email.message import Message
from http.server import BaseHTTPRequestHandler
from typing import Any, NamedTuple

from node.capabilities.alerts.destination import Destination
from node.model import AlertReceiver

ANSWER = "canary of the answer"


class SendsNothing:
    async def check(self, to: Destination, scope: int, *, is_by_admin: bool) -> None:
        pass

    async def test(self, row: AlertReceiver) -> None:
        pass


class Posted(NamedTuple):
    path: str
    headers: Message
    body: bytes


class _Server(socketserver.ThreadingTCPServer):
    daemon_threads = True

    @property
    def port(self) -> int:
        return int(self.server_address[1])

    def handle_error(self, *what: Any) -> None:
        pass  # Clients that refuse a certificate hang up.


class Webhook(_Server):
    """Answers with `status`, and keeps what it has taken."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), _Post)
        self.socket = tls.wrap_socket(self.socket, server_side=True) if tls else self.socket
        self.status = 200
        self.asked = 0
        self.posts: list[Posted] = []
        self.may_answer = threading.Event()
        self.may_answer.set()
        self.url = f"{'https://localhost' if tls else 'http://127.0.0.1'}:{self.port}/canary-of-the-url"

    def messages(self) -> list[dict[str, Any]]:
        return [json.loads(post.body) for post in list(self.posts)]

    def heard_of(self, key: str) -> list[tuple[str, str]]:
        """Return status and id of the messages about a problem."""
        about = (each for each in self.messages() if any(row["id"] == key for row in each["problems"]))
        return [(each["status"], each["id"]) for each in about]


class _Post(BaseHTTPRequestHandler):
    server: Webhook

    def do_POST(self) -> None:
        body, status = self.rfile.read(int(self.headers["Content-Length"])), self.server.status
        self.server.asked += 1
        if self.path.endswith("/slack") and len(json.loads(body)["text"]) > 2000:  # As Discord does.
            status = 400
        if status == 200:
            self.server.posts.append(Posted(self.path, self.headers, body))
        self.server.may_answer.wait()
        self.send_response(status, ANSWER)
        self.send_header("Location", self.server.url)
        self.end_headers()
        self.wfile.write(ANSWER.encode())

    def log_message(self, *what: Any) -> None:
        pass


class MailServer(_Server):
    """With `tls` it offers STARTTLS, or begins with TLS; then it wants the login ada:secret."""

    def __init__(self, tls: ssl.SSLContext | None = None, *, is_implicit: bool = False) -> None:
        super().__init__(("127.0.0.1", 0), _Smtp)
        self.tls, self.is_implicit = tls, is_implicit
        self.mails: list[Any] = []
        self.in_the_clear: list[bytes] = []


class _Smtp(socketserver.BaseRequestHandler):
    server: MailServer

    def handle(self) -> None:
        self.is_secure, self.is_known = False, self.server.tls is None
        self.lines = self.request.makefile("rb")
        try:
            if self.server.is_implicit:
                self._secure()
            self._say("220 ready")
            while line := self.lines.readline():
                self.server.in_the_clear += [] if self.is_secure else [line]
                self._answer(line.split())
        finally:
            self.lines.close()
            self.request.close()

    def _say(self, text: str) -> None:
        self.request.sendall(f"{text}\r\n".encode())

    def _hang_up(self) -> None:
        """End the conversation, as Postfix does on HTTP.  Closing with unread input would reset the connection."""
        self._say("221 this is not HTTP")
        self.request.shutdown(socket.SHUT_WR)
        self.lines.read()

    def _secure(self) -> None:
        assert self.server.tls is not None
        self.lines.close()
        self.request, self.is_secure = self.server.tls.wrap_socket(self.request, server_side=True), True
        self.lines = self.request.makefile("rb")

    def _answer(self, words: list[bytes]) -> None:
        match words[0].upper():
            case b"EHLO":
                self._say(f"250-here\r\n250 {'STARTTLS' if self.server.tls and not self.is_secure else 'AUTH PLAIN'}")
            case b"POST":
                self._hang_up()
            case b"STARTTLS":
                self._say("220 go on")
                self._secure()
            case b"AUTH":
                self.is_known = base64.b64decode(words[2]) == b"\0ada\0secret"
                self._say("235 welcome" if self.is_known else f"535 {ANSWER}")
            case b"RCPT" if b"<unknown@" in words[1]:
                self._say(f"550 {ANSWER}")
            case b"DATA":
                self._say("354 go on")
                text = b"".join(iter(self.lines.readline, b".\r\n"))
                self.server.mails.append(email.message_from_bytes(text, policy=email.policy.default))
                self._say("250 taken")
            case _:
                self._say("250 fine" if self.is_known else f"530 {ANSWER}")


@contextmanager
def serving[ServerT: _Server](server: ServerT) -> Iterator[ServerT]:
    threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
    try:
        yield server
    finally:
        server.shutdown()
        with suppress(OSError):
            server.server_close()
