"""Docker checks a starting container often, and is no less patient for that."""

from typing import Any

import pytest

from node.engine.creating import START_INTERVAL_NANOS, early_checks

SECOND = 10**9
CURL = {"Test": ["CMD", "curl", "-f", "localhost"]}


@pytest.mark.parametrize(
    ("check", "period"),
    [(CURL, 30), (CURL | {"Interval": 5 * SECOND}, 5), (CURL | {"Interval": SECOND, "StartPeriod": 60 * SECOND}, 60)],
)
def test_failures_count_from_the_same_time_as_without(check: dict[str, Any], period: int) -> None:
    assert early_checks(check) == {"StartInterval": START_INTERVAL_NANOS, "StartPeriod": period * SECOND}


@pytest.mark.parametrize(
    "check", [{}, {"Test": ["NONE"]}, CURL | {"StartInterval": SECOND}, {"Test": ["CMD-SHELL", "pg_isready -U shop"]}]
)
def test_own_pace_and_checks_of_databases_stay(check: dict[str, Any]) -> None:
    assert early_checks(check) == {}
