"""Converts between the API's two time formats: ISO 8601 text in UTC, and milliseconds since the epoch."""

import re
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any

_LAST_SECOND = 253_402_300_799
"""The last second of the year 9999."""
_DIGITS = re.compile(r"-?[0-9]{1,18}\Z")


@lru_cache(maxsize=4096)
def format_time(milliseconds: int) -> str:
    """Format epoch milliseconds like `2016-04-12T08:00:00Z`; cached, since the same times are shown often.

    The time is clamped to the years 1970 to 9999, because it may come from a host with a wrong clock.
    """
    seconds = min(max(milliseconds // 1000, 0), _LAST_SECOND)
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def parse_date(value: Any) -> int | None:
    """Convert a number or an ISO 8601 text to milliseconds since the epoch; None for other values."""
    if isinstance(value, int) and not isinstance(value, bool):
        return value
    if not isinstance(value, str):
        return None
    if _DIGITS.match(value):
        return int(value)
    try:
        moment = datetime.fromisoformat(value)
        # Years near the limits have no timestamp in some time zones.
        return int((moment if moment.tzinfo else moment.replace(tzinfo=UTC)).timestamp() * 1000)
    except ValueError, OverflowError:
        return None
