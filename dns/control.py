"""The daemon's side of the control socket: finds the DNS server, starts it if necessary, and sends it zones.

Shell.  Daemons normally need only `ControlClient.publish`: it sends the changes since the last time, or the whole zone
if the server's is too old, both in parts of limited size.

A zone's serial is its version number.  `control` is always the path of the control socket.  The running server holds a
lock file next to that socket, which keeps a second server from starting.
"""

import fcntl
import logging
import os
import signal
import socket
import sys
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import trio

from dns.messages import (
    LENGTH_BYTES,
    Ack,
    FrameError,
    LendSockets,
    NeedFull,
    Request,
    Response,
    Status,
    StatusReply,
    StopServer,
    Update,
    ZoneRefused,
    decode_body,
    decode_length,
    encode_frame,
    parts_of,
)
from dns.port import receive_exactly
from dns.zone import NAMESERVER_ADDRESS, Zone, ZoneChange, diff_zones

LISTEN = (f"{NAMESERVER_ADDRESS}:53",)
"""Where the DNS server listens by default."""
UPDATE_TIMEOUT = 10.0
"""Seconds to wait for the response to a zone update, which is work for the server."""
STATUS_TIMEOUT = 3.0
"""Seconds to wait for the response to any request other than a zone update.

A server that takes longer is considered hung.  The wait is short, because containers cannot resolve names meanwhile.
"""
START_TIMEOUT = 300.0
"""Seconds to wait for the server to start.  A slow host needs minutes, and a retry would start from scratch."""
LOCK_HELD_TIMEOUT = 15.0
"""Seconds for which a start is retried while a server holds the lock but does not answer; it is then terminated."""
STOP_TIMEOUT = 5.0
"""Seconds to wait for the server to exit after a stop request or a signal."""
RETRY_INTERVAL = 0.1
"""Seconds between two checks of the lock file, and between two attempts to start the server."""
MAX_SOCKETS = 64
"""Most listening sockets that `borrow_sockets` can receive."""
EX_RUNNING = 75
"""Exit status of a server that found another one running."""

logger = logging.getLogger("corral.dns")


class ControlError(Exception):
    """The DNS server could not be reached or refused; the message says why."""


class NeedFullError(ControlError):
    """The server needs the full zone, because its serial is not the one from which the change starts."""

    def __init__(self, serial: int) -> None:
        super().__init__(f"the DNS server is at serial {serial} and needs the whole zone")
        self.serial = serial


