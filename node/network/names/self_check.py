"""DNS self-check: queries this host's DNS server for its own name, and verifies that the response is Corral's.

This finds what the server's status cannot show: a server that hangs, and another program or a firewall rule that
responds in its place.
"""

from collections.abc import Awaitable, Callable, Sequence
from ipaddress import ip_address
from random import SystemRandom

import trio
lazy from dnslib import DNSHeader, DNSQuestion, DNSRecord

from dns.foreign import is_answer_to, rcode_of
from dns.upstream import parse_server
from dns.wire import AA, NOERROR, RD, SERVFAIL, A
from dns.zone import NAMESERVER_ADDRESS, Zone
from node.network.dialing import Dial, dial_loopback
from node.runtime.logs import describe_error
from protocol.join import Finding

ANSWER_TIMEOUT = 2.0
MAX_ANSWER = 4096
"""The largest DNS response that is read, in bytes."""
SEE_HOLDER = "see who has the port with `ss -lntup 'sport = :53'` and stop that, or have it listen on other addresses"
"""The advice shown when another program may hold the DNS port."""

DnsExchange = Callable[[tuple[str, int], bytes], Awaitable[bytes]]
"""Sends a DNS query to an (address, port), and returns the response."""


async def check_dns_server(
    listen: Sequence[str], *, timeout: float = ANSWER_TIMEOUT, ask: DnsExchange | None = None
) -> Finding:
    """Query each address on which the DNS server should listen; return the first failure, or the slowest latency.

    `ask` sends the query; by default it is sent from the host itself.
    """
    slowest = 0.0
    for text in listen:
        began = trio.current_time()
        if (failed := await _check_address(text, timeout, ask or query_over_udp)) is not None:
            return failed
        slowest = max(slowest, trio.current_time() - began)
    return Finding("names", "ok", f"{', '.join(listen)} answers in {slowest * 1000:.1f} ms")


async def _check_address(text: str, timeout: float, ask: DnsExchange) -> Finding | None:
    server = parse_server(text)
    sent = bytes(DNSRecord(DNSHeader(SystemRandom().getrandbits(16), RD), [DNSQuestion(Zone().nameserver, A)]).pack())
    try:
        with trio.fail_after(timeout):
            received = await ask(server, sent)
    except trio.TooSlowError:
        advice = "a DNS server that hangs is replaced within a minute; its log is dns.log in the data folder"
        return Finding("names", "fail", f"{text} does not answer within {timeout:.0f} s", advice)
    except OSError as error:
        return Finding("names", "fail", f"{text} cannot be asked: {describe_error(error)}", "see the daemon's log")
    return None if _is_ours(received) else _foreign_response_finding(text, received)


async def query_over_udp(server: tuple[str, int], sent: bytes, dial: Dial = dial_loopback) -> bytes:
    """Send a DNS query from the host itself, and return the answer."""
    with trio.socket.from_stdlib_socket(dial(server, trio.socket.SOCK_DGRAM)) as sock:
        await sock.send(sent)
        while True:
            received = await sock.recv(MAX_ANSWER)
            if is_answer_to(sent, received):
                return received


def _is_ours(received: bytes) -> bool:
    """Whether the answer says, with authority, where our DNS server is: no other one knows that name."""
    if not int.from_bytes(received[2:4], "big") & AA or rcode_of(received) != NOERROR:
        return False
    return received.endswith(ip_address(NAMESERVER_ADDRESS).packed)


def _foreign_response_finding(text: str, received: bytes) -> Finding:
    if rcode_of(received) == SERVFAIL:
        return Finding("names", "fail", f"{text} has no names yet, or another program answers there", SEE_HOLDER)
    return Finding("names", "fail", f"another program answers on {text}, not Corral's DNS server", SEE_HOLDER)
