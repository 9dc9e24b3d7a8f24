"""Creates the parts of a node and connects them.

Starts nothing; node.daemon does.  Parts know each other only through what is passed to them here.
"""

import random
import secrets
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import msgspec
import trio

from dns.control import LISTEN, ServerOptions
from dns.messages import VERSION as DNS_PROTOCOL
from node.config import FEATURE_LEVEL, VERSION, Folders
from node.consensus.crash_loop import RECORD_BYTES, CrashLoopGuard
from node.consensus.driver import SNAPSHOT_EVERY, Consensus
from node.consensus.leader_loop import LeaderLoop
from node.consensus.ports import Applied
from node.failpoints import entries_per_snapshot
from node.host.address_tracker import AddressTracker
from node.host.agent import Agent
from node.host.api_certificate import OwnFiles, SignedByCluster
from node.host.audit_writer import AuditWriter
from node.host.certificate_renewal import CertificateRenewal
from node.host.claims import Claims, find_place
from node.host.doctor import Doctor
from node.host.engine_health import EngineHealth
from node.host.health_checks import HealthChecks
from node.host.host_reporter import HostReporter
from node.host.image_puller import ImagePuller
from node.host.join_secrets import JoinSecrets
from node.host.local_identity import LocalIdentity
from node.host.lookups import Lookups
from node.host.machine import Machine
from node.host.names import Names
from node.host.names_check import ask_names
from node.host.overlay_loop import OverlayLoop
from node.host.resolvers import HostResolvers
from node.host.secret_comparer import SecretComparer
from node.host.secret_keys import KeyDistributor
from node.host.usage import Usages
from node.joining.addresses import AddressUnclear, has_address, local_interfaces, pick_advertise_address
from node.joining.admission import MAX_JOINS_AT_ONCE, Admission
from node.joining.probes import ProbeService
from node.model import Change, Host, State, host_of_node
from node.overlay.docker_firewall import has_lost_rules
from node.peers.credentials import TlsContexts
from node.peers.gossip import Gossip
from node.peers.invalid_input import InvalidInputLog
from node.peers.link import Handler, Link
from node.peers.reachability import HostReachability
from node.peers.streams import Streams
from node.plan.api_names import api_names
from node.plan.host.troubles import Trouble, TroubleNotice
from node.plan.host.waking import Part, loops_to_wake
from node.ports import StreamingEngine
from node.store.identity import DataFolder, Identity
from node.store.lasting import open_lasting
from node.store.log import LogStore
from node.store.threaded import ThreadedStore
from node.tasks.supervisor import Supervisor
from node.tasks.wakeup import Wakeup
from protocol.ids import Incarnation, NodeId
from protocol.messages import Kind
from protocol.raft.vocabulary import DEFAULT_LIMITS, Timing
from protocol.seal import Keyring
from protocol.swim.events import Event
from protocol.swim.messages import Meta
from protocol.swim.timing import SwimTiming

TIMING = Timing(election_timeout=0.7, election_spread=0.4, heartbeat_interval=0.25)
"""A killed leader is noticed at once by its broken connections.  Heartbeats are only for leaders that hang or are cut
off: with these values writes mostly continue within a second, and a delay of half a second causes no election."""
GOSSIP_TIMING = SwimTiming(probe_interval=0.75, suspicion_multiplier=3, silent_after=TIMING.heartbeat_interval + 0.1)
"""A third fewer probes than by default, to spare idle hosts.  A confirmed suspicion then lasts 2.25 s.  A host that
Raft hears counts as silent when a heartbeat is 0.1 s late."""


class Options(msgspec.Struct, frozen=True):
    """Options of this run of the daemon."""

    folders: Folders
    engine: str = "docker"
    bind: str = "0.0.0.0"
    dns_listen: tuple[str, ...] = LISTEN
    voters: int | None = None
    """The number of voters while this node leads; None leaves it to protocol.raft.voters."""

    @property
    def has_overlay(self) -> bool:
        """Whether there is an overlay; the in-memory engine has none."""
        return self.engine == "docker"


