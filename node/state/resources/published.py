"""Published ports as the API writes them: `[bind:][public:]private[/tcp|/udp]`, an IPv6 address in brackets.

Only parses and compares text; the scheduler chooses public ports.

`private` is the port in the container, `public` is the port on the host, and `bind` is the host address to listen on
(empty for all).
"""

import re
from collections.abc import Iterable
from ipaddress import AddressValueError, IPv4Address, IPv4Network, IPv6Address
from typing import Literal

import msgspec

from dns.zone import NAMESERVER_ADDRESS
from node.model import Host, LaunchConfig, PortBinding, RefusedError
from node.model.casing import lowercase
from node.state.resources.ports import ANY_ADDRESS, LAST_PORT, HostPorts

_PORT = re.compile(
    r"(?:(?:(?P<bind>[^:/]*|\[[0-9a-fA-F:]{2,39}\]):)?(?P<public>[0-9]*):)?(?P<private>[0-9]+)(?:/(?P<protocol>[a-zA-Z]+))?\Z"
)

METADATA_PORT = 942
"""The port to which metadata requests for port 80 are redirected.

The metadata server cannot listen on 80, which a container may publish on all addresses. Only root can bind this port.
"""
DNS_PORT = 53
_ANY_IPV4 = frozenset({"", "0.0.0.0"})
DNS_PORT_HINT = f"publish it on one address of the host, ADDRESS:{DNS_PORT}:{DNS_PORT}/udp"


class PortSpec(msgspec.Struct, frozen=True):
    """A requested port; with `public` None, the scheduler chooses one."""

    private: int
    public: int | None
    protocol: Literal["tcp", "udp"]
    bind: str


def parse_port(text: str) -> PortSpec:
    """Read one port; ValueError says what was expected."""
    match = _PORT.match(text)
    if match is None:
        raise ValueError(f"expected [bind:][public:]private[/tcp|/udp] as a port, got {text[:60]!a}")
    public = match["public"]
    return PortSpec(
        private=_port_number(match["private"], text),
        public=_port_number(public, text) if public else None,
        protocol=_protocol(match["protocol"], text),
        bind=_bind(match["bind"] or "", text),
    )


def _port_number(digits: str, text: str) -> int:
    number = int(digits) if len(digits) <= 5 else 0
    if not 1 <= number <= LAST_PORT:
        raise ValueError(f"expected ports from 1 to {LAST_PORT}, got {text[:60]!a}")
    return number


def _protocol(name: str | None, text: str) -> Literal["tcp", "udp"]:
    match lowercase(name or "tcp"):
        case "tcp":
            return "tcp"
        case "udp":
            return "udp"
    raise ValueError(f"expected tcp or udp as the protocol, got {text[:60]!a}")


def _bind(bind: str, text: str) -> str:
    if not bind:
        return ""
    try:
        if bind.startswith("["):
            return _ipv6_text(IPv6Address(bind[1:-1]))
        IPv4Address(bind)
    except AddressValueError:
        raise ValueError(f"expected an IPv4 address of the host before the ports, got {text[:60]!a}") from None
    return bind


def _ipv6_text(address: IPv6Address) -> str:
    """Format an address identically on all replicas; Python versions differ on IPv4-mapped addresses."""
    return str(address.ipv4_mapped or address)


def find_duplicate_port(ports: Iterable[PortSpec | PortBinding]) -> PortSpec | PortBinding | None:
    """Return the first port that conflicts with an earlier one. A port may be published once per IP version."""
    ipv4, ipv6 = HostPorts(), HostPorts()
    for port in ports:
        if port.public is None:
            continue
        for seen in (ipv6,) if ":" in port.bind else (ipv4,) if port.bind else (ipv4, ipv6):
            if not seen.is_free(port.protocol, port.public, port.bind):
                return port
            seen.add(port.protocol, port.public, port.bind, 0)
    return None


def wanted_ports(launch: LaunchConfig) -> tuple[PortSpec, ...]:
    """The ports to publish; none if the container has no network of its own.

    A load balancer listens on its public ports itself, so both `80:8080` and `80` become `80:80`.
    """
    if launch.network_mode not in ("managed", "bridge"):
        return ()
    specs = tuple(parse_port(text) for text in launch.ports)
    return tuple(map(_as_listener, specs)) if launch.is_balancer else specs


