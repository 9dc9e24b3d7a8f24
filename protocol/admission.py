"""Decides whether a host may join the cluster. The joining host and a member each run checks on the other.

A member runs `check_token` first, so that a host without a token learns nothing about the cluster. The joiner runs
`check_served_ca` before it sends its secret. Both return a refusal, or None on success; other checks return findings
with advice. All functions are pure, and times are in seconds since the epoch.
"""

from collections.abc import Iterable, Mapping
from ipaddress import ip_address, ip_network

import msgspec

from protocol.join import Finding, JoinFacts, JoinInfo, JoinRefused, KernelFeatures, RefusalCode, TokenProof
from protocol.tokens import ParsedToken, is_expired, secret_matches, token_secret_hash

CLOCK_WARN_SECONDS = 5.0
"""A clock difference from the cluster above this causes a warning."""
CLOCK_FAIL_SECONDS = 30.0
"""A clock difference from the cluster above this prevents the join."""
MIN_DOCKER_API = (1, 24)

NEW_TOKEN = "make a new one on a member: `node token create`"
"""The advice in every refusal of a join token."""
_DUMMY_HASH = token_secret_hash("")


class KnownHost(msgspec.Struct, frozen=True):
    """A member as the replicated state and gossip know it."""

    name: str
    node_id: str
    is_live: bool


class ClusterFacts(msgspec.Struct, frozen=True):
    """The properties of the cluster that a joining host is checked against."""

    version: str
    feature_level: int
    """The version of the feature set that the cluster uses: the highest that all members support."""

    overlay_mode: str
    overlay_network: str
    hosts: tuple[KnownHost, ...] = ()


class TokenState(msgspec.Struct, frozen=True):
    """What replicated state holds of a join token."""

    token_id: str
    environment_id: str
    secret_hash: bytes
    expires_at: float | None = None
    is_rotated: bool = False
    """Replaced by `node token rotate`; kept for a while so that the refusal can say so."""


def check_served_ca(token: ParsedToken, served_digest: bytes, url: str) -> JoinRefused | None:
    """Refuse a CA that does not match the token, before the secret is sent; `served_digest` is `pki.ca_digest`."""
    if token.matches_ca(served_digest):
        return None
    return JoinRefused(
        "wrong_cluster",
        f"{url} shows a certificate authority that is not the one in the token: it is another cluster, its CA was "
        "replaced since the token was made, or an attacker "
        f"is in between (token {token.ca_digest.hex()[:16]}…, served {served_digest.hex()[:16]}…)",
        "compare the URL with the output of `node token create` on the cluster you mean; the secret was not sent",
    )


def proof_of(token: ParsedToken) -> TokenProof:
    """Return the credentials to send to a member once its CA is known to match the token."""
    return TokenProof(token.environment_id, token.token_id, token.secret)


def check_token(proof: TokenProof, known: Mapping[str, TokenState], now: float) -> JoinRefused | None:
    """Refuse a token that is unknown, rotated or expired. `known` holds the cluster's tokens by id.

    With a wrong secret, the token is always reported as unknown.
    """
    token = known.get(proof.token_id)
    # Compared even where there is no such token: the time taken tells nothing about which ids exist.
    is_secret_right = secret_matches(_DUMMY_HASH if token is None else token.secret_hash, proof.secret)
    if token is None or not is_secret_right or token.environment_id != proof.environment_id:
        return JoinRefused("token_unknown", "this cluster knows no such join token (it may be removed)", NEW_TOKEN)
    if token.is_rotated:
        return JoinRefused("token_rotated", f"join token {token.token_id} was rotated away", NEW_TOKEN)
    if is_expired(token.expires_at, now):
        ago = now - (token.expires_at or now)
        return JoinRefused(
            "token_expired", f"join token {token.token_id} expired {render_duration(ago)} ago", NEW_TOKEN
        )
    return None


