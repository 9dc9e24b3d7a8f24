"""Evaluates cron expressions in a time zone, with the library cronsim, which is loaded on first use.

Expressions have the five fields of crontab(5). As in Debian's cron, a fixed time of day is due once on both days of a
clock change: when the clock resumes if it is skipped, and the first time if it is repeated.

Command handlers may call only `check_syntax`: time zone data differs between hosts, and replicas must agree.
"""

import re
from datetime import datetime
from functools import lru_cache
lazy from zoneinfo import TZPATH, ZoneInfo, ZoneInfoNotFoundError

lazy from cronsim import CronSim, CronSimError

MAX_LENGTH = 200
"""Maximum characters of an expression, and of the name of a time zone."""
_CHECK_FROM = 1_767_225_600_000
"""2026-01-01 in epoch milliseconds. Earlier years do not count for whether an expression is due: zones change rules."""
_FIELD = re.compile(r"(?:[0-9*,/-]|[A-Za-z]{3})+")
"""Leaves out cronsim's `L` and `#`, with which an expression that is never due takes a search of 50 years."""
_ZONE = re.compile(r"[A-Z][\w+-]*(?:/[A-Z][\w+-]*){0,2}", re.ASCII)
"""The names of the IANA database. Paths and files such as `localtime` do not match."""


def check_syntax(expression: str, zone: str) -> None:
    """Raise ValueError unless the texts have the form of a cron expression and of the name of a time zone."""
    fields = expression.split()
    if len(expression) > MAX_LENGTH or len(fields) != 5 or not all(map(_FIELD.fullmatch, fields)):
        raise ValueError(
            f"{expression[:60]!a} is no cron expression: give minute, hour, day, month and weekday, as in '30 2 * * *'"
        )
    if len(zone) > MAX_LENGTH or not _ZONE.fullmatch(zone):
        raise _unknown_zone(zone)


def _unknown_zone(zone: str) -> ValueError:
    return ValueError(f"{zone[:60]!a} is no time zone: give a name such as Europe/Berlin or UTC")


def system_zone_folders() -> tuple[str, ...]:
    """Return the folders in which a time zone is looked up first. The package tzdata comes after them."""
    return TZPATH


def check_cron(expression: str, zone: str) -> None:
    """Raise ValueError unless the time zone exists and the expression is valid and ever due."""
    next_due(expression, zone, _CHECK_FROM)


def next_due(expression: str, zone: str, after: int) -> int:
    """Return the first due time that is later than `after`, both in epoch milliseconds; raise as `check_cron` does."""
    if isinstance(found := _cached_search(expression, zone, after), str):
        raise ValueError(found)
    return found


@lru_cache(maxsize=4096)
def _cached_search(expression: str, zone: str, after: int) -> int | str:
    """Return the due time or the error message.  Errors are cached too, since a search in vain takes longest."""
    try:
        return _search(expression, zone, after)
    except ValueError as error:
        return str(error)


def _search(expression: str, zone: str, after: int) -> int:
    check_syntax(expression, zone)
    try:
        rules = ZoneInfo(zone)
    except ZoneInfoNotFoundError, OSError, ValueError:
        raise _unknown_zone(zone) from None
    try:
        times = CronSim(expression, datetime.fromtimestamp(after // 1000, rules))
        # In the repeated hour of a clock change, cronsim begins with times of its first pass.
        return next(due for each in times if (due := int(each.timestamp()) * 1000) > after)
    except CronSimError as error:
        raise ValueError(f"the cron expression {expression!a} has a {str(error).lower()}") from None
    except StopIteration, OverflowError, OSError, ValueError:
        raise ValueError(f"the cron expression {expression!a} is never due") from None
