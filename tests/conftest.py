"""What holds for every test, and which tests run beside each other."""

import gc
import os
import signal
from pathlib import Path

import pytest
from xdist.scheduler import LoadScopeScheduling  # type: ignore[import-untyped]

from scripts.lightlib.cluster import allow_forks

# A runner that was started in the background ignores SIGINT, and so would every program that a test starts.
signal.signal(signal.SIGINT, signal.default_int_handler)
# With the usual 700 the collector scans the tests' large states again and again.
gc.set_threshold(50_000)
if not os.environ.get("CORRAL_COLD"):
    allow_forks()

WAITING = ("e2e", "light", "live", "ui", "dns/test_server.py")
"""Folders and files of the tests that start daemons and engines, and mostly wait for them."""
SECOND_LAB = (
    "test_first_day.py",
    "test_leave.py",
    "test_mtu.py",
    "test_pages.py",
    "test_people.py",
    "test_pulls.py",
    "test_refusals.py",
    "test_secrets.py",
    "test_upgrades.py",
)
"""End-to-end tests that take about half of the time: they have a lab of their own if two processes share the work."""
LONGEST = (
    "node/api/test_steps.py",
    "sim/test_simulate.py",
    "sim/test_read_only.py",
    "e2e/test_chaos.py",
    "light/test_failpoints.py",
    "light/test_releases.py",
    "light/test_chaos.py",
    "light/test_disk.py",
)
"""Files that take minutes."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """Let scripts/test run the tests that wait apart from those that compute."""
    parser.addoption("--kind", choices=("waiting", "computing"), help="only tests that start daemons, or only others")


def _is_left_out(path: Path, config: pytest.Config) -> bool:
    """Tell whether a file or folder is of the kind that was not asked for; each file is of exactly one."""
    inside = path.relative_to(Path(__file__).parent)
    if any(inside in Path(each).parents for each in WAITING):
        return False  # It has both kinds.
    is_waiting = any(inside.is_relative_to(each) for each in WAITING)
    return bool(config.getoption("--kind") == ("computing" if is_waiting else "waiting"))


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not even import tests of the other kind."""
    return _is_left_out(collection_path, config) or None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out tests of the other kind whose file was named, and begin with the long ones."""
    items[:] = [item for item in items if not _is_left_out(item.path, config)]
    items.sort(key=_turn_of)


def _turn_of(item: pytest.Item) -> int:
    """Return 0 for what shares a lab or a browser, 1 for long files, 2 for others: the last keep a processor idle."""
    if any(item.path.match(each) for each in LONGEST):
        return 1
    return 0 if item.path.parent.name in ("e2e", "live", "ui") else 2


def pytest_collection_finish() -> None:
    """Keep the collector away from the modules and the thousands of tests, which stay until the end."""
    gc.freeze()


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: object) -> LoadScopeScheduling | None:
    """Have `--dist loadfile` keep files with one lab together, too.

    Its own `loadgroup` would not: xdist 3.8 writes groups where pytest 9.2 does not look, and spreads single tests.
    """
    return ByLab(config, log) if config.getoption("dist") == "loadfile" else None


class ByLab(LoadScopeScheduling):  # type: ignore[misc]
    """Gives each process whole files, or all files that share a lab or a browser."""

    def _split_scope(self, nodeid: str) -> str:
        path = Path(nodeid.partition("::")[0])
        folder = path.parent.name
        if folder == "e2e" and path.name != "test_chaos.py":  # That has hosts of its own.
            return "e2e-2" if path.name in SECOND_LAB else "e2e-1"
        return folder if folder in ("live", "ui") else str(path)
