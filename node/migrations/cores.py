"""Runs the cores of earlier releases, in a child process: their packages have the same names as today's.

A core is the pure part of a release, with its rows, commands and handlers. scripts/buildlib/cores.py packs each from
the release's commit, so none of that code is kept or changed here.
"""

import pickle
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

CORES = Path(__file__).with_name("released")
"""The folder with a zip file for each released format, named by its number."""


class FoldError(Exception):
    """The core of an earlier release could not apply log entries."""


class ReleasedCores:
    """Implements `Fold`, for one caller at a time. The child lives until `close`, or until this process ends."""

    def __init__(self) -> None:
        self._child: subprocess.Popen[bytes] | None = None
        self._core: Path | None = None

    def __call__(self, stored: int, snapshot: bytes | None, entries: Sequence[bytes]) -> bytes:
        try:
            child = self._child_for(stored)
            assert child.stdin is not None
            assert child.stdout is not None
            pickle.dump((snapshot, entries), child.stdin)
            child.stdin.flush()
            result: bytes | str = pickle.load(child.stdout)
        except (OSError, EOFError, pickle.UnpicklingError) as error:
            self.close()
            raise FoldError(f"the core of format {stored} has ended: {type(error).__name__}") from None
        if isinstance(result, str):
            raise FoldError(f"the core of format {stored} has failed with {result}")
        return result

    def close(self) -> None:
        """End the child, if there is one."""
        child, self._child, self._core = self._child, None, None
        if child is not None:
            child.kill()
            child.communicate()

    def _child_for(self, stored: int) -> subprocess.Popen[bytes]:
        # A format that was never released belongs to the next one that was.
        later = (each for each in CORES.glob("*.zip") if int(each.stem) >= stored)
        if (core := min(later, key=lambda each: int(each.stem), default=None)) is None:
            raise FoldError(f"this build of Corral lacks the core of format {stored}: install a release")
        if self._child is None or core != self._core:
            self.close()
            argv = [sys.executable, "-I", str(core)]
            self._child = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
            self._core = core
        return self._child
