"""Builds the two raw IPv4 packets that the daemon sends: an ICMP echo request, and a TCP SYN-ACK.  Pure."""

import socket
import struct

IP_HEADER_BYTES = 20
ECHO_REPLY, ECHO_REQUEST = 0, 8
_SYN_ACK = 0x12

SocketAddress = tuple[str, int]


def _checksum(packet: bytes) -> bytes:
    """Return the Internet checksum (RFC 1071): the one's complement sum of 16-bit words is a sum modulo 0xFFFF."""
    return (-int.from_bytes(packet + bytes(len(packet) % 2)) % 0xFFFF).to_bytes(2)


def echo_request(nonce: bytes, size_bytes: int) -> bytes:
    """Return the ICMP part of an IP packet of that size.  `nonce` begins at its identifier, and is echoed."""
    head, body = bytes((ECHO_REQUEST, 0)), nonce.ljust(size_bytes - IP_HEADER_BYTES - 4, b"\0")
    return head + _checksum(head + body) + body


def syn_ack(source: SocketAddress, destination: SocketAddress) -> bytes:
    """Return a whole IP packet for a socket of IPPROTO_RAW, which fills in the IP header's length and checksum."""
    addresses = socket.inet_aton(source[0]) + socket.inet_aton(destination[0])
    head = struct.pack("!HH8xBB2x", source[1], destination[1], 5 << 4, _SYN_ACK)
    pseudo_header = addresses + struct.pack("!HH", socket.IPPROTO_TCP, len(head) + 4)
    segment = head + _checksum(pseudo_header + head) + bytes(2)
    return struct.pack("!B7xBB2x", 0x45, 64, socket.IPPROTO_TCP) + addresses + segment