def check_facts(facts: JoinFacts, cluster: ClusterFacts, now: float) -> tuple[Finding, ...]:
    """Run all preflight checks on a joining host, in a fixed order; `now` is the member's clock."""
    return (
        check_identity(facts, cluster.hosts),
        check_name(facts.name, facts.node_id, cluster.hosts),
        check_clock(facts.clock, now),
        check_docker(facts.docker_api, facts.docker_version),
        check_release(facts, cluster),
        check_overlay(facts.kernel, cluster.overlay_mode),
        check_firewall(facts.kernel),
        check_range(facts.range_in_use, cluster.overlay_network),
        check_advertise(facts, cluster.overlay_network),
    )


def check_info(info: JoinInfo, facts: JoinFacts, now: float) -> tuple[Finding, ...]:
    """Run the checks that the joining host can do itself from JoinInfo, before its request; `now` is its own clock."""
    cluster = ClusterFacts(info.version, info.feature_level, info.overlay_mode, info.overlay_network)
    return (
        check_clock(now, info.clock),
        check_docker(facts.docker_api, facts.docker_version),
        check_release(facts, cluster),
        check_overlay(facts.kernel, info.overlay_mode),
        check_firewall(facts.kernel),
        check_range(facts.range_in_use, info.overlay_network),
        check_advertise(facts, info.overlay_network),
    )


def refusal_of(findings: Iterable[Finding]) -> JoinRefused | None:
    """Return a refusal that describes the first failed finding, or None if none has failed."""
    failed = [finding for finding in findings if not finding.ok]
    if not failed:
        return None
    first = failed[0]
    more = f" (and {len(failed) - 1} more)" if len(failed) > 1 else ""
    codes: dict[str, RefusalCode] = {"identity": "already_member", "name": "name_taken"}
    return JoinRefused(
        codes.get(first.check, "preflight_failed"), f"{first.check}: {first.detail}{more}"[:1024], first.try_
    )


def check_identity(facts: JoinFacts, hosts: Iterable[KnownHost]) -> Finding:
    """Fail when the node is a member already: one identity joins once."""
    for host in hosts:
        if host.node_id == facts.node_id:
            return Finding(
                "identity",
                "fail",
                f"this host is a member already, as {host.name}",
                "run it with `node start`, or `node leave` first to join again",
            )
    return Finding("identity", "ok", "not a member yet")


def check_name(name: str, node_id: str, hosts: Iterable[KnownHost]) -> Finding:
    """Fail if another member already has `name`, even a member that is down, since it may come back."""
    same = [host for host in hosts if host.name.lower() == name.lower() and host.node_id != node_id]
    if any(host.is_live for host in same):
        return Finding("name", "fail", f"a live host is called {name} already", "choose another with --name")
    if same:
        return Finding(
            "name",
            "fail",
            f"a host called {name} is a member and down",
            f"choose another with --name; only if that host will not come back, `node host rm {name}`",
        )
    return Finding("name", "ok", name)


def check_clock(ours: float, theirs: float) -> Finding:
    """Compare the joining host's time `ours` with the cluster's time `theirs`; skew harms certificates and logs."""
    skew = ours - theirs
    # Written so that a NaN from a peer fails too.
    if abs(skew) <= CLOCK_WARN_SECONDS:
        return Finding("clock", "ok", f"{abs(skew):.1f} s from the cluster's")
    way = "ahead of" if skew > 0 else "behind"
    detail = f"this host is {render_duration(abs(skew))} {way} the cluster"
    level = "warn" if abs(skew) <= CLOCK_FAIL_SECONDS else "fail"
    return Finding(
        "clock", "fail" if level == "fail" else "warn", detail, "run a time service: chrony, systemd-timesyncd"
    )


def check_docker(api: str, version: str) -> Finding:
    """Fail if Docker's API version `api` is below MIN_DOCKER_API, or is empty because Docker did not answer.

    `version`, the engine's version, is only shown.
    """
    wanted = ".".join(map(str, MIN_DOCKER_API))
    if not api:
        return Finding("docker", "fail", "Docker did not answer", "start it: `systemctl start docker`")
    try:
        major, minor = (int(part) for part in api.split("."))
    except ValueError:
        return Finding("docker", "fail", f"Docker says its API version is {api[:20]!r}", "install Docker 1.12 or later")
    if (major, minor) < MIN_DOCKER_API:
        return Finding("docker", "fail", f"API {api} is older than {wanted}", "install Docker 1.12 or later")
    return Finding("docker", "ok", f"{version} (API {api})")


