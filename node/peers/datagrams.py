"""A UDP socket for the gossip protocol that yields to trio only when a call would block.

Each call of trio's own socket costs a round of the event loop, and those rounds were most of what gossip cost.
"""

import logging
import socket
from typing import Protocol

import trio

from protocol.swim.messages import Address

MAX_DATAGRAM = 65535
"""Size of the receive buffer in bytes, enough for any UDP datagram."""

log = logging.getLogger("corral.gossip")


class Datagrams(Protocol):
    """The interface through which gossip sends and receives datagrams. Only one task may use an instance."""

    async def wait(self) -> None:
        """Return when a datagram may have arrived; cancelling loses none."""

    def receive(self) -> tuple[bytes, Address] | None:
        """Return the oldest datagram that has arrived, and its source; None if there is none."""

    async def send(self, data: bytes, to: Address) -> None:
        """Send a datagram, or drop it if it cannot be sent there; waits only while the kernel's buffer is full."""


class UdpDatagrams:
    """Datagrams on a bound IPv4 socket, which the caller closes."""

    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        self._sock = sock

    async def wait(self) -> None:
        await trio.lowlevel.wait_readable(self._sock)

    def receive(self) -> tuple[bytes, Address] | None:
        try:
            data, source = self._sock.recvfrom(MAX_DATAGRAM)
        except OSError:  # Nothing is there, or an ICMP error for an earlier datagram; the socket still works.
            return None
        return data, Address(*source)

    async def send(self, data: bytes, to: Address) -> None:
        try:
            socket.inet_pton(socket.AF_INET, to.ip)  # `sendto` would look up a name, and block all tasks.
            while not self._try_send(data, to):
                await trio.lowlevel.wait_writable(self._sock)
        except (OSError, ValueError, OverflowError) as error:  # Members can announce unusable addresses.
            log.debug("cannot send to %s: %s", to.ip, error)

    def _try_send(self, data: bytes, to: Address) -> bool:
        try:
            self._sock.sendto(data, to)
        except BlockingIOError:
            return False
        return True
