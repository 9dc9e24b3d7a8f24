"""What holds for every test, and which tests run beside each other."""

import gc
import os
import signal
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path

import pytest
from hypothesis import settings
from hypothesis.internal.entropy import deterministic_PRNG
from xdist.scheduler import LoadScopeScheduling  # type: ignore[import-untyped]

from scripts.lightlib.cluster import allow_forks
from tests.tiers import may_have, repeatable, tier_of

pytest_plugins = ["tests.skips"]

# A runner that was started in the background ignores SIGINT, and so would every program that a test starts.
signal.signal(signal.SIGINT, signal.default_int_handler)
# With the usual 700 the collector scans the tests' large states again and again.
gc.set_threshold(50_000)
if not os.environ.get("CORRAL_COLD"):
    allow_forks()
IS_FUZZING = "CORRAL_FUZZ" in os.environ
if not IS_FUZZING:
    settings.load_profile("ci")  # The same examples in each run, and no deadlines.

SECOND_LAB = (
    "test_faults.py",
    "test_first_day.py",
    "test_isolation.py",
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
FIRST = ("e2e", "live", "ui", "sim", "light")
"""Folders with long files, or with files that share a process: begun last, they would keep a processor idle."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """Let scripts/test run each tier by itself."""
    parser.addoption("--tier", type=int, choices=(1, 2, 3, 4), help="only the tests of this tier")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not even import the files of other tiers."""
    tier = config.getoption("--tier")
    return (tier and collection_path.match("test_*.py") and not may_have(collection_path, tier)) or None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out the tests of other tiers, and begin with the long ones."""
    for path, tier in {(item.path, tier_of(item)) for item in items}:
        if not may_have(path, tier):
            raise pytest.UsageError(f"{path}: write `pytest.mark.tier({tier})` in this file, or no tier runs the test")
    items[:] = [item for item in items if config.getoption("--tier") in (None, tier_of(item))]
    items.sort(key=_turn_of)


def _turn_of(item: pytest.Item) -> int:
    folder = item.path.parent.name
    return FIRST.index(folder) if folder in FIRST else len(FIRST)


@pytest.fixture(autouse=True)
def _repeatable(request: pytest.FixtureRequest) -> Iterator[None]:
    """Tier 1 has no second try, so its results must depend on the code alone."""
    with repeatable(request.node.nodeid) if tier_of(request.node) == 1 and not IS_FUZZING else nullcontext():
        yield


def pytest_collection_finish() -> None:
    """Keep the collector away from the modules and the thousands of tests, which stay until the end."""
    # Hypothesis registers its generator at first use, and warns if the collector cannot see what refers to it.
    with deterministic_PRNG():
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
        if folder == "e2e" and path.name not in ("test_chaos.py", "test_swarm.py"):  # Those have hosts of their own.
            return "e2e-2" if path.name in SECOND_LAB else "e2e-1"
        return folder if folder in ("live", "ui") else str(path)
