"""Builds and parses the Ethernet frames with which `node doctor` imitates a container on the bridge.

Covers ARP (RFC 826) and UDP over IPv4. Frames come from containers, so anything unexpected is ignored. Pure.
"""

import struct
from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address

from node.plan.host.overlay_model import address_text, container_addresses

MAC = bytes.fromhex("0a44636f7272")
"""The MAC address of the imitated container."""
ARP_REQUEST = bytes.fromhex("0806 0001 0800 0604 0001")
ARP_REPLY = bytes.fromhex("0806 0001 0800 0604 0002")
IP_WITHOUT_OPTIONS = bytes.fromhex("0800 45")
"""The EtherType of IPv4, followed by the first byte of an IP header that has no options."""
ICMP, UDP = 1, 17
PORT_UNREACHABLE = bytes((3, 3))
"""Type and code of the ICMP message (RFC 792)."""
HEADERS_BYTES = 42
"""Length of the Ethernet, IP and UDP headers together; an ARP frame has the same length."""


@dataclass(frozen=True, slots=True)
class UdpPacket:
    """A UDP datagram between two pairs of address and port."""

    source: tuple[str, int]
    target: tuple[str, int]
    payload: bytes


def pick_probe_address(subnet: str, used: Sequence[str]) -> str | None:
    """Return a free address in `subnet` for the imitated container, or None if the subnet is full.

    `used` lists the addresses of real containers, with the newest container's last. Addresses are allocated
    round-robin, so this picks one that will not be needed soon: the last free one in the half of the subnet that does
    not contain the newest container.
    """
    every = [address_text(number) for number in container_addresses(subnet)]
    lower, upper = every[: len(every) // 2], every[len(every) // 2 :]
    taken = set(used)
    order = upper + lower if used and used[-1] in upper else every
    return next((address for address in reversed(order) if address not in taken), None)


def answer_arp(frame: bytes, address: str) -> bytes | None:
    """Return the reply if the frame asks who has `address`."""
    ours, asker = IPv4Address(address).packed, frame[22:32]
    if frame[12:22] != ARP_REQUEST or frame[38:42] != ours:
        return None
    return asker[:6] + MAC + ARP_REPLY + MAC + ours + asker


def parse_datagram(frame: bytes) -> UdpPacket | None:
    """Return the datagram in a frame, or None if it has none."""
    if len(frame) < HEADERS_BYTES or frame[12:15] != IP_WITHOUT_OPTIONS or frame[23] != UDP:
        return None
    source, target, source_port, target_port, length = struct.unpack_from("!4s4sHHH", frame, 26)
    payload = frame[HEADERS_BYTES : HEADERS_BYTES - 8 + length]
    return UdpPacket((str(IPv4Address(source)), source_port), (str(IPv4Address(target)), target_port), payload)


def parse_port_unreachable(frame: bytes) -> UdpPacket | None:
    """Return the datagram quoted in an ICMP "port unreachable" from its target; None for any other frame.

    A firewall on the path may reject with the same message, but from its own address.
    """
    if frame[12:15] != IP_WITHOUT_OPTIONS or frame[34:36] != PORT_UNREACHABLE or frame[23] != ICMP:
        return None
    refused = parse_datagram(frame[:14] + frame[HEADERS_BYTES:])
    return refused if refused and refused.target[0] == str(IPv4Address(frame[26:30])) else None


def render_datagram(datagram: UdpPacket, next_hop: bytes) -> bytes:
    """Return an Ethernet frame that carries `datagram` to the MAC address `next_hop`, without a UDP checksum."""
    (source, source_port), (target, target_port) = datagram.source, datagram.target
    udp = struct.pack("!HHHH", source_port, target_port, 8 + len(datagram.payload), 0) + datagram.payload
    before = struct.pack("!BBHHHBB", 0x45, 0, 20 + len(udp), 0, 0x4000, 64, UDP)
    after = IPv4Address(source).packed + IPv4Address(target).packed
    checksum: int = -sum(struct.unpack("!9H", before + after)) % 0xFFFF
    return next_hop + MAC + IP_WITHOUT_OPTIONS[:2] + before + checksum.to_bytes(2, "big") + after + udp
