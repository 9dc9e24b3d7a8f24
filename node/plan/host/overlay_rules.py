"""Renders the overlay's firewall rules: an nftables table, and rules for iptables chains.

They fail closed: packets with an overlay address may enter and leave only by the bridge or the tunnel, whatever the
routes are. `node/network/overlay/firewall.py` loads the text; nothing here runs a program.
"""

from hashlib import sha256

from node.plan.host.overlay_model import OverlayConfig
from node.state.resources.published import METADATA_PORT
from protocol.probe import MAGIC

TABLE = "inet corral"
VIP_TABLE = "ip corral_vips"
"""The nftables table for the virtual IPs of services, rendered by node.plan.host.vip_rules."""
BRIDGE_TABLE, ISOLATION_TABLE = "bridge corral", "ip corral_isolation"
"""The nftables tables against spoofing and for isolated stacks, rendered by node.plan.host.bridge_rules."""
DOCKER_BRIDGE = "docker0"
COMMENT = "corral-overlay"
"""Marks our rules among those of others in iptables."""
CHAINS = ("INPUT", "DOCKER-USER")
HOST_SERVICE_PORTS = (
    ("udp", 53),
    ("tcp", 53),
    ("tcp", METADATA_PORT),
)
"""Ports that containers may reach on their host at the DNS server's address, regardless of its firewall."""


def digest(text: str) -> str:
    """Return the short digest by which a loaded script is recognised."""
    return sha256(text.encode()).hexdigest()[:16]


def script_chain(text: str) -> str:
    """Return the name of the empty marker chain for the nft rules in `text`: `script_` followed by their digest.

    Listing the table then shows which version of the rules is loaded.
    """
    return f"script_{digest(text)}"


def render_script(config: OverlayConfig, *, has_firewalld: bool = False) -> str:
    """Return the nftables script that replaces TABLE in one transaction.

    With `has_firewalld`, add rules that shield the host's ports from the tunnel, which firewalld would trust fully.
    """
    lines = [*_members(config), *_guard_in(config), *_guard_out(config), *_mss(config), *_nat(config)]
    lines += [*_metadata(config), *_guard_link_local()]
    body = "\n".join([*lines, *_guard_host(config)] if has_firewalld else lines)
    return f"table {TABLE}\ndelete table {TABLE}\ntable {TABLE} {{\nchain {script_chain(body)} {{ }}\n{body}\n}}\n"


def script_digest(config: OverlayConfig, *, has_firewalld: bool = False) -> str:
    """Return the digest in the marker chain of `render_script`, used to check whether the loaded table is current."""
    script = render_script(config, has_firewalld=has_firewalld)
    return script.split("chain script_", 1)[1].split(" ", 1)[0]


def iptables_rules(config: OverlayConfig) -> dict[str, tuple[str, ...]]:
    """Return the ACCEPT rules by chain, as `iptables -S` prints them, in case Docker, ufw or a script drop traffic.

    Our own table cannot do that: a packet that it accepts can still be dropped by any other.
    """
    wanted = [
        (config.dns_address, link, *port) for link in (config.bridge, DOCKER_BRIDGE) for port in HOST_SERVICE_PORTS
    ]
    wanted.append((config.gateway, config.tunnel, "tcp", config.peer_port))
    inbound = [f"-d {address}/32 -i {link} -p {kind} -m {kind} --dport {port}" for address, link, kind, port in wanted]
    forwarded = [f"-i {config.tunnel} -o {config.bridge}", f"-i {config.bridge} -o {config.tunnel}"]
    return {
        chain: tuple(f"{match} -m comment --comment {COMMENT} -j ACCEPT" for match in matches)
        for chain, matches in zip(CHAINS, (inbound, forwarded), strict=True)
    }


def _members(config: OverlayConfig) -> list[str]:
    if config.mode != "vxlan":
        return []
    addresses = ", ".join(sorted({peer.endpoint for peer in config.peers}))
    # nft takes no empty list of elements; an empty set matches no one, as intended.
    elements = f"elements = {{ {addresses} }}" if addresses else ""
    return [f"set members {{ type ipv4_addr; {elements} }}"]


