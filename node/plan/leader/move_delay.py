"""The setting for how many seconds to wait before a dead host's containers are rescheduled. Pure.

The delay applies only to containers that their service can do without in the meantime.
"""

from node.model import State

SETTING = "host.move.delay.seconds"
DEFAULT = 30
MAX_MOVE_DELAY = 86_400


def parse_move_delay(value: str) -> int | None:
    """Return the seconds in a value of SETTING, or None unless it is an integer from 0 to MAX_MOVE_DELAY."""
    is_number = value.isascii() and value.isdecimal() and len(value) <= len(str(MAX_MOVE_DELAY))
    return int(value) if is_number and int(value) <= MAX_MOVE_DELAY else None


def move_delay(state: State) -> int:
    """Return the seconds from when gossip declares a host dead until all its containers move."""
    seconds = parse_move_delay(state.settings.get(SETTING, ""))
    return DEFAULT if seconds is None else seconds