class ControlClient:
    """One connection to the DNS server; requests are answered in order, one at a time."""

    def __init__(self, stream: trio.SocketStream) -> None:
        self._stream = stream
        self._lock = trio.Lock()
        self._published: Zone | None = None

    @classmethod
    async def connect(cls, path: Path) -> ControlClient:
        """Connect to the server's control socket at `path`; raise ControlError if nothing listens there."""
        sock = trio.socket.socket(trio.socket.AF_UNIX, trio.socket.SOCK_STREAM)
        try:
            await sock.connect(str(path))
        except OSError as refused:
            sock.close()
            raise ControlError(f"no DNS server answers at {path}: {refused}") from refused
        return cls(trio.SocketStream(sock))

    async def aclose(self) -> None:
        """Close the connection; the server keeps running."""
        await self._stream.aclose()

    async def __aenter__(self) -> ControlClient:
        return self

    async def __aexit__(self, *failure: object) -> None:
        await self.aclose()

    async def publish(self, zone: Zone) -> int:
        """Make the server serve `zone`, sending only the changes if possible; return the server's new serial."""
        published = self._published
        if published is zone:
            return zone.serial
        if published is None or published.domain != zone.domain or published.serial >= zone.serial:
            return await self.send_full(zone)
        try:
            serial = await self._send(diff_zones(published, zone))
        except NeedFullError:
            return await self.send_full(zone)
        self._published = zone
        return serial

    async def send_full(self, zone: Zone) -> int:
        """Replace the server's zone and return its serial."""
        serial = await self._send(parts_of(zone))
        self._published = zone
        return serial

    async def send_change(self, change: ZoneChange) -> int:
        """Apply `change` to the server's zone, and return the new serial.

        Raises NeedFullError if the change does not start from the server's current serial.
        """
        return await self._send((change,))

    async def _send(self, updates: Iterable[Update]) -> int:
        """Send the parts in order; the server uses the old zone until it has the last one."""
        self._published = None
        serial = 0
        for update in updates:
            serial = _serial_of(await self._request(update))
        return serial

    async def status(self) -> StatusReply:
        """Return the server's status."""
        response = await self._request(Status(), STATUS_TIMEOUT)
        if not isinstance(response, StatusReply):
            raise ControlError(f"expected a status, the DNS server said {response}")
        return response

    async def borrow_sockets(self) -> list[socket.socket]:
        """Return duplicates of the server's listening sockets, or an empty list if the server hangs."""
        with trio.move_on_after(STATUS_TIMEOUT), suppress(OSError, trio.BrokenResourceError):
            await self._stream.send_all(encode_frame(LendSockets()))
            _, rights, _, _ = await self._stream.socket.recvmsg(4096, socket.CMSG_SPACE(4 * MAX_SOCKETS))
            return [socket.socket(fileno=each) for _, _, packed in rights for each in memoryview(packed).cast("i")]
        return []

    async def stop(self) -> None:
        """Tell the server to stop, and wait up to STOP_TIMEOUT for it to close the connection."""
        _serial_of(await self._request(StopServer(), STATUS_TIMEOUT))
        with trio.move_on_after(STOP_TIMEOUT), suppress(OSError, trio.BrokenResourceError, trio.ClosedResourceError):
            await receive_exactly(self._stream, 1)

    async def _request(self, request: Request, timeout: float | None = None) -> Response:
        timeout = timeout or UPDATE_TIMEOUT
        async with self._lock:
            try:
                with trio.fail_after(timeout):
                    await self._stream.send_all(encode_frame(request))
                    prefix = await receive_exactly(self._stream, LENGTH_BYTES)
                    body = await receive_exactly(self._stream, decode_length(prefix)) if prefix else b""
                response = decode_body(body) if body else None
            except trio.BrokenResourceError:
                response = None
            except FrameError as error:
                raise ControlError(f"the DNS server and this daemon do not understand each other: {error}") from error
            except trio.TooSlowError:
                raise ControlError(f"the DNS server did not answer within {timeout:.0f} s") from None
            except (OSError, trio.ClosedResourceError) as failed:
                raise ControlError(f"the DNS server did not answer: {failed!r}") from failed
        if response is None:
            raise ControlError("the DNS server closed the connection: it ended, or another publisher took over")
        if not isinstance(response, Ack | NeedFull | ZoneRefused | StatusReply):
            raise ControlError(f"{type(response).__name__} is no answer")
        return response


def _serial_of(response: Response) -> int:
    match response:
        case Ack(serial):
            return serial
        case NeedFull(serial):
            raise NeedFullError(serial)
        case ZoneRefused(why):
            raise ControlError(f"the DNS server refused: {why}")
        case _:
            raise ControlError(f"expected an acknowledgement, the DNS server said {response}")


@dataclass(frozen=True, slots=True)
class ServerOptions:
    """How to start the DNS server of this host."""

    control: Path
    listen: tuple[str, ...] = LISTEN
    state: Path | None = None
    """The file in which the server saves its zone for the next start; None saves nothing."""
    log: Path | None = None
    """The file for the server's output after it has detached; None discards it."""

    release: str = "unknown"
    """Returned as `version` in the status, so that a daemon recognises the server of an older release."""

    bind_any_free: bool = True
    """Whether to bind addresses that no interface has yet (IP_FREEBIND)."""
    launcher: tuple[str, ...] = ()
    """A command prefix that starts the server in the background, and exits once the server listens.

    If it is empty, the server forks into the background by itself.
    """
    replaces: bool = False
    """Whether the new server replaces a running one and takes over its sockets."""

    def environment(self) -> dict[str, str]:
        """Return the environment variables for `command`, which make it import this copy of the `dns` package."""
        # One heap for all threads: the few threads of the server need no heaps of their own.
        return os.environ | {"MALLOC_ARENA_MAX": "1", "PYTHONPATH": str(Path(__file__).resolve().parent.parent)}

    def command(self) -> Sequence[str]:
        """Return the command line, for the interpreter that runs us."""
        command = [*self.launcher, sys.executable, "-P", "-m", "dns.server", "--release", self.release]
        command += [] if self.launcher else ["--detach"]
        command += ["--control", str(self.control)]
        for address in self.listen:
            command += ["--listen", address]
        command += ["--state", str(self.state)] if self.state else []
        command += ["--log", str(self.log)] if self.log else []
        command += ["--replace"] if self.replaces else []
        return command + (["--bind-any-free"] if self.bind_any_free else [])


