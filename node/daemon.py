"""The daemon of a host: runs its parts until it is stopped.

`node start` and `node join` create the identity and then become this program.  SIGTERM and SIGINT stop it within
STOP_TIMEOUT, unless the disk or the kernel hangs.  Containers, the overlay and the DNS server go on without it.
"""

if __name__ == "__main__":
    # Before the other imports, which take a while: a signal in that time must not cause a traceback.
    from node.installation.startup_signals import catch_signals

    catch_signals()

import argparse
import gc
import logging
import os
import resource
import signal
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import trio

import dns
from dns.control import LISTEN, remove_lock
from node.assembly import Node
from node.assembly.adapters import Options, open_adapters
from node.capabilities.self_upgrade.upgrader import Upgrader
from node.config import DATA_DIR, RUN_DIR, Folders, api_url, sends_keys_in_clear
from node.installation.container import IS_IMAGE
from node.installation.trial import PASSED
from node.ports import EngineError
from node.runtime.error_groups import first_error
from node.runtime.errors import CannotRunError
from node.runtime.footprint import reduce_footprint
from node.runtime.logs import name_error, set_up
from node.runtime.sd_notify import feed_watchdog, report_start
from node.runtime.watchdog import Watchdog
from node.store.errors import StoreFailedError
from node.store.identity import DataFolder, Identity
lazy from node.engine.own_containers import finish_leave, retire

STOP_TIMEOUT = 8.0
"""Seconds from the signal until all remaining tasks are cancelled; a write to the disk is still completed."""
AUDIT_TIMEOUT = 1.0
"""Seconds in which a stopping node may write its last audit entries."""
ACTIVE_TIMEOUT = 60.0
"""Seconds after which a warning is logged if the cluster does not count this host as active yet."""
MAX_WELCOME = 65536
"""The most bytes read from `--welcome-fd`: the text that is printed once the node is ready."""
MAX_FILES = 65536
"""The value to which the soft limit on open files is raised, if the hard limit allows."""

log = logging.getLogger("corral.daemon")


def main(arguments: Sequence[str] | None = None) -> None:
    """Run a daemon; exits 0 after a clean stop, 1 when it cannot run.

    With --trial, it exits with PASSED once the host is healthy. If it stops for an upgrade, this process is replaced by
    the trial of the new release.
    """
    chosen = _parser().parse_args(arguments)
    _raise_file_limit()
    reduce_footprint()
    set_up(chosen.log_format, level=chosen.log_level.upper())
    folder = DataFolder(chosen.data_dir)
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
            chosen.trial,
        )
        watchdog = Watchdog()
        upgrader = trio.run(run_node, identity, folder, options, welcome, watchdog, instruments=[watchdog])
    except* Exception as errors:
        raise SystemExit(describe_fatal_errors(errors)) from None
    if upgrader.has_passed:
        raise SystemExit(PASSED)
    if upgrader.trial is not None:
        upgrader.trial.begin(_restart_arguments(sys.argv[1:] if arguments is None else arguments))


def _restart_arguments(arguments: Sequence[str]) -> Sequence[str]:
    """Return the arguments for the next daemon in this process, which has no welcome to read."""
    if "--welcome-fd" not in arguments:
        return arguments
    at = arguments.index("--welcome-fd")
    return (*arguments[:at], *arguments[at + 2 :])


def describe_fatal_errors(errors: ExceptionGroup[Exception]) -> str:
    """Return the message for the errors that ended the daemon."""
    if (known := errors.subgroup(CannotRunError)) is not None:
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


def _raise_file_limit() -> None:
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
    parser.add_argument("--trial", action="store_true", help=f"end with status {PASSED} once this host is healthy")
    return parser


async def run_node(
    identity: Identity, folder: DataFolder, options: Options, welcome: str, watchdog: Watchdog
) -> Upgrader:
    """Run a node until a signal, an upgrade, or until it leaves the cluster.

    If the host has left, its data folder is wiped. Returns the node's Upgrader, which shows whether the trial of a new
    release is to begin or has passed.
    """
    async with open_adapters(identity, folder, options) as adapters:
        node = Node(identity, folder, options, replace(adapters, slow_steps=lambda: watchdog.slow_steps))
        # Exclude the modules from garbage collection: scanning them takes 50 ms, every second under load.
        gc.freeze()
        await _run_parts(node, welcome)
        if node.operations.has_left:
            await _remove_folders(folder, options)
    _report_slow_steps(watchdog)
    return node.upgrader


