"""The daemon of a host: runs its parts until it is stopped.

`node start` and `node join` create the identity and then become this program.  SIGTERM and SIGINT stop it within
STOP_TIMEOUT, unless the disk or the kernel hangs.  Containers, the overlay and the DNS server go on without it.
"""

if __name__ == "__main__":
    # Before the other imports, which take a while: a signal in that time must not cause a traceback.
    from node.startup_signals import catch_signals

    catch_signals()

import argparse
import errno
import gc
import logging
import os
import random
import resource
import signal
import socket
import sys
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import trio

import dns
from dns.control import LISTEN, remove_lock
from node.api.calls.access import Access
from node.api.calls.plain_http import refuse_plain_http
from node.api.http_server.listeners import open_tcp_listeners, open_unix_listener
from node.api.http_server.server import Server, serve
from node.api.routes import make_routes
from node.api.sockets.feed import Feed
from node.api.sockets.merged_logs import MergedLogs
from node.api.sockets.proxying import Proxying
from node.api.sockets.socket_routes import SocketRoute
from node.api.sockets.streaming import stream_routes
from node.api.sockets.subscribe import subscribing
from node.api.v1 import Api
from node.assembly import Options, Parts, assemble, now_ms
from node.auth.ring import derive_keys
from node.config import DATA_DIR, RUN_DIR, Folders, api_url, sends_keys_in_clear
from node.error_groups import first_error
from node.logs import name_error, set_up
from node.operations import NodeOperations
from node.peers.datagrams import UdpDatagrams
from node.ports import ConsensusView
from node.store.errors import StoreFailedError
from node.store.identity import DataFolder, Identity
from node.tasks.supervisor import CANNOT_RUN, CannotRunError, PartName
from node.tasks.watchdog import Watchdog
from protocol.ids import NodeId
from protocol.seal import Keyring

STOP_TIMEOUT = 8.0
"""Seconds from the signal until all remaining tasks are cancelled; a write to the disk is still completed."""
AUDIT_TIMEOUT = 1.0
"""Seconds in which a stopping node may write its last audit entries."""
ACTIVE_TIMEOUT = 60.0
MAX_WELCOME = 65536
MAX_SEEDS = 64
MAX_FILES = 65536

log = logging.getLogger("corral.daemon")


def main(arguments: Sequence[str] | None = None) -> None:
    """Run a daemon; exits 0 after a clean stop, 1 when it cannot run."""
    chosen = _parser().parse_args(arguments)
    _allow_many_files()
    set_up(chosen.log_format, level=chosen.log_level.upper())
    folder = DataFolder(chosen.data_dir)
    why: str | None = None
    try:
        _check_dns_package()
        welcome = _read_welcome(chosen.welcome_fd)
        folder.acquire()
        identity = folder.load()
        if identity is None:
            raise SystemExit(f"{folder.path} belongs to no cluster: use `node start` or `node join`")
        folder.restore_tls_file(identity)
        options = Options(
            Folders(chosen.data_dir, chosen.run_dir),
            chosen.engine,
            chosen.bind,
            tuple(chosen.dns_listen or LISTEN),
            chosen.voters,
        )
        watchdog = Watchdog()
        trio.run(run_node, identity, folder, options, welcome, watchdog, instruments=[watchdog])
    except* Exception as errors:
        why = why_ended(errors)
    if why is not None:  # Raised inside `except*`, Python 3.11.2 (Debian 12) would wrap it in a group with a traceback.
        raise SystemExit(why)


def why_ended(errors: ExceptionGroup[Exception]) -> str:
    """Return the message for the errors that ended the daemon."""
    if (known := errors.subgroup(CANNOT_RUN)) is not None:
        return f"cannot run: {first_error(known)}"
    if (failed := errors.subgroup(StoreFailedError)) is not None:
        return f"cannot run: {first_error(failed)}; then start the node again"
    refused, others = errors.split(OSError)
    if others is None:
        # Mostly a file that cannot be written: the disk is full, or the folder belongs to another user.
        log.debug("this ended the daemon", exc_info=refused)
        return f"cannot run: {first_error(errors)}; see to that and start the node again"
    log.critical("a part that cannot be restarted alone has failed: please report this", exc_info=others)
    return (
        f"the daemon ended with an unexpected {name_error(first_error(others))}: start it again, unless systemd does; "
        "it goes on from what is on its disk, and containers and names have gone on meanwhile"
    )


