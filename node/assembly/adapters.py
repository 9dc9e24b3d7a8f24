"""A node's interfaces to its host: clock, randomness, threads, disk, sockets, Docker and kernel networking.

`open_adapters` returns the real implementations. The simulator supplies its own, and builds the same node on them.
"""

import errno
import socket
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from random import Random, SystemRandom
from typing import Any

import msgspec
import trio

from dns.control import LISTEN, ServerOptions, ensure_server
from node.capabilities.domains.acme.internet import AcmeNetwork
from node.capabilities.monitoring.container_path import StandIn
from node.capabilities.monitoring.machine import Machine
from node.config import Folders
from node.consensus.crash_loop import RECORD_BYTES
from node.consensus.driver import SNAPSHOT_EVERY, Consensus
from node.consensus.ports import Storage
from node.host.health_checks import check_health, check_health_in_memory
from node.http.server.listeners import open_tcp_listeners, open_unix_listener
from node.installation.layout import running_release
from node.membership.claims import LocationFingerprint, fingerprint_location
from node.membership.conversation import AnonymousConnection, connect_as_stranger
from node.membership.preflight import FindFirewall, find_no_firewall
from node.migrations.reading import Fold
from node.model import HealthCheck
from node.network.addresses import AdvertiseAddressError, has_address, local_interfaces, pick_advertise_address
from node.network.dialing import Dial, dial_any, dial_loopback
from node.network.names.resolvers import HostResolvers
from node.network.names.zone_feeder import Forwarder, ZoneServer
from node.network.overlay.address_guard import Bridge
from node.network.overlay.docker_firewall import has_lost_rules
from node.network.overlay.firewall import find_firewall
from node.network.overlay.reconciler import BRIDGE
from node.peers.credentials import TlsContexts
from node.peers.datagrams import Datagrams, UdpDatagrams
from node.peers.invalid_input import InvalidInputLog
from node.peers.link import Link, LinkHooks
from node.peers.reachability import is_host_reachable
from node.ports import Offload, StreamingEngine
from node.runtime.errors import CannotRunError
from node.runtime.failpoints import entries_per_snapshot
from node.runtime.supervisor import Supervisor
from node.store.identity import DataFolder, Identity
from node.store.lasting import open_persistent_buffer
from node.store.log import LogStore
from node.store.threaded import ThreadedStore
from node.volume_ports import VolumeFiles
from protocol.join import Endpoint
from protocol.raft.vocabulary import DEFAULT_LIMITS, Limits, Timing
from protocol.swim.timing import SwimTiming
lazy from node.engine.dockerd import DockerEngine
lazy from node.engine.memory import MemoryEngine
lazy from node.engine.volume_files import DockerVolumeFiles
lazy from node.network.overlay.bridge import KernelBridge
lazy from node.network.overlay.bridge_probe import BridgeProbe
lazy from node.network.overlay.overlay import Overlay
lazy from node.network.overlay.vips import VipForwarder

# A dataclass evaluates its annotations, which would load a lazy import; an alias defers that.
type _Overlay = Overlay

TIMING = Timing(election_timeout=0.7, election_spread=0.4, heartbeat_interval=0.25)
"""Raft's timing, in seconds.

A killed leader is noticed at once by its broken connections, so heartbeats only detect leaders that hang or are cut
off. With these values writes mostly resume within a second, and a delay of half a second causes no election.
"""
GOSSIP_TIMING = SwimTiming(probe_interval=0.75, suspicion_multiplier=3, silent_after=TIMING.heartbeat_interval + 0.1)
"""Timing of the SWIM failure detector, with a third fewer probes than by default, to spare idle hosts.

A host that several peers suspect is declared dead after 2.25 s. A host that exchanges Raft heartbeats with this one
counts as silent once a heartbeat is 0.1 s late.
"""


class Options(msgspec.Struct, frozen=True):
    """Options of this run of the daemon."""

    folders: Folders
    engine: str = "docker"
    """`docker`, or `memory` for a fake engine whose containers run nothing."""
    bind: str = "0.0.0.0"
    dns_listen: tuple[str, ...] = LISTEN
    voters: int | None = None
    """The number of Raft voters to maintain while this node leads; None chooses it by the cluster's size."""
    is_trial: bool = False
    """Whether this is a trial start, which only tests that a new release works here (node.installation.trial)."""


