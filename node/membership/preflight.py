"""Pre-flight checks before a join, on both sides; `node doctor` repeats them between running hosts.

They check this host and the network path to another, write nothing, and return findings with advice.
node.membership.probes sends the packets; protocol.admission checks what the cluster requires of a host.
"""

import errno
import os
import shutil
import socket
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

import msgspec
import trio

from dns.control import ControlClient, ControlError
from node.membership.host_support import check_capabilities
from node.membership.probes import PortProbeResult, probe_path_mtu, probe_tcp, probe_udp
from node.plan.host.firewall_advice import CONTROL_PORTS, Firewall, describe_firewall, ports_for
from node.ports import EngineVersion
from node.runtime.logs import describe_error
from node.sizes import render_size
from protocol.admission import check_docker, check_firewall, check_overlay, check_range
from protocol.join import Finding, JoinFacts, KernelFeatures
lazy from dns.listen import bind_socket
lazy from dns.upstream import parse_server
lazy from node.model import Host
lazy from protocol.pki import Certificate

DISK_FAIL_BYTES = 64 * 2**20
DISK_WARN_BYTES = 512 * 2**20
MIN_PATH_MTU = 1280
DOCKER_TIMEOUT = 5.0
ALARM_DAYS = 14
"""Days before a certificate's expiry at which warnings begin.

Renewal is due 30 days before the expiry, so by this time it must have been failing.
"""
DAY_SECONDS = 86400.0
ORCHESTRATION = "orchestration"
"""Name of the finding that tells a joining host its environment's orchestrator, unless that is Cattle."""
_PATH_MTU = "path MTU"

AskVersion = Callable[[], Awaitable[EngineVersion]]
FindFirewall = Callable[[], Awaitable[Firewall | None]]


async def find_no_firewall() -> None:
    """Report no firewall; a stub for `find_firewall` where the host's rules do not matter."""


@dataclass(frozen=True, slots=True)
class LocalRequirements:
    """The ports, folders and networks that a host is going to use, for `check_local`."""

    data_dir: Path
    api_port: int
    peer_port: int
    overlay_port: int | None
    """None without an overlay."""

    kernel: KernelFeatures
    overlay_mode: str
    overlay_network: str
    range_in_use: tuple[str, ...] = ()
    """Descriptions of this host's existing routes that overlap `overlay_network`."""
    tunnel_port: int | None = None
    """The UDP port held by a tunnel left from an earlier cluster. It counts as free."""
    euid: int = 0
    address: str = "0.0.0.0"
    """The address that the daemon will listen on."""

    dns_listen: tuple[str, ...] = ()
    """Where the DNS server will listen."""

    dns_socket: Path | None = None
    """The control socket of a DNS server that may run already: it outlives the daemon."""

    find_firewall: FindFirewall = find_no_firewall


async def check_local(local: LocalRequirements, ask_version: AskVersion) -> tuple[Finding, ...]:
    """Run the checks that need no other host.

    If `local.overlay_port` is None, only root, Docker, the API and peer ports, and the disk are checked.
    """
    docker, version = await ask_docker(ask_version)
    findings = [
        check_root(local.euid),
        docker,
        check_port("API port", "TCP", local.address, local.api_port, "--api-port"),
        check_port("peer port", "TCP", local.address, local.peer_port, "--peer-port"),
        check_port("peer port", "UDP", local.address, local.peer_port, "--peer-port"),
        check_disk(local.data_dir),
    ]
    if local.peer_port and local.peer_port in (local.api_port, local.overlay_port):
        detail = f"it is also the {'API' if local.peer_port == local.api_port else 'overlay'} port"
        findings.append(Finding(f"peer port {local.peer_port}", "fail", detail, "choose another with --peer-port"))
    if local.overlay_port is not None:
        findings += [
            *await check_capabilities(version),
            _check_overlay_port(local, local.overlay_port),
            check_overlay(local.kernel, local.overlay_mode),
            check_firewall(local.kernel),
            check_range(local.range_in_use, local.overlay_network),
            *[await check_dns_port(each, local.dns_socket) for each in local.dns_listen],
            *await check_host_firewall(local.find_firewall, local.api_port, local.peer_port, local.overlay_port),
        ]
    return tuple(findings)


