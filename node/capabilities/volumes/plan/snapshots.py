"""Restic snapshots of volumes, and their tags.

The tags alone say what a snapshot contains, so even another cluster can identify it.
"""

from collections import Counter
from collections.abc import Iterable
from urllib.parse import quote, unquote

import msgspec

TAG = "corral-volume"
"""The tag on every volume snapshot; the repository may hold other snapshots too."""
MAX_SNAPSHOTS = 1000
"""Most snapshots in one response."""


class VolumeSnapshot(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """One backup of one volume or folder."""

    id: str
    time: int
    """Milliseconds since the epoch."""
    volume: str
    """A volume name, a host folder, or `STACK/SERVICE/NUMBER:/PATH` for an anonymous volume of a service's container.
    """
    host: str
    """The name of the host that made the backup."""
    environment: str
    """The uuid of the volume's environment."""
    mode: str
    """What the containers did during the backup: `live` (kept running), `paused` or `stopped`."""
    is_torn: bool = False
    """Whether snapshots of other volumes from the same instant are missing, as after a backup that failed half way."""


def tag_of(name: str, value: str) -> str:
    """Return a `name=value` tag, percent-encoded because restic splits its options at commas."""
    return f"{name}={quote(value, safe='/:')}"


def group_tag(name: str, size: int) -> str:
    """Return the `group` tag, which ties together the snapshots that one backup takes at the same instant.

    `name` identifies the group, and `size` is the number of snapshots (one per volume) in a complete group.
    """
    return tag_of("group", f"{name}/{size}")


def torn_groups(groups: Iterable[str]) -> set[str]:
    """Return the tag values of the incomplete groups: those whose number of snapshots is not the `size` in their tag.

    `groups` has the value of the `group` tag (see `group_tag`) of each snapshot in a repository, or "" for a snapshot
    without that tag.
    """
    return {group for group, count in Counter(groups).items() if group and not group.endswith(f"/{count}")}


def read_tags(tags: Iterable[str]) -> dict[str, str]:
    """Return the values of tags by their names."""
    return {name: unquote(value) for name, _, value in (each.partition("=") for each in tags)}


def newest_first(snapshots: Iterable[VolumeSnapshot]) -> list[VolumeSnapshot]:
    """Return at most MAX_SNAPSHOTS snapshots, newest first.

    If there are too many, the latest snapshot of each volume on each host is the last to be dropped.
    """
    ordered = sorted(snapshots, key=lambda each: -each.time)
    latest = {(each.volume, each.host): each.id for each in reversed(ordered)}
    kept = sorted(ordered, key=lambda each: latest[each.volume, each.host] != each.id)[:MAX_SNAPSHOTS]
    return sorted(kept, key=lambda each: -each.time)
