"""A simulated container on the bridge, with which `node doctor` tests the network path of real containers.

The host's own packets bypass the bridge's firewall rules, and are not forwarded.  So this attaches a TAP device to the
bridge and speaks ARP and UDP on it from a free address.  It echoes datagrams to ECHO_PORT for the probes of other
hosts.  The device disappears when its file descriptor closes, even if the daemon is killed.
"""

import fcntl
import os
import struct
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from random import SystemRandom

import trio
from pyroute2 import IPRoute, NetlinkError

from node.installation.container import on_host
from node.network.overlay import netlink
from node.plan.host.bridge_frames import UdpPacket, answer_arp, parse_datagram, parse_port_unreachable, render_datagram

TUN = on_host("/dev/net/tun")
LINK = "vethcorral"
"""The TAP device's name. It looks like a container's veth, so network managers and the overlay ignore it."""
LINK_MAC = "fe:ff:ff:ff:ff:ff"
"""A very high MAC address, because a bridge may adopt the lowest address among its ports."""
TUNSETIFF = 0x400454CA
IFF_TAP_NO_PI = 0x1002
ECHO_PORT = 7
LINGER = 20.0
"""Seconds for which the device stays after `plug`."""
RESEND_INTERVAL = 0.5
MAX_FRAME = 2048


@dataclass(slots=True, eq=False)
class _TapDevice:
    fd: int
    address: str
    bridge_mac: bytes
    scope: trio.CancelScope


@dataclass(slots=True, eq=False)
class BridgeProbe:
    """Sends and receives UDP through one TAP device on the bridge, which concurrent checks share."""

    bridge: str
    _plugged: _TapDevice | None = None
    _nursery: trio.Nursery | None = None
    _lock: trio.Lock = field(default_factory=trio.Lock)
    _waiting: dict[int, Callable[[bytes], None]] = field(default_factory=dict)
    """Who gets the datagrams to each port."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Serve the device whenever it is there, until cancelled."""
        try:
            async with trio.open_nursery() as self._nursery:
                task_status.started()
                await trio.sleep_forever()
        finally:
            self._nursery = None

    async def plug(self, address: str) -> None:
        """Attach the device with `address` unless it is attached, and keep it for LINGER seconds.  Raises OSError."""
        async with self._lock:
            if self._plugged is None:
                fd, mac = await trio.to_thread.run_sync(_open, self.bridge)
                if self._nursery is None:
                    os.close(fd)
                    raise OSError("the daemon is starting or stopping")
                self._plugged = _TapDevice(fd, address, mac, trio.CancelScope())
                self._nursery.start_soon(self._serve, self._plugged)
            self._plugged.scope.deadline = trio.current_time() + LINGER

    async def ask(self, server: tuple[str, int], sent: bytes) -> bytes:
        """Send the UDP payload `sent` to `server` repeatedly, and return the first answer.

        Call `plug` first. There is no timeout.
        """
        port = SystemRandom().randrange(32768, 61000)
        answers: list[bytes] = []
        with trio.CancelScope() as scope:

            def take(payload: bytes) -> None:
                answers.append(payload)
                scope.cancel()

            self._waiting[port] = take
            try:
                while True:
                    if self._plugged is not None:
                        self._send(self._plugged, UdpPacket((self._plugged.address, port), server, sent))
                    await trio.sleep(RESEND_INTERVAL)
            finally:
                self._waiting.pop(port, None)
        return answers[0]

    async def echo(self, address: str) -> None:
        """Wait until `address` proves reachable. There is no timeout.

        The proof is an echo from another host's BridgeProbe, or a real container's ICMP "port unreachable".
        """
        await self.ask((address, ECHO_PORT), b"corral doctor")

    async def _serve(self, plugged: _TapDevice) -> None:
        try:
            with plugged.scope, suppress(OSError):
                while True:
                    await trio.lowlevel.wait_readable(plugged.fd)
                    with suppress(BlockingIOError):
                        self._handle_frame(plugged, os.read(plugged.fd, MAX_FRAME))
        finally:
            self._plugged = None
            with trio.CancelScope(shield=True):
                async with self._lock:
                    await trio.to_thread.run_sync(_close, plugged, self.bridge)

    def _handle_frame(self, plugged: _TapDevice, frame: bytes) -> None:
        if reply := answer_arp(frame, plugged.address):
            os.write(plugged.fd, reply)
        elif (refused := parse_port_unreachable(frame)) and refused.target[1] == ECHO_PORT:
            if take := self._waiting.get(refused.source[1]):
                take(b"")
        elif (got := parse_datagram(frame)) is None or got.target[0] != plugged.address:
            return
        elif got.target[1] == ECHO_PORT != got.source[1]:
            self._send(plugged, UdpPacket(got.target, got.source, got.payload))
        elif take := self._waiting.get(got.target[1]):
            take(got.payload)

    def _send(self, plugged: _TapDevice, datagram: UdpPacket) -> None:
        with suppress(OSError):  # Like a packet that is lost.
            os.write(plugged.fd, render_datagram(datagram, plugged.bridge_mac))


def _open(bridge: str) -> tuple[int, bytes]:
    """Create the device on the bridge; return its file and the bridge's link address."""
    fd = os.open(TUN, os.O_RDWR | os.O_NONBLOCK)
    try:
        fcntl.ioctl(fd, TUNSETIFF, struct.pack("16sH22x", LINK.encode(), IFF_TAP_NO_PI))
        with IPRoute() as route:
            master, index = netlink.index_of(route, bridge), netlink.index_of(route, LINK)
            route.link("set", index=index, address=LINK_MAC, mtu=netlink.read_links(route)[master].mtu)
            route.link("set", index=index, master=master, state="up")
            return fd, bytes.fromhex(netlink.read_links(route)[master].mac.replace(":", ""))
    except (OSError, LookupError, NetlinkError) as error:
        os.close(fd)
        raise OSError(str(error)) from error


def _close(plugged: _TapDevice, bridge: str) -> None:
    """Remove the device, and have the host forget its address: a container may get it next."""
    os.close(plugged.fd)
    with suppress(OSError, LookupError, NetlinkError), IPRoute() as route:
        route.neigh("del", ifindex=netlink.index_of(route, bridge), dst=plugged.address)