def _guard_in(config: OverlayConfig) -> list[str]:
    ours = f'{{ "{config.bridge}", "{config.tunnel}" }}'
    rules = ['iifname "lo" accept']
    if config.mode == "vxlan":
        # VXLAN carries no proof of its sender; packets that this host merely forwards are not our business.  A host
        # that joins is no member yet and probes the port: what begins so is no VXLAN, its valid flag is not set.
        not_probe = f"@th,64,32 != 0x{MAGIC.hex()}"
        guard = f"udp dport {config.listen_port} fib daddr type local ip saddr != @members {not_probe}"
        rules.append(f"{guard} counter drop")
        # A container's packets leave with a member's address, so it could send any packet into the overlay.
        rules.append(f'udp dport {config.listen_port} iifname {{ "{config.bridge}", "{DOCKER_BRIDGE}" }} counter drop')
    rules += [
        f"ip saddr {config.network} iifname != {ours} counter drop",
        # Before translation: published ports and masqueraded answers carry the host's address here and pass.
        f"ip daddr {config.network} iifname != {ours} counter drop",
        f'iifname "{config.bridge}" ip saddr {config.network} ip saddr != {config.subnet} counter drop',
        f'iifname "{config.tunnel}" ip saddr != {config.network} counter drop',
        f'iifname "{config.tunnel}" ip saddr {config.subnet} counter drop',
        # Some containers on Docker's own bridge may ask for names; the DNS server knows which.
        f'ip daddr {config.dns_address} iifname != {{ "{config.bridge}", "{DOCKER_BRIDGE}" }} counter drop',
    ]
    return _chain("guard_in", "filter hook prerouting priority -300", rules)


def _guard_link_local() -> list[str]:
    """Drop IP packets to the MAC addresses of LLDP and STP (IEEE 802.1D), before defragmentation (-400).

    A bridge hands such frames to the host from the container's own veth, past all rules that name the bridge.
    """
    rule = "meta pkttype multicast ether daddr & ff:ff:ff:ff:ff:f0 == 01:80:c2:00:00:00 counter drop"
    return _chain("guard_link_local", "filter hook prerouting priority -450", [rule])


def _guard_out(config: OverlayConfig) -> list[str]:
    ours = f'{{ "lo", "{config.bridge}", "{config.tunnel}" }}'
    # After srcnat (100): what still has an overlay address as its source was not translated, as happens to packets
    # that connection tracking finds invalid.
    return _chain(
        "guard_out",
        "filter hook postrouting priority 110",
        [
            f"ip daddr {config.network} oifname != {ours} counter drop",
            f"ip saddr {config.network} oifname != {ours} counter drop",
        ],
    )


def _guard_host(config: OverlayConfig) -> list[str]:
    """firewalld's trusted zone lets the tunnel reach the bridge, but would also open all ports of the host to it."""
    rules = [
        f'iifname != "{config.tunnel}" accept',
        "ct state established,related accept",
        "ip protocol icmp accept",
        f"tcp dport {config.peer_port} accept",
        "counter drop",
    ]
    return _chain("guard_host", "filter hook input priority 0", rules)


def _mss(config: OverlayConfig) -> list[str]:
    ways = (f'oifname "{config.tunnel}"', f'iifname "{config.tunnel}"')
    clamp = "tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu"
    return _chain("mss", "filter hook forward priority -150", [f"{way} {clamp}" for way in ways])


def _nat(config: OverlayConfig) -> list[str]:
    ours = f'{{ "{config.bridge}", "{config.tunnel}" }}'
    rule = f"ip saddr {config.network} ip daddr != {config.network} oifname != {ours} masquerade"
    return _chain("outbound", "nat hook postrouting priority 100", [rule])


def _metadata(config: OverlayConfig) -> list[str]:
    """Redirect port 80 to the metadata server, before Docker (-100) takes a published port on every address."""
    rules = [f"ip daddr {config.dns_address} tcp dport 80 dnat ip to {config.dns_address}:{METADATA_PORT}"]
    return [
        *_chain("metadata_in", "nat hook prerouting priority -110", rules),
        *_chain("metadata_out", "nat hook output priority -110", rules),
    ]


def _chain(name: str, hook: str, rules: list[str]) -> list[str]:
    return [f"chain {name} {{", f"type {hook}; policy accept;", *rules, "}"]
