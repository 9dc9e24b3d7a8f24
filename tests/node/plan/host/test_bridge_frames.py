"""The doctor's stand-in for a container: which address it takes, and its frames."""

import struct

from hypothesis import given, strategies as st

from node.plan.host.bridge_frames import (
    ARP_REQUEST,
    MAC,
    UdpPacket,
    answer_arp,
    parse_datagram,
    parse_port_unreachable,
    pick_probe_address,
    render_datagram,
)

SUBNET = "10.42.1.0/24"
GATEWAY_MAC = bytes(range(6))
DATAGRAM = UdpPacket(("10.42.1.254", 40000), ("169.254.169.250", 53), b"question")


def test_address_is_free_and_far_from_the_next_one_that_a_container_gets() -> None:
    assert pick_probe_address(SUBNET, []) == "10.42.1.254"
    assert pick_probe_address(SUBNET, ["10.42.1.254", "10.42.1.2"]) == "10.42.1.253"
    assert pick_probe_address(SUBNET, ["10.42.1.2", "10.42.1.253"]) == "10.42.1.127"
    assert pick_probe_address("10.42.1.0/30", ["10.42.1.2"]) is None


def test_datagram_has_a_right_checksum_and_is_read_without_padding() -> None:
    frame = render_datagram(DATAGRAM, GATEWAY_MAC)
    assert sum(struct.unpack("!10H", frame[14:34])) % 0xFFFF == 0
    assert parse_datagram(frame + bytes(10)) == DATAGRAM


def test_arp_is_answered_only_for_the_own_address() -> None:
    request = b"\xff" * 6 + GATEWAY_MAC + ARP_REQUEST + GATEWAY_MAC + bytes([10, 42, 1, 1, *bytes(6), 10, 42, 1, 254])
    reply = answer_arp(request, "10.42.1.254")
    assert reply is not None
    assert (reply[:6], reply[22:32]) == (GATEWAY_MAC, MAC + bytes([10, 42, 1, 254]))
    assert answer_arp(request, "10.42.1.253") is None


def refusal_from(address: str) -> bytes:
    outer = render_datagram(UdpPacket((address, 0x0303), DATAGRAM.source, b""), MAC)
    return outer[:23] + b"\x01" + outer[24:] + render_datagram(DATAGRAM, GATEWAY_MAC)[14:]


def test_refusal_counts_only_if_the_target_has_sent_it() -> None:
    assert parse_port_unreachable(refusal_from(DATAGRAM.target[0])) == DATAGRAM
    assert parse_port_unreachable(refusal_from("10.42.1.1")) is None


@given(st.integers(0, 50), st.binary(max_size=60))
def test_no_frame_of_a_container_raises(kept: int, rest: bytes) -> None:
    frame = render_datagram(DATAGRAM, GATEWAY_MAC)[:kept] + rest
    parse_datagram(frame)
    parse_port_unreachable(refusal_from("10.42.1.1")[:kept] + rest)
    answer_arp(frame, "10.42.1.254")
