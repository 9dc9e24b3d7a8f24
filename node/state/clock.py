"""Computes the timestamps of Raft log entries, so that clock skew between leaders does not turn time back. Pure."""

MAX_BACK_MS = 300_000
"""The largest lag of the leader's clock behind the previous entry that is treated as clock skew.

Up to this limit, new entries repeat the previous timestamp until the clock catches up. Beyond it, the previous
timestamp is taken to be wrong and time jumps back; otherwise all later entries would have a wrong date.
"""


def next_time(last: int, now: int) -> int:
    """Return the timestamp for a new log entry. All times are in milliseconds since the epoch.

    `last` is the previous entry's timestamp, and `now` the leader's clock. The result is the later of the two, unless
    `now` is more than MAX_BACK_MS behind `last`: then the result is `now`.
    """
    return now if now < last - MAX_BACK_MS else max(last, now)
