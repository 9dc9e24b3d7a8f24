"""The listening socket and the anti-spoofing rules for the server from which containers query their metadata.

The server identifies a container by its source address. node.plan.host.bridge_rules renders the rules.
"""

import socket
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from functools import partial

import trio
from pyroute2 import IPRoute, NetlinkError

from dns.zone import NAMESERVER_ADDRESS
from node.network.overlay import firewall, netlink
from node.network.overlay.overlay import FAILURES, Overlay
from node.plan.host.bridge_rules import BRIDGE_TABLE, render_bridge_rules
from node.plan.host.overlay_rules import METADATA_PORT

IP_FREEBIND = 15
"""ip(7); `socket` has no name for it before Python 3.13."""


class KernelMetadataNetwork:
    """Opens the metadata server's socket, and loads its anti-spoofing rules into the kernel.

    Implements the MetadataNetwork protocol of node.network.overlay.address_guard.
    """

    def __init__(self, overlay: Overlay, bridge: str) -> None:
        self._overlay, self._bridge = overlay, bridge
        self._loaded: tuple[object, str | None] = (None, None)
        """What was asked for last, and the table's listing right afterwards."""

    async def listen(self) -> trio.SocketListener:
        """Open the metadata server's port. This works even before the bridge has the server's address."""
        sock = trio.socket.socket()
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)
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

    async def guard(self, addresses: Collection[str], processes: Mapping[int, str]) -> None:
        """Load rules that reserve each of `addresses` for its own container. Raises OSError.

        `processes` maps the PID of each running container to the address that it may send from.
        """
        try:
            await self._overlay.while_applied(partial(self._guard, addresses, processes))
        except FAILURES as error:
            raise OSError(str(error)) from error

    async def watch(self, wake: Callable[[], None]) -> None:
        """Call `wake` whenever links, routes or firewall rules may have changed, until cancelled."""
        await self._overlay.watch(wake)

    def _guard(self, addresses: Collection[str], processes: Mapping[int, str]) -> None:
        if self._loaded != ((addresses, processes), firewall.list_table(BRIDGE_TABLE)):
            firewall.run_script(render_bridge_rules(addresses, dict(self._find_ports(processes))))
            self._loaded = (addresses, processes), firewall.list_table(BRIDGE_TABLE)

    def _find_ports(self, processes: Mapping[int, str]) -> Iterator[tuple[str, str]]:
        """Yield the ports of the bridge that lead into the network namespaces of processes, with their addresses."""
        with IPRoute() as route:
            master = netlink.index_of(route, self._bridge)
            # The kernel numbers the namespaces of peers when it lists the links.
            links = [link for link in route.get_links() if link.get_attr("IFLA_MASTER") == master]
            ports = {link.get_attr("IFLA_LINK_NETNSID"): link.get_attr("IFLA_IFNAME") for link in links}
            for pid, address in processes.items():
                with suppress(NetlinkError, KeyError):  # It has ended meanwhile.
                    yield ports[route.get_netnsid(pid=pid)["nsid"]], address
