"""TLS on the same port as plain HTTP: the first byte tells them apart.

No HTTP request begins with the first byte of a TLS handshake (RFC 8446, 5.1).  The caller provides the certificates.
"""

import ssl
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager

import trio

from node.peers.channel import Channel
from node.runtime.turns import BurstLimiter

HANDSHAKE = 0x16
"""The first byte of a TLS handshake record."""
READ_BYTES = 16 * 1024
"""One TLS record; there may be many connections, and each has a buffer of this size."""

TlsContextProvider = Callable[[], Awaitable[ssl.SSLContext]]
"""Returns the context for a new connection, as soon as there is a certificate."""
ClientIssuer = Callable[[], str | None]
"""Returns the issuer of the certificates that clients may show, as PEM; None if no client is to be asked for one."""


def begins_tls(data: bytes | bytearray) -> bool:
    """Whether the first bytes of a connection are those of a TLS client."""
    return data[:1] == bytes([HANDSHAKE])


async def _read_hello(tcp: trio.SocketStream, received: bytes) -> bytes:
    """Return at least the first record."""
    while len(received) < 5 + min(int.from_bytes(received[3:5]), READ_BYTES) and (
        more := await tcp.receive_some(READ_BYTES)
    ):
        received += more
    return received


@contextmanager
def _requesting_client_certificate(context: ssl.SSLContext, issuer: str | None) -> Iterator[None]:
    """Have the connections that are made in the block ask for a certificate; each copies the mode when it is made."""
    before = context.verify_mode
    if issuer is not None:
        if not context.cert_store_stats()["x509"]:
            context.load_verify_locations(cadata=issuer)
        context.verify_mode = ssl.CERT_OPTIONAL
    try:
        yield
    finally:
        context.verify_mode = before


class TlsStream(trio.abc.HalfCloseableStream):
    """The server side of a TLS connection, as a trio stream."""

    def __init__(self, tcp: trio.SocketStream, channel: Channel) -> None:
        self._tcp = tcp
        self._channel = channel

    @classmethod
    async def accept(
        cls,
        tcp: trio.SocketStream,
        begun: bytes,
        context: ssl.SSLContext,
        turns: BurstLimiter,
        issuer: str | None = None,
    ) -> TlsStream:
        """Perform the TLS handshake and return the stream, or raise BrokenResourceError.

        `begun` is the input already read from `tcp`. `turns` paces the handshake's CPU work. With `issuer`, a CA in
        PEM, clients are asked for an optional certificate unless they offer HTTP/1.1 by ALPN, as browsers do.
        """
        begun = begun if issuer is None else await _read_hello(tcp, begun)
        # A browser would ask its user to choose a certificate.  Browsers use ALPN; Docker's client does not.
        with _requesting_client_certificate(context, None if b"http/1.1" in begun else issuer):
            channel = Channel(tcp, context, server_side=True, begun=begun, read_bytes=READ_BYTES)
        try:
            await channel.do_handshake(turns)
        finally:
            # Send the end of the TLS 1.2 handshake, for which the client waits, or the alert with the reason of a
            # failure.
            await channel.send_all(b"")
        return cls(tcp, channel)

    def certificate(self) -> bytes | None:
        """Return the client's certificate, if it has shown one."""
        return self._channel.certificate()

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        await self._channel.send_all(bytes(data))
        # The channel does not block if the kernel takes all data: one client's many requests must not block the loop.
        await trio.lowlevel.checkpoint()

    async def wait_send_all_might_not_block(self) -> None:
        await self._channel.flush()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        return await self._channel.receive() if max_bytes is None else await self._channel.receive(max_bytes)

    async def send_eof(self) -> None:
        await self._channel.send_close_notify()
        await self._tcp.send_eof()

    async def aclose(self) -> None:
        await self._tcp.aclose()