def _as_listener(spec: PortSpec) -> PortSpec:
    """Return a load balancer's port: it listens on the public port itself, and the private one is its targets'."""
    port = spec.public or spec.private
    return msgspec.structs.replace(spec, private=port, public=port)


def own_ports(host: Host) -> dict[tuple[str, int], str]:
    """Return the ports that Corral itself uses on `host`, as (protocol, port) → description for messages."""
    return {
        ("tcp", host.api_port): "the API",
        ("tcp", host.peer_port): "the peer port",
        ("udp", host.peer_port): "gossip",
        ("udp", host.overlay_port): "the overlay",
    }


def own_ports_by_text(host: Host) -> dict[str, str]:
    """Return `own_ports` with keys such as `8080/tcp`."""
    return {f"{port}/{protocol}": purpose for (protocol, port), purpose in own_ports(host).items()}


def check_dns_port(launch: LaunchConfig) -> None:
    """Raise RefusedError if `launch` publishes port 53 on an address that Corral's DNS server occupies."""
    taken = {*ANY_ADDRESS, NAMESERVER_ADDRESS} - _ANY_IPV4
    for spec in wanted_ports(launch):
        if spec.public == DNS_PORT and spec.bind in taken:
            message = f"port {port_text(spec)} of every host is in use as the DNS server of Corral"
            raise RefusedError("InvalidOption", f"{message}: {DNS_PORT_HINT}", "ports")


def check_metadata_address(launch: LaunchConfig) -> None:
    """Raise RefusedError if `launch` publishes on the address of DNS and metadata, or on the metadata server's port."""
    for spec in wanted_ports(launch):
        covers_server = spec.bind in ANY_ADDRESS and (spec.protocol, spec.public) == ("tcp", METADATA_PORT)
        if spec.bind == NAMESERVER_ADDRESS or covers_server:
            what = f"port {port_text(spec)}" if covers_server else NAMESERVER_ADDRESS
            message = f"{what} is reserved for Corral's DNS and metadata servers: publish on an address of the host"
            raise RefusedError("InvalidOption", message, "ports")


def effective_binding(host: Host, port: PortBinding) -> PortBinding:
    """Return the binding that Docker should open for `port` on `host`.

    Only a binding of port 53 to "" or `0.0.0.0` changes. It would collide with Corral's DNS server, so it is narrowed
    to the host's address. If that address is not local, as behind NAT, the host's first local address is used.
    """
    if port.public != DNS_PORT or port.bind not in _ANY_IPV4:
        return port
    of_bridge = (NAMESERVER_ADDRESS, str(IPv4Network(host.subnet)[1]))
    own = (each for each in host.facts.addresses if each not in of_bridge)
    address = host.address if host.address in host.facts.addresses else next(own, host.address)
    return msgspec.structs.replace(port, bind=address)


def has_address(host: Host, bind: str) -> bool:
    """Whether a port can be bound to this address on `host`. True if the host's addresses are unknown.

    Also True for any IPv6 address, since hosts report only their IPv4 addresses.
    """
    return (
        bind in ANY_ADDRESS
        or bind.startswith("127.")
        or ":" in bind  # Hosts report only their IPv4 addresses.
        or bind in (*host.facts.addresses, host.address)
        or (not host.facts.addresses)
    )


def own_port_name(host: Host, port: PortBinding) -> str | None:
    """Return what Corral itself uses the public side of `port` for on `host`, such as "the API"; None if nothing."""
    return own_ports(host).get((port.protocol, port.public))


def satisfies_spec(binding: PortBinding, spec: PortSpec) -> bool:
    """Return whether the assigned port `binding` matches the request `spec`.

    If `spec` names no public port, any public port matches.
    """
    return (binding.private, binding.protocol, binding.bind) == (spec.private, spec.protocol, spec.bind) and (
        spec.public is None or spec.public == binding.public
    )


def mapping_text(port: PortBinding) -> str:
    """A port as the API writes it: `10086:80/tcp`, with the bound address in front if there is one."""
    return f"{_bind_prefix(port.bind)}{port.public}:{port.private}/{port.protocol}"


def port_text(port: PortBinding | PortSpec) -> str:
    """Format the public side of a port: `10086/tcp`, with the bound address in front if there is one."""
    return f"{_bind_prefix(port.bind)}{port.public}/{port.protocol}"


def _bind_prefix(bind: str) -> str:
    return f"[{bind}]:" if ":" in bind else f"{bind}:" if bind else ""
