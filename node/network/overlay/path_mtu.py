"""Path MTU discovery through the tunnel, for networks that drop large packets without an ICMP error (RFC 8899).

The probes are pings to a peer's overlay address. They ignore the MTU of the route, so a path that has grown is noticed.
"""

import secrets
import socket
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial

import trio

from node.network.dialing import forbid_fragments
from node.network.overlay.packets import ECHO_REPLY, IP_HEADER_BYTES, echo_request

SIZES = (8880, 3936, *range(1440, 1136, -16), 1024, 576)
"""The packet sizes that are tried below the tunnel's MTU.  WireGuard pads packets to multiples of 16 bytes."""
ATTEMPTS, REPLY_TIMEOUT = 3, 1.0
MAX_CONCURRENT_PEERS = 16


async def measure_paths(gateways: Iterable[str], tunnel_mtu: int) -> dict[str, int]:
    """Return the size of the largest IP packet that reaches each peer, without the peers that answer no ping."""
    found, limiter = dict[str, int](), trio.CapacityLimiter(MAX_CONCURRENT_PEERS)

    async def measure(gateway: str) -> None:
        async with limiter:
            with suppress(OSError):  # There is no route yet.
                if size := await _measure(gateway, [tunnel_mtu, *(each for each in SIZES if each < tunnel_mtu)]):
                    found[gateway] = size

    async with trio.open_nursery() as nursery:
        for each in gateways:
            nursery.start_soon(measure, each)
    return found


async def _measure(address: str, sizes: Sequence[int]) -> int:
    """Return the largest of the descending `sizes` that is answered, or 0.  A healthy path costs one packet."""
    with trio.socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP) as raw:
        forbid_fragments(raw)
        await raw.connect((address, 0))
        return await search_sizes(sizes, partial(_probe, raw, secrets.token_bytes(12)))


async def search_sizes(sizes: Sequence[int], probe: Callable[[Sequence[int]], Awaitable[int]]) -> int:
    """Return the largest of the descending `sizes` that gets through, or 0; `probe` does that for a single attempt.

    A size is too large only if it has failed ATTEMPTS times after a smaller one got through. Earlier losses prove
    nothing: the tunnel may have come up in the middle of an attempt.
    """
    best, failures = await probe(sizes[:1]), 0
    while best < sizes[0] and failures < ATTEMPTS:
        answered = await probe([each for each in sizes if each > best])
        best, failures = (answered, 0) if answered else (best, failures + 1)
    return best


async def _probe(raw: trio.socket.SocketType, nonce: bytes, sizes: Sequence[int]) -> int:
    best = 0
    with trio.move_on_after(REPLY_TIMEOUT):
        for size in sizes:
            with suppress(OSError):  # An ICMP error for an earlier probe.
                await raw.send(echo_request(nonce, size))
        while best < sizes[0]:
            best = max(best, await _next_reply_size(raw, nonce, sizes))
    return best


async def _next_reply_size(raw: trio.socket.SocketType, nonce: bytes, sizes: Sequence[int]) -> int:
    with suppress(OSError):
        packet = await raw.recv(sizes[0])
        if packet[IP_HEADER_BYTES + 4 :].startswith(nonce) and packet[IP_HEADER_BYTES] == ECHO_REPLY:
            return len(packet) if len(packet) in sizes else 0
    return 0
