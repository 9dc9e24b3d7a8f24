"""The DNS server of one host: a process of its own that outlives the daemon which feeds it.

    python -m dns.server --listen 169.254.169.250:53 --control /run/corral/dns.sock

Shell: reads the command line, takes the lock that keeps a second server out, and ties the parts together.
"""

import argparse
import fcntl
import gc
import logging
import os
import resource
import signal
import socket
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from random import Random, SystemRandom

import trio

from dns.control import EX_RUNNING, ControlError, lock_path_of, take_over
from dns.keep import ZoneFileError, encode_zone_file, load_in_steps, write_zone_file
from dns.listen import Listeners
from dns.port import ControlPort
from dns.responder import Responder
from dns.upstream import Upstreams, parse_server
from dns.zone import Zone

OPEN_FILES = 2048
"""The value to which the process raises its soft limit of open files (RLIMIT_NOFILE)."""
LINGER = 10.0
"""Seconds in which a replaced server may finish answering the queries that it has read."""

SAVE_DELAY = 1.0
"""Changes come in bursts: the zone file is written at most once in this many seconds."""

SAVE_SHARE = 0.05
"""The largest fraction of wall time spent on saving the zone file; slow saves therefore happen less often."""

logger = logging.getLogger("corral.dns")


class AlreadyRunningError(Exception):
    """Another server holds the lock."""


def main(argv: list[str] | None = None) -> int:
    """Run the server until it is told to stop; return its exit status."""
    options = _parse(argv)
    try:
        borrowed = trio.run(take_over, options.control) if options.replace else []
        lock = _take_lock(options.control)
        listener = _open_control(options.control)
    except (AlreadyRunningError, ControlError, OSError) as refused:
        sys.stderr.write(f"dns.server: {refused}\n")
        return EX_RUNNING
    if options.detach and not _detach(options.log):
        return 0
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    _raise_open_files()
    # If the daemon cannot talk to us, it uses this number to stop us.
    os.pwrite(lock, f"{os.getpid()}\n".encode(), 0)

    def release_control() -> None:
        listener.close()
        options.control.unlink(missing_ok=True)
        # Remove our process id; the file itself stays for processes that wait for the lock.
        os.ftruncate(lock, 0)
        os.close(lock)

    trio.run(_serve, options, listener, borrowed, release_control)
    return 0


def _parse(argv: list[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="dns.server", description="Serve the names of this host's environment.")
    parser.add_argument("--listen", action="append", required=True, type=parse_server, metavar="ADDRESS:PORT")
    parser.add_argument(
        "--control", required=True, type=Path, metavar="SOCKET", help="unix socket on which the daemon sends zones"
    )
    parser.add_argument("--state", type=Path, metavar="FILE", help="file in which the last zone is saved")
    parser.add_argument("--log", type=Path, metavar="FILE", help="with --detach: file to append the log to")
    parser.add_argument("--release", default="unknown", help="reported as version in the status")
    parser.add_argument("--bind-any-free", action="store_true", help="listen on addresses that do not exist yet")
    parser.add_argument("--detach", action="store_true", help="go on in the background once the control socket is open")
    parser.add_argument("--replace", action="store_true", help="stop the server that runs, and take its sockets")
    return parser.parse_args(argv)


def _take_lock(control: Path) -> int:
    """Return the descriptor of the lock; the lock ends with the process in any case."""
    control.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    path = lock_path_of(control)
    while True:
        lock = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(lock)
            raise AlreadyRunningError(f"another DNS server holds {path}: talk to it at {control}") from None
        if path.exists() and path.stat().st_ino == os.fstat(lock).st_ino:
            os.ftruncate(lock, 0)
            return lock
        os.close(lock)  # A daemon that stops has just removed the file: a lock on the removed file keeps no one out.


def _open_control(control: Path) -> socket.socket:
    """Return the listening control socket; an existing one is left over, because we have the lock."""
    control.unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    old_mask = os.umask(0o177)
    try:
        listener.bind(str(control))
    finally:
        os.umask(old_mask)
    listener.listen(8)
    return listener


def _detach(log: Path | None) -> bool:
    """Fork a process with its own session; return True in the new process, False in the old one."""
    if os.fork():
        return False
    os.setsid()
    os.chdir("/")
    devnull = os.open(os.devnull, os.O_RDWR)
    log_fd = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o640) if log else devnull
    for standard, target in ((0, devnull), (1, log_fd), (2, log_fd)):
        os.dup2(target, standard)
    for spare in {devnull, log_fd}:
        os.close(spare)
    return True


