"""Deletes flows from the kernel's connection tracking, through ctnetlink.  Blocks.

It reads the messages itself: a host may track 100,000 flows, and pyroute2 takes many seconds to parse them.

When a target leaves a stable address, its UDP flows and closed TCP connections are deleted at once. Docker would delete
them when the container stops, and take along new connections from the same ports.
"""

import os
import re
import socket
import struct
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress

from node.network.overlay.packets import SocketAddress, syn_ack

NETLINK_NETFILTER = 12
GET, DELETE = 0x101, 0x102
"""The ctnetlink message types IPCTNL_MSG_CT_GET and IPCTNL_MSG_CT_DELETE."""
REQUEST, DUMP = 0x1, 0x300
"""The flags NLM_F_REQUEST and NLM_F_DUMP."""
ERROR, DONE = 2, 3
"""The message types NLMSG_ERROR and NLMSG_DONE."""
NESTED = 0x8000
"""The attribute flag NLA_F_NESTED."""
ORIGINAL, REPLY, PROTOCOL_INFO = 1, 2, 4
"""The attributes CTA_TUPLE_ORIG, CTA_TUPLE_REPLY and CTA_PROTOINFO."""
ADDRESSES, PORTS = 1, 2
"""The attributes CTA_TUPLE_IP and CTA_TUPLE_PROTO."""
SOURCE, DESTINATION = 1, 2
"""The attributes CTA_IP_V4_SRC and CTA_IP_V4_DST."""
TCP_INFO, TCP_STATE = 1, 1
SYN_SENT, ESTABLISHED, TIME_WAIT, CLOSED = 1, 3, 7, 8
DELETE_BATCH_SIZE = 256
TIMEOUT = 10.0

_HEADER = struct.Struct("=IHH8x")
_ATTRIBUTE = struct.Struct("=HH")
_FAMILY = bytes((socket.AF_INET, 0, 0, 0))
_TO_LINK_LOCAL = _ATTRIBUTE.pack(8, DESTINATION) + bytes((169, 254))


def delete_flows(is_stale: Callable[[str, str], bool]) -> set[str]:
    """Delete the flows to link-local addresses that `is_stale` selects, except open TCP connections.

    `is_stale` gets a flow's destination before and after DNAT. Returns the latter for the selected connections
    that are open.

    Closed connections are deleted because of a race: when a container stops, Docker lists its flows and deletes them by
    their original tuple. A client that has reused the port meanwhile would lose its new connection to another
    container. For the same reason, this function deletes by the reply tuple.
    """
    in_use = set[str]()

    def is_selected(flow: dict[int, bytes]) -> bool:
        called, answering = _address(flow[ORIGINAL], DESTINATION), _address(flow[REPLY], SOURCE)
        if not is_stale(called, answering):
            return False
        if is_open := _tcp_state(flow) not in (None, TIME_WAIT, CLOSED):
            in_use.add(answering)
        return not is_open

    _delete([_TO_LINK_LOCAL], is_selected)
    return in_use


def reset_connections(targets: Collection[str]) -> None:
    """Reset the TCP connections to link-local addresses that DNAT has sent to one of `targets`.

    Without its flow, a client's next packet reaches another target or is rejected, and both answer with a reset. A
    client that only waits is made to send one: it answers a SYN with a challenge ACK (RFC 5961, section 4.2). That SYN
    has the ACK flag too, so that connection tracking makes no flow of it.
    """

    def is_selected(flow: dict[int, bytes]) -> bool:
        return _address(flow[REPLY], SOURCE) in targets and _tcp_state(flow) in (SYN_SENT, ESTABLISHED)

    with socket.socket(socket.AF_INET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_RAW) as raw:
        for flow in _delete([_TO_LINK_LOCAL], is_selected):
            client, called = _endpoint(flow[ORIGINAL], SOURCE), _endpoint(flow[ORIGINAL], DESTINATION)
            with suppress(OSError):  # The client may be gone too.
                raw.sendto(syn_ack(called, client), client)


def delete_flows_from(addresses: Collection[str]) -> None:
    """Delete all flows that one of `addresses` has opened."""
    sources = [_ATTRIBUTE.pack(8, SOURCE) + socket.inet_aton(each) for each in addresses]
    _delete(sources, lambda flow: _address(flow[ORIGINAL], SOURCE) in addresses)


def _delete(markers: Iterable[bytes], is_selected: Callable[[dict[int, bytes]], bool]) -> list[dict[int, bytes]]:
    """Delete and return the selected flows.  For speed, only messages that contain one of `markers` are parsed."""
    has_marker = re.compile(b"|".join(map(re.escape, markers))).search
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER) as link:
        link.settimeout(TIMEOUT)
        requests = []
        flows = list(filter(is_selected, [_attributes(each) for each in _dump(link) if has_marker(each)]))
        for flow in flows:
            key = _ATTRIBUTE.pack(_ATTRIBUTE.size + len(flow[REPLY]), REPLY | NESTED) + flow[REPLY]
            requests.append(_message(DELETE, REQUEST, key))
        # The kernel has done them when `send` returns.  It answers only for flows that have just timed out.
        for start in range(0, len(requests), DELETE_BATCH_SIZE):
            link.send(b"".join(requests[start : start + DELETE_BATCH_SIZE]))
    return flows


def _address(direction: bytes, end: int) -> str:
    """Return the SOURCE or DESTINATION address in one tuple of a flow."""
    return socket.inet_ntoa(_attributes(_attributes(direction)[ADDRESSES])[end])


def _endpoint(direction: bytes, end: int) -> SocketAddress:
    """Like `_address`, with the port.  CTA_PROTO_SRC_PORT and CTA_PROTO_DST_PORT are one more than `end`."""
    return _address(direction, end), int.from_bytes(_attributes(_attributes(direction)[PORTS])[end + 1])


def _tcp_state(flow: dict[int, bytes]) -> int | None:
    tcp = _attributes(flow.get(PROTOCOL_INFO, b"")).get(TCP_INFO)
    return None if tcp is None else _attributes(tcp)[TCP_STATE][0]


def _message(kind: int, flags: int, attributes: bytes = b"") -> bytes:
    return _HEADER.pack(_HEADER.size + len(_FAMILY) + len(attributes), kind, flags) + _FAMILY + attributes


def _dump(link: socket.socket) -> Iterator[bytes]:
    """Yield the attributes of each flow."""
    link.send(_message(GET, REQUEST | DUMP))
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
