"""Dialers: they open the daemon's sockets to containers and to the DNS server; node.assembly.adapters chooses one.

`dial_loopback` is for simulated containers (`--engine memory`). No interface has their addresses, so packets for them
would otherwise leave by the default route.
"""

import errno
import socket
from collections.abc import Callable
from contextlib import suppress
from ipaddress import ip_address

import trio

_IP_MTU_DISCOVER, _IPV6_MTU_DISCOVER, _PMTUDISC_PROBE = 10, 23, 3
Dial = Callable[[tuple[str, int], socket.SocketKind], socket.socket]
"""Returns a non-blocking socket that has begun to connect to an IP address and port; raises OSError."""


def dial_any(to: tuple[str, int], kind: socket.SocketKind) -> socket.socket:
    """Begin to connect to any address.  A stream socket becomes writable when the attempt has ended: connect(2)."""
    sock = socket.socket(socket.AF_INET6 if ":" in to[0] else socket.AF_INET, kind | socket.SOCK_NONBLOCK)
    try:
        with suppress(BlockingIOError):
            sock.connect(to)
    except OSError:
        sock.close()
        raise
    return sock


def dial_loopback(to: tuple[str, int], kind: socket.SocketKind) -> socket.socket:
    """Begin to connect to a loopback address, and refuse other addresses without sending a packet."""
    address = ip_address(to[0])
    if not address.is_loopback and not address.is_unspecified:  # Linux takes 0.0.0.0 for 127.0.0.1.
        raise OSError(errno.ENETUNREACH, "the memory engine dials only loopback addresses")
    return dial_any(to, kind)


def forbid_fragments(sock: trio.socket.SocketType) -> None:
    """Make a socket set the DF flag and ignore the path MTU that the kernel knows, in order to measure it."""
    if sock.family == socket.AF_INET6:
        sock.setsockopt(socket.IPPROTO_IPV6, _IPV6_MTU_DISCOVER, _PMTUDISC_PROBE)
    else:
        sock.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _PMTUDISC_PROBE)