@dataclass(slots=True, eq=False)
class Base:
    """The parts that end last: those that talk to the other nodes."""

    store: LogStore
    credentials: TlsContexts
    link: Link
    gossip: Gossip
    probes: ProbeService
    consensus: Consensus
    admission: Admission
    invalid_inputs: InvalidInputLog


@dataclass(slots=True, eq=False)
class Parts:
    """All parts of a node."""

    identity: Identity
    options: Options
    base: Base
    engine: StreamingEngine
    leader_loop: LeaderLoop
    overlay_loop: OverlayLoop | None
    agent: Agent
    engine_health: EngineHealth
    health_checks: HealthChecks
    image_puller: ImagePuller
    names: Names
    local_identity: LocalIdentity
    host_reporter: HostReporter
    certificate_renewal: CertificateRenewal
    address_tracker: AddressTracker
    doctor: Doctor
    streams: Streams
    usages: Usages
    lookups: Lookups
    join_secrets: JoinSecrets
    comparer: SecretComparer
    api_certificate: SignedByCluster | OwnFiles
    audit_writer: AuditWriter
    key_distributor: KeyDistributor
    supervisor: Supervisor
    claims: Claims


def now_ms() -> int:
    """Return the wall clock time in milliseconds since the epoch."""
    return time.time_ns() // 1_000_000


def assemble(identity: Identity, folder: DataFolder, options: Options) -> Parts:
    """Create the parts of a node and connect them."""
    base = _assemble_base(identity, folder, options)
    consensus, gossip = base.consensus, base.gossip
    engine = _make_engine(identity, folder, options)
    overlay_loop = _make_overlay_loop(identity, consensus, engine, options)
    machine = Machine()
    agent = _make_agent(identity, consensus, engine, overlay_loop)
    local_identity = LocalIdentity(folder, identity)
    renewal = CertificateRenewal(local_identity, consensus, base.link, base.admission, base.credentials, now=time.time)
    names = _make_names(identity, base, folder, options)
    parts = Parts(
        identity=identity,
        options=options,
        base=base,
        engine=engine,
        leader_loop=LeaderLoop(
            identity.node,
            consensus,
            dead_since=gossip.dead_since,
            lost=lambda: names.lost,
            plan_seals=base.admission.plan_seals,
            now_ms=consensus.time_ms,
            rng=random.SystemRandom(),
            wanted_voters=options.voters,
        ),
        overlay_loop=overlay_loop,
        agent=agent,
        engine_health=_make_engine_health(identity, consensus, engine, agent, options),
        health_checks=HealthChecks(identity.node, consensus, random.SystemRandom().random),
        image_puller=ImagePuller(identity.node, consensus, engine, seal_private=identity.seal_private),
        names=names,
        local_identity=local_identity,
        host_reporter=HostReporter(local_identity, consensus, engine, _overlay_facts(overlay_loop), machine),
        certificate_renewal=renewal,
        address_tracker=AddressTracker(local_identity, consensus, _address_finder(options)),
        doctor=_make_doctor(base, options, local_identity, engine, overlay_loop, names),
        streams=Streams(identity.node, consensus, engine, base.link),
        usages=Usages(identity.node, machine, base.link, now_ms),
        lookups=Lookups(
            identity.node,
            consensus,
            engine,
            base.link,
            lambda: names.resolvers.current().servers,
            stand_in=options.dns_listen[0] if options.engine == "memory" else None,
        ),
        comparer=SecretComparer(identity.node, identity.seal_private, lambda: consensus.state, base.link),
        join_secrets=JoinSecrets(identity.node, identity.seal_private, lambda: consensus.state, base.link),
        api_certificate=_make_api_certificate(folder, renewal),
        audit_writer=AuditWriter(identity.node, consensus),
        key_distributor=KeyDistributor(identity.node, identity.seal_private, consensus, random.SystemRandom()),
        supervisor=consensus.supervisor,
        claims=_make_claims(local_identity, base, folder, overlay_loop),
    )
    _connect(parts)
    return parts


