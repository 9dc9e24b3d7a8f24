"""NAT detection for a joining host, which may have to learn its public address from the cluster.

A member (a host already in the cluster) reports the source address that it observes. That address is accepted only once
the member's test connections reach it, as they do with one-to-one NAT.

`facts` describes the joining host's addresses and ports. `found` holds the findings (results) of the preflight checks.
"""

from collections.abc import Sequence
from ipaddress import IPv6Address, ip_address

import trio

from node.membership.conversation import AnonymousConnection
from node.membership.probes import probe_tcp
from protocol.errors import DecodeError
from protocol.join import Endpoint, Finding, JoinFacts
from protocol.messages import Kind

MEMBER_TIMEOUT = 5.0
"""Seconds that `check_members` waits for a TCP connection to each member."""
MAX_NAMED = 5
"""Maximum number of unreachable members that `check_members` lists."""


async def fetch_observed_address(conversation: AnonymousConnection) -> str | None:
    """Return the address that the member sees this host come from; None if it cannot tell."""
    try:
        observed = ip_address((await conversation.exchange(Kind.SEEN_FROM, b"")).decode())
    except DecodeError, ValueError:
        return None
    return str(observed.ipv4_mapped or observed if isinstance(observed, IPv6Address) else observed)


def is_unreachable(facts: JoinFacts, found: Sequence[Finding]) -> bool:
    """Return whether the findings show that the member could not connect to this host's peer port.

    The other direction works, or there would be no findings.
    """
    return any(each.check == f"peer port TCP {facts.peer_port}" and not each.ok for each in found)


def private_address_warning(own: str, observed: str) -> Finding:
    """Return the warning for a host that is reachable at the address `own`, but connects from `observed`."""
    advice = "leaving, and joining with `--advertise auto`, if hosts outside this network are to join"
    return Finding("address", "warn", f"{own} is advertised, but the cluster sees this host at {observed}", advice)


def assess_observed_address(facts: JoinFacts, found: Sequence[Finding]) -> tuple[Finding, ...]:
    """Return `found`, preceded by a finding that says whether the observed address is usable.

    `found` must come from checks that ran with the observed address as `facts.advertise`. The new finding is a failure
    if this host is behind NAT and the member could not connect back. An "address" finding in `found` that passed is
    dropped, since the new finding takes its place.
    """
    rest = [each for each in found if each.check != "address" or not each.ok]
    if facts.advertise in facts.addresses:
        return (Finding("address", "ok", f"{facts.advertise}, as the cluster sees this host"), *rest)
    if not is_unreachable(facts, found):
        return (Finding("address", "ok", f"{facts.advertise}, as the cluster sees this host behind NAT"), *rest)
    why = f"this host is behind NAT: the cluster sees it at {facts.advertise}, and finds no way back"
    advice = (
        f"let TCP and UDP {facts.peer_port} and UDP {facts.overlay_port} of {facts.advertise} through to this host, in "
        "the security group or the router; without a public address of its own, a host needs a VPN and --advertise"
        ' ("Hosts at home and in a cloud" in docs/guides/clouds.md)'
    )
    return (Finding("address", "fail", why, advice), *rest)


async def check_members(peers: Sequence[Endpoint]) -> Finding:
    """Check that this host can reach every member, not only the one that it contacted."""
    unreachable: list[str] = []

    async def try_member(peer: Endpoint) -> None:
        if not (await probe_tcp(peer.address, peer.port, None, timeout=MEMBER_TIMEOUT)).ok:
            unreachable.append(f"{peer.address}:{peer.port}")

    async with trio.open_nursery() as nursery:
        for peer in peers:
            nursery.start_soon(try_member, peer)
    if not unreachable:
        return Finding("members", "ok", f"{len(peers)} of {len(peers)} reached")
    advice = (
        "see that they are up, and advertise addresses that this host can reach; hosts behind the same NAT need a "
        "router that lets them reach each other's public addresses (hairpin NAT)"
    )
    return Finding("members", "fail", f"this host cannot reach {', '.join(sorted(unreachable)[:MAX_NAMED])}", advice)
