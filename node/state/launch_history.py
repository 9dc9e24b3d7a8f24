"""The version history of a service's configuration, for comparing versions and reverting to one.

A *version* consists of the launch config (container settings), the sidekicks (sidecars) and the *builds*, which map
each image name to the exact image that it is pinned to. A version keeps its number while it is in the history, even if
the service returns to it. Values of environment variables are stored here just as in the service itself.
"""

from collections.abc import Iterator, Sequence

import msgspec

from node.model import ImageBuild, LaunchConfig, LaunchVersion, RefusedError, Service, Sidekick
from node.state.units import launches_of

MAX_VERSIONS = 10
MAX_BYTES = 72 * 1024
"""Maximum encoded size of one service's history, with its variables sealed; launch configs vary widely in size."""

_encode = msgspec.msgpack.Encoder().encode


def with_launch(
    row: Service,
    launch: LaunchConfig,
    sidekicks: tuple[Sidekick, ...],
    builds: dict[str, ImageBuild],
    at: int,
    *,
    is_new: bool = False,
) -> Service:
    """Return the service switched to the given version. Its current version enters the history, ending at `at` (ms).

    A version that is found in the history gets back its number and its `never_ran` flag. Any other version gets the
    next number, and `is_new` marks it as never having run a container.
    """
    if (launch, sidekicks, builds) == _version(row):
        return row
    history = row.launch_history
    known = next((each for each in history if _version(each) == (launch, sidekicks, builds)), None)
    highest = max(row.launch_number, *(each.number for each in history), 0)
    now = _present(row, until=at)
    return msgspec.structs.replace(
        row,
        launch=launch,
        sidekicks=sidekicks,
        builds=builds,
        launch_number=highest + 1 if known is None else known.number,
        never_ran=is_new if known is None else known.never_ran,
        launch_history=_newest([*(each for each in history if each is not known), now]),
    )


def with_builds(row: Service, builds: dict[str, ImageBuild]) -> Service:
    """Return the service with its builds replaced, without creating a new version.

    If the result equals a version in the history, the service takes over that version's number, and the duplicate
    leaves the history.
    """
    row = msgspec.structs.replace(row, builds=builds)
    known = next((each for each in row.launch_history if _version(each) == _version(row)), None)
    if known is None:
        return row
    others = tuple(each for each in row.launch_history if each is not known)
    never_ran = row.never_ran and known.never_ran
    return msgspec.structs.replace(row, launch_number=known.number, launch_history=others, never_ran=never_ran)


def _version(of: Service | LaunchVersion) -> tuple[LaunchConfig, tuple[Sidekick, ...], dict[str, ImageBuild]]:
    return of.launch, of.sidekicks, of.builds


def _present(row: Service, until: int | None = None) -> LaunchVersion:
    return LaunchVersion(
        number=row.launch_number,
        launch=row.launch,
        sidekicks=row.sidekicks,
        builds=row.builds,
        until=until,
        never_ran=row.never_ran,
    )


def versions_of(row: Service) -> tuple[LaunchVersion, ...]:
    """Return the service's current version and all versions in its history, sorted by number."""
    return tuple(sorted((*row.launch_history, _present(row)), key=lambda each: each.number))


def earlier_launches(row: Service) -> Iterator[LaunchConfig]:
    """Yield the launch configs that a rollback of the service can restore, including those of its sidekicks."""
    for each in row.launch_history:
        yield from launches_of(each.launch, each.sidekicks)
    if row.upgrade is not None:
        yield from launches_of(row.upgrade.previous, row.upgrade.previous_sidekicks)


def version_numbered(row: Service, number: int) -> LaunchVersion | None:
    """Return the service's version with this number, or None if it is neither current nor in the history."""
    return next((each for each in versions_of(row) if each.number == number), None)


def check_unchanged_since(row: Service, number: int) -> None:
    """Raise RefusedError unless the service's launch configs are those of version `number`.  Builds may differ."""
    read = version_numbered(row, number)
    if read is None or (read.launch, read.sidekicks) != (row.launch, row.sidekicks):
        message = f"service {row.name} has changed since version {number}: look at it again, then repeat your change"
        raise RefusedError("PreconditionFailed", message)


def _newest(versions: Sequence[LaunchVersion]) -> tuple[LaunchVersion, ...]:
    """Drop the oldest ones beyond the limits."""
    left, kept = MAX_BYTES, 0
    for each in reversed(versions[-MAX_VERSIONS:]):
        left -= len(_encode(each))
        if left < 0:
            break
        kept += 1
    return tuple(versions[len(versions) - kept :])
