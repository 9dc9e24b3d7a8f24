"""The host's side of the containers' bridge: finds its ports, loads its rules, and opens the metadata server's socket.

node.plan.host.bridge_rules renders the rules. They stay in the kernel while the daemon is down.
"""

import socket
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from functools import partial

import trio
from pyroute2 import IPRoute, NetlinkError

from dns.zone import NAMESERVER_ADDRESS
from node.network.overlay import conntrack, firewall
from node.network.overlay.address_guard import ContainerRun, FoundPorts
from node.network.overlay.overlay import FAILURES, Overlay
from node.plan.host.bridge_rules import BridgeLink, BridgeRules, render_tables
from node.plan.host.overlay_rules import BRIDGE_TABLE, digest
from node.state.resources.published import METADATA_PORT

NUD_NOARP, NTF_MASTER, NTF_STICKY = 0x40, 0x04, 0x40
"""From linux/neighbour.h: a static entry, in the bridge's table, that never moves to another port."""
STAMP = "stamp"
"""Name of the chain whose only rule carries the digest of its table."""


class KernelBridge:
    """Implements the Bridge protocol of node.network.overlay.address_guard with netlink and nft."""

    def __init__(self, overlay: Overlay, name: str) -> None:
        self._overlay, self._name = overlay, name
        self._ports: dict[ContainerRun, BridgeLink] = {}
        self._vacant: frozenset[str] = frozenset()
        """The isolated addresses that had no bound port at the last load, and whose flows have been deleted."""
        self._loaded: BridgeRules | None = None
        """The rules in the kernel; None if another program may have changed them."""
        self._stamps: dict[str, str] = {}
        """The digest of each table as it was last loaded."""

    async def listen(self) -> trio.SocketListener:
        """Open the metadata server's port. This works even before the bridge has the server's address."""
        sock = trio.socket.socket()
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.setsockopt(socket.IPPROTO_IP, socket.IP_FREEBIND, 1)
            await sock.bind((NAMESERVER_ADDRESS, METADATA_PORT))
            sock.listen(socket.SOMAXCONN)
        except BaseException:
            sock.close()
            raise
        return trio.SocketListener(sock)

    async def has_rules(self) -> bool:
        """Whether the nft table with the anti-spoofing rules exists. False also if nft fails."""
        with suppress(firewall.FirewallError):
            return await trio.to_thread.run_sync(firewall.list_table, BRIDGE_TABLE) is not None
        return False

    async def find_ports(self, runs: Collection[ContainerRun]) -> FoundPorts | None:
        """Return the bridge and the ports of running containers; None without a bridge.

        This also pins the MAC address of each new port.
        """
        try:
            return await trio.to_thread.run_sync(self._find_ports, runs)
        except FAILURES as error:
            raise OSError(str(error)) from error

    async def load(self, rules: BridgeRules) -> bool:
        """Replace the rules atomically, unless they are loaded.  Return False if the overlay is not applied."""
        if rules == self._loaded:
            return True
        # Set first, so that a change by another program during the load is not forgotten.
        verify, self._loaded = self._loaded is None, rules
        is_loaded = False
        try:
            is_loaded = await self._overlay.while_applied(partial(self._load, rules, verify=verify))
        except FAILURES as error:
            raise OSError(str(error)) from error
        finally:
            if not is_loaded:
                self._loaded = None
        return is_loaded

    async def watch(self, wake: Callable[[], None]) -> None:
        """Call `wake` whenever links, routes or firewall rules may have changed, until cancelled."""

        def invalidate() -> None:
            self._loaded = None
            wake()

        self._loaded = None
        await self._overlay.watch(invalidate)

    def _load(self, rules: BridgeRules, *, verify: bool) -> None:
        """Load the tables that have changed and, with `verify`, those that another program has flushed."""
        script, stamps = "", {}
        for table, body in render_tables(rules).items():
            stamp = stamps[table] = digest(body)
            if stamp != self._stamps.get(table) or (verify and body and firewall.read_comment(table, STAMP) != stamp):
                script += f"table {table}\ndelete table {table}\n"
                script += body and f'table {table} {{\nchain {STAMP} {{ return comment "{stamp}"; }}\n{body}}}\n'
        if script:
            firewall.run_script(script)
        self._stamps = stamps
        # Otherwise a stranger's packets would pass as replies to flows that an earlier user of the address has opened.
        vacant = (rules.isolation.isolated & rules.addresses).difference(rules.ports)
        if fresh := vacant - self._vacant:
            conntrack.delete_flows_from(fresh)
        self._vacant = vacant

    def _find_ports(self, runs: Collection[ContainerRun]) -> FoundPorts | None:
        indexes = {name: index for index, name in socket.if_nameindex()}
        if (master := indexes.get(self._name)) is None:
            return None
        self._ports = {run: port for run, port in self._ports.items() if run in runs and port.name in indexes}
        with IPRoute() as route:
            if missing := {*runs} - self._ports.keys():
                known = {port.name for port in self._ports.values()}
                candidates = [index for name, index in indexes.items() if name.startswith("veth") and name not in known]
                # The newest port wins: after a crash of Docker, an earlier one with the same MAC may be left.
                by_mac = {port.mac: port for port in _read_ports(route, master, sorted(candidates))}
                for run in missing:
                    with suppress(NetlinkError, KeyError):  # The container has stopped.
                        _pin_mac(route, indexes[by_mac[run.mac].name], run.mac)
                        self._ports[run] = by_mac[run.mac]
            (bridge,) = route.get_links(master)
        return BridgeLink(self._name, bridge.get_attr("IFLA_ADDRESS")), self._ports


def _read_ports(route: IPRoute, master: int, indexes: Collection[int]) -> Iterator[BridgeLink]:
    """Yield the ports of the bridge `master` among `indexes`, each with the MAC that is configured at its other end.

    A container cannot change that MAC without NET_ADMIN, whereas its processes can hide their namespace.
    """
    for index in indexes:
        with suppress(NetlinkError):  # The link has vanished.
            (link,) = route.get_links(index)
            if link.get_attr("IFLA_MASTER") == master and (namespace := link.get_attr("IFLA_LINK_NETNSID")) is not None:
                (peer,) = route.link("get", index=link.get_attr("IFLA_LINK"), if_netnsid=namespace)
                yield BridgeLink(link.get_attr("IFLA_IFNAME"), peer.get_attr("IFLA_ADDRESS"))


def _pin_mac(route: IPRoute, index: int, mac: str) -> None:
    """Keep a MAC address at its port, as long as that exists.

    The rules cannot do this alone: a bridge learns from LLDP frames, which pass no netfilter hook.
    """
    route.fdb("replace", ifindex=index, lladdr=mac, state=NUD_NOARP, flags=NTF_MASTER | NTF_STICKY)