def now_ms() -> int:
    """Return the wall clock time in milliseconds since the epoch."""
    return time.time_ns() // 1_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Adapters:
    """The I/O dependencies of one node run. The defaults are the real implementations for a host without Docker."""

    storage: Storage
    """Stores the Raft log and snapshots."""
    applying: memoryview
    """A buffer that survives a crash and records the log entry being applied; see node.consensus.crash_loop."""
    place: LocationFingerprint
    """Identifies this machine and its data folder, to detect cloned hosts."""
    datagrams: Datagrams
    """The UDP socket for gossip."""
    peer_listeners: list[trio.SocketListener]
    open_api_listeners: Callable[[], Awaitable[Sequence[trio.abc.Listener[Any]]]]
    engine: StreamingEngine
    overlay: _Overlay | None = None
    forwarder: Forwarder | None = None
    """Forwards the virtual IPs of services to their containers."""
    find_address: Callable[[Identity], str | None] = lambda identity: identity.address
    """Returns this host's current IP address for advertising to peers, or None if none can be chosen."""
    host_answers: Callable[[str, int], Awaitable[bool]] | None = None
    """Probes whether a host is up, given an address and port, even if its daemon is down.

    None with a fake engine, whose containers end with the daemon anyway.
    """
    tunnel_answers: Callable[[str, int], Awaitable[bool]] = is_host_reachable
    """Like `host_answers`, for an overlay address."""
    has_lost_rules: Callable[[], bool] | None = None
    """A blocking function that returns whether Docker's firewall rules have disappeared from this host."""
    find_firewall: FindFirewall = find_no_firewall
    stand_in: StandIn | None = None
    """A fake container on the overlay's bridge, from which `node doctor` tests the network."""
    balancers: Path | None = None
    """The directory for load balancers' HAProxy files; None with a fake engine."""
    usage: Path | None = None
    """Where a day of resource usage history is stored; None disables storing it."""
    kept_logs: Path | None = None
    """Where the logs of removed containers are stored; None disables keeping them."""
    volume_files: VolumeFiles | None = None
    bridge: Bridge | None = None
    find_dns_server: Callable[[ServerOptions], Awaitable[ZoneServer]] = ensure_server
    dial: Dial = dial_loopback
    """Opens sockets to containers and to the DNS server.  Only a host with an overlay dials beyond loopback."""
    check_health: Callable[[str, HealthCheck], Awaitable[str | None]] = check_health_in_memory
    """Runs a health check against a container's address; returns why it failed, or None if it passed."""
    internet: AcmeNetwork | None = None
    """Checks domains and orders their ACME certificates; None if no load balancer could answer a challenge."""
    connect_as_stranger: Callable[[Sequence[Endpoint], str], Awaitable[AnonymousConnection]] | None = None
    """Connects to a cluster member without a client certificate, to ask for a new one; None without TLS."""
    release: Path = field(default_factory=running_release)
    """The directory of the Python environment that this process runs from."""
    machine: Machine = field(default_factory=Machine)
    """Reads this machine's hardware facts and load."""
    resolvers: HostResolvers = field(default_factory=HostResolvers)
    now_ms: Callable[[], int] = now_ms
    rng: Random = field(default_factory=SystemRandom)
    """The source of all randomness, including keys and nonces."""
    offload: Offload = trio.to_thread.run_sync
    """Runs a blocking function in a thread."""
    slow_steps: Callable[[], int] = int
    """Returns the number of slow event loop steps that node.runtime.watchdog has counted."""
    supervisor: Supervisor = field(default_factory=Supervisor)
    make_link: Callable[[TlsContexts, LinkHooks, InvalidInputLog], Link] = Link
    make_consensus: Callable[..., Consensus] = Consensus
    fold: Fold | None = None
    """Applies log entries of earlier formats; by default the released cores do, in a child process."""
    timing: Timing = TIMING
    gossip_timing: SwimTiming = GOSSIP_TIMING
    limits: Limits = DEFAULT_LIMITS
    """Raft's bounds on messages and on retained log entries."""
    snapshot_every: int = SNAPSHOT_EVERY
    """Number of Raft log entries between two snapshots."""


