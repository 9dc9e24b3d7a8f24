"""The bridge's rules in a real kernel, with and without br_netfilter: forged frames, and the network policy.

Each forgery is also sent without the rules, where it must arrive.  The story with Docker is in tests/e2e.
"""

import os
import pickle
import select
import socket
import struct
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from itertools import permutations

import pytest

from dns.zone import NAMESERVER_ADDRESS
from node.plan.host.bridge_rules import BridgeLink, BridgeRules, render_tables
from node.plan.host.isolation import HostIsolation
from node.plan.host.vip_rules import render_table
from tests.live.overlay_lab import Space

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="namespaces need root")

GATEWAY, WEB, DB, OPEN, OTHER, UNBOUND, STOPPED = (f"10.42.1.{number}" for number in range(1, 8))
FAR_GATEWAY, FAR_WEB, FAR_OPEN = (f"10.42.2.{number}" for number in range(1, 4))
OUTSIDE, PORT, EVERYONE = "192.0.2.9", 7000, b"\xff" * 6
LOCAL, FAR = (WEB, DB, OPEN, OTHER, UNBOUND), (FAR_GATEWAY, FAR_WEB, FAR_OPEN, OUTSIDE)
SHOP = frozenset({WEB, DB, STOPPED, FAR_WEB})
POLICY = HostIsolation(SHOP, frozenset({DB}), dict.fromkeys((WEB, DB, STOPPED), SHOP), frozenset({FAR_GATEWAY}))
VIPS = {address: f"169.254.64.{number}" for number, address in enumerate((WEB, DB, OPEN, FAR_WEB), 1)}
SILENCE = 0.3
"""Seconds after which a packet counts as dropped.  The kernel delivers it while it is sent."""


def mac_of(address: str) -> bytes:
    return b"\x02\x42" + socket.inet_aton(address)


def port_of(address: str) -> BridgeLink:
    return BridgeLink(f"veth{address.rpartition('.')[2]}", mac_of(address).hex(":"))


RULES = BridgeRules(
    bridge=BridgeLink("corral0", port_of(GATEWAY).mac),
    network="10.42.0.0/16",
    subnet="10.42.1.0/24",
    addresses=frozenset({WEB, DB, OPEN, OTHER, STOPPED}),
    ports={address: port_of(address) for address in (WEB, DB, OPEN, OTHER)},
    isolation=POLICY,
)


class Network:
    """A host with containers on its bridge, and one namespace without any rules for all that is behind its tunnel."""

    def __init__(self, stack: ExitStack, br_netfilter: int) -> None:
        self.host, far, *local = (stack.enter_context(closing(Space())) for _ in range(2 + len(LOCAL)))
        self.spaces = {GATEWAY: self.host, **dict(zip(LOCAL, local, strict=True)), **dict.fromkeys(FAR, far)}
        settings = ("net.ipv4.ip_forward=1", f"net.bridge.bridge-nf-call-iptables={br_netfilter}")
        self.host.run("sysctl", "-e", *settings)
        self.host.ip(f"link add corral0 up address {RULES.bridge.mac} type bridge")
        self.host.ip(f"addr add {GATEWAY}/24 dev corral0")
        for address, space in zip(LOCAL, local, strict=True):
            port = port_of(address)
            self.host.ip(f"link add {port.name} master corral0 up type veth peer name eth0 netns {space.pid}")
            space.run("sysctl", "-e", "net.ipv6.conf.eth0.disable_ipv6=1")
            space.ip(f"link set eth0 address {port.mac} up")
            space.ip(f"addr add {address}/24 dev eth0")
            space.ip(f"route add default via {GATEWAY}")
        self.host.ip(f"link add tunnel up type veth peer name eth0 netns {far.pid}")
        far.ip("link set eth0 up")
        for address in FAR:
            far.ip(f"addr add {address}/32 dev eth0")
        far.ip(f"route add default via {GATEWAY} dev eth0 onlink")
        self.host.ip("route add default dev tunnel")
        targets = {vip: (address,) for address, vip in VIPS.items()}
        self.host.run("nft", "-f", "-", text=render_table(targets, "corral0", "tunnel"))
        self._servers = [stack.enter_context(self.open_udp(address, PORT)) for address in self.spaces]

    def load(self, rules: BridgeRules | None) -> None:
        script = "".join(
            f"table {name}\ndelete table {name}\ntable {name} {{\n{body if rules else ''}}}\n"
            for name, body in render_tables(rules or RULES).items()
        )
        self.host.run("nft", "-f", "-", text=script)

    def forget(self) -> None:
        """Undo what forged frames have taught the neighbours and the bridge."""
        self.host.ip("link set corral0 type bridge fdb_flush")
        for space in {*self.spaces.values()}:
            space.ip("neigh flush all")

    def open_udp(self, address: str, port: int = 0) -> socket.socket:
        made = self.spaces[address].open_socket(socket.SOCK_DGRAM)
        made.bind((address, port))
        return made

    def exchange(self, pairs: list[tuple[str, str]], port: int = 0) -> tuple[set[tuple[str, str]], ...]:
        """Send a fragmented datagram for each (source, target); return the pairs that arrive, and that are answered."""
        arrived, answered = set[tuple[str, str]](), set[tuple[str, str]]()
        with ExitStack() as stack:
            clients = {source: stack.enter_context(self.open_udp(source, port)) for source in dict(pairs)}
            for source, target in pairs:
                clients[source].sendto(f"{source} {target}".encode().ljust(3000), (target, PORT))
            while ready := select.select([*self._servers, *clients.values()], [], [], SILENCE)[0]:
                text, sender = ready[0].recvfrom(4096)
                source, target = text.decode().split()
                (arrived if ready[0] in self._servers else answered).add((source, target))
                if ready[0] in self._servers:
                    ready[0].sendto(text, sender)
        return arrived, answered

    def is_delivered(self, frame: bytes, sender: str, receiver: str) -> bool:
        """Send a raw frame, and return whether its payload reaches the interface of `receiver`."""
        every = socket.htons(3)
        ends = [self.spaces[each].open_socket(socket.SOCK_RAW, socket.AF_PACKET, every) for each in (sender, receiver)]
        with ends[0], ends[1]:
            ends[0].sendto(frame, ("eth0", 0))
            deadline = time.monotonic() + SILENCE
            while select.select([ends[1]], [], [], max(0, deadline - time.monotonic()))[0]:
                if b"marker" in ends[1].recv(4096):
                    return True
        return False