def check_release(facts: JoinFacts, cluster: ClusterFacts) -> Finding:
    """Fail unless the release of the joining host writes the cluster's format."""
    if facts.feature_level != cluster.feature_level:
        age = "older" if facts.feature_level < cluster.feature_level else "newer"
        what = f"release {facts.version} (format {facts.feature_level}) is {age} than the cluster"
        advice = f"install release {cluster.version} on this host{', or upgrade the cluster' if age == 'newer' else ''}"
        return Finding("release", "fail", f"{what} ({cluster.version}, format {cluster.feature_level})", advice)
    return Finding("release", "ok", facts.version)


def check_overlay(kernel: KernelFeatures, mode: str) -> Finding:
    """Fail where the host cannot build the overlay this cluster uses; say which data path it will use."""
    if mode == "vxlan":
        if kernel.vxlan:
            return Finding("overlay", "ok", "VXLAN in the kernel")
        return Finding("overlay", "fail", "the kernel has no VXLAN", "`modprobe vxlan`, or use a kernel that has it")
    if kernel.wireguard_kernel:
        return Finding("overlay", "ok", "WireGuard in the kernel")
    if kernel.wireguard_go and kernel.tun:
        return Finding("overlay", "ok", "WireGuard through wireguard-go; the kernel has none, expect less throughput")
    if not kernel.tun:
        return Finding(
            "overlay",
            "fail",
            "no WireGuard in the kernel and no TUN device for wireguard-go",
            "`modprobe wireguard`, or `modprobe tun` and install wireguard-go, or create the cluster with "
            "`node start --overlay vxlan` on a trusted network",
        )
    return Finding(
        "overlay",
        "fail",
        "no WireGuard in the kernel and no wireguard-go",
        "`modprobe wireguard` or install wireguard-go",
    )


def check_firewall(kernel: KernelFeatures) -> Finding:
    """Fail without nftables, which masquerades and filters for the overlay."""
    if kernel.nft:
        return Finding("nftables", "ok")
    return Finding("nftables", "fail", "`nft` is missing or the kernel refuses it", "install the package nftables")


def check_range(in_use: tuple[str, ...], network: str) -> Finding:
    """Fail if the overlay's address range `network` is already used on the joining host.

    `in_use` describes each of the host's networks that overlaps the range, and is empty if there is no overlap.
    """
    if not in_use:
        return Finding("address range", "ok", f"{network} is free here")
    return Finding(
        "address range",
        "fail",
        f"the overlay's {network} is in use here: {', '.join(in_use)}"[:1000],
        "remove that network, or create the cluster with another range: `node start --overlay-network`",
    )


def check_advertise(facts: JoinFacts, network: str) -> Finding:
    """Check the address that the host advertises to other hosts.

    Fail if it is invalid, not unicast, or inside the overlay `network`. Warn if no local interface has it, as behind
    NAT.
    """
    try:
        address = ip_address(facts.advertise)
        is_overlay = address in ip_network(network)
    except ValueError:
        return Finding("address", "fail", f"{facts.advertise[:60]!r} is no IP address", "give one with --advertise")
    if address.is_unspecified or address.is_multicast or is_overlay:
        return Finding("address", "fail", f"others cannot reach {address}", "give another with --advertise")
    if address.is_loopback:
        return Finding("address", "ok", f"{address}, for nodes on this machine only")
    if facts.advertise not in facts.addresses:
        return Finding("address", "warn", f"{address} is on none of this host's interfaces", "right only behind NAT")
    return Finding("address", "ok", facts.advertise)


def render_duration(seconds: float) -> str:
    """Format a duration for messages: 12 s, 7 min, 3.1 h, 12 d."""
    for size, unit in ((86400.0, "d"), (3600.0, "h"), (60.0, "min")):
        if seconds >= 2 * size:
            return f"{seconds / size:.3g} {unit}"
    return f"{seconds:.0f} s"