def _assemble_base(identity: Identity, folder: DataFolder, options: Options) -> Base:
    rng, invalid_inputs = random.SystemRandom(), InvalidInputLog()
    credentials = TlsContexts(key_and_certificate=folder.tls_file, ca_pem=identity.ca_pem)
    overlay_port = identity.overlay_port if options.has_overlay else None
    probes = ProbeService(overlay_port=overlay_port)
    gossip = Gossip(
        identity.node,
        meta_of(identity),
        Keyring(identity.gossip_key),
        probe_keys=probes.keys,
        # Must grow over restarts: other nodes ignore older incarnations than they know.
        incarnation=Incarnation(int(time.time())),
        rng=rng,
        timing=GOSSIP_TIMING,
        invalid_inputs=invalid_inputs,
    )
    store, link = LogStore(folder.log_file, must_exist=True), Link(credentials, invalid_inputs)
    snapshot_every = entries_per_snapshot(SNAPSHOT_EVERY)
    # Indexes in another cluster, whose data folder this may have been, mean other entries.
    release = f"{VERSION} in {identity.cluster_id}"
    applying = open_lasting(folder.applying_file, RECORD_BYTES)
    consensus = Consensus(
        identity.node,
        ThreadedStore(store),
        link,
        members=lambda: gossip.members,
        now_ms=now_ms,
        rng=rng,
        timing=TIMING,
        limits=replace(DEFAULT_LIMITS, keep_entries=min(DEFAULT_LIMITS.keep_entries, snapshot_every)),
        snapshot_every=snapshot_every,
        crash_loop=CrashLoopGuard(applying, release=release, where=str(folder.applying_file)),
    )
    joins = trio.Semaphore(MAX_JOINS_AT_ONCE)
    admission = Admission(identity, consensus, link, probes, overlay_port, lambda: consensus.time_ms() / 1000, joins)
    return Base(store, credentials, link, gossip, probes, consensus, admission, invalid_inputs)


def _handlers_of(parts: Parts) -> Mapping[Kind, Handler]:
    """Return who answers which requests of other nodes."""
    base, consensus = parts.base, parts.base.consensus
    return {
        Kind.PREFLIGHT: base.admission.answer_preflight,
        Kind.JOIN: base.admission.answer_join,
        Kind.ADMIT: base.admission.answer_admit,
        Kind.RENEW: base.admission.answer_renew,
        Kind.PROBE: parts.doctor.answer_probe,
        Kind.USAGE: parts.usages.answer,
        Kind.LOOKUP: parts.lookups.answer,
        Kind.CLAIM: parts.claims.answer,
        Kind.JOIN_SECRET: parts.join_secrets.answer,
        Kind.COMPARE_SECRET: parts.comparer.answer,
        **consensus.handlers,
    }


def _connect(parts: Parts) -> None:
    """Connect the parts: handlers of the link, and the wakeups after changes."""
    base = parts.base
    link, consensus = base.link, base.consensus
    link.connect(
        resolve=_resolver(base.gossip, consensus),
        may_speak=consensus.may_speak,
        is_host=consensus.is_host,
        environment_of=_environment_finder(consensus),
        feature_level=lambda: consensus.state.feature_level if consensus.has_state else 1,
        on_message=consensus.deliver,
        on_lost=consensus.peer_lost,
        handlers=_handlers_of(parts),
        takers=consensus.takers,
        streamer=parts.streams.serve,
    )

    def on_member(event: Event) -> None:
        link.hint_changed(event.member.node)
        parts.leader_loop.wakeup.set()
        parts.names.wakeup.set()

    def on_identity(identity: Identity) -> None:
        base.gossip.update_meta(meta_of(identity))
        if parts.overlay_loop:
            parts.overlay_loop.address = identity.address
            parts.overlay_loop.wakeup.set()
        parts.host_reporter.wakeup.set()

    parts.address_tracker.on_address = on_identity
    base.admission.audit = parts.audit_writer.note
    if parts.overlay_loop:
        parts.overlay_loop.on_news = parts.host_reporter.wakeup.set
    consensus.listen(_waker(parts))
    consensus.on_unreadable = link.drop
    consensus.before_part = parts.claims.before_part

    def on_group() -> None:
        link.drop_removed()
        me, voters = parts.identity.node, consensus.raft.config.voters
        if me in voters:
            link.keep_warm(voter for voter in voters if voter != me)
        parts.leader_loop.wakeup.set()

    consensus.listen_group(on_group)
    parts.names.bridge_addresses = lambda: parts.agent.bridge_addresses
    notice = TroubleNotice()
    base.gossip.labels = lambda now: notice.labels(_trouble_of(parts), now)
    base.gossip.watched = consensus.last_heard
    base.gossip.listen(on_member)
    base.gossip.know_hosts(_host_check(consensus))