async def ensure_server(options: ServerOptions) -> ControlClient:
    """Connect to the running server, or start one; a server that hangs or is of another release is replaced.

    The server leaves our process group and session, and its parent process ends: it keeps running when we stop or are
    killed.
    """
    try:
        client = await ControlClient.connect(options.control)
    except ControlError:
        return await _start_server(options)
    with suppress(ControlError):
        if (await client.status()).version == options.release:
            return client
        options = replace(options, replaces=True)
    await client.aclose()
    if not options.replaces:
        await terminate_server(options.control)
    return await _start_server(options)


async def take_over(control: Path) -> list[socket.socket]:
    """Stop the running server, and return its listening sockets for a new server to use.

    Queries queue up in the sockets meanwhile, so none is lost.  The list is empty if no server answers.
    """
    sockets = []
    with suppress(ControlError):
        async with await ControlClient.connect(control) as client:
            sockets = await client.borrow_sockets()
    await terminate_server(control)
    return sockets


async def terminate_server(control: Path) -> None:
    """Stop the running server by a request, or else by signals; raise ControlError if it keeps running."""
    with suppress(ControlError):
        async with await ControlClient.connect(control) as client:
            await client.stop()
        if await _wait_lock_released(control):
            return
    for signum in (signal.SIGTERM, signal.SIGKILL):
        _signal_holder(control, signum)
        if await _wait_lock_released(control):
            return
    raise ControlError(f"the DNS server that holds {lock_path_of(control)} does not end: end it by hand")


def lock_path_of(control: Path) -> Path:
    """Return the lock file that prevents a second server; it contains the process id of the running one."""
    return control.with_name(control.name + ".lock")


def remove_lock(control: Path) -> None:
    """Delete the lock file, the control socket and their empty folder, unless a server still runs.

    Call this only if no other server is going to be started.
    """
    if not _is_held(control):
        with suppress(OSError):
            control.unlink(missing_ok=True)  # A server that was killed has left it.
            lock_path_of(control).unlink(missing_ok=True)
            control.parent.rmdir()


async def _wait_lock_released(control: Path) -> bool:
    """Wait up to STOP_TIMEOUT for the lock to be released; return whether it was."""
    with trio.move_on_after(STOP_TIMEOUT):
        while _is_held(control):
            await trio.sleep(RETRY_INTERVAL)
        return True
    return False


def _is_held(control: Path) -> bool:
    try:
        with open(lock_path_of(control), "rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except OSError:
        return False
    return False


def _signal_holder(control: Path, signum: signal.Signals) -> None:
    """Send a signal to the process whose id is in the lock file, if it is one of our DNS servers."""
    with suppress(OSError, ValueError):
        pid = int(lock_path_of(control).read_text())
        if b"dns.server" in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0"):
            logger.warning("the DNS server (process %d) does not respond: sending %s", pid, signum.name)
            os.kill(pid, signum)


async def _let_replacement_finish(process: trio.Process) -> None:
    """Give a starting server STOP_TIMEOUT to detach when its start is cancelled, and kill it only then.

    It may have stopped its predecessor already. Without it, no names would resolve until the daemon runs again.
    """
    await trio.sleep(STOP_TIMEOUT)
    process.kill()


async def _start_server(options: ServerOptions) -> ControlClient:
    command = list(options.command())
    give_up_at = trio.current_time() + LOCK_HELD_TIMEOUT
    with trio.move_on_after(START_TIMEOUT):
        while True:
            process = await trio.run_process(
                command,
                env=options.environment(),
                check=False,
                capture_stderr=True,
                deliver_cancel=_let_replacement_finish if options.replaces else None,
            )
            is_taken = process.returncode == EX_RUNNING
            if is_taken:
                # The previous server is still stopping, or another process was faster.
                await trio.sleep(RETRY_INTERVAL)
            elif process.returncode:
                why = process.stderr.decode(errors="replace").strip()[-500:]
                raise ControlError(f"the DNS server did not start: {why}")
            with suppress(ControlError):
                return await ControlClient.connect(options.control)
            if trio.current_time() >= give_up_at:
                if is_taken:
                    # The lock is held, but nothing answers: stop that process before the next attempt.
                    await terminate_server(options.control)
                raise ControlError("the DNS server runs and does not answer")
    raise ControlError(f"the DNS server was not ready within {START_TIMEOUT:.0f} s")
