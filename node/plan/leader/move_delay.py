"""The setting for how long containers wait for a dead host while their service can do without them.  Pure."""

from node.model import State

SETTING = "host.move.delay.seconds"
DEFAULT = 30
MOST = 86_400


def read_seconds(value: str) -> int | None:
    """Return the seconds in a value of SETTING, or None if it is no number from 0 to MOST."""
    is_number = value.isascii() and value.isdecimal() and len(value) <= len(str(MOST))
    return int(value) if is_number and int(value) <= MOST else None


def move_delay(state: State) -> int:
    """Return the seconds from gossip's verdict on a host until all its containers move."""
    seconds = read_seconds(state.settings.get(SETTING, ""))
    return DEFAULT if seconds is None else seconds
