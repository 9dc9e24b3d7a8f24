"""What Kubernetes needs of a host's network besides the overlay: a route, a rule of iptables, and an nft table.

All of it stays while the daemon is down.  Each function blocks, and may raise one of the overlay's FAILURES.
"""

from contextlib import suppress

from pyroute2 import IPRoute, NetlinkError

from node.network.overlay import firewall, netlink
from node.network.overlay.probe import find_conflicts
from node.plan.host.overlay_model import Conflict

BRIDGE = "corral0"
TABLE = "ip corral_kubernetes"
COMMENT = "corral-kubernetes"
"""The comment that marks this module's iptables rule."""
ROUTE_PROTOCOL = 97
"""The protocol number that marks this module's route. With the overlay's number, the overlay would delete it."""


def find_service_network_conflicts(services: str) -> list[Conflict]:
    """Return the addresses and routes of others that overlap the network of Kubernetes' services."""
    with IPRoute() as route:
        links = netlink.read_links(route)
        addresses, routes = list(netlink.read_addresses(route, links)), list(netlink.read_routes(route, links))
    return list(find_conflicts(services, addresses, routes, {BRIDGE}))


def set_up_pod_routing(services: str, overlay: str, gateway: str) -> None:
    """Route Kubernetes' service network to the bridge, and accept traffic forwarded from host ports to pods.

    The route lets a host without a default route reach services. `services` and `overlay` are CIDRs, and `gateway` is
    this host's address on the bridge.
    """
    with IPRoute() as route:
        bridge = netlink.index_of(route, BRIDGE)
        route.route("replace", dst=services, oif=bridge, prefsrc=gateway, proto=ROUTE_PROTOCOL, scope="link")
    rule = f"-d {overlay} -m conntrack --ctstate DNAT -m comment --comment {COMMENT} -j ACCEPT"
    if firewall.read_own_rules("DOCKER-USER", COMMENT) == ():
        firewall.put_iptables_rule("DOCKER-USER", rule)


def read_target() -> str:
    """Return the IP address to which `redirect_api_address` now redirects connections, or "" if it is not in use."""
    return firewall.read_comment(TABLE, "api") or ""


def redirect_api_address(address: str, target: str, port: int) -> None:
    """Redirect this host's own connections to the Kubernetes API, with a DNAT rule that replaces any earlier one.

    TCP connections to `address`:443 go to `target`:`port` instead. `address` is the API's service IP, and `target` is
    the IP address at which an API server can be reached. The rule runs before kube-proxy's rules.
    """
    rule = f'ip daddr {address} tcp dport 443 dnat to {target}:{port} comment "{target}"'
    chain = f"chain api {{ type nat hook output priority -110; {rule}; }}"
    firewall.run_script(f"table {TABLE}\ndelete table {TABLE}\ntable {TABLE} {{\n{chain}\n}}\n")


def tear_down_pod_routing(services: str) -> None:
    """Remove the route, the iptables rule and the nft table that this module creates."""
    with suppress(firewall.FirewallError):  # Without nft there is no table.
        firewall.drop_table(TABLE)
    for rule in firewall.read_own_rules("DOCKER-USER", COMMENT) or ():
        firewall.remove_iptables_rule("DOCKER-USER", rule)
    with IPRoute() as route, suppress(NetlinkError):
        route.route("del", dst=services, proto=ROUTE_PROTOCOL, scope="link")