async def check_host_firewall(
    find: FindFirewall, api_port: int, peer_port: int, overlay_port: int, orchestration: str = ""
) -> tuple[Finding, ...]:
    """Name this host's firewall, if it has one, with the commands that open its ports to other hosts."""
    return describe_firewall(await find(), api_port, peer_port, overlay_port, orchestration)


async def no_firewall() -> tuple[Finding, ...]:
    """Return no findings; a stub for `check_host_firewall` on a host without an overlay."""
    return ()


def check_root(euid: int) -> Finding:
    """Fail for all users but root: bridges, routes and Docker's socket need root."""
    if euid == 0:
        return Finding("root", "ok")
    return Finding("root", "fail", f"started by user {euid}", "run it as root: `sudo node …`")


async def ask_docker(ask_version: AskVersion) -> tuple[Finding, EngineVersion | None]:
    """Ask the engine for its version; the finding says whether it is missing or too old."""
    try:
        with trio.fail_after(DOCKER_TIMEOUT):
            version = await ask_version()
    except trio.TooSlowError:
        why = f"Docker did not answer within {DOCKER_TIMEOUT:.0f} s"
    except Exception as error:
        # Any error of the engine gives the same finding.
        why = f"Docker did not answer: {describe_error(error)}"
    else:
        return check_docker(version.api, version.version), version
    return Finding(
        "docker", "fail", why[:1000], "start it: `systemctl start docker`, or install it: docs/guides/install.md"
    ), None


def check_port(what: str, kind: str, address: str, port: int, option: str) -> Finding:
    """Fail if another program uses a port; binds the port for a moment.

    `kind` is "TCP" or "UDP". `what` names the port in the finding, and `option` is the flag that changes it.
    """
    check = f"{what} {kind} {port}"
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM if kind == "TCP" else socket.SOCK_DGRAM) as sock:
        if kind == "TCP":
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            sock.bind((address, port))
            if kind == "TCP":
                sock.listen(1)
        except OSError as error:
            return Finding(check, "fail", *_explain_bind_error(error, kind, address, port, option))
    return Finding(check, "ok", "free on this host")


async def check_dns_port(listen: str, control: Path | None) -> Finding:
    """Fail if a program other than our DNS server listens on the address that containers send DNS queries to."""
    address = parse_server(listen)
    check = f"DNS port {address[1]}"
    try:
        for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
            # The address appears only later, with the overlay's bridge.
            bind_socket(kind, address, any_free=True).close()
    except OSError as error:
        if await _has_our_server(control, f"udp {address[0]}:{address[1]}"):
            return Finding(check, "ok", f"{address[0]} has this host's DNS server already")
        find = f"see who holds it: `ss -lntup 'sport = :{address[1]}'`"
        advice = f"{find}; stop that, or have it listen on single addresses only: containers ask {address[0]} for names"
        return Finding(check, "fail", f"{address[0]} cannot be used: {error.strerror or error}", advice)
    return Finding(check, "ok", f"free on {address[0]}")


async def _has_our_server(control: Path | None, label: str) -> bool:
    if control is None:
        return False
    try:
        async with await ControlClient.connect(control) as client:
            return label in (await client.status()).listening
    except ControlError:
        return False


def _check_overlay_port(local: LocalRequirements, port: int) -> Finding:
    if port == local.tunnel_port:
        return Finding(f"overlay port UDP {port}", "ok", "held by the tunnel of the former membership")
    return check_port("overlay port", "UDP", local.address, port, "--overlay-port")


def _explain_bind_error(error: OSError, kind: str, address: str, port: int, option: str) -> tuple[str, str]:
    if error.errno == errno.EADDRINUSE:
        flag = "t" if kind == "TCP" else "u"
        find = f"see who holds it: `ss -ln{flag}p 'sport = :{port}'`"
        return "in use on this host", f"{find}; stop that, or take another with {option}"
    if error.errno == errno.EADDRNOTAVAIL:
        return f"{address} is on no interface of this host", "give an address that it has with --bind"
    return error.strerror or str(error), f"take another with {option}"


