"""Sends and answers probes: whether a host's TCP and UDP ports are reachable, and the MTU of the path to it.

node/membership/preflight turns results into findings, protocol/probe has the packet format.  A host without a daemon
answers with `ProbeListener`.  A daemon passes probes on its gossip port to `ProbeKeys.answer`, and `answer_overlay`
watches the port that its tunnel uses.

A `key` is a secret that both sides share to authenticate one round of probes.
"""

import errno
import logging
import os
import socket
import struct
from array import array
from contextlib import ExitStack
from ipaddress import ip_address

import msgspec
import trio

from node.network.dialing import forbid_fragments
from protocol.probe import (
    MAGIC,
    MAX_PROBE_BYTES,
    RESPONSE_BYTES,
    ProbeKeys,
    decode_probe_response,
    encode_probe_request,
)

LOG = logging.getLogger(__name__)

TRIES = 3
"""How many times a UDP probe is sent before giving up."""
ANSWER_FOR_SECONDS = 15.0
"""How long a running host answers one round of probes: enough for both sides to probe each other."""

MTU_STEPS = (9000, 8951, 8500, 4000, 1600, 1500, 1492, 1480, 1472, 1460, 1450, 1440, 1420, 1400, 1380, 1340, 1280, 576)
"""The packet sizes that `probe_path_mtu` tries, in bytes."""
MIN_MTU = 576
TAP_RETRY = 1.0
"""Seconds before the raw socket that watches the overlay port is reopened after an error."""
MAX_TCP_PROBES = 16
"""Connections that a listener serves at the same time; others wait in the kernel's queue."""

# From linux/in.h and linux/in6.h; the socket module has no names for them.
_SO_ATTACH_FILTER, _IP_PKTINFO = 26, 8


class PortProbeResult(msgspec.Struct, frozen=True):
    """The result of probing a port.

    `seconds` is the time until the response, or None on failure.  `error` is then the reason, or None for a timeout.
    """

    seconds: float | None
    error: str | None = None

    @property
    def ok(self) -> bool:
        """Whether the other side answered."""
        return self.seconds is not None


def header_bytes(address: str) -> int:
    """Return the size of the IP and UDP headers of a datagram."""
    return 48 if ip_address(address).version == 6 else 28


async def probe_tcp(address: str, port: int, key: bytes | None, *, timeout: float = 2.0) -> PortProbeResult:
    """Connect to a port; with a key, also check that the expected host answers there."""
    start = trio.current_time()
    with trio.move_on_after(timeout):
        try:
            with _socket(address, socket.SOCK_STREAM) as sock:
                await sock.connect((address, port))
                if key is not None and not await _exchange(trio.SocketStream(sock), key):
                    return PortProbeResult(None, "another program answers there")
        except OSError as error:
            return PortProbeResult(None, _error_text(error))
        except trio.BrokenResourceError:
            return PortProbeResult(None, "the connection was cut")
        return PortProbeResult(trio.current_time() - start)
    return PortProbeResult(None)


async def _exchange(stream: trio.SocketStream, key: bytes) -> bool:
    await stream.send_all(encode_probe_request(key, 1))
    got = b""
    while len(got) < RESPONSE_BYTES:
        more = await stream.receive_some(RESPONSE_BYTES - len(got))
        if not more:
            return False
        got += more
    return decode_probe_response(key, got) is not None


async def probe_udp(address: str, port: int, key: bytes, *, timeout: float = 2.0) -> PortProbeResult:
    """Send up to TRIES probes within `timeout`; one answer is enough."""
    start = trio.current_time()
    error: str | None = None
    with _socket(address, socket.SOCK_DGRAM) as sock:
        try:
            await sock.connect((address, port))
        except OSError as failure:
            return PortProbeResult(None, _error_text(failure))
        for attempt in range(TRIES):
            with trio.move_on_after(timeout / TRIES):
                try:
                    await sock.send(encode_probe_request(key, attempt))
                    while decode_probe_response(key, await sock.recv(MAX_PROBE_BYTES)) is None:
                        continue
                    return PortProbeResult(trio.current_time() - start)
                except OSError as failure:
                    # The ICMP error may be temporary, while the other side opens its port: try again.
                    error = _error_text(failure)
                    await trio.sleep(timeout / TRIES)
    return PortProbeResult(None, error)