@asynccontextmanager
async def open_adapters(identity: Identity, folder: DataFolder, options: Options) -> AsyncIterator[Adapters]:
    """Yield the real adapters, with the Raft log open and the peer port bound.

    Raises CannotRunError if a port cannot be bound.
    """
    snapshot_every = entries_per_snapshot(SNAPSHOT_EVERY)
    with closing(LogStore(folder.log_file, must_exist=True)) as store:
        adapters = Adapters(
            storage=ThreadedStore(store),
            applying=open_persistent_buffer(folder.applying_file, RECORD_BYTES),
            place=fingerprint_location(folder.path),
            connect_as_stranger=connect_as_stranger,
            peer_listeners=await _listen("peer port", options.bind, identity.peer_port),
            datagrams=_bind_udp(options.bind, identity.peer_port),
            open_api_listeners=partial(_listen_for_api, options, identity.api_port),
            engine=_make_engine(identity, folder, options),
            balancers=None if options.engine == "memory" else options.folders.balancers,
            usage=folder.path / "usage",
            kept_logs=folder.path / "kept-logs",
            limits=replace(DEFAULT_LIMITS, keep_entries=min(DEFAULT_LIMITS.keep_entries, snapshot_every)),
            snapshot_every=snapshot_every,
        )
        yield adapters if options.engine == "memory" else _with_overlay(_with_files(adapters, identity))


def _with_files(adapters: Adapters, identity: Identity) -> Adapters:
    return replace(adapters, volume_files=DockerVolumeFiles(identity.cluster_id))


def _make_engine(identity: Identity, folder: DataFolder, options: Options) -> StreamingEngine:
    """Return the engine that was chosen; only its modules are loaded."""
    if options.engine == "memory":
        return MemoryEngine(now_ms, switches=options.folders.run)
    run = options.folders
    return DockerEngine(
        identity.cluster_id, resolv_dir=folder.path / "resolv", secrets_dir=run.secrets, balancers_dir=run.balancers
    )


def _with_overlay(adapters: Adapters) -> Adapters:
    overlay = Overlay()
    return replace(
        adapters,
        forwarder=VipForwarder(BRIDGE),
        overlay=overlay,
        bridge=KernelBridge(overlay, BRIDGE),
        find_address=_find_address,
        host_answers=is_host_reachable,
        dial=dial_any,
        check_health=partial(check_health, dial=dial_any),
        has_lost_rules=has_lost_rules,
        find_firewall=find_firewall,
        stand_in=BridgeProbe(BRIDGE),
        internet=AcmeNetwork(),
    )


def _find_address(identity: Identity) -> str | None:
    if has_address(identity.address):
        return identity.address
    try:
        return pick_advertise_address(local_interfaces(), None, overlay_network=identity.overlay_network).address
    except AdvertiseAddressError:
        return None


async def _listen_for_api(options: Options, port: int) -> list[trio.abc.Listener[Any]]:
    options.folders.run.mkdir(mode=0o755, parents=True, exist_ok=True)
    tcp = await _listen("API port", options.bind, port)
    try:
        return [*tcp, open_unix_listener(options.folders.api_socket)]
    except OSError:
        for listener in tcp:
            listener.socket.close()
        raise


async def _listen(what: str, bind: str, port: int) -> list[trio.SocketListener]:
    try:
        return await open_tcp_listeners(bind, port)
    except OSError as error:
        raise _bind_error(error, what, "TCP", bind, port) from None


def _bind_udp(bind: str, port: int) -> UdpDatagrams:
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    try:
        udp.bind((bind, port))
    except OSError as error:
        raise _bind_error(error, "peer port", "UDP", bind, port) from None
    return UdpDatagrams(udp)


def _bind_error(error: OSError, what: str, kind: str, bind: str, port: int) -> CannotRunError:
    """Return the error for a port that cannot be bound; a member cannot change its ports, so do not suggest others."""
    where = f"{what} {kind} {bind}:{port}"
    match error.errno:
        case errno.EADDRINUSE:
            flag = "t" if kind == "TCP" else "u"
            find = f"`ss -ln{flag}p 'sport = :{port}'`"
            return CannotRunError(
                f"{where} is in use on this host; see who holds it with {find}, stop that, start again"
            )
        case errno.EADDRNOTAVAIL:
            return CannotRunError(f"{where}: this host has no such address; give one that it has with --bind")
        case _:
            return CannotRunError(f"{where}: {error.strerror or error}")
