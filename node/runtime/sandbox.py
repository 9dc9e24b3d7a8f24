"""Runs a function in a child process that the kernel confines: a sandbox of namespaces, chroot and dropped rights.

The child sees the folders that it is given and Python's modules, at their usual paths, and no other process. It shares
the host's network. A process that is not root needs user namespaces, and its child keeps its uid.
"""

import ctypes
import multiprocessing
import os
import signal
import struct
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from importlib.util import find_spec
from multiprocessing.connection import Connection
from pathlib import Path

USER = 65531
"""The uid and gid of a child of root. They belong to no account."""
MAX_ANSWER_BYTES = 1 << 20
STOP_TIMEOUT = 2.0
"""Seconds that the child has to end, after its answer and after SIGTERM."""
_MANYLINUX = ("libgcc_s.so.1", "libdl.so.2", "libm.so.6", "libpthread.so.0", "librt.so.1", "libutil.so.1")
"""The libraries of the host to which wheels of C and Rust link (PEP 599)."""
_MS_RDONLY, _MS_NOSUID, _MS_NODEV, _MS_REMOUNT, _MS_BIND, _MS_REC, _MS_PRIVATE = 1, 2, 4, 32, 1 << 12, 1 << 14, 1 << 18
_PR_SET_DUMPABLE, _PR_SET_NO_NEW_PRIVS, _CAPABILITY_VERSION_3 = 4, 38, 0x20080522


class SandboxError(Exception):
    """The sandbox could not be set up, or its process has not answered. The message is meant for users."""


def run_sandboxed(work: Callable[[], bytes], scratch: Path, readable: Sequence[Path], writable: Path) -> bytes:
    """Return what `work` returns in the sandbox, whose root is made in `scratch`. Raises SandboxError.

    The caller must have one thread, and can start no process afterwards. An exception, as from a signal's handler,
    ends the child.
    """
    answers, own_end = multiprocessing.Pipe(duplex=False)
    arguments = (own_end, work, scratch / "root", readable, writable)
    child = multiprocessing.get_context("fork").Process(target=_run_child, args=arguments)
    try:
        _unshare()
        child.start()
    except OSError as error:
        raise SandboxError(_explain(error)) from None
    own_end.close()
    try:
        with answers, suppress(EOFError, OSError):
            if failure := answers.recv_bytes(MAX_ANSWER_BYTES):
                raise SandboxError(failure.decode())
            answer = answers.recv_bytes(MAX_ANSWER_BYTES)
            child.join(STOP_TIMEOUT)
            return answer
    finally:
        for stop in (child.terminate, child.kill):
            stop()
            child.join(STOP_TIMEOUT)
    raise SandboxError(f"the process has ended with the status {child.exitcode}")


def _explain(error: OSError) -> str:
    advice = "renew the service with `node install --now` on all hosts; a daemon that is not root needs user namespaces"
    return f"the sandbox cannot be set up ({error}): {advice}"


def _unshare() -> None:
    """Give the next child a PID namespace, and the right to mount."""
    uid, gid = os.geteuid(), os.getegid()
    os.unshare(os.CLONE_NEWPID | (os.CLONE_NEWUSER if uid else 0))
    if uid:
        for name, text in (("setgroups", "deny"), ("uid_map", f"{uid} {uid} 1"), ("gid_map", f"{gid} {gid} 1")):
            Path("/proc/self", name).write_text(text)


def _run_child(
    answers: Connection, work: Callable[[], bytes], root: Path, readable: Sequence[Path], writable: Path
) -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # The first process of a namespace has no default action.
    try:
        _load_libraries()
        code = [*_module_folders()]
        _change_root(root, [*code, *readable], writable)
        _drop_rights(writable)
    except OSError as error:
        answers.send_bytes(_explain(error).encode())
        return
    if closed := [each for each in code if not os.access(each, os.R_OK | os.X_OK)]:
        answers.send_bytes(f"the sandbox cannot read Python's modules: `chmod -R a+rX {closed[0]}`".encode())
        return
    answers.send_bytes(b"")
    answers.send_bytes(work())


def _module_folders() -> Iterator[Path]:
    """Yield the folders with Python's modules. Others of `sys.path`, such as a source checkout, may have anything."""
    yield Path(os.__file__).parent
    paths = (Path(each) for each in sys.path if os.path.isdir(each))
    yield from (each for each in paths if each.name in ("lib-dynload", "site-packages", "dist-packages"))
    for package in filter(None, map(find_spec, ("node", "protocol", "dns"))):
        yield from map(Path, package.submodule_search_locations or ())


def _load_libraries() -> None:
    """Load the shared libraries that later imports may need, so that the sandbox can do without /usr/lib."""
    extensions = (str(path) for each in sys.path if each.endswith("lib-dynload") for path in Path(each).glob("*.so"))
    for library in (*_MANYLINUX, *extensions):
        with suppress(OSError):
            ctypes.CDLL(library)


def _change_root(root: Path, readable: Sequence[Path], writable: Path) -> None:
    """Make `root` the root folder, with nothing but these folders. Docker's default filter forbids pivot_root."""
    os.umask(0o022)
    os.unshare(os.CLONE_NEWNS)
    _call("mount", None, b"/", None, _MS_REC | _MS_PRIVATE, None)
    for folder in sorted({*readable, writable}):
        (place := root / os.path.abspath(folder).lstrip("/")).mkdir(parents=True, exist_ok=True)
        _call("mount", bytes(folder), bytes(place), None, _MS_BIND, None)
        flags = _MS_NOSUID | _MS_NODEV | (0 if folder == writable else _MS_RDONLY)
        flags |= os.statvfs(place).f_flag & os.ST_NOEXEC  # In a user namespace, this cannot be cleared.
        _call("mount", None, bytes(place), None, _MS_REMOUNT | _MS_BIND | flags, None)
    os.chroot(root)
    os.chdir("/")


def _drop_rights(writable: Path) -> None:
    if os.geteuid() == 0:
        os.chown(writable, USER, USER)
        os.setgroups([])
        os.setresgid(USER, USER, USER)
        os.setresuid(USER, USER, USER)
    _call("capset", struct.pack("Ii", _CAPABILITY_VERSION_3, 0), bytes(24))
    _call("prctl", _PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    _call("prctl", _PR_SET_DUMPABLE, 0, 0, 0, 0)


def _call(name: str, *words: int | bytes | None) -> None:
    arguments = (ctypes.c_ulong(each) if isinstance(each, int) else each for each in words)
    if ctypes.CDLL(None, use_errno=True)[name](*arguments):
        raise OSError(ctypes.get_errno(), f"{name}: {os.strerror(ctypes.get_errno())}")
