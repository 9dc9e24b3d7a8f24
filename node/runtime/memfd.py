"""Anonymous files in memory (memfd_create(2)), for secrets that a program or library can only read from a file.

`os.memfd_create` is missing in builds of Python for an old glibc, such as conda-forge's, so this calls the host's libc.
"""

import ctypes
import os

_MFD_CLOEXEC = 1


def create_memfd(name: str) -> int:
    """Return the descriptor of a new, empty file that child processes do not inherit; raises OSError."""
    descriptor: int = ctypes.CDLL(None, use_errno=True).memfd_create(name.encode(), _MFD_CLOEXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
