"""The checks of `node doctor` on one host: its own health, and its network paths to and from other hosts.

A *pair* is this host and one other. The other host is asked over the peer link (the TLS connection between nodes) to
answer probes and to probe back. The findings cover Docker, the overlay, gossip, and traffic between containers
(node.capabilities.monitoring.container_path). No check has a lasting effect.
"""

import hashlib
import secrets
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Annotated

import msgspec
import trio

from node.capabilities.monitoring import container_path
from node.capabilities.monitoring.container_path import ContainerPathChecker
from node.consensus.driver import Consensus
from node.consensus.ports import Transport
from node.membership.host_support import check_capabilities
from node.membership.preflight import (
    MIN_PATH_MTU,
    ProbeTarget,
    ask_docker,
    check_certificate,
    merge_directions,
    no_firewall,
    probe_orchestrator,
    probe_pair,
)
from node.membership.probes import ProbeService
from node.model import Host, host_of_node
from node.network.overlay.reconciler import OverlayLoop
from node.parts import Part
from node.peers.rpc import EMPTY, PeerCaller, Rpc, RpcError, msgpack_codec
from node.plan.engine_health import explain_engine, hosts_without_engine
from node.plan.host import firewall_advice
from node.plan.host.firewall_advice import advise_ports
from node.plan.host.overlay import OVERHEAD
from node.plan.host.overlay_model import gateway_of
from node.plan.host.problems import host_problems, orchestrator_problem
from node.ports import Engine
from node.runtime.logs import describe_error
from node.store.identity import Identity
from protocol.ids import NodeId
from protocol.join import Finding, Findings
from protocol.messages import Kind
from protocol.pki import certificate_from_pem
from protocol.probe import derive_probe_key
lazy from node.capabilities.monitoring.plan.examination import TUNNEL

PROBE_SECONDS = 20.0
"""How long a host keeps answering the probes for one nonce."""
PAIR_TIMEOUT = 18.0
"""Seconds to wait for the other host's reply to a PROBE or PROBE_BRIDGE request."""
PAIRS_AT_ONCE = 4
NONCE_BYTES = 16
STALE_HANDSHAKE = 300.0
"""Age in seconds from which a tunnel's last WireGuard handshake counts as a failure."""
LINK = "peer link"
"""The name of the check that fails if the other host cannot be reached over the peer link."""


class ProbeRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Asks a host to answer the caller's probes, and to probe back; the probes' key is derived from `nonce`."""

    nonce: Annotated[bytes, msgspec.Meta(min_length=NONCE_BYTES, max_length=NONCE_BYTES)]
    clock: float
    """The sender's wall clock, in seconds since the epoch."""


