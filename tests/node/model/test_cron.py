"""Due times of cron expressions: on the days of a clock change, and for hostile input."""

from datetime import datetime

import pytest

from node.model.cron import check_cron, next_due


def ms(text: str) -> int:
    return int(datetime.fromisoformat(text).timestamp()) * 1000


@pytest.mark.parametrize(
    ("expression", "after", "due"),
    [
        ("30 2 * * *", "2027-03-27T02:30+01:00", "2027-03-28T03:00+02:00"),
        ("30 2 * * *", "2027-03-28T03:00+02:00", "2027-03-29T02:30+02:00"),
        ("30 2 * * *", "2027-10-30T02:30+02:00", "2027-10-31T02:30+02:00"),
        ("30 2 * * *", "2027-10-31T02:30+02:00", "2027-11-01T02:30+01:00"),
        ("30 2 * * *", "2027-10-31T02:10+01:00", "2027-11-01T02:30+01:00"),
        ("30 * * * *", "2027-10-31T02:30+02:00", "2027-10-31T02:30+01:00"),
        ("0 0 29 feb *", "2027-01-01T00:00+01:00", "2028-02-29T00:00+01:00"),
    ],
)
def test_fixed_time_is_due_once_on_both_days_of_a_clock_change(expression: str, after: str, due: str) -> None:
    assert next_due(expression, "Europe/Berlin", ms(after)) == ms(due)


@pytest.mark.parametrize(
    "expression",
    [
        "",
        "0 0 30 2 *",
        "* * * * * *",
        "61 * * * *",
        "*/0 * * * *",
        "0 0 */31 * 1#5",
        "0 0 1 * 1L",
        "١ * * * *",
        "0 0 * * 1,1L,2",
    ],
)
def test_expression_that_is_malformed_or_never_due_is_refused(expression: str) -> None:
    with pytest.raises(ValueError, match="cron expression"):
        check_cron(expression, "UTC")


@pytest.mark.parametrize(
    "zone", ["", "Europe", "Mars/Olympus", "../../etc/passwd", "/etc/localtime", "localtime", "A" * 300]
)
def test_unknown_time_zone_is_refused(zone: str) -> None:
    with pytest.raises(ValueError, match="no time zone"):
        check_cron("* * * * *", zone)


def test_time_beyond_the_calendar_is_an_ordinary_error() -> None:
    with pytest.raises(ValueError, match="never due"):
        next_due("* * * * *", "UTC", 2**62)


def test_expression_that_was_only_due_before_its_zone_skipped_that_hour_is_refused() -> None:
    in_skipped_hour = "*/60 2 25-31 3 */7"
    assert next_due(in_skipped_hour, "Europe/Berlin", 0) == ms("1970-03-29T02:00+01:00")
    with pytest.raises(ValueError, match="never due"):
        check_cron(in_skipped_hour, "Europe/Berlin")
