"""Which launch configs a service had, so that people can compare them and go back to one.

Each has a number for as long as it is known: a service that gets an earlier launch config again has its number again.
The values of environment variables are in here as they are in the service itself.
"""

from collections.abc import Sequence

import msgspec

from node.model import LaunchConfig, LaunchVersion, Service, Sidekick

MAX_VERSIONS = 10
MAX_BYTES = 32 * 1024
"""Of all versions of one service: a launch config may be far larger than others."""

_encode = msgspec.msgpack.Encoder().encode


def with_launch(row: Service, launch: LaunchConfig, sidekicks: tuple[Sidekick, ...], at: int) -> Service:
    """Return the service with this launch config and these sidekicks; those that it has now go into its history."""
    if (launch, sidekicks) == (row.launch, row.sidekicks):
        return row
    history = row.launch_history
    known = next((each for each in history if (each.launch, each.sidekicks) == (launch, sidekicks)), None)
    highest = max(row.launch_number, *(each.number for each in history), 0)
    now = LaunchVersion(number=row.launch_number, launch=row.launch, sidekicks=row.sidekicks, until=at)
    return msgspec.structs.replace(
        row,
        launch=launch,
        sidekicks=sidekicks,
        launch_number=highest + 1 if known is None else known.number,
        launch_history=_newest([*(each for each in history if each is not known), now]),
    )


def versions_of(row: Service) -> tuple[LaunchVersion, ...]:
    """Return what is known of a service's launch configs by number, with the present one."""
    now = LaunchVersion(number=row.launch_number, launch=row.launch, sidekicks=row.sidekicks)
    return tuple(sorted((*row.launch_history, now), key=lambda each: each.number))


def _newest(versions: Sequence[LaunchVersion]) -> tuple[LaunchVersion, ...]:
    """Drop the oldest ones beyond the limits."""
    left, kept = MAX_BYTES, 0
    for each in reversed(versions[-MAX_VERSIONS:]):
        left -= len(_encode(each))
        if left < 0:
            break
        kept += 1
    return tuple(versions[len(versions) - kept :])
