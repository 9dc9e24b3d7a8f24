"""Which tier a test is in, and what a test of tier 1 may not do.  docs/testing.md says how to choose."""

import random
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from math import inf
from pathlib import Path
from typing import Any

import pytest
import urllib3  # noqa: F401  Its import binds a socket, and a lazy import would do that inside a test.
from trio._core import _run as trio_run
from trio._core._run import SystemClock

TESTS = Path(__file__).parent
FOLDERS = {"clients": 2, "light": 2, "node/cli": 2, "node/peers": 2, "e2e": 3, "live": 3, "ui": 4}
"""The tiers of folders; all others are in tier 1."""
CLOCKS = ("monotonic", "perf_counter", "process_time", "thread_time", "sleep")


def tier_of_file(path: Path) -> int:
    """Return the tier of the folder that a file is in."""
    return next((tier for folder, tier in FOLDERS.items() if path.is_relative_to(TESTS / folder)), 1)


def tier_of(item: pytest.Item) -> int:
    """Return the highest of the tiers of a test's marks and its folder.  A mark takes it out of a folder of tier 4."""
    marks, folder = [int(mark.args[0]) for mark in item.iter_markers("tier")], tier_of_file(item.path)
    return max(marks if marks and folder == 4 else [folder, *marks])


def may_have(path: Path, tier: int) -> bool:
    """Tell without importing a file whether it can have tests of a tier."""
    return tier in (tier_of_file(path), 4) or f"mark.tier({tier})" in path.read_text()


def variants(usual: Iterable[object], further: Iterable[object]) -> list[object]:
    """Return values of a parameter: the usual ones are in the tier of their test, the further ones in tier 4."""
    return [*usual, *(pytest.param(each, marks=pytest.mark.tier(4)) for each in further)]


def seeds(count: int) -> list[object]:
    """Return seeds from 0: the first is in the tier of its test, the others in tier 4."""
    return variants([0], range(1, count))


@contextmanager
def repeatable(seed: str) -> Iterator[None]:
    """Seed `random` and the order of tasks; fail if a test has used a stopwatch, real time, a socket or a process."""
    found = set[str]()
    folder = f"{TESTS}/"

    def watch(owner: object, name: str, what: str, counts: Callable[..., bool] = lambda *_: True) -> None:
        real = getattr(owner, name)

        def watched(*arguments: object) -> Any:
            if counts(*arguments):
                found.add(what)
            return real(*arguments)

        patch.setattr(owner, name, watched)

    def is_called_by_a_test(*_: object) -> bool:
        # Libraries and the code under test may read clocks.
        return sys._getframe(2).f_code.co_filename.startswith(folder)

    random.seed(seed)
    trio_run._r.seed(seed)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(trio_run, "_ALLOW_DETERMINISTIC_SCHEDULING", True)
        for name in CLOCKS:
            watch(time, name, f"calls time.{name}", is_called_by_a_test)
        watch(socket.socket, "bind", "binds a socket")
        watch(subprocess.Popen, "_execute_child", "starts a process")
        watch(SystemClock, "deadline_to_sleep_time", "waits on trio's real clock", lambda _, until: until < inf)
        yield
    if found:
        advice = "use a fake or `autojump_clock`, or mark it for tier 2 or 4"
        pytest.fail(f"a test of tier 1 {' and '.join(sorted(found))}: {advice}", pytrace=False)
