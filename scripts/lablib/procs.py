"""What /proc says about processes: which exist, whose they are, and ending them.

The kernel is the only record of what runs, so nothing here can be stale.  A lab's processes are found by its
holders' command lines and by the PID namespaces those hold; all other processes are left alone.
"""

import itertools
import os
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import TracebackType
from typing import Self

HOLDER_MARK = "corral-lab-holder"
_PROC = Path("/proc")
_last_holders: dict[tuple[str, str], int] = {}
"""Where to look first for the holder of a lab's host: each command and request needs it, and a search takes long."""


def pids() -> Iterator[int]:
    """Yield every process of the machine."""
    for entry in os.listdir(_PROC):
        if entry.isdigit():
            yield int(entry)


def command_line(pid: int) -> list[str]:
    """Return a process's arguments; empty if it is gone or a kernel thread."""
    try:
        return _read(pid, "cmdline").rstrip("\0").split("\0")
    except OSError:
        return []


def _read(pid: int, name: str) -> str:
    # Without pathlib, which would double the time: this is done for every process of the machine.
    with open(f"/proc/{pid}/{name}", "rb", buffering=0) as file:
        return file.read().decode(errors="replace")


class Namespace:
    """One namespace of a process, held open until `close`, so that its number stays its own.

    Within milliseconds the kernel gives the number of an ended namespace to the next one, which may belong to
    another lab or to the machine's own Docker.  So never compare numbers without holding the namespace.
    """

    def __init__(self, pid: int, kind: str) -> None:
        self._kind = kind
        try:
            self._held = os.open(_PROC / str(pid) / "ns" / kind, os.O_RDONLY)
        except OSError:
            self._held = -1  # The process is gone: the namespace has no members that we could tell from others.

    def members(self) -> list[int]:
        """Return the living processes in it."""
        if self._held < 0:
            return []
        own = os.fstat(self._held)
        return [pid for pid in pids() if self._has(pid, own) and is_alive(pid)]

    def _has(self, pid: int, own: os.stat_result) -> bool:
        try:
            return os.path.samestat(os.stat(f"/proc/{pid}/ns/{self._kind}"), own)
        except OSError:
            return False

    def close(self) -> None:
        """Let the kernel remove the namespace once its last process has ended."""
        if self._held >= 0:
            os.close(self._held)
            self._held = -1

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        self.close()


def is_alive(pid: int) -> bool:
    """Tell whether a process exists and is more than an unreaped entry."""
    return _stat(pid)[0] not in ("", "Z", "X")


def is_stopped(pid: int) -> bool:
    """Tell whether a process is frozen by SIGSTOP."""
    return _stat(pid)[0] == "T"


def children(parent: int) -> list[int]:
    """Return the processes that a process started and has not waited for."""
    return [pid for pid in pids() if int(_stat(pid)[1]) == parent]


def _stat(pid: int) -> list[str]:
    try:
        # The name in front may hold blanks and brackets; what counts follows the last bracket.
        return _read(pid, "stat").rpartition(")")[2].split()
    except OSError:
        return ["", "0"]


def holders(lab: str) -> dict[str, int]:
    """Return the process that holds each host's namespaces, by host; the switch is among them."""
    return {host: pid for pid in pids() if (host := _held_by(pid, lab)) is not None}


def holder(lab: str, host: str) -> int | None:
    """Return the process that holds one host's namespaces; None if the host has no power."""
    last = _last_holders.get((lab, host))
    if last is not None and _held_by(last, lab) == host:
        return last
    found = holders(lab)
    _last_holders.update({(lab, name): pid for name, pid in found.items()})
    return found.get(host)


def _held_by(pid: int, lab: str) -> str | None:
    """Return the host of a lab whose holder a process is."""
    argv = command_line(pid)
    # The `unshare` and `setsid` in front of a holder carry the same words; only the holder itself is PID 1
    # of a namespace of its own.
    is_holder = len(argv) >= 3 and argv[-3:-1] == [HOLDER_MARK, lab] and "python" in os.path.basename(argv[0])
    return argv[-1] if is_holder else None


def labs() -> set[str]:
    """Return the names of all labs that have a holder."""
    lines = (command_line(pid) for pid in pids())
    return {argv[-2] for argv in lines if len(argv) >= 3 and argv[-3] == HOLDER_MARK}


def members(holder: int) -> list[int]:
    """Return the host's own processes: those of the holder's PID namespace, not those in containers."""
    with Namespace(holder, "pid") as own:
        return [pid for pid in own.members() if pid != holder]


def listens(pid: int, port: int) -> bool:
    """Tell whether a TCP port is open in a process's network namespace."""
    rows = (_PROC / str(pid) / "net" / "tcp").read_text().splitlines()[1:]
    return any(row.split()[1].endswith(f":{port:04X}") and row.split()[3] == "0A" for row in rows)


def descendants(pid: int) -> set[int]:
    """Return all processes below one; those in containers are below their host's holder."""
    parents = {child: int(_stat(child)[1]) for child in pids()}
    found, grew = {pid}, True
    while grew:
        more = {child for child, parent in parents.items() if parent in found} - found
        found, grew = found | more, bool(more)
    return found - {pid}


def is_daemon(argv: list[str]) -> bool:
    """Tell whether a command line is Corral's daemon, however it was started."""
    if any(part == "node.daemon" or part.endswith("node/daemon/__main__.py") for part in argv):
        return True
    names = [os.path.basename(part) for part in argv[:4]]
    pairs = itertools.pairwise(names)
    return any(name in ("node", "corral") and verb in ("start", "join") for name, verb in pairs)


def daemons(holder: int) -> list[int]:
    """Return the processes of Corral's daemon on a host."""
    return [pid for pid in members(holder) if is_daemon(command_line(pid))]


def send(pid: int, number: signal.Signals) -> None:
    """Signal a process; one that is gone already is no error."""
    try:
        os.kill(pid, number)
    except ProcessLookupError:
        pass


def wait_until(done: Callable[[], bool], timeout: float, *, step: float = 0.01) -> bool:
    """Look every `step` seconds until `done` holds; False once `timeout` has passed."""
    ends_at = time.monotonic() + timeout
    while not done():
        if time.monotonic() >= ends_at:
            return False
        time.sleep(step)
    return True