@pytest.fixture(scope="module", params=[0, 1], ids=["plain", "br_netfilter"])
def shared_network(request: pytest.FixtureRequest) -> Iterator[Network]:
    with ExitStack() as stack:
        yield Network(stack, request.param)


@pytest.fixture
def network(shared_network: Network) -> Network:
    shared_network.load(RULES)
    shared_network.forget()
    return shared_network


def arp(sender: str, claimed: str, *, at: str = "", tags: bytes = b"") -> bytes:
    """Return an announcement from the MAC of `sender`, that `claimed` is at its MAC or at that of `at`."""
    pair = mac_of(at or sender) + socket.inet_aton(claimed)
    return EVERYONE + mac_of(sender) + tags + bytes.fromhex("0806 0001 0800 0604 0002") + pair * 2 + b"marker"


def packet(sender: str, receiver: bytes, source: str, target: str) -> bytes:
    """Return an IP packet of an experimental protocol, from the MAC of `sender` to the MAC `receiver`."""
    start, addresses = (
        struct.pack("!HHIBB", 0x4500, 26, 0, 64, 253),
        socket.inet_aton(source) + socket.inet_aton(target),
    )
    checksum = -sum(struct.unpack("!9H", start + addresses)) % 0xFFFF
    return receiver + mac_of(sender) + b"\x08\x00" + start + struct.pack("!H", checksum) + addresses + b"marker"


def forgeries(sender: str) -> dict[str, tuple[bytes, str]]:
    """Return frames that no port may send, each with a container that would receive it."""
    return {
        "ARP for a neighbour": (arp(sender, WEB), OTHER),
        "ARP for the gateway": (arp(sender, GATEWAY), OTHER),
        "ARP for the name server": (arp(sender, NAMESERVER_ADDRESS), OTHER),
        "ARP in VLAN 0": (arp(sender, WEB, tags=bytes.fromhex("8100e000")), OTHER),
        "ARP in three VLANs": (arp(sender, WEB, tags=bytes.fromhex("88a80000 81000000 81000000")), OTHER),
        "MAC of a neighbour": (arp(WEB, sender), OTHER),
        "address of a neighbour": (packet(sender, mac_of(OTHER), WEB, OTHER), OTHER),
        "address of a stopped peer": (packet(sender, mac_of(DB), STOPPED, DB), DB),
        "address of a remote peer": (packet(sender, mac_of(DB), FAR_WEB, DB), DB),
        "address of a host": (packet(sender, mac_of(DB), FAR_GATEWAY, DB), DB),
        "outside address": (packet(sender, mac_of(DB), OUTSIDE, DB), DB),
        "broadcast": (packet(sender, EVERYONE, sender, "10.42.1.255"), DB),
        "broadcast MAC": (packet(sender, EVERYONE, sender, DB), DB),
        "isolated container as a router": (packet(sender, mac_of(WEB), sender, OUTSIDE), WEB),
        "other protocol": (mac_of(DB) + mac_of(sender) + b"\x88\xb5marker", DB),
        "flooding": (packet(sender, mac_of(STOPPED), sender, WEB), OTHER),
    }


