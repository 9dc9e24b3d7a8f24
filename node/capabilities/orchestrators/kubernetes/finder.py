"""Finds a ready Kubernetes apiserver and connects to it as the front proxy.

It probes the apiservers directly, so it also works while Corral has no leader.
"""

import ssl
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio

from node.capabilities.orchestrators.kubernetes import layout
from node.capabilities.orchestrators.kubernetes.client import AS_CORRAL, JsonClient
from node.ports import Connection, EngineError, OrchestratorError
from node.runtime.tls import client_context

PROBE_TIMEOUT = 3.0
CONNECT_TIMEOUT = 10.0
_BROKEN = (trio.BrokenResourceError, trio.ClosedResourceError)


@dataclass(frozen=True, slots=True)
class TlsConnection:
    """A Connection over TLS."""

    stream: trio.SSLStream[trio.SocketStream]

    async def send(self, data: bytes) -> None:
        try:
            await self.stream.send_all(data)
        except _BROKEN:
            raise EngineError("failed", "the connection to Kubernetes has broken") from None

    async def end_input(self) -> None:
        """Do nothing instead of half-closing the connection, which Go's servers would treat as a disconnect."""

    async def receive(self) -> bytes:
        try:
            return bytes(await self.stream.receive_some(65536))
        except _BROKEN:
            raise EngineError("failed", "the connection to Kubernetes has broken") from None


class TlsDialer:
    """Opens mutual-TLS connections to servers whose certificate is valid for `server_name`.

    `ca` and `own` are the file names of the trusted CA and of the daemon's client certificate, which are stored below
    the host's Kubernetes `folder`. `title` names the server in error messages.
    """

    def __init__(self, folder: Path, ca: str, own: str, server_name: str, *, title: str) -> None:
        self._ca, self._own = (layout.component_folder(folder, "corral") / name for name in (ca, own))
        self._server_name, self._title = server_name, title
        self._context: tuple[int, ssl.SSLContext] | None = None

    @asynccontextmanager
    async def connect(self, address: str, port: int) -> AsyncIterator[Connection]:
        """Open a mutual-TLS connection; raises OrchestratorError."""
        with trio.socket.socket() as sock:
            try:
                with trio.fail_after(CONNECT_TIMEOUT):
                    await sock.connect((address, port))
                    plain = trio.SocketStream(sock)
                    stream = trio.SSLStream(
                        plain, self._tls(), server_hostname=self._server_name, https_compatible=True
                    )
                    await stream.do_handshake()
            except (OSError, trio.TooSlowError, *_BROKEN) as error:
                why = str(error.__cause__ or error) or "it does not answer"
                raise OrchestratorError(f"{self._title} at {address}:{port}: {why}") from None
            yield TlsConnection(stream)

    def _tls(self) -> ssl.SSLContext:
        written = self._own.stat().st_mtime_ns
        if self._context is None or self._context[0] != written:
            context = client_context(path=self._ca)
            context.load_cert_chain(self._own)
            self._context = written, context
        return self._context[1]


class ApiFinder:
    """Selects the apiserver that this host uses, and keeps it until it is not ready while another apiserver is.

    `folder` is the host's Kubernetes folder, which holds the client certificate.
    """

    def __init__(self, folder: Path) -> None:
        self.target = ""
        """The address of the selected apiserver; empty if there is none yet."""
        self.is_ready = False
        """Whether the last `refresh` found a ready apiserver."""
        dialer = TlsDialer(folder, layout.CA, layout.FRONT_PROXY_CLIENT, layout.API_ADDRESS, title="the apiserver")
        self._connect = partial(dialer.connect, port=layout.API_PORT)

    async def refresh(self, addresses: Sequence[str]) -> None:
        """Probe the current target, then `addresses` in order, and select the first apiserver that is ready."""
        for address in dict.fromkeys(filter(None, (self.target, *addresses))):
            if await self.is_ready_at(address):
                self.target, self.is_ready = address, True
                return
        self.is_ready = False

    def connect(self) -> AbstractAsyncContextManager[Connection]:
        """Connect to the target; raises OrchestratorError."""
        if not self.target:
            raise OrchestratorError("no apiserver is ready yet: see `node kubernetes status`")
        return self._connect(self.target)

    async def is_ready_at(self, address: str) -> bool:
        """Whether the apiserver of a host is ready."""
        with trio.move_on_after(PROBE_TIMEOUT):
            try:
                async with JsonClient("", partial(self._connect, address), AS_CORRAL).open("GET", "/readyz"):
                    return True
            except OrchestratorError, EngineError:
                pass
        return False
