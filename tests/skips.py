"""A pytest plugin that fails each skip whose reason is not listed here, so that a green run has run its tests."""

import os
from collections.abc import Generator

import pytest

ALLOWED = (
    "root may write everywhere",
    "no IPv6 here",
    "the kernel has WireGuard",
    "the package is for Debian",
    "Corral is installed on this host",
    "it would make units on this machine",
    "no captured schemas",
    "`docker` lacks the plugin buildx",
)
"""How the allowed reasons begin.  Each is a property of the machine that scripts/test cannot change."""
NEEDS_ROOT = "needs root"
"""How the reason begins of a test that only other users may skip."""


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Judge the skip of a test or a fixture."""
    return _judged((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Judge the skip of a whole file."""
    return _judged((yield))


def _judged[Report: (pytest.TestReport, pytest.CollectReport)](report: Report) -> Report:
    if report.skipped and isinstance(report.longrepr, tuple):
        reason = report.longrepr[2].removeprefix("Skipped: ")
        if not reason.startswith(ALLOWED) and not (reason.startswith(NEEDS_ROOT) and os.geteuid() != 0):
            report.outcome, report.longrepr = "failed", f"{reason} (tests/skips.py does not allow this skip)"
    return report
