"""Deletes flows from the kernel's connection tracking, through ctnetlink.  Blocks.

It reads the messages itself: a host may track 100,000 flows, and pyroute2 takes many seconds to parse them.
"""

import os
import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import suppress

NETLINK_NETFILTER = 12
GET, DELETE = 0x101, 0x102
REQUEST, ACK, DUMP = 0x1, 0x4, 0x300
ERROR, DONE = 2, 3
NESTED = 0x8000
ORIGINAL, REPLY = 1, 2
ADDRESSES, PROTOCOL = 1, 2
SOURCE, DESTINATION, NUMBER = 1, 2, 1
TIMEOUT = 10.0

_HEADER = struct.Struct("=IHH8x")
_ATTRIBUTE = struct.Struct("=HH")
_FAMILY = bytes((socket.AF_INET, 0, 0, 0))
_TO_LINK_LOCAL = _ATTRIBUTE.pack(8, DESTINATION) + bytes((169, 254))


def delete_flows(is_stale: Callable[[str, str], bool]) -> None:
    """Delete flows to link-local addresses, except those of TCP, which end by themselves.

    `is_stale` gets the address that was called, and the one that answers.
    """
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER) as link:
        link.settimeout(TIMEOUT)
        flows = [_attributes(each) for each in _ask(link, GET, DUMP) if _TO_LINK_LOCAL in each]
        for flow in flows:
            original, reply = _attributes(flow[ORIGINAL]), _attributes(flow[REPLY])
            called = socket.inet_ntoa(_attributes(original[ADDRESSES])[DESTINATION])
            answering = socket.inet_ntoa(_attributes(reply[ADDRESSES])[SOURCE])
            if _attributes(original[PROTOCOL])[NUMBER][0] != socket.IPPROTO_TCP and is_stale(called, answering):
                key = _ATTRIBUTE.pack(_ATTRIBUTE.size + len(flow[ORIGINAL]), ORIGINAL | NESTED) + flow[ORIGINAL]
                with suppress(FileNotFoundError):  # It has just timed out.
                    list(_ask(link, DELETE, ACK, key))


def _ask(link: socket.socket, kind: int, flags: int, attributes: bytes = b"") -> Iterator[bytes]:
    """Send a request, and yield the attributes of each answer."""
    link.send(_HEADER.pack(_HEADER.size + len(_FAMILY) + len(attributes), kind, REQUEST | flags) + _FAMILY + attributes)
    while True:
        messages, at = link.recv(1 << 16), 0
        while at < len(messages):
            size, answer, _ = _HEADER.unpack_from(messages, at)
            if answer in (ERROR, DONE):
                if code := -struct.unpack_from("=i", messages, at + _HEADER.size)[0]:
                    raise OSError(code, f"connection tracking: {os.strerror(code)}")
                return
            yield messages[at + _HEADER.size + len(_FAMILY) : at + size]
            at += (size + 3) & ~3


def _attributes(packed: bytes) -> dict[int, bytes]:
    found, at = {}, 0
    while at < len(packed):
        size, kind = _ATTRIBUTE.unpack_from(packed, at)
        found[kind & ~NESTED] = packed[at + _ATTRIBUTE.size : at + size]
        at += (size + 3) & ~3
    return found