def check_certificate(certificate: Certificate, now: float) -> Finding:
    """Return a finding on this host's peer certificate: it fails outside its dates, and warns near their end.

    `now` is in epoch seconds. No member accepts connections from a host whose certificate has expired.
    """
    if now < certificate.not_valid_before_utc.timestamp():
        detail = f"it begins only on {certificate.not_valid_before_utc:%Y-%m-%d %H:%M} UTC: no host talks to this one"
        advice = "set the clock; if it is right now, and was ahead before, run `node cluster rotate ca` on the leader"
        return Finding("certificate", "fail", detail, advice)
    until = f"{certificate.not_valid_after_utc:%Y-%m-%d}"
    days = (certificate.not_valid_after_utc.timestamp() - now) / DAY_SECONDS
    if days > ALARM_DAYS:
        return Finding("certificate", "ok", f"in force until {until}")
    if days > 0:
        advice = "see why it cannot be renewed in this node's log; a leader and the way to it are needed"
        return Finding("certificate", "warn", f"it ends on {until}, in {days:.0f} days, and is not renewed", advice)
    advice = "see that the clock is right; if it is, `node host readmit` on another host lets this one return"
    return Finding("certificate", "fail", f"it ended on {until}: no member talks to this host", advice)


def check_disk(folder: Path) -> Finding:
    """Fail if the data folder cannot be written, and otherwise return the result of `check_free_space`.

    If the folder does not exist, its nearest existing parent is checked. Nothing is written.
    """
    there = next(path for path in (folder, *folder.absolute().parents) if path.exists())
    choose = "choose another folder with --data-dir"
    if not there.is_dir():
        return Finding("disk", "fail", f"{there} is no folder", choose)
    if not os.access(there, os.W_OK | os.X_OK):
        return Finding("disk", "fail", f"{there} cannot be written", choose)
    return check_free_space(str(folder), shutil.disk_usage(there).free)


def check_free_space(folder: str, free_bytes: int) -> Finding:
    """Fail without room for the log and a snapshot; warn when there will soon be none."""
    detail = f"{render_size(free_bytes)} free for {folder}"
    if free_bytes < DISK_FAIL_BYTES:
        return Finding("disk", "fail", detail, "make room, or choose another folder with --data-dir")
    if free_bytes < DISK_WARN_BYTES:
        return Finding("disk", "warn", detail, "make room soon")
    return Finding("disk", "ok", detail)


class ProbeTarget(msgspec.Struct, frozen=True):
    """The host to probe."""

    name: str
    address: str
    peer_port: int
    overlay_port: int | None
    """None if there is no overlay port to probe."""

    mtu: int = 1500
    """The largest packet to try: the smaller MTU of both interfaces."""

    is_listening: bool = False
    """True for a joining host, whose `ProbeListener` answers on TCP, too; a member's peer port speaks only TLS."""


class PairReport(msgspec.Struct, frozen=True):
    """The findings of one host about another."""

    findings: tuple[Finding, ...]
    path_mtu: int | None


def target_of(facts: JoinFacts) -> ProbeTarget:
    """Return the joining host as a target for the member's probes."""
    mtu = facts.underlay_mtu or 1500
    return ProbeTarget(facts.name, facts.advertise, facts.peer_port, facts.overlay_port, mtu, is_listening=True)


async def probe_pair(me: str, target: ProbeTarget, key: bytes, *, timeout: float = 2.0) -> PairReport:
    """Probe all ports of `target` concurrently, and measure the path MTU.

    `me` is this host's name in the findings. `key` authenticates the probes, and `target` must already expect it.
    """
    found: dict[str, Finding] = {}
    mtus: list[int | None] = [None]

    async def try_tcp() -> None:
        got = await probe_tcp(target.address, target.peer_port, key if target.is_listening else None, timeout=timeout)
        found["tcp"] = _port_finding(me, target, "peer port", "TCP", target.peer_port, got)

    async def try_udp() -> None:
        got = await probe_udp(target.address, target.peer_port, key, timeout=timeout)
        found["udp"] = _port_finding(me, target, "peer port", "UDP", target.peer_port, got)
        if got.ok:
            mtus[0] = await probe_path_mtu(target.address, target.peer_port, key, mtu=target.mtu)
            found["mtu"] = check_path_mtu(me, target.name, mtus[0], target.mtu)

    async def try_overlay(port: int) -> None:
        got = await probe_udp(target.address, port, key, timeout=timeout)
        found["overlay"] = _port_finding(me, target, "overlay port", "UDP", port, got)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(try_tcp)
        nursery.start_soon(try_udp)
        if target.overlay_port is not None:
            nursery.start_soon(try_overlay, target.overlay_port)
    return PairReport(tuple(found[each] for each in ("tcp", "udp", "overlay", "mtu") if each in found), mtus[0])