async def probe_path_mtu(address: str, port: int, key: bytes, *, mtu: int, timeout: float = 1.0) -> int | None:
    """Return the size of the largest IP packet, up to `mtu`, that arrived unfragmented; None if none arrived."""
    overhead = header_bytes(address)
    mtu = max(MIN_MTU, min(mtu, MTU_STEPS[0]))
    sizes = sorted({mtu, *(step for step in MTU_STEPS if step < mtu)}, reverse=True)
    best = 0
    with _socket(address, socket.SOCK_DGRAM) as sock:
        forbid_fragments(sock)
        await sock.connect((address, port))
        for attempt in range(TRIES):
            await _send_sizes(sock, key, attempt, [size - overhead for size in sizes if size > best])
            with trio.move_on_after(timeout / TRIES):
                while best != sizes[0]:
                    best = max(best, await _next_acknowledged_size(sock, key) + overhead)
            if best == sizes[0]:
                break
    return best if best >= MIN_MTU else None


async def _send_sizes(sock: trio.socket.SocketType, key: bytes, attempt: int, sizes: list[int]) -> None:
    for size in sizes:
        # A router's "too big" for an earlier probe makes the next send fail: that packet was not sent, so try again.
        for _ in range(TRIES):
            try:
                await sock.send(encode_probe_request(key, attempt, size))
                break
            except OSError as error:
                if error.errno not in (errno.EMSGSIZE, errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ENETUNREACH):
                    raise


async def _next_acknowledged_size(sock: trio.socket.SocketType, key: bytes) -> int:
    while True:
        try:
            answer = decode_probe_response(key, await sock.recv(MAX_PROBE_BYTES))
        except OSError:
            await trio.sleep(0.01)  # A queued ICMP error: read on.
            continue
        if answer is not None:
            return answer.arrived_bytes


def _error_text(error: OSError) -> str:
    # trio adds the address to `strerror`, and the finding names it already.
    return os.strerror(error.errno) if error.errno else str(error)


def _socket(address: str, kind: int) -> trio.socket.SocketType:
    return trio.socket.socket(socket.AF_INET6 if ip_address(address).version == 6 else socket.AF_INET, kind)


class ProbeListener:
    """Answers probes on the ports of a joining host, before its daemon uses them."""

    def __init__(self, keys: ProbeKeys, *, peer_port: int, overlay_port: int, address: str = "0.0.0.0") -> None:
        self._keys = keys
        self._address = address
        self._wanted = (peer_port, overlay_port)
        self.peer_port = peer_port
        """The bound port after `run` has started; the wanted port may be 0."""
        self.overlay_port = overlay_port

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Bind all ports, or raise OSError, and answer until cancelled; then the ports are free again."""
        peer_port, overlay_port = self._wanted
        with ExitStack() as opened:
            listener = opened.enter_context(_socket(self._address, socket.SOCK_STREAM))
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            await listener.bind((self._address, peer_port))
            self.peer_port = listener.getsockname()[1]
            gossip = opened.enter_context(_socket(self._address, socket.SOCK_DGRAM))
            await gossip.bind((self._address, self.peer_port))
            overlay = opened.enter_context(_socket(self._address, socket.SOCK_DGRAM))
            has_overlay = await self._bind_overlay(overlay, overlay_port)
            listener.listen(MAX_TCP_PROBES)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._answer_datagrams, gossip)
                if has_overlay:
                    nursery.start_soon(self._answer_datagrams, overlay)
                else:
                    await nursery.start(answer_overlay, self._keys, overlay_port)
                nursery.start_soon(self._answer_connections, listener, nursery)
                task_status.started()

    async def _bind_overlay(self, sock: trio.socket.SocketType, port: int) -> bool:
        """Bind the overlay's port; return False if a tunnel has it, which a former membership of this host left."""
        try:
            await sock.bind((self._address, port))
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            return False
        self.overlay_port = sock.getsockname()[1]
        return True

    async def _answer_datagrams(self, sock: trio.socket.SocketType) -> None:
        while True:
            try:
                packet, sender = await sock.recvfrom(MAX_PROBE_BYTES)
                answer = self._keys.answer(packet, trio.current_time())
                if answer is not None:
                    await sock.sendto(answer, sender)
            except OSError:
                await trio.sleep(0.01)  # An ICMP error for an earlier answer, or no buffer: the prober tries again.

    async def _answer_connections(self, listener: trio.socket.SocketType, nursery: trio.Nursery) -> None:
        room = trio.Semaphore(MAX_TCP_PROBES)
        while True:
            await room.acquire()
            try:
                sock, _ = await listener.accept()
            except OSError:
                room.release()
                await trio.sleep(0.01)  # The other side gave up before we accepted.
                continue
            nursery.start_soon(self._answer_connection, sock, room)

    async def _answer_connection(self, sock: trio.socket.SocketType, room: trio.Semaphore) -> None:
        try:
            with trio.move_on_after(2.0):
                async with trio.SocketStream(sock) as stream:
                    await self._answer_stream(stream)
        finally:
            room.release()

    async def _answer_stream(self, stream: trio.SocketStream) -> None:
        question = b""
        try:
            while len(question) < RESPONSE_BYTES:
                more = await stream.receive_some(RESPONSE_BYTES - len(question))
                if not more:
                    return
                question += more
            answer = self._keys.answer(question, trio.current_time())
            if answer is not None:
                await stream.send_all(answer)
        except trio.BrokenResourceError:
            return


