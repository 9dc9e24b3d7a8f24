"""Forwards services' stable addresses (virtual IPs) in the kernel: an nft table, a route, and hairpin bridge ports.

All of it stays while the daemon is down.  A host whose environment has no stable address has none of it.

Connections to the same bridge are masqueraded, so they work with and without `br_netfilter`, which newer Docker does
not load.
"""

import logging
import socket
from collections.abc import Callable, Collection, Mapping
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

DRIFT_CHECK_INTERVAL = 5.0
"""Minimum seconds between checks for rules or routes that other programs have removed."""
ROUTE_PROTOCOL = 98
"""The protocol number that marks the VIP route.

It differs from the overlay's, or the overlay would delete the route.
"""

log = logging.getLogger("corral.vips")


class VipForwarder:
    """Programs the kernel's forwarding of stable addresses.

    The only writer of its nft table; calls must not overlap.
    """

    def __init__(self, bridge: str) -> None:
        self.problem = ""
        """Why the last `apply` failed; empty if it succeeded."""
        self._bridge = bridge
        self._given: Mapping[str, Forward] | None = None
        self._loaded: Targets | None = None
        """What the kernel has; None if that is unknown."""
        self._checked_at = -inf
        self._seen_links: set[int] = set()
        self._former_targets: set[str] = set()
        """The addresses that are targets no more, but still had open connections when they left."""
        self._reset_at = -inf

    async def apply(self, forwards: Mapping[str, Forward], tunnel: str, *, is_current: bool = True) -> None:
        """Load `forwards` into the kernel. A failure is stored in `problem`, and the next call retries.

        Each value of `forwards` is a virtual IP with its targets. `tunnel` names the overlay's interface. `is_current`
        says whether this node has caught up with the cluster state. If not, a table from an earlier run of the daemon
        is kept, because it may be newer.
        """
        if not forwards and self._loaded == {}:
            return
        is_check = self._loaded is None or trio.current_time() >= self._checked_at + DRIFT_CHECK_INTERVAL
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

    async def reset_abandoned(self, pick: Callable[[Collection[str]], set[str]]) -> None:
        """Reset the connections to former targets that will never answer, which `pick` selects in a worker thread."""
        if not self._former_targets or trio.current_time() < self._reset_at + DRIFT_CHECK_INTERVAL:
            return
        self._reset_at = trio.current_time()
        try:
            if abandoned := await trio.to_thread.run_sync(pick, self._former_targets):
                await trio.to_thread.run_sync(conntrack.reset_connections, abandoned)
                self._former_targets -= abandoned
        except OSError as error:
            log.warning("connections to containers that are gone cannot be reset: %s", error)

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
            self._former_targets = conntrack.delete_flows(
                lambda vip, to: is_in_network(vip, VIP_NETWORK) and to not in new.get(vip, ())
            )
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
    """Enable hairpin mode if the link is on our bridge.  Return False if it is on no bridge yet, or has vanished."""
    with suppress(NetlinkError):
        master = next(iter(route.get_links(index))).get_attr("IFLA_MASTER")
        if master == bridge:
            route.brport("set", index=index, mode=1)
        return master is not None
    return False


def _set_route(tunnel: str, *, is_wanted: bool) -> None:
    """Add or remove the route for the VIP range.

    With it, the host's own connections come from its overlay address, and stray packets stay inside the overlay.
    """
    way = Route(VIP_NETWORK, link=tunnel, proto=ROUTE_PROTOCOL)
    with IPRoute() as route:
        if is_wanted:
            netlink.put_route(route, PutRoute(way, True, "stable addresses are in use"))
        else:
            with suppress(NetlinkError, LookupError):
                netlink.remove_route(route, way)