async def probe_orchestrator(me: str, host: Host, orchestration: str) -> list[Finding]:
    """Connect to the TCP ports of Kubernetes or Swarm on which a host should listen now."""
    if (status := host.orchestrator) is None:
        return []
    findings, target = [], ProbeTarget(host.name, host.address, host.peer_port, None)
    for port, kind in ports_for(orchestration):
        if kind == "tcp" and (status.is_control or port not in CONTROL_PORTS):
            got = await probe_tcp(host.address, port, None)
            findings.append(_port_finding(me, target, "orchestrator port", "TCP", port, got))
    return findings


def _port_finding(me: str, target: ProbeTarget, what: str, kind: str, port: int, got: PortProbeResult) -> Finding:
    check = f"{what} {kind} {port}"
    if got.seconds is not None:
        return Finding(check, "ok", f"{me} → {target.name}, {got.seconds * 1000:.1f} ms")
    whom = f"{target.name} ({target.address})"
    if got.error is None:
        return Finding(
            check,
            "fail",
            f"{me} gets no answer from {whom}",
            f"open {kind} {port} on {target.name} and on what lies between: firewall, security group, NAT",
        )
    return Finding(
        check,
        "fail",
        f"{me} cannot reach {whom}: {got.error}",
        f"see that {target.address} is the address of {target.name} for others (--advertise), that {kind} {port} is "
        "its port, and that no firewall rejects it",
    )


def check_path_mtu(me: str, other: str, found: int | None, wanted: int) -> Finding:
    """Compare the measured path MTU `found` with the interface's MTU `wanted`.

    The check fails if `found` is below MIN_PATH_MTU, or None (no probe arrived). Any other value below `wanted` is only
    a warning.
    """
    if found is None or found < MIN_PATH_MTU:
        carried = "no packet of a useful size" if found is None else f"{found} bytes"
        advice = f"raise the MTU of the network between them to {MIN_PATH_MTU} or more"
        return Finding(_PATH_MTU, "fail", f"{me} → {other} carries {carried}", advice)
    if found < wanted:
        advice = f"waiting a minute, in which the overlay adapts; if large replies hang, give the interface MTU {found}"
        return Finding(_PATH_MTU, "warn", f"{me} → {other} carries {found} bytes, its interface {wanted}", advice)
    return Finding(_PATH_MTU, "ok", f"{found} bytes")


def merge_directions(there: Iterable[Finding], back: Iterable[Finding]) -> tuple[Finding, ...]:
    """Merge the findings of probing from host A to host B (`there`) with those from B to A (`back`).

    A check that is ok in both directions becomes one finding. All other findings are kept as they are.
    """
    rest = list(back)
    merged: list[Finding] = []
    for one in there:
        other = next((each for each in rest if each.check == one.check), None)
        if other is not None:
            rest.remove(other)
        if other is None:
            merged.append(one)
        elif one.level == other.level == "ok":
            merged.append(Finding(one.check, "ok", _both_ways(one, other)))
        else:
            merged += [one, other]
    return (*merged, *rest)


def _both_ways(one: Finding, other: Finding) -> str:
    if one.check != _PATH_MTU:
        return "both ways"
    return f"{one.detail} both ways" if one.detail == other.detail else f"{one.detail} there, {other.detail} back"


def render_findings(findings: Iterable[Finding]) -> tuple[str, ...]:
    """Return one line for each finding, as `node join` and `node doctor` print them."""
    return tuple(map(_render, findings))


def _render(finding: Finding) -> str:
    word = {"ok": "ok  ", "warn": "warn", "fail": "FAIL"}[finding.level]
    if finding.level == "ok":
        return f"{word}  {finding.check} {finding.detail}".rstrip()
    advice = f": try {finding.try_}" if finding.try_ else ""
    return f"{word}  {finding.check}: {finding.detail}{advice}"