async def answer_overlay(
    keys: ProbeKeys, port: int, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Answer probes to a UDP port that a tunnel uses, through a raw socket, until cancelled.

    Needs CAP_NET_RAW, and supports only IPv4.  Like the tunnel, a raw socket sees the packets that pass the host's
    firewall.  A filter in the kernel passes only probes to it, so that it hardly slows down the tunnel.
    """
    with trio.socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_UDP) as sock:
        _attach_probe_filter(sock, port)
        task_status.started()
        while True:
            try:
                packet, sender = await sock.recvfrom(MAX_PROBE_BYTES + 64)
                answer = _answer_packet(keys, packet, port)
                if answer is not None:
                    # Answer from the probed address; a host with several might otherwise use another.
                    source = (socket.IPPROTO_IP, _IP_PKTINFO, bytes(4) + packet[16:20] + bytes(4))
                    await sock.sendmsg([answer], [source], 0, (sender[0], 0))
            except OSError:
                await trio.sleep(0.01)


def _answer_packet(keys: ProbeKeys, packet: bytes, port: int) -> bytes | None:
    start = (packet[0] & 15) * 4 if packet else 0
    answer = keys.answer(packet[start + 8 :], trio.current_time())
    if answer is None:
        return None
    asked_from = int.from_bytes(packet[start : start + 2], "big")
    return struct.pack(">HHHH", port, asked_from, 8 + len(answer), 0) + answer


def _attach_probe_filter(sock: trio.socket.SocketType, port: int) -> None:
    # Classic BPF over the IP packet: X = header length; destination port; first four bytes of the payload.
    steps = (
        (0xB1, 0, 0, 0),  # ldxb 4*([0]&0xf)
        (0x48, 0, 0, 2),  # ldh [x + 2]
        (0x15, 0, 3, port),  # jne port, drop
        (0x40, 0, 0, 8),  # ld [x + 8]
        (0x15, 0, 1, int.from_bytes(MAGIC, "big")),  # jne magic, drop
        (0x06, 0, 0, 0xFFFF),  # keep
        (0x06, 0, 0, 0),  # drop
    )
    # The kernel copies the program during the call; the array need not live longer.
    program = array("B", b"".join(struct.pack("=HBBI", *step) for step in steps))
    sock.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("@HP", len(steps), program.buffer_info()[0]))


class ProbeService:
    """Answers probes on a running host: holds the keys for its gossip port, and watches its overlay port."""

    def __init__(self, *, overlay_port: int | None) -> None:
        """`overlay_port` is None on a host without a tunnel, which does not answer probes to that port."""
        self.keys = ProbeKeys()
        self._overlay_port = overlay_port
        self._until = 0.0
        self._asked = trio.Event()

    def expect(self, key: bytes, seconds: float = ANSWER_FOR_SECONDS) -> bool:
        """Answer probes that carry `key` for the next `seconds`; return False if too many keys are in use already."""
        now = trio.current_time()
        if not self.keys.expect(key, now, now + seconds):
            return False
        self._until = max(self._until, now + seconds)
        self._asked.set()
        return True

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Watch the overlay's port, but only while probes are expected."""
        task_status.started()
        while True:
            await self._asked.wait()
            async with trio.open_nursery() as nursery:
                if self._overlay_port is not None:
                    nursery.start_soon(self._tap, self._overlay_port)
                while trio.current_time() < self._until:
                    await trio.sleep_until(self._until)
                nursery.cancel_scope.cancel()
            if trio.current_time() >= self._until:
                self._asked = trio.Event()

    async def _tap(self, port: int) -> None:
        while True:
            try:
                await answer_overlay(self.keys, port)
            except PermissionError:
                LOG.warning("cannot watch UDP port %d for probes: that needs CAP_NET_RAW", port)
                return
            except Exception:
                # The prober reports missing answers as a finding; the daemon goes on.
                LOG.exception("answering probes to UDP port %d failed and begins again", port)
            await trio.sleep(TAP_RETRY)