def _raise_open_files() -> None:
    """Allow enough open files for the sockets of forwarded queries and streams."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = OPEN_FILES if hard == resource.RLIM_INFINITY else min(OPEN_FILES, hard)
    if soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


async def _serve(
    options: argparse.Namespace,
    listener: socket.socket,
    borrowed: list[socket.socket],
    release_control: Callable[[], None],
) -> None:
    """Run all parts until a signal or the control socket stops them.

    Saving stops last, so that the file has the last zone that was in use.  If another server takes the sockets, this
    one still answers the queries that it has read.
    """
    responder = Responder(Upstreams(options.listen, SystemRandom()), Random())
    listeners = Listeners(responder, options.listen, bind_any_free=options.bind_any_free, borrowed=borrowed)
    port = ControlPort(responder, options.release, lambda: dict(listeners.bound), listeners.sockets.values)
    listener.setblocking(False)
    async with trio.open_nursery() as answering:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(port.run, trio.socket.from_stdlib_socket(listener))
            nursery.start_soon(_stop_on_signal, port.stop)
            await _start_from_state(options.state, responder)
            # Not earlier: a client that has to ask again a second later is better off than one that was told "no such
            # name".
            answering.start_soon(listeners.run)
            if options.state:
                nursery.start_soon(_save_on_change, options.state, responder, port)
            await port.stop.wait()
            nursery.cancel_scope.cancel()
        if options.state and responder.zone.serial:
            _save(options.state, encode_zone_file(responder.zone))
        listeners.finish()
        answering.cancel_scope.relative_deadline = LINGER if port.has_lent_sockets else 0
        if port.has_lent_sockets:
            release_control()
    if not port.has_lent_sockets:
        release_control()
    logger.info("stopped at serial %d", responder.zone.serial)


async def _stop_on_signal(stop: trio.Event) -> None:
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async for _ in signals:
            stop.set()


async def _save_on_change(path: Path, responder: Responder, port: ControlPort) -> None:
    while True:
        await port.changed.wait()
        await trio.sleep(SAVE_DELAY)
        port.changed = trio.Event()
        began = trio.current_time()
        pieces = []
        # Not in a thread, which would block the loop at each of its system calls.
        for piece in encode_zone_file(responder.zone):
            pieces.append(piece)
            await trio.lowlevel.checkpoint()
        await trio.to_thread.run_sync(_save, path, pieces)
        await trio.sleep((trio.current_time() - began) / SAVE_SHARE)


def _save(path: Path, pieces: Iterable[bytes]) -> None:
    try:
        write_zone_file(path, pieces)
    except OSError as failed:
        logger.error("cannot keep the zone in %s, serving on without: %s", path, failed)


async def _start_from_state(path: Path | None, responder: Responder) -> None:
    """Use the zone of the last run, unless a publisher has sent one before it is loaded."""
    if path is None:
        return
    steps, empty_zone = load_in_steps(path), responder.zone
    try:
        while responder.zone is empty_zone:
            next(steps)
            await trio.lowlevel.checkpoint()
    except StopIteration as end:
        zone: Zone | None = end.value
    except ZoneFileError as broken:
        logger.error("cannot use the kept zone %s, starting empty: %s", path, broken)
        return
    else:
        return
    if zone is not None:
        responder.use_zone(zone)
        gc.freeze()  # The same as for a zone from a publisher.
        logger.info("serving the kept zone of serial %d from %s", zone.serial, path)


if __name__ == "__main__":
    sys.exit(main())
