"""Reads and changes links, addresses, routes and neighbours through netlink; each function takes an open IPRoute.

Open, use and close an IPRoute in the same thread: it has a socket and an event loop for each thread.
"""

import array
import fcntl
import socket
import struct
from collections.abc import Iterator
from typing import Any

from pyroute2 import IPRoute, NetlinkError

from node.plan.host.overlay_model import MARK, FdbEntry, Interface, InterfaceAddress, Neighbour, Route, Vxlan
from node.plan.host.overlay_steps import CreateTunnel, PutRoute

IFF_UP = 0x1
MAIN_TABLE = 254
RTN_UNREACHABLE = 7
RTNH_F_ONLINK = 4
NUD_PERMANENT = 0x80
NUD_NOARP = 0x40
NTF_SELF = 0x02
EOPNOTSUPP = 95
NO_MAC = "00:00:00:00:00:00"

_KINDS = {1: "unicast", 2: "local", 6: "blackhole", RTN_UNREACHABLE: "unreachable", 8: "prohibit"}

SIOCETHTOOL = 0x8946
ETHTOOL_GTXCSUM = 0x16
ETHTOOL_STXCSUM = 0x17


def read_links(netlink: IPRoute) -> dict[int, Interface]:
    """Return the links by index."""
    return {message["index"]: _parse_link(message) for message in netlink.get_links()}


def _parse_link(message: Any) -> Interface:
    about = message.get_attr("IFLA_LINKINFO")
    kind = (about.get_attr("IFLA_INFO_KIND") if about else None) or ""
    name = message.get_attr("IFLA_IFNAME")
    is_vxlan = kind == "vxlan"
    return Interface(
        name=name,
        kind=kind,
        mtu=message.get_attr("IFLA_MTU"),
        is_up=bool(message["flags"] & IFF_UP),
        mark=message.get_attr("IFLA_IFALIAS") or "",
        mac=message.get_attr("IFLA_ADDRESS") or "",
        vxlan=_parse_vxlan(about.get_attr("IFLA_INFO_DATA")) if is_vxlan else None,
        tx_checksum=read_tx_checksum(name) if is_vxlan else None,
    )


def _parse_vxlan(fields: Any) -> Vxlan:
    return Vxlan(
        vni=fields.get_attr("IFLA_VXLAN_ID") or 0,
        port=fields.get_attr("IFLA_VXLAN_PORT") or 0,
        local=fields.get_attr("IFLA_VXLAN_LOCAL") or "",
        learning=bool(fields.get_attr("IFLA_VXLAN_LEARNING")),
    )


def read_addresses(netlink: IPRoute, links: dict[int, Interface]) -> Iterator[InterfaceAddress]:
    """Return the IPv4 addresses."""
    for message in netlink.get_addr(family=socket.AF_INET):
        if link := links.get(message["index"]):
            address = message.get_attr("IFA_LOCAL") or message.get_attr("IFA_ADDRESS")
            yield InterfaceAddress(link.name, address, message["prefixlen"], message.get_attr("IFA_LABEL") or "")


def read_routes(netlink: IPRoute, links: dict[int, Interface]) -> Iterator[Route]:
    """Return the IPv4 routes of the main table; of a multipath route, the first path."""
    for message in netlink.get_routes(family=socket.AF_INET, table=MAIN_TABLE):
        out, metrics = message.get_attr("RTA_OIF"), message.get_attr("RTA_METRICS")
        link = links.get(out) if out else None
        yield Route(
            dst=f"{message.get_attr('RTA_DST') or '0.0.0.0'}/{message['dst_len']}",
            kind=_KINDS.get(message["type"], "other"),
            via=message.get_attr("RTA_GATEWAY"),
            link=link.name if link and message["type"] != RTN_UNREACHABLE else None,
            proto=message["proto"],
            metric=message.get_attr("RTA_PRIORITY") or 0,
            mtu=(metrics and metrics.get_attr("RTAX_MTU")) or 0,
        )


def read_neighbours(netlink: IPRoute, index: int) -> Iterator[Neighbour]:
    """Return the permanent IPv4 neighbours of a link."""
    for message in netlink.get_neighbours(family=socket.AF_INET, ifindex=index):
        if message["ifindex"] == index and message["state"] & NUD_PERMANENT:
            yield Neighbour(message.get_attr("NDA_DST"), message.get_attr("NDA_LLADDR"))


def read_forwarding(netlink: IPRoute, index: int, port: int) -> Iterator[FdbEntry]:
    """Return the forwarding entries of a VXLAN link. `port` is the link's UDP port, the default for its entries."""
    for message in netlink.fdb("dump", ifindex=index):
        mac, endpoint = message.get_attr("NDA_LLADDR"), message.get_attr("NDA_DST")
        if message["ifindex"] == index and mac and mac != NO_MAC and endpoint:
            yield FdbEntry(mac, endpoint, message.get_attr("NDA_PORT") or port)


def index_of(netlink: IPRoute, name: str) -> int:
    """Return the index of a link, or raise LookupError if there is no such link."""
    found = netlink.link_lookup(ifname=name)
    if not found:
        raise LookupError(f"there is no link {name}")
    return found[0]


