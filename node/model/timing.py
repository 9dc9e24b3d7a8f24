"""Exponential back-off, and the intervals of schedules.  Pure; neither reads a clock."""

import re

_MAX_DOUBLINGS = 32
"""Enough to reach every limit; without a bound, a long series of failures would overflow a float."""
_UNIT_MS = {"m": 60_000, "h": 3_600_000, "d": 86_400_000}


def backoff[Duration: (int, float)](failures: int, first: Duration, longest: Duration) -> Duration:
    """Return the delay after consecutive failures: 0 without any, then `first`, doubling up to `longest`."""
    if failures <= 0:
        return 0
    return min(first * (1 << min(failures - 1, _MAX_DOUBLINGS)), longest)


def parse_interval_ms(text: str) -> int:
    """Return the milliseconds of an interval such as 30m, 6h or 1d, and 0 for any other text.

    All replicas must validate labels alike with this function. So new syntax may be accepted only once every host's
    release knows it (node.model.features).
    """
    match = re.fullmatch(r"([1-9][0-9]{0,3})([mhd])", text)
    return int(match[1]) * _UNIT_MS[match[2]] if match else 0