async def _run_parts(node: Node, welcome: str) -> None:
    """Run the parts in two nurseries, until `node.stop` is set.

        base        ends last, so that this node stays in touch with the others: link, gossip, consensus
        `- work     ends first, so that nothing new starts: all other parts

    node.runtime.supervisor restarts a failed part alone.  A part that fails to start ends the daemon, and so does an
    error that means that this host cannot run.
    """
    async with trio.open_nursery() as outer:
        outer.start_soon(_stop_on_signal, node.stop)
        serves = trio.Event()
        outer.start_soon(report_start, serves, node.host_reporter.is_reported)
        outer.start_soon(feed_watchdog)
        async with trio.open_nursery() as base:
            base.start_soon(_stop_early, node, outer.cancel_scope)
            await node.parts.start(base, base=True)
            async with trio.open_nursery() as work:
                with trio.CancelScope() as starting:  # Without a state, starting can take for ever.
                    work.start_soon(_cancel_at, node.stop, starting)
                    await node.parts.start(work, base=False)
                    serves.set()
                    work.start_soon(_announce, node, welcome)
                await node.stop.wait()
                log.info("stopping; containers and names go on")
                outer.cancel_scope.deadline = trio.current_time() + STOP_TIMEOUT
                # Step down while the API still serves: clients then wait only briefly, and not for an election.
                await node.consensus.step_down()
                node.api_stop.set()
                await trio.sleep(0.1)
                work.cancel_scope.cancel()
            if node.operations.has_left:
                await node.gossip.leave()
            else:
                with trio.move_on_after(AUDIT_TIMEOUT):
                    await node.audit_writer.flush()
            base.cancel_scope.cancel()
        outer.cancel_scope.cancel()


async def _remove_folders(folder: DataFolder, options: Options) -> None:
    await trio.to_thread.run_sync(folder.wipe)
    await trio.to_thread.run_sync(folder.discard_if_fresh)
    options.folders.welcome.unlink(missing_ok=True)
    remove_lock(options.folders.dns_socket)
    log.info("this host has left the cluster; nothing of it remains here")
    if IS_IMAGE:
        try:
            await trio.to_thread.run_sync(retire)
            await trio.to_thread.run_sync(finish_leave)
        except EngineError as error:
            log.warning("remove this container, corral-dns and corral-tunnel with `docker rm -f`: %s", error)


def _report_slow_steps(watchdog: Watchdog) -> None:
    if watchdog.slow_steps:
        longest = watchdog.longest * 1000
        log.info("%d slow steps, the longest %.0f ms, of %s", watchdog.slow_steps, longest, watchdog.longest_of)


async def _cancel_at(event: trio.Event, scope: trio.CancelScope) -> None:
    await event.wait()
    scope.cancel()


async def _stop_early(node: Node, scope: trio.CancelScope) -> None:
    """End everything if a signal comes while this node waits for permission to take part: nothing runs yet."""
    await node.stop.wait()
    if not node.claims.takes_part:
        scope.cancel()


async def _announce(node: Node, welcome: str) -> None:
    """Log that the node is ready, and later that the cluster counts this host as active."""
    identity = node.identity.current
    plain_http = identity.api_tls.plain_http
    url = api_url(identity.address, identity.api_port, plain_http)
    log.info("%s (%s) serves the API on %s", identity.name, identity.node[:8], url)
    if sends_keys_in_clear(identity.address, plain_http):
        log.info("keys sent over plain HTTP can be read on the way: https works on the same port")
    if node.consensus.state.cluster.open_access:
        log.warning("ACCESS CONTROL IS OFF: anyone who reaches port %d administers this cluster", identity.api_port)
    if welcome:
        try:
            # Unbuffered: Python would retry a failed flush at exit, and then exit with 120.
            os.write(sys.stdout.fileno(), welcome.encode(sys.stdout.encoding))
        except (OSError, ValueError) as error:  # No reader, or a terminal without these characters.
            log.warning("the welcome could not be printed: %s", error)
    with trio.move_on_after(ACTIVE_TIMEOUT) as waiting:
        await node.host_reporter.is_reported.wait()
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