@pytest.mark.parametrize("sender", [OPEN, UNBOUND], ids=["bound", "unbound"])
def test_forged_frames_arrive_only_without_the_rules(network: Network, sender: str) -> None:
    frames = forgeries(sender)
    if sender == OPEN:
        frames["free address"] = (arp(OPEN, "10.42.1.99"), OTHER)
        frames["own address at a neighbour's MAC"] = (arp(OPEN, OPEN, at=WEB), OTHER)
    assert network.is_delivered(arp(sender, sender), sender, DB)
    assert [name for name, (frame, to) in frames.items() if network.is_delivered(frame, sender, to)] == []
    network.load(None)
    for name, (frame, to) in frames.items():
        network.host.ip("link set corral0 type bridge fdb_flush")
        assert network.is_delivered(frame, sender, to), name


AS_DAEMON = """
import pickle, sys, trio
from node.network.overlay.bridge import ContainerRun, KernelBridge
bridge, rules = KernelBridge(None, "corral0"), pickle.loads(bytes.fromhex(sys.stdin.read()))
link, ports = trio.run(bridge.find_ports, [ContainerRun("", 0, mac) for mac in sys.argv[1:]])
bridge._load(rules, verify=True)
print([link, *ports.values()])
"""


def as_daemon(network: Network, rules: BridgeRules, *addresses: str) -> str:
    """Find the ports of `addresses` and load `rules` with the daemon's code; return the links that it has found."""
    macs = (port_of(each).mac for each in addresses)
    return network.host.run(sys.executable, "-c", AS_DAEMON, *macs, text=pickle.dumps(rules).hex()).strip()


@pytest.mark.tier(4)
@pytest.mark.parametrize("is_reused", [False, True])
def test_flows_of_an_address_end_with_its_container(network: Network, is_reused: bool) -> None:
    with network.open_udp(WEB) as inside, network.open_udp(OPEN) as stranger:
        inside.sendto(b"question", stranger.getsockname())
        assert select.select([stranger], [], [], 10)[0]
        as_daemon(network, replace(RULES, ports={}) if is_reused else RULES)
        network.load(RULES)
        stranger.sendto(b"answer", inside.getsockname())
        assert bool(select.select([inside], [], [], SILENCE)[0]) is not is_reused


@pytest.mark.tier(4)
def test_port_is_found_by_its_mac_and_keeps_it_against_lldp_frames(network: Network) -> None:
    assert as_daemon(network, RULES, WEB, STOPPED) == repr([RULES.bridge, port_of(WEB)])
    for victim in (WEB, STOPPED):
        network.is_delivered(bytes.fromhex("0180c200000e") + mac_of(victim) + b"\x88\xccmarker", OPEN, OTHER)
    learned = network.host.run("bridge", "fdb", "show", "dev", port_of(OPEN).name)
    assert [each for each in (WEB, STOPPED) if port_of(each).mac in learned] == [STOPPED]


def test_flooded_packet_reaches_only_its_owner(network: Network) -> None:
    frame = packet(OPEN, mac_of(STOPPED), OPEN, OTHER)
    assert [each for each in (OTHER, UNBOUND, WEB) if network.is_delivered(frame, OPEN, each)] == [OTHER]
    for sender, target, listener in ((WEB, STOPPED, OPEN), (WEB, STOPPED, UNBOUND), (OTHER, UNBOUND, OPEN)):
        assert not network.is_delivered(packet(sender, mac_of(STOPPED), sender, target), sender, listener)
    assert network.is_delivered(packet(OPEN, EVERYONE, OPEN, "10.42.1.255"), OPEN, OTHER)


def may_connect(source: str, target: str) -> bool:
    target = next((address for address, vip in VIPS.items() if vip == target), target)
    return source in (*SHOP, GATEWAY, FAR_GATEWAY) if target in SHOP else source != DB


def test_all_pairs_connect_as_the_policy_says_and_get_their_answers(network: Network) -> None:
    """Nothing filters behind the tunnel, as if that host had stale rules."""
    pairs = [(one, other) for one, other in permutations(network.spaces, 2) if not {one, other} <= {*FAR}]
    pairs += [(source, vip) for source in LOCAL for address, vip in VIPS.items() if source != address]
    allowed = {each for each in pairs if may_connect(*each)}
    assert network.exchange(pairs) == (allowed, allowed)
    network.load(replace(RULES, isolation=HostIsolation()))
    assert network.exchange(pairs) == ({*pairs}, {*pairs})


def test_open_connection_ends_when_its_address_is_no_peer_any_more(network: Network) -> None:
    pairs = [(WEB, DB), (FAR_WEB, DB), (WEB, VIPS[DB])]
    assert network.exchange(pairs, 7001)[1] == {*pairs}
    network.load(replace(RULES, isolation=HostIsolation(frozenset({DB}))))
    assert network.exchange(pairs, 7001)[0] == set()