def _trouble_of(parts: Parts) -> Trouble | None:
    """Return the worst problem of this host, which gossip tells the others."""
    return parts.base.consensus.trouble or parts.names.trouble or parts.claims.trouble


def _host_check(consensus: Consensus) -> Callable[[NodeId], bool]:
    """Return a function that tells whether a node is a host; without a state all nodes count as hosts."""
    hosts: Mapping[int, Host] = {}
    nodes: frozenset[NodeId] = frozenset()

    def is_host(node: NodeId) -> bool:
        nonlocal hosts, nodes
        if not consensus.has_state:
            return True
        if consensus.state.hosts is not hosts:
            hosts = consensus.state.hosts
            nodes = frozenset(host.node for host in hosts.values() if host.state != "removed")
        return node in nodes

    return is_host


def _waker(parts: Parts) -> Applied:
    """Return a function that wakes the parts that a change of the state concerns."""
    overlay_loop = (parts.overlay_loop.wakeup,) if parts.overlay_loop else ()
    wakeups: dict[Part, tuple[Wakeup, ...]] = {
        "planners": (parts.leader_loop.wakeup,),
        "hosts": (parts.host_reporter.wakeup, parts.api_certificate.wakeup, parts.claims.wakeup, *overlay_loop),
        "names": (parts.names.wakeup, parts.health_checks.wakeup),
        "pulls": (parts.image_puller.wakeup,),
        "secrets": (parts.key_distributor.wakeup,),
        "agent": (parts.agent.wakeup,),
    }
    seen: State | None = None

    def wake(state: State, changes: Sequence[Change]) -> None:
        nonlocal seen
        before, seen = seen, state
        for part in loops_to_wake(parts.identity.node, before, state, changes):
            if part == "hosts":
                parts.base.link.drop_removed()
            for wakeup in wakeups[part]:
                wakeup.set()

    return wake


def _resolver(gossip: Gossip, consensus: Consensus) -> Callable[[NodeId], tuple[str, int] | None]:
    def resolve(node: NodeId) -> tuple[str, int] | None:
        """Return the address that the node gossips, or else the one in the state."""
        if (address := gossip.address_of(node)) is not None:
            return address
        host = host_of_node(consensus.state, node) if consensus.has_state else None
        return (host.address, host.peer_port) if host else None

    return resolve


def _environment_finder(consensus: Consensus) -> Callable[[NodeId], str | None]:
    def find(node: NodeId) -> str | None:
        """Return the environment of a host as certificates contain it."""
        host = host_of_node(consensus.state, node) if consensus.has_state else None
        return None if host is None else f"1a{host.environment_id}"

    return find


def meta_of(identity: Identity) -> Meta:
    return Meta(
        name=identity.name,
        address=identity.address,
        port=identity.peer_port,
        api_port=identity.api_port,
        feature_level=FEATURE_LEVEL,
        environment=identity.environment_id,
        version=VERSION,
    )


def _make_claims(identity: LocalIdentity, base: Base, folder: DataFolder, overlay_loop: OverlayLoop | None) -> Claims:
    claims = Claims(
        identity, base.consensus, base.link, secrets.token_hex(16), find_place(folder.path), folder.starts_file
    )
    if overlay_loop is not None:
        claims.cut = overlay_loop.cut
    return claims


def _make_engine(identity: Identity, folder: DataFolder, options: Options) -> StreamingEngine:
    """Return the engine that was chosen; only its modules are loaded."""
    if options.engine == "memory":
        from node.engine.memory import MemoryEngine

        return MemoryEngine(now_ms)
    from node.engine.dockerd import DockerEngine

    return DockerEngine(identity.cluster_id, resolv_dir=folder.path / "resolv", secrets_dir=options.folders.secrets)