def _allow_many_files() -> None:
    """Raise the limit of open files as far as allowed: the usual 1024 are few, and one client could use them all."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = MAX_FILES if hard == resource.RLIM_INFINITY else min(MAX_FILES, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="node.daemon", description=__doc__)
    parser.add_argument("--data-dir", type=Path, default=DATA_DIR)
    parser.add_argument("--run-dir", type=Path, default=RUN_DIR)
    parser.add_argument("--engine", choices=("docker", "memory"), default="docker")
    parser.add_argument("--bind", default="0.0.0.0", help="address to listen on")
    parser.add_argument("--voters", type=int, help="how many hosts should vote while this one leads")
    parser.add_argument("--dns-listen", action="append", help=f"address and port to serve names on: {LISTEN[0]}")
    parser.add_argument("--log-format", choices=("text", "json"), default="text")
    parser.add_argument("--log-level", choices=("debug", "info", "warning", "error"), default="info")
    parser.add_argument("--welcome-fd", type=int, help="read a text from here and print it once the node is ready")
    return parser


async def run_node(identity: Identity, folder: DataFolder, options: Options, welcome: str, watchdog: Watchdog) -> None:
    """Run a node until a signal, or until it has left the cluster.

        base                ends last, so that this node stays in touch with the others
        |- link             mutual TLS listener, one connection for each peer
        |- gossip, probes   who is alive
        |- consensus        drives protocol.raft, applies entries to the state
        `- work             ends first, so that nothing new starts
           |- leader loop      the leader's plans
           |- overlay_loop     bridge, tunnel, routes, rules
           |- agent            creates, starts, stops and removes containers
           |- engine_health    asks Docker whether it works
           |- health_checks    checks containers of other hosts
           |- image_puller     pulls images in advance
           |- names            feeds the DNS server
           |- host_reporter    reports this host to the cluster
           |- certificate_renewal, address_tracker
           |- audit_writer     writes the audit log
           |- key_distributor  gives hosts the keys of environments' secrets
           |- api_certificate  the certificate of the API
           |- feed             sends changes to subscribers of the API
           `- api              starts last: a reachable API means a usable node

    node.tasks.supervisor restarts a failed part alone, except link and consensus: an unexpected error in those ends the
    daemon.  So does a part that fails to start, and an error that means that this host cannot run.
    """
    parts = assemble(identity, folder, options)
    # Exclude the modules from garbage collection: scanning them takes 50 ms, every second under load.
    gc.freeze()
    stop = trio.Event()
    operations = NodeOperations(parts, stop)
    try:
        async with trio.open_nursery() as outer:
            outer.start_soon(_stop_on_signal, stop)
            async with trio.open_nursery() as base:
                base.start_soon(_stop_early, stop, parts, outer.cancel_scope)
                await _start_base(parts, base)
                api_stop = trio.Event()
                async with trio.open_nursery() as work:
                    await _run_work(parts, operations, work, api_stop, welcome, stop)
                    log.info("stopping; containers and names go on")
                    outer.cancel_scope.deadline = trio.current_time() + STOP_TIMEOUT
                    # While clients are still served here: they then wait for a moment only, and not for an election.
                    await parts.base.consensus.step_down()
                    api_stop.set()
                    await trio.sleep(0.1)
                    work.cancel_scope.cancel()
                if operations.is_leaving:
                    await parts.base.gossip.leave()
                else:
                    with trio.move_on_after(AUDIT_TIMEOUT):
                        await parts.audit_writer.flush()
                base.cancel_scope.cancel()
            outer.cancel_scope.cancel()
        if operations.is_leaving:
            await _remove_folders(folder, options)
    finally:
        parts.base.store.close()
    _report_slow_steps(watchdog)


async def _remove_folders(folder: DataFolder, options: Options) -> None:
    await trio.to_thread.run_sync(folder.wipe)
    await trio.to_thread.run_sync(folder.discard_if_fresh)
    remove_lock(options.folders.dns_socket)
    log.info("this host has left the cluster; nothing of it remains here")


def _report_slow_steps(watchdog: Watchdog) -> None:
    if watchdog.slow_steps:
        longest = watchdog.longest * 1000
        log.info("%d slow steps, the longest %.0f ms, of %s", watchdog.slow_steps, longest, watchdog.longest_of)


async def _cancel_at(event: trio.Event, scope: trio.CancelScope) -> None:
    await event.wait()
    scope.cancel()


async def _stop_early(stop: trio.Event, parts: Parts, scope: trio.CancelScope) -> None:
    """End everything if a signal comes while this node waits for permission to take part: nothing runs yet."""
    await stop.wait()
    if not parts.claims.takes_part:
        scope.cancel()


async def _run_work(
    parts: Parts, operations: NodeOperations, work: trio.Nursery, api_stop: trio.Event, welcome: str, stop: trio.Event
) -> None:
    """Start all parts of `work`, and return when the node must stop; without a state, starting can take for ever."""
    with trio.CancelScope() as starting:
        work.start_soon(_cancel_at, stop, starting)
        await _start_work(parts, operations, work, api_stop)
        work.start_soon(_announce, parts, welcome)
    await stop.wait()


async def _start_base(parts: Parts, base: trio.Nursery) -> None:
    identity, bind = parts.identity, parts.options.bind
    tcp = await _listen("peer port", bind, identity.peer_port)
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    try:
        udp.bind((bind, identity.peer_port))
    except OSError as error:
        raise _port_taken(error, "peer port", "UDP", bind, identity.peer_port) from None
    await base.start(partial(parts.supervisor.run, "probes", parts.base.probes.run), name="probes")
    gossip = partial(parts.base.gossip.run, UdpDatagrams(udp))
    await base.start(partial(parts.supervisor.run, "gossip", gossip), name="gossip")
    await base.start(parts.base.link.run, tcp)
    await base.start(parts.base.consensus.run)
    parts.base.gossip.join(_seeds(parts))


async def _listen(what: str, bind: str, port: int) -> list[trio.SocketListener]:
    try:
        return await open_tcp_listeners(bind, port)
    except OSError as error:
        raise _port_taken(error, what, "TCP", bind, port) from None


def _port_taken(error: OSError, what: str, kind: str, bind: str, port: int) -> CannotRunError:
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


def _seeds(parts: Parts) -> tuple[tuple[str, int], ...]:
    """Return the addresses to contact first: those saved in the identity, and those in the state on disk."""
    consensus, me = parts.base.consensus, parts.identity.node
    hosts = consensus.state.hosts.values() if consensus.has_state else ()
    known = [(host.address, host.peer_port) for host in hosts if host.state != "removed" and host.node != me]
    return tuple(dict.fromkeys((*parts.identity.seeds, *known)))[:MAX_SEEDS]


async def _start_work(parts: Parts, operations: NodeOperations, work: trio.Nursery, api_stop: trio.Event) -> None:
    async def start(name: PartName, part: Callable[..., Awaitable[None]]) -> None:
        # The watchdog names slow steps by their task.
        await work.start(parts.supervisor.run, name, part, name=part)

    await start("leader loop", parts.leader_loop.run)
    if parts.overlay_loop:
        await start("overlay", parts.overlay_loop.run)
    await start("agent", parts.agent.run)
    await start("engine health", parts.engine_health.run)
    await start("health checks", parts.health_checks.run)
    await start("image puller", parts.image_puller.run)
    await start("names", parts.names.run)
    await start("host facts", parts.host_reporter.run)
    await start("host certificate", parts.certificate_renewal.run)
    await start("host address", parts.address_tracker.track_own)
    await start("known hosts", parts.address_tracker.track_others)
    await start("audit writer", parts.audit_writer.run)
    await start("secret keys", parts.key_distributor.run)
    await start("claim", parts.claims.run)
    await parts.base.consensus.wait_state()
    await start("API certificate", parts.api_certificate.run)
    feed = Feed(now_ms, lambda: parts.base.consensus.applied_index)
    parts.base.consensus.listen(feed.note)
    parts.base.consensus.listen_group(feed.note_group)
    await start("feed", feed.run)
    await start("API", _make_server(parts, operations, feed, api_stop).run)


def removal_alarms(refused_by: Collection[NodeId], view: ConsensusView) -> tuple[str, ...]:
    """Tell a voter that was removed while it was down: there is no leader for it, and all other voters refuse it."""
    others = {*view.voters} - {view.node}
    if view.stale_since is None or not others or not others <= {*refused_by}:
        return ()
    advice = "`node leave --force` removes what is left of it here; then join again"
    return (f"THE OTHER HOSTS REFUSE THIS ONE: it was removed from the cluster; {advice}",)


def _make_server(parts: Parts, operations: NodeOperations, feed: Feed, stop: trio.Event) -> Server:
    keys = derive_keys(Keyring(parts.identity.gossip_key))
    clock, rng = trio.current_time, random.SystemRandom()
    api = Api(
        parts.base.consensus,
        plain_http=parts.identity.api_tls.plain_http,
        access=Access(parts.base.consensus, keys.signing, now_ms=now_ms, clock=clock, rng=rng),
        operations=operations,
        now_ms=now_ms,
        rng=rng,
        join_info=parts.base.admission.join_info,
        alarms=lambda: (
            *parts.base.consensus.alarms,
            *parts.names.alarms,
            *parts.claims.alarms,
            *parts.supervisor.alarms,
            *removal_alarms(parts.base.link.refused_by, parts.base.consensus.consensus),
        ),
        quota_alarms=lambda: parts.base.consensus.quotas.alarms,
        linearizable_read=parts.base.consensus.linearizable_read,
        refusals=parts.base.invalid_inputs.counts,
        keys=keys,
        usages=parts.usages,
        lookups=parts.lookups,
        join_secrets=parts.join_secrets,
        comparer=parts.comparer,
        lost=lambda: parts.names.lost,
        logs=MergedLogs(parts.streams, parts.base.consensus),
        audit=parts.audit_writer.note,
        sockets={
            "subscribe": SocketRoute(subscribing(feed)),
            **stream_routes(parts.streams, parts.base.consensus),
        },
    )
    routes = make_routes(api, Proxying(parts.streams, parts.base.consensus, keys, now_ms))
    serve_api = partial(
        serve,
        routes.handle,
        upgrader=routes.upgrade,
        tunneller=routes.tunnel,
        contexts=parts.api_certificate.shown.current,
        gate=refuse_plain_http if parts.identity.api_tls.plain_http == "loopback" else None,
        stop=stop,
    )
    return Server(partial(_listen_for_api, parts), serve_api)


async def _listen_for_api(parts: Parts) -> list[trio.abc.Listener[Any]]:
    parts.options.folders.run.mkdir(mode=0o755, parents=True, exist_ok=True)
    tcp = await _listen("API port", parts.options.bind, parts.identity.api_port)
    try:
        return [*tcp, open_unix_listener(parts.options.folders.api_socket)]
    except OSError:
        for listener in tcp:
            listener.socket.close()
        raise


async def _announce(parts: Parts, welcome: str) -> None:
    """Log that the node is ready, and later that the cluster counts this host as active."""
    identity = parts.identity
    plain_http = identity.api_tls.plain_http
    url = api_url(identity.address, identity.api_port, plain_http)
    log.info("%s (%s) serves the API on %s", identity.name, identity.node[:8], url)
    if sends_keys_in_clear(identity.address, plain_http):
        log.info("keys sent over plain HTTP can be read on the way: https works on the same port")
    if parts.base.consensus.state.cluster.open_access:
        log.warning("ACCESS CONTROL IS OFF: anyone who reaches port %d administers this cluster", identity.api_port)
    if welcome:
        try:
            sys.stdout.write(welcome)
            sys.stdout.flush()
        except (OSError, ValueError) as error:  # No reader, or a terminal without these characters.
            log.warning("the welcome could not be printed: %s", error)
    with trio.move_on_after(ACTIVE_TIMEOUT) as waiting:
        await parts.host_reporter.is_reported.wait()
    if waiting.cancelled_caught:
        log.warning("this host is not active after %d s: see `node doctor`", ACTIVE_TIMEOUT)
        return
    log.info("this host is active")


async def _stop_on_signal(stop: trio.Event) -> None:
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async for _ in signals:
            if stop.is_set():
                os._exit(1)  # A second signal: do not wait any longer.
            stop.set()


def _read_welcome(descriptor: int | None) -> str:
    if descriptor is None:
        return ""
    with os.fdopen(descriptor, "rb") as pipe:
        return pipe.read(MAX_WELCOME).decode("utf-8", "replace")


def _check_dns_package() -> None:
    """Fail clearly if another distribution's package `dns` is installed instead of ours."""
    if not (Path(dns.__file__).parent / "zone.py").exists():
        raise SystemExit(f"{dns.__file__} is not Corral's: install Corral into a virtual environment of its own")


if __name__ == "__main__":
    main()
