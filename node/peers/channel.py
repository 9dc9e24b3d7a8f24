"""TLS over one TCP connection, with writes that need no task: what the kernel takes at once is sent at once.

trio's own TLS stream can be written only from a task, and each call costs several rounds of the event loop.
Allows one reader and one writer at a time.
"""

import os
import socket
import ssl
from contextlib import suppress

import trio

from node.runtime.turns import BurstLimiter

READ_BYTES = 65536
CHUNK_BYTES = 16384
"""The largest TLS record."""


class Channel:
    """One side of a TLS connection; call `do_handshake` first.  Network and TLS errors raise BrokenResourceError."""

    def __init__(
        self,
        tcp: trio.SocketStream,
        context: ssl.SSLContext,
        *,
        server_hostname: str | None = None,
        server_side: bool = False,
        begun: bytes = b"",
        read_bytes: int = READ_BYTES,
    ) -> None:
        """`begun` is input that was read already; each read takes up to `read_bytes`."""
        self._tcp = tcp
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._incoming.write(begun)
        self._tls = context.wrap_bio(
            self._incoming, self._outgoing, server_side=server_side, server_hostname=server_hostname
        )
        self._read_bytes = read_bytes
        self._is_aborted = False
        self._unsent = b""
        """Encrypted data that the kernel has not taken yet."""

    @property
    def is_clear(self) -> bool:
        """Whether the kernel has taken everything that was written."""
        return not self._unsent

    async def do_handshake(self, turns: BurstLimiter | None = None) -> None:
        """Perform the TLS handshake. A server's last handshake message is sent only with its first write.

        Each handshake step takes about a millisecond of CPU. If given, the limiter `turns` paces all steps but the
        first.
        """
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                await self._send_handshake()
                await self._fill()
                if turns is not None:
                    await turns.take()
            except (ssl.SSLError, ssl.CertificateError) as error:
                raise trio.BrokenResourceError from error
            else:
                if not self._tls.server_side:
                    await self._send_handshake()
                return

    def certificate(self) -> bytes | None:
        """Return the other side's certificate as DER, or None if it has shown none."""
        return self._tls.getpeercert(binary_form=True)

    async def receive(self, size: int = READ_BYTES) -> bytes:
        """Return the next data, at most `size` bytes, or b"" at the end."""
        if not (self._incoming.pending or self._tls.pending()):
            await self._fill()  # Calling `read` without input would only raise SSLWantReadError.
        while True:
            if self._is_aborted:
                raise trio.BrokenResourceError
            try:
                return self._tls.read(size)
            except ssl.SSLWantReadError:
                await self._fill()
            except ssl.SSLZeroReturnError:
                return b""
            except ssl.SSLError as error:
                raise trio.BrokenResourceError from error

    def write(self, data: bytes) -> bool:
        """Encrypt and send; return whether the kernel took all of it.  If not, call `flush`."""
        pieces = [self._unsent]
        try:
            for start in range(0, len(data), CHUNK_BYTES):
                self._tls.write(data[start : start + CHUNK_BYTES])
                # Read after each chunk: TLS's own buffer never shrinks, so one large message would occupy memory for
                # good.
                pieces.append(self._outgoing.read())
        except ssl.SSLError as error:
            raise trio.BrokenResourceError from error
        self._unsent = b"".join(pieces) + self._outgoing.read()
        self._send()
        return self.is_clear

    async def flush(self) -> None:
        """Wait until the kernel has taken everything that was written."""
        while self._unsent:
            await trio.lowlevel.wait_writable(self._tcp.socket)
            self._send()

    async def send_all(self, data: bytes) -> None:
        self.write(data)
        await self.flush()

    async def send_close_notify(self) -> None:
        """Send TLS's close_notify, so that the other side knows that it has everything (RFC 8446, 6.1)."""
        try:
            self._tls.unwrap()
        except ssl.SSLError:
            pass  # Do not wait for the other side's close_notify.
        self._unsent += self._outgoing.read()
        await self.flush()

    async def close(self) -> None:
        """Close the connection without a close_notify."""
        await trio.aclose_forcefully(self._tcp)

    def cut(self) -> None:
        """Abort the connection: tasks that use it fail as on a network error, and buffered input is discarded."""
        self._is_aborted = True
        with suppress(OSError):
            self._tcp.socket.shutdown(socket.SHUT_RDWR)

    async def _send_handshake(self) -> None:
        self._unsent += self._outgoing.read()
        self._send()
        await self.flush()

    def _send(self) -> None:
        """Send what the kernel takes.  A closed socket has the descriptor -1, which is an error, too."""
        try:
            while self._unsent:
                sent = os.write(self._tcp.socket.fileno(), self._unsent)
                self._unsent = self._unsent[sent:]
        except BlockingIOError:
            return
        except OSError as error:
            raise trio.BrokenResourceError from error

    async def _fill(self) -> None:
        """Wait for bytes from the other side, even if some are there: a busy connection must let other tasks run."""
        await trio.lowlevel.wait_readable(self._tcp.socket)
        try:
            data = os.read(self._tcp.socket.fileno(), self._read_bytes)
        except BlockingIOError:
            return
        except OSError as error:
            raise trio.BrokenResourceError from error
        if data:
            self._incoming.write(data)
        else:
            self._incoming.write_eof()
