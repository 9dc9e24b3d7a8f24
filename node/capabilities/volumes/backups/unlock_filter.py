"""A program that runs `restic unlock` under seccomp filters, which answer restic's test for a lock's process.

Usage: `python unlock_filter.py PIDS COMMAND...`. To COMMAND, the comma-separated process ids in PIDS seem gone and all
others seem alive, and its SIGHUP reaches nobody. `locks.py` says why. Only the standard library is imported, so that
this runs in restic's environment. Sources: seccomp(2) and libseccomp's seccomp_rule_add(3).
"""

import ctypes
import errno
import os
import signal
import sys
from collections.abc import Iterable

_ACT_ALLOW, _ACT_ERRNO, _CMP_EQ = 0x7FFF0000, 0x00050000, 4
_PROBE_SIGNALS = (signal.SIGHUP, 0)
"""The signals that test whether a process exists: restic's choice, and the conventional one."""


class _ArgumentComparison(ctypes.Structure):
    """libseccomp's `struct scmp_arg_cmp`."""

    _fields_ = (
        ("arg", ctypes.c_uint),
        ("op", ctypes.c_int),
        ("datum_a", ctypes.c_uint64),
        ("datum_b", ctypes.c_uint64),
    )


def _intercept(syscall: str, argument: int, values: Iterable[int], error: int) -> None:
    """Load a filter that skips `syscall` if its `argument` (from 0) is one of `values`; raises OSError.

    The skipped call fails with the errno `error`, or succeeds if that is 0. Of several filters, the latest one decides.
    """
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.seccomp_init(_ACT_ALLOW))
    number = library.seccomp_syscall_resolve_name(syscall.encode())
    for value in values:
        comparison = ctypes.byref(_ArgumentComparison(argument, _CMP_EQ, value))
        _check(library.seccomp_rule_add_array(context, _ACT_ERRNO | error, number, 1, comparison))
    _check(library.seccomp_load(context))


def _check(result: int) -> None:
    if result < 0:
        raise OSError(-result, os.strerror(-result))


def main(ended: str, command: list[str]) -> None:
    """Load the filters and replace this process with `command`, which never runs without them."""
    try:
        _intercept("pidfd_open", 1, [0], errno.ENOSYS)  # Go 1.23 and later then fall back to kill(2).
        _intercept("kill", 1, _PROBE_SIGNALS, 0)
        _intercept("kill", 0, map(int, filter(None, ended.split(","))), errno.ESRCH)
    except OSError as error:
        sys.exit(f"it needs seccomp and the package libseccomp2: {error}")
    os.execvp(command[0], command)


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
