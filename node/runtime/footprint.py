"""Process-wide settings that reduce the daemon's resident memory; measured by scripts/bench/footprint."""

import ctypes
import sys
import warnings

_M_ARENA_MAX = -8
"""The parameter of mallopt(3) that limits the number of heaps."""


def reduce_footprint() -> None:
    """Apply the settings.  Call this before the first thread starts, and before Docker's client is imported."""
    _share_one_heap()
    _skip_charset_detection()


def _share_one_heap() -> None:
    """Make all threads allocate from one heap.

    glibc gives each thread an arena of its own, which keeps its free memory after the thread has ended.  Threads that
    take turns at the GIL gain nothing from that.  Other C libraries may lack mallopt.
    """
    if (mallopt := getattr(ctypes.CDLL(None), "mallopt", None)) is not None:
        mallopt(_M_ARENA_MAX, 1)


def _skip_charset_detection() -> None:
    """Keep `requests` from loading its optional detector of character sets.

    It then decodes a response without a declared character set as UTF-8, which Docker, ACME and the clouds all use.
    """
    sys.modules.setdefault("charset_normalizer", None)  # type: ignore[arg-type]
    warnings.filterwarnings("ignore", "Unable to find acceptable character detection dependency")
