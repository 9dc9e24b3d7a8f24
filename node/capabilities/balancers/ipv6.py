"""Gives the built-in balancer the host's IPv6 listening sockets, so that it sees the true addresses of IPv6 clients.

Its container has no IPv6, and Docker's userland proxy would replace each client's address by a private one. HAProxy's
option `-x` asks a Unix socket for the listeners of an earlier process (management guide, section 3), and the daemon
answers in that role. From then on HAProxy alone holds them, through reloads and while the daemon is down.
"""

import ctypes
import logging
import socket
import struct
from collections.abc import Collection, Sequence
from contextlib import ExitStack, suppress
from functools import cache
from pathlib import Path

import trio

from node.runtime.untrusted_files import pin_inode

HANDOVER_TIMEOUT = 5.0
MIN_HANDOVER_INTERVAL = 0.5
LOST_MESSAGE = "HAProxy has not got this host's IPv6 ports, and serves only IPv4: restart the container"
_SOCKET_RECORD = struct.pack("=BBi", 0, 0, 0)
"""What HAProxy expects with each socket: no namespace, no interface, and no options."""
_SO_ATTACH_FILTER, _SO_LOCK_FILTER = 26, 44
_DROP_SYN_ACK = (
    (0x30, 0, 0, 13),  # Load the TCP flags.
    (0x54, 0, 0, 0x12),  # Keep SYN and ACK.
    (0x15, 0, 1, 0x12),  # If both are set,
    (0x06, 0, 0, 0),  # drop the packet;
    (0x06, 0, 0, 0xFFFFFFFF),  # otherwise accept it.
)

log = logging.getLogger("corral.balancers")


@cache
def has_ipv6() -> bool:
    """Return whether the kernel has IPv6."""
    with suppress(OSError), socket.socket(socket.AF_INET6):
        return True
    return False


def forbid_connecting(listener: socket.socket) -> None:
    """Attach a locked BPF filter with which neither a TCP socket nor those that it accepts can open a connection.

    Whoever takes over the container could otherwise reuse them to reach the host's loopback services.
    """
    program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *each) for each in _DROP_SYN_ACK))
    described = struct.pack("HP", len(_DROP_SYN_ACK), ctypes.addressof(program))
    listener.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, described)
    listener.setsockopt(socket.SOL_SOCKET, _SO_LOCK_FILTER, 1)


class Ipv6Handover:
    """The Unix socket at which one container's HAProxy fetches the listeners for `ports`."""

    def __init__(self, path: Path, ports: Collection[int]) -> None:
        """Listen at `path`, whose folder the container must not be able to write to.  Raises OSError."""
        self._ports, self._failure = ports, ""
        path.unlink(missing_ok=True)
        with pin_inode(path.parent, "") as folder:  # The address of a Unix socket must be short.
            server = socket.create_server(str(folder / path.name), family=socket.AF_UNIX)
        self._server = trio.socket.from_stdlib_socket(server)
        path.chmod(0o666)

    def close(self) -> None:
        """Stop listening, which ends `serve`."""
        self._server.close()

    def find_problem(self) -> str | None:
        """Say why a running HAProxy serves no IPv6, or return None."""
        for port in self._ports:
            with suppress(OSError), socket.create_server(("::", port), family=socket.AF_INET6):
                return self._failure or LOST_MESSAGE
        return self._failure or None

    async def serve(self) -> None:
        """Answer each start of HAProxy, until cancelled or closed."""
        while self._server.fileno() >= 0:
            with suppress(OSError, trio.ClosedResourceError):
                connection, _ = await self._server.accept()
                with connection, trio.move_on_after(HANDOVER_TIMEOUT), ExitStack() as stack:
                    await connection.recv(64)
                    await _send(connection, self._listen(stack))
            await trio.sleep(MIN_HANDOVER_INTERVAL)

    def _listen(self, stack: ExitStack) -> list[int]:
        descriptors, self._failure = [], ""
        for port in self._ports:
            try:
                listener = stack.enter_context(socket.socket(socket.AF_INET6))
                forbid_connecting(listener)
                listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
                listener.bind(("::", port))
                listener.listen(socket.SOMAXCONN)
                descriptors.append(listener.fileno())
            except OSError as error:
                self._failure = f"HAProxy cannot get [::]:{port} ({error.strerror}): free it, and restart the container"
                log.warning("%s", self._failure)
        return descriptors


async def _send(connection: trio.socket.SocketType, descriptors: Sequence[int]) -> None:
    await connection.send(struct.pack("=i", len(descriptors)))
    rights = socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack(f"={len(descriptors)}i", *descriptors)
    await connection.sendmsg([_SOCKET_RECORD * len(descriptors)], [rights])
    await connection.recv(4)  # HAProxy's acknowledgement.
