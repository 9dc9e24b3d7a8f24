"""Has this host's kernel forward stable addresses: the nft table, the route of their range, and hairpin ports.

All of it stays while the daemon is down.  A host whose environment has no stable address has none of it.
"""

import logging
import socket
from collections.abc import Mapping
from contextlib import suppress
from math import inf

import trio
from pyroute2 import IPRoute, NetlinkError

from node.network.overlay import conntrack, firewall, netlink
from node.network.overlay.overlay import FAILURES
from node.plan.host.names import Forward
from node.plan.host.overlay_model import Route, is_in_network
from node.plan.host.overlay_rules import VIP_TABLE
from node.plan.host.overlay_steps import PutRoute
from node.plan.host.vip_rules import STAMP, Targets, has_stale_flows, render_change, render_table, stamp_of
from node.state.traffic.vips import VIP_NETWORK

CHECK_EVERY = 5.0
"""The shortest time between two looks at what other programs may have removed."""
ROUTE_PROTOCOL = 98
"""Not the overlay's, which would remove the route as one that it does not want."""

log = logging.getLogger("corral.vips")


class VipForwarder:
    """The only writer of the table; one call at a time."""

    def __init__(self, bridge: str) -> None:
        self.problem = ""
        """Why the last call has failed."""
        self._bridge = bridge
        self._given: Mapping[str, Forward] | None = None
        self._loaded: Targets | None = None
        """What the kernel has; None if that is unknown."""
        self._checked_at = -inf
        self._seen_links: set[int] = set()

    async def apply(self, forwards: Mapping[str, Forward], tunnel: str, *, is_current: bool = True) -> None:
        """Make the kernel forward these; a failure is left in `problem`, and the next call repairs it.

        Unless they are current, they replace no table of an earlier run: it may be newer.
        """
        if not forwards and self._loaded == {}:
            return
        is_check = self._loaded is None or trio.current_time() >= self._checked_at + CHECK_EVERY
        if is_check:
            self._checked_at = trio.current_time()
        try:
            await trio.to_thread.run_sync(self._apply, forwards, tunnel, is_check, is_current)
        except FAILURES as error:
            if str(error) != self.problem:
                log.warning("stable addresses are not forwarded as they should be: %s", error)
            self.problem, self._loaded = str(error), None
        else:
            self.problem = ""

    def _apply(self, forwards: Mapping[str, Forward], tunnel: str, is_check: bool, is_current: bool) -> None:
        old = self._loaded
        new = old if old is not None and forwards is self._given else dict(forwards.values())
        if is_check:
            stamp = firewall.read_comment(VIP_TABLE, STAMP)
            if stamp is not None and not is_current and old is None:
                return
            if stamp is None and not new:
                old = {}
            elif old is not None and stamp != stamp_of(old):
                old = None
        if new != old:
            self._load(old, new, tunnel)
        if new:
            self._open_hairpins()
        if new != old and (old is None or has_stale_flows(old, new)):
            conntrack.delete_flows(lambda vip, to: is_in_network(vip, VIP_NETWORK) and to not in new.get(vip, ()))
        if (new and is_check) or (new != old and not (old and new)):
            _set_route(tunnel, is_wanted=bool(new))
        self._given, self._loaded = forwards, new

    def _load(self, old: Targets | None, new: Targets, tunnel: str) -> None:
        if not new:
            firewall.drop_table(VIP_TABLE)
        else:
            firewall.run_script(render_change(old, new) if old else render_table(new, self._bridge, tunnel))

    def _open_hairpins(self) -> None:
        """Let the bridge send a container's packets back to it: it may be the target of its own connection."""
        links = {index for index, name in socket.if_nameindex() if name.startswith("veth")}
        if fresh := links - self._seen_links:
            with IPRoute() as route:
                bridge = netlink.index_of(route, self._bridge)
                links -= {index for index in fresh if not _open_hairpin(route, index, bridge)}
        self._seen_links = links


def _open_hairpin(route: IPRoute, index: int, bridge: int) -> bool:
    """Return whether the link is done with: a new one is on no bridge yet, and any may vanish."""
    with suppress(NetlinkError):
        master = next(iter(route.get_links(index))).get_attr("IFLA_MASTER")
        if master == bridge:
            route.brport("set", index=index, mode=1)
        return master is not None
    return False


def _set_route(tunnel: str, *, is_wanted: bool) -> None:
    """With the route, the host's own connections come from its address in the overlay, and strays stay inside."""
    way = Route(VIP_NETWORK, link=tunnel, proto=ROUTE_PROTOCOL)
    with IPRoute() as route:
        if is_wanted:
            netlink.put_route(route, PutRoute(way, True, "stable addresses are in use"))
        else:
            with suppress(NetlinkError, LookupError):
                netlink.remove_route(route, way)
