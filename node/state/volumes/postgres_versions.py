"""Refuses to give a PostgreSQL server the data of another major version, on which it cannot start. Pure.

Only the tags of the images tell the versions. The rule refuses nothing that they leave open, such as `latest`.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from node.model import LaunchConfig, ServiceConfig
from node.model.casing import lowercase
from node.model.images import split_image
from node.state.volumes.databases import data_location, database_kind, is_known_server
from node.state.volumes.mounts import MAX_NAME, is_within
from node.state.volumes.slots import inherits_volume

POSTGRES_ADVICE = "keep the version, or move the data to a new volume as docs/guides/postgres-upgrade.md shows"
_MAJOR = r"(9\.[0-6]|[1-3][0-9])(?![0-9])"
_LEADING_VERSION, _MARKED_VERSION = re.compile(_MAJOR), re.compile(rf"(?:^|-)pg{_MAJOR}")
_EXTENSIONS = ("pgvector", "timescaledb", "timescaledb-ha")
"""The images whose tags begin with the version of an extension."""
_HOME = "/var/lib/postgresql"


class MajorChange(NamedTuple):
    """The configs of a PostgreSQL server before and after an upgrade that changes its major version."""

    before: LaunchConfig
    after: LaunchConfig


def major_version(launch: LaunchConfig) -> str | None:
    """Return the major version of a PostgreSQL server, such as `17` or `9.6`; None if it is none, or is not known."""
    if database_kind(launch.image) != "postgres" or not is_known_server(launch):
        return None
    tag = split_image(launch.image)[1]
    found = _MARKED_VERSION.search(tag) or (None if _image_name(launch) in _EXTENSIONS else _LEADING_VERSION.match(tag))
    return found[1] if found else None


def _image_name(launch: LaunchConfig) -> str:
    return split_image(launch.image)[0].rpartition("/")[2]


def find_major_changes(old: ServiceConfig, new: ServiceConfig) -> Iterator[MajorChange]:
    """Yield the containers of a service that get another major version, except by an image that converts the data."""
    sidekicks = {lowercase(each.name): each.launch for each in new.sidekicks}
    pairs = ((each.launch, sidekicks.get(lowercase(each.name), each.launch)) for each in old.sidekicks)
    for before, after in ((old.launch, new.launch), *pairs):
        was, now = major_version(before), major_version(after)
        if was and now and was != now and _image_name(after) != "pgautoupgrade":
            yield MajorChange(before, after)


def why_data_is_unreadable(
    old: ServiceConfig,
    new: ServiceConfig,
    *,
    anonymous: Collection[str],
    unwritten: Collection[str],
    earlier: Sequence[LaunchConfig],
) -> str | None:
    """Return why a PostgreSQL server could not start after an upgrade from `old` to `new`; None if it could.

    `anonymous` and `unwritten` are as for `abandoned_data`. `earlier` has the launch configs in the service's history:
    a return to a version that it had on the same data is a rollback, which is never refused.
    """
    for before, after in find_major_changes(old, new):
        same_version = (each for each in earlier if major_version(each) == major_version(after))
        is_rollback = any(_kept_data(each, after, anonymous) for each in same_version)
        if (data := _kept_data(before, after, anonymous)) and data not in unwritten and not is_rollback:
            was, now = major_version(before), major_version(after)
            return f"PostgreSQL {now} cannot start on the data of PostgreSQL {was} in {data[:MAX_NAME]}"
    return None


def _kept_data(before: LaunchConfig, after: LaunchConfig, anonymous: Iterable[str]) -> str | None:
    """Return the volume or folder in which both servers have their data directory; None if there is none.

    Version 18 has moved that directory within its volume, and refuses to start if it finds the old one. So another
    path in the same volume counts as another directory only if PGDATA names it.
    """
    was, now = data_location("postgres", before), data_location("postgres", after)
    if was is not None and now is not None:
        is_moved = was[1] != now[1] and after.environment.get("PGDATA") not in (None, before.environment.get("PGDATA"))
        return was[0] if was[0] == now[0] and not is_moved else None
    paths = (path for path in anonymous if is_within(path, [_HOME]) and inherits_volume(after, path))
    return next((f"VOLUME {path}" for path in paths), None) if was is None and now is None else None