def create_wireguard(netlink: IPRoute, name: str) -> bool:
    """Create a WireGuard link; return False if the kernel has no WireGuard."""
    try:
        netlink.link("add", ifname=name, kind="wireguard")
    except NetlinkError as error:
        if error.code == EOPNOTSUPP:
            return False
        raise
    return True


def create_vxlan(netlink: IPRoute, step: CreateTunnel, vxlan: Vxlan) -> None:
    """Create a VXLAN link that does not learn addresses from packets."""
    netlink.link(
        "add",
        ifname=step.link,
        kind="vxlan",
        address=step.mac,
        vxlan_id=vxlan.vni,
        vxlan_port=vxlan.port,
        vxlan_local=vxlan.local or "0.0.0.0",
        vxlan_learning=int(vxlan.learning),
    )


def set_link(netlink: IPRoute, name: str, mtu: int) -> None:
    """Set a link's MTU, bring it up, and mark it as Corral's by setting its interface alias to MARK."""
    netlink.link("set", index=index_of(netlink, name), ifalias=MARK, mtu=mtu, state="up")


def remove_link(netlink: IPRoute, name: str) -> None:
    """Remove a link, if it exists."""
    for index in netlink.link_lookup(ifname=name):
        netlink.link("del", index=index)


def put_address(netlink: IPRoute, address: InterfaceAddress) -> None:
    """Add an address."""
    index = index_of(netlink, address.link)
    netlink.addr("replace", index=index, address=address.address, prefixlen=address.prefix, label=address.label)


def remove_address(netlink: IPRoute, address: InterfaceAddress) -> None:
    """Remove an address."""
    index = index_of(netlink, address.link)
    netlink.addr("del", index=index, address=address.address, prefixlen=address.prefix)


def put_route(netlink: IPRoute, step: PutRoute) -> None:
    """Add the route `step.route`. An existing route is overwritten only if `step.replace` is true."""
    netlink.route("replace" if step.replace else "add", **_route_fields(netlink, step.route))


def remove_route(netlink: IPRoute, route: Route) -> None:
    """Remove a route."""
    netlink.route("del", **_route_fields(netlink, route))


def _route_fields(netlink: IPRoute, route: Route) -> dict[str, object]:
    fields: dict[str, object] = {"dst": route.dst, "proto": route.proto}
    if route.metric:
        fields["priority"] = route.metric
    if route.mtu:
        fields["metrics"] = {"mtu": route.mtu}
    if route.link is None:
        return {**fields, "type": route.kind}
    fields["oif"] = index_of(netlink, route.link)
    if route.via is not None:
        # The gateway is inside the network that the route leads to.
        fields |= {"gateway": route.via, "flags": RTNH_F_ONLINK}
    return fields


def put_neighbour(netlink: IPRoute, link: str, neighbour: Neighbour) -> None:
    """Add or change a permanent neighbour."""
    index = index_of(netlink, link)
    netlink.neigh("replace", ifindex=index, dst=neighbour.address, lladdr=neighbour.mac, state=NUD_PERMANENT)


def remove_neighbour(netlink: IPRoute, link: str, neighbour: Neighbour) -> None:
    """Remove a neighbour."""
    netlink.neigh("del", ifindex=index_of(netlink, link), dst=neighbour.address)


def put_forwarding(netlink: IPRoute, link: str, way: FdbEntry, own_port: int) -> None:
    """Add or change the forwarding entry `way` of a VXLAN link, whose default UDP port is `own_port`."""
    netlink.fdb("replace", **_forwarding_fields(netlink, link, way, own_port))


def remove_forwarding(netlink: IPRoute, link: str, way: FdbEntry, own_port: int) -> None:
    """Remove the forwarding entry `way` from a VXLAN link, whose default UDP port is `own_port`."""
    netlink.fdb("del", **_forwarding_fields(netlink, link, way, own_port))


def _forwarding_fields(netlink: IPRoute, link: str, way: FdbEntry, own_port: int) -> Any:
    port = {"port": way.port} if way.port != own_port else {}
    state = NUD_PERMANENT | NUD_NOARP
    index = index_of(netlink, link)
    return {"ifindex": index, "lladdr": way.mac, "dst": way.endpoint, "state": state, "flags": NTF_SELF, **port}


def read_tx_checksum(name: str) -> bool | None:
    """Whether the device computes a link's transmit checksums; None if it does not say."""
    try:
        return bool(_ethtool(name, ETHTOOL_GTXCSUM, 0))
    except OSError:
        return None


def stop_tx_checksum(name: str) -> None:
    """Turn off transmit checksum offload on a link, so that the kernel computes the checksums."""
    _ethtool(name, ETHTOOL_STXCSUM, 0)


def _ethtool(name: str, command: int, value: int) -> int:
    # struct ifreq has the name, then a pointer to struct ethtool_value; pyroute2 does not support this ioctl.
    argument = array.array("I", [command, value])
    request = struct.pack("16sP16x", name.encode(), argument.buffer_info()[0])
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as carrier:
        fcntl.ioctl(carrier, SIOCETHTOOL, request)
    return argument[1]