class ProbeReply(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The results of the other host's probes, and its wall `clock` in seconds since the epoch, to detect skew."""

    findings: Findings
    clock: float


class PairFindings(msgspec.Struct, frozen=True):
    """The findings for the network path to another host (`there`) and from it (`back`)."""

    there: tuple[Finding, ...] = ()
    back: tuple[Finding, ...] = ()
    down: Finding | None = None
    """The failure if the other host could not be reached over the peer link; otherwise None."""


PROBE = Rpc(Kind.PROBE, msgpack_codec(ProbeRequest), msgpack_codec(ProbeReply), timeout=PAIR_TIMEOUT)
PROBE_BRIDGE = Rpc(Kind.PROBE_BRIDGE, EMPTY, msgpack_codec(ProbeReply), timeout=PAIR_TIMEOUT)
"""The RPC that asks a host to probe the caller's container bridge.

If the probe could run, the reply has advice about the replying host's firewall, even on success. The caller needs that
advice if its own probe, in the opposite direction, then fails.
"""


@dataclass(slots=True, eq=False)
class Doctor:
    """Runs this host's checks for `node doctor`, and responds to the probes of other hosts."""

    identity: Callable[[], Identity]
    consensus: Consensus
    transport: Transport
    probes: ProbeService
    engine: Engine
    overlay_loop: OverlayLoop | None
    overlay_is_probed: bool
    """Whether probes also test the other host's overlay UDP port."""
    now: Callable[[], float]
    """Returns the wall clock time in seconds since the epoch."""
    names_alarms: Callable[[], Sequence[str]] = tuple
    """Returns problems with the DNS names of this host's containers."""
    ask_names: Callable[[], Awaitable[Finding]] | None = None
    """Checks this host's DNS server with a query from the host's own network."""
    part_alarms: Callable[[], Sequence[str]] = tuple
    """Returns a message for each failing component of this daemon."""
    path: ContainerPathChecker | None = None
    """Checks of the container network; None without an overlay."""
    describe_firewall: Callable[[], Awaitable[tuple[Finding, ...]]] = no_firewall
    _limit: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(PAIRS_AT_ONCE))
    _nonce: tuple[float, bytes] | None = None

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("doctor", handlers=PROBE.serve(self._handle_probe) | PROBE_BRIDGE.serve(self._handle_bridge_probe))

    def others(self) -> list[Host]:
        """Return all other hosts of the cluster, except removed ones."""
        me = self.identity().node
        return [each for each in self.consensus.state.hosts.values() if each.state != "removed" and each.node != me]

    async def examine_pairs(self, hosts: Iterable[Host], seconds: float) -> dict[NodeId, PairFindings]:
        """Probe the paths to `hosts`, and return the findings of the pairs that finish within `seconds`."""
        firewall = await self.describe_firewall()
        found: dict[NodeId, PairFindings] = {}

        async def one(host: Host) -> None:
            async with self._limit:
                found[host.node] = await self._examine_pair(host, firewall)

        with trio.move_on_after(seconds):
            async with trio.open_nursery() as nursery:
                for host in hosts:
                    nursery.start_soon(one, host)
        return found

    async def _handle_probe(self, caller: PeerCaller, request: ProbeRequest) -> ProbeReply:
        host, key = caller.host(self.consensus.state), self._key(request.nonce)
        self.probes.expect(key, PROBE_SECONDS)
        report = await probe_pair(self.identity().name, self._target(host), key)
        findings = (*report.findings, *await self.describe_firewall())
        return ProbeReply(findings, self.now())

    async def _handle_bridge_probe(self, caller: PeerCaller, _: None) -> ProbeReply:
        host, found = caller.host(self.consensus.state), None
        if self.path is not None and (me := self._me_as_neighbour(host)) is not None:
            found = await self.path.prepare(me) or msgspec.structs.replace(
                await self.path.reach(me, host), try_=await self.path.advise()
            )
        return ProbeReply((found,) if found else (), self.now())

    def _me_as_neighbour(self, host: Host) -> Host | None:
        """Return this host if its containers should reach those of `host`."""
        me = host_of_node(self.consensus.state, self.identity().node)
        return me if me and me.environment_id == host.environment_id and me.subnet and host.subnet else None

    async def _examine_names(self) -> list[Finding]:
        """Ask from the host, which shows whether the server works, and then from the bridge."""
        found = [await self.ask_names()] if self.ask_names else []
        me = host_of_node(self.consensus.state, self.identity().node)
        if self.path is None or me is None or not me.subnet:
            return found
        if (warning := await self.path.prepare(me)) is not None:
            return [*found, warning]
        return [await self.path.ask_names()] if all(each.ok for each in found) else found

    async def examine_self(self) -> list[Finding]:
        """Check this host, and add the problems that other hosts have reported through the state or gossip."""
        docker, version = await ask_docker(self.engine.version)
        certificate = check_certificate(certificate_from_pem(self.identity().certificate_pem.encode()), self.now())
        findings = [docker, self._examine_consensus(), certificate, *self._examine_others()]
        findings += self._examine_engines(is_own_known=version is None)
        findings += [
            Finding("snapshots", "fail", alarm[:1000], "then the node goes on by itself")
            for alarm in self.consensus.snapshot_alarms
        ]
        findings += [Finding("quota", "warn", each.detail, each.advice) for each in self.consensus.quotas.alarms]
        findings += [
            Finding(f"{host.name}: orchestrator", "fail", problem)
            for host in self.consensus.state.hosts.values()
            if (problem := orchestrator_problem(host))
        ]
        findings += await self._examine_names()
        findings += [Finding("names", "fail", alarm[:1000], "see the daemon's log") for alarm in self.names_alarms()]
        findings += [Finding("daemon", "fail", alarm, "see the daemon's log") for alarm in self.part_alarms()]
        if self.overlay_loop is not None:
            findings += await self._examine_overlay(self.overlay_loop)
            findings += await check_capabilities(version)
        return [*findings, *await self.describe_firewall()]

    def _examine_others(self) -> list[Finding]:
        """Return a finding for each host that reports a problem."""
        view, me = self.consensus.consensus, self.identity().node
        failing = host_problems(self.consensus.state, self.consensus.members, view.voters, me)
        return [Finding(f"{each.host.name}: {each.part}", "fail", each.detail, each.advice) for each in failing]

    def _examine_engines(self, *, is_own_known: bool) -> list[Finding]:
        """Return a finding for each host that reports a problem with Docker, this one only if it has no finding yet."""
        me, findings = self.identity().node, []
        for host in hosts_without_engine(self.consensus.state):
            explanation = explain_engine(host)
            if explanation is not None and not (is_own_known and host.node == me):
                findings.append(Finding(f"{host.name}: docker", "fail", *explanation))
        return findings

    def _examine_consensus(self) -> Finding:
        view, loop = self.consensus.consensus, self.consensus.crash_loop
        if loop.is_blocking():
            return Finding("log entry", "fail", loop.detail, loop.advice)
        if (why := self.consensus.why_disk_fails) is not None:
            return Finding("disk", "fail", why[:1000], "then the node goes on by itself")
        if view.leader:
            return Finding("leader", "ok", f"term {view.term}")
        return Finding(
            "leader",
            "fail",
            "no leader is known: changes are refused, names and containers go on",
            "bring back a majority of the voters: `node status` lists them; if they are lost for good, `node recover`",
        )

    async def _examine_overlay(self, overlay_loop: OverlayLoop) -> list[Finding]:
        report = await overlay_loop.overlay.inspect()
        if report.kind is None or report.failures:
            detail = overlay_loop.problem or "; ".join(report.failures) or "there is no tunnel yet"
            return [Finding("overlay", "fail", detail[:1000], "see the daemon's log")]
        findings = [Finding("overlay", "ok", f"{report.kind}, MTU {report.mtu}")]
        if report.kind == "vxlan":
            return findings  # VXLAN has no handshakes.
        names = {host.node: host.name for host in self.consensus.state.hosts.values()}
        for peer in report.peers:
            name = names.get(NodeId(peer.node or ""), peer.node or "unknown peer")
            if peer.handshake_age is None or peer.handshake_age > STALE_HANDSHAKE:
                age = "none yet" if peer.handshake_age is None else f"{peer.handshake_age:.0f} s ago"
                findings.append(
                    Finding(
                        TUNNEL + name,
                        "warn" if peer.handshake_age is None else "fail",
                        f"latest WireGuard handshake: {age}",
                        f"open UDP {self.identity().overlay_port} between both hosts",
                    )
                )
            else:
                findings.append(Finding(TUNNEL + name, "ok", f"handshake {peer.handshake_age:.0f} s ago"))
        return findings

    async def _examine_pair(self, host: Host, firewall: tuple[Finding, ...]) -> PairFindings:
        # A pair keeps its nonce for a while, since a host answers probes for only so many keys at a time.
        if self._nonce is None or trio.current_time() > self._nonce[0]:
            self._nonce = trio.current_time() + PROBE_SECONDS, secrets.token_bytes(NONCE_BYTES)
        nonce = hashlib.sha256(self._nonce[1] + host.node.encode()).digest()[:NONCE_BYTES]
        key = self._key(nonce)
        self.probes.expect(key, PROBE_SECONDS)
        try:
            reply = await PROBE.call(self.transport, host.node, ProbeRequest(nonce, self.now()))
        except RpcError as error:
            advice = f"is its daemon running, and TCP {host.peer_port} open between both?"
            mine = await probe_pair(self.identity().name, self._target(host), key)
            return PairFindings(mine.findings, down=Finding(LINK, "fail", describe_error(error)[:1000], advice))
        skew = abs(reply.clock - self.now())
        mine = await probe_pair(self.identity().name, self._target(host), key)
        clock = Finding("clock", "ok" if skew < 5 else "warn", f"{skew:.1f} s apart", "run a time service on both")
        ports = [each for each in reply.findings if each.check != firewall_advice.CHECK]
        there = advise_ports((*mine.findings, *await self._examine_orchestrator(host)), reply.findings, host.name)
        back = advise_ports(ports, firewall, self.identity().name)
        path = await self._examine_path(host)
        return PairFindings((*there, *path.there, clock), (*back, *path.back))

    async def _examine_orchestrator(self, host: Host) -> list[Finding]:
        if (me := self._me_as_neighbour(host)) is None:
            return []
        environment = self.consensus.state.environments[me.environment_id]
        return await probe_orchestrator(me.name, host, environment.orchestration)

    async def _examine_path(self, host: Host) -> PairFindings:
        """Have a host send to this one's bridge, and then send to its.  A failure gets the advice of both hosts."""
        me = self._me_as_neighbour(host)
        if self.path is None or me is None or await self.path.prepare(me) is not None:
            return PairFindings()
        try:
            reply = await PROBE_BRIDGE.call(self.transport, host.node, None)
        except RpcError as error:
            why = f"their path is not tried: {describe_error(error)}"
            return PairFindings((Finding(container_path.CHECK, "warn", why[:1000]),))
        back = next(iter(reply.findings), None)
        if back is None or back.level == "warn":
            return PairFindings(reply.findings)
        there = await self.path.prepare(me) or await self.path.reach(me, host)
        if there.ok and back.ok:
            return PairFindings((there,), (msgspec.structs.replace(back, try_=""),))
        ours, theirs = f"on {me.name}: {await self.path.advise()}", f"on {host.name}: {back.try_}"
        ways = ((there, f"{theirs}; else {ours}"), (back, f"{ours}; else {theirs}"))
        there, back = (msgspec.structs.replace(each, try_="" if each.ok else advice[:1000]) for each, advice in ways)
        return PairFindings((there,), (back,))

    def _target(self, host: Host) -> ProbeTarget:
        member = self.consensus.members.get(host.node)
        address, port = (member.address, member.peer_port) if member else (host.address, host.peer_port)
        overlay_port = host.overlay_port if self.overlay_is_probed else None
        target = ProbeTarget(host.name, address, port, overlay_port)
        # The path has to carry only what the overlay sends.
        if self.overlay_loop and host.subnet and (sent := self.overlay_loop.path_mtus.get(gateway_of(host.subnet))):
            needed = sent + OVERHEAD[self.consensus.state.cluster.overlay_mode]
            return msgspec.structs.replace(target, mtu=max(MIN_PATH_MTU, needed))
        return target

    def _key(self, nonce: bytes) -> bytes:
        """The nonce is the secret, which only the peer link carries: a manager and a worker have no key in common."""
        return derive_probe_key(nonce, nonce)


def list_findings(hosts: Iterable[Host], pairs: Mapping[NodeId, PairFindings]) -> list[Finding]:
    """Flatten a result of `examine_pairs` into a list, adding the other host's name to the name of each check."""
    findings = []
    for host in hosts:
        ways = pairs.get(host.node, PairFindings())
        findings += [msgspec.structs.replace(ways.down, check=f"{LINK} to {host.name}")] if ways.down else []
        merged = merge_directions(ways.there, ways.back)
        findings += [msgspec.structs.replace(each, check=f"{host.name}: {each.check}") for each in merged]
    return findings
