"""Back-off and the intervals of schedules."""

import pytest

from node.model.timing import backoff, parse_interval_ms


def test_backoff_doubles_from_the_first_failure_up_to_its_limit() -> None:
    assert [backoff(failures, 5, 30) for failures in range(-1, 6)] == [0, 0, 5, 10, 20, 30, 30]


def test_backoff_does_not_overflow() -> None:
    assert backoff(10**9, 0.001, 86_400.0) == 86_400.0


def test_interval_is_in_minutes_hours_or_days() -> None:
    assert [parse_interval_ms(text) for text in ("9999m", "6h", "1d")] == [599_940_000, 21_600_000, 86_400_000]


@pytest.mark.parametrize("text", ["", "5", "0m", "05m", "10000m", "30s", "1w", "1H", " 1h", "1h\n", "1\u0661h"])
def test_other_texts_are_no_interval(text: str) -> None:
    assert parse_interval_ms(text) == 0