def _make_overlay_loop(
    identity: Identity, consensus: Consensus, engine: StreamingEngine, options: Options
) -> OverlayLoop | None:
    if not options.has_overlay:
        return None
    from node.overlay.overlay import Overlay

    return OverlayLoop(
        me=identity.node,
        address=identity.address,
        private_key=identity.overlay_private,
        consensus=consensus,
        engine=engine,
        overlay=Overlay(),
        wakeup=Wakeup(),
        ready=trio.Event(),
    )


def _address_finder(options: Options) -> Callable[[Identity], str | None]:
    def find(identity: Identity) -> str | None:
        """Return the address that this host has now, or None if that is unclear."""
        if not options.has_overlay or has_address(identity.address):
            return identity.address
        try:
            return pick_advertise_address(local_interfaces(), None, overlay_network=identity.overlay_network).address
        except AddressUnclear:
            return None

    return find


def _make_agent(
    identity: Identity, consensus: Consensus, engine: StreamingEngine, overlay_loop: OverlayLoop | None
) -> Agent:
    ready = overlay_loop.ready if overlay_loop else trio.Event()
    if overlay_loop is None:
        ready.set()
    resolvers = HostResolvers()
    return Agent(
        identity.node,
        consensus,
        engine,
        ready=ready,
        now_ms=now_ms,
        seal_private=identity.seal_private,
        host_search=lambda: resolvers.current().search,
    )


def _make_engine_health(
    identity: Identity, consensus: Consensus, engine: StreamingEngine, agent: Agent, options: Options
) -> EngineHealth:
    health = EngineHealth(identity.node, consensus, engine, agent)
    if options.has_overlay:
        health.has_lost_rules = partial(trio.to_thread.run_sync, has_lost_rules)
    return health


def _make_names(identity: Identity, base: Base, folder: DataFolder, options: Options) -> Names:
    reachability = HostReachability(_resolver(base.gossip, base.consensus))
    return Names(
        me=identity.node,
        consensus=base.consensus,
        dead=lambda: base.gossip.dead,
        options=_dns_options(folder, options),
        now_ms=now_ms,
        wakeup=Wakeup(),
        also_allow=() if options.has_overlay else ("127.0.0.0/8",),
        # With the in-memory engine, containers end with their daemon.
        unreachable=reachability.unreachable if options.has_overlay else None,
    )


def _make_doctor(
    base: Base,
    options: Options,
    local_identity: LocalIdentity,
    engine: StreamingEngine,
    overlay_loop: OverlayLoop | None,
    names: Names,
) -> Doctor:
    return Doctor(
        lambda: local_identity.current,
        base.consensus,
        base.link,
        base.probes,
        engine,
        overlay_loop,
        overlay_is_probed=options.has_overlay,
        now=time.time,
        names_alarms=lambda: names.alarms,
        ask_names=partial(ask_names, options.dns_listen),
        part_alarms=lambda: base.consensus.supervisor.alarms,
    )


def _make_api_certificate(folder: DataFolder, renewal: CertificateRenewal) -> SignedByCluster | OwnFiles:
    identity, consensus = renewal.identity.current, renewal.consensus
    if identity.api_tls.certificate is not None and identity.api_tls.key is not None:
        return OwnFiles(Path(identity.api_tls.certificate), Path(identity.api_tls.key), time.time)

    def names() -> tuple[str, ...]:
        host = host_of_node(consensus.state, identity.node) if consensus.has_state else None
        return api_names(consensus.state, host) if host else ()

    return SignedByCluster(
        folder.api_tls_file, identity.node, identity.ca_pem, names, ask=renewal.ask_certificate, now=time.time
    )


def _overlay_facts(overlay_loop: OverlayLoop | None) -> Callable[[], tuple[str, int]]:
    def facts() -> tuple[str, int]:
        report = overlay_loop.report if overlay_loop else None
        return (report.kind or "", report.mtu or 0) if report else ("", 0)

    return facts


def _dns_options(folder: DataFolder, options: Options) -> ServerOptions:
    return ServerOptions(
        control=options.folders.dns_socket,
        listen=options.dns_listen,
        state=folder.zone_file,
        log=Path(folder.path / "dns.log"),
        release=f"{VERSION}+{DNS_PROTOCOL}",
    )
