"""Passes anonymous volumes with data from one container to the next in the same slot (position) of a service.

While a container has them they are recorded in its row; between two containers, in the row of their host.
"""

import posixpath
from collections.abc import Callable, Collection, Iterable, Sequence
from itertools import islice

from msgspec.structs import replace

from node.model import Container, Host, LaunchConfig, Sidekick, SlotVolume
from node.state.resources.volumes import (
    MAX_NAME,
    MAX_REMEMBERED,
    MOVE_LABEL,
    allows_overlap,
    anonymous_data,
    anonymous_paths,
    may_lose_data,
    why_old_stops_first,
)
from node.state.rules.affinity import is_global
from node.state.units import launches_of

MAX_ANONYMOUS = 16
"""Maximum anonymous volumes recorded per container; its image decides how many it has."""
MAX_PATH = 1024
"""Maximum length of a recorded volume's mount path, in characters."""
UNTRACKED_VOLUME_WARNING = "it has more anonymous volumes than Corral can track"
"""Part of such a container's status message."""


def limit_anonymous_volumes(volumes: dict[str, str]) -> dict[str, str]:
    """Cut `volumes` (mount path → volume name) to MAX_ANONYMOUS entries, skipping overlong paths and names."""
    if not volumes:
        return {}
    fitting = (each for each in sorted(volumes.items()) if len(each[0]) <= MAX_PATH and len(each[1]) <= MAX_NAME)
    return dict(islice(fitting, MAX_ANONYMOUS))


def untracked_volume_error(launch: LaunchConfig, declared: Iterable[str], inherited: Iterable[str] = ()) -> str | None:
    """Return why a container must not be created if one of its anonymous volumes could not be recorded, or else None.

    `declared` are the paths of those from its image and its predecessor, `inherited` of those from `volumes_from`.
    """
    paths = map(posixpath.normpath, (*declared, *(each for each in launch.data_volumes if ":" not in each)))
    own = {path for path in paths if inherits_volume(launch, path)}
    untracked = own.difference(limit_anonymous_volumes(dict.fromkeys(own.union(inherited), "")))
    if not untracked:
        return None
    return (
        f"Corral keeps track of {MAX_ANONYMOUS} anonymous volumes of a container, so its successor would start without"
        f" the data in {min(untracked)[:MAX_NAME]}: use named volumes; if all its data is disposable, add the label"
        f" {MOVE_LABEL}=always"
    )


def inherits_volume(launch: LaunchConfig, path: str) -> bool:
    """Whether a new container gets the anonymous volume that its slot has at this path."""
    taken = (*(each.split(":")[1] for each in launch.data_volumes if ":" in each), *launch.tmpfs)
    return not may_lose_data(launch) and path not in map(posixpath.normpath, taken)


def may_leave_data(old: Iterable[Container], launch: LaunchConfig, sidekicks: Iterable[Sidekick]) -> bool:
    """Whether one of `old` has an anonymous volume, written or not, that its successor with this config must get."""
    configs = {"": launch} | {each.name: each.launch for each in sidekicks}
    heirs = {name for name, each in configs.items() if not may_lose_data(each)}
    rows = (row for row in old if row.sidekick in heirs and not may_lose_data(row.launch))
    return any(row.anonymous_volumes or row.seen.has_unwritten_volumes for row in rows)


def may_overlap(old: Collection[Container], launch: LaunchConfig, sidekicks: Sequence[Sidekick]) -> bool:
    """Whether an upgrade may run containers with these configs beside a service's `old` ones."""
    new = launches_of(launch, sidekicks)
    if may_leave_data(old, launch, sidekicks):
        return allows_overlap(new)
    return why_old_stops_first((row.launch for row in old), new, anonymous_paths(old)) is None


def slot_number(launch: LaunchConfig, number: int | None) -> int:
    """Return the slot number under which the volumes of the container in slot `number` are recorded.

    It is 0 if `number` is None, or if the service's config `launch` makes it global (one container per host).
    """
    return 0 if is_global(launch.labels) else number or 0


def inherit_slot_volumes(
    host: Host, row: Container, number: int, predecessors: Iterable[Container]
) -> tuple[Host, Container]:
    """Give the new container `row` the anonymous volumes of slot `number`; return the updated host and row.

    The volumes come from the host's record and from `predecessors`, the containers that `row` replaces.
    """
    slot = row.service_id, number, row.sidekick
    left = [each for each in host.anonymous_volumes if each.number == number and _slot_of(each) == slot]
    found = {each.path: each.name for each in left}
    for old in sorted(predecessors, key=lambda each: each.id):
        if (old.host_id, old.sidekick) == (host.id, row.sidekick):
            found |= anonymous_data(old)
    taken = limit_anonymous_volumes({path: name for path, name in found.items() if inherits_volume(row.launch, path)})
    others = tuple(
        each
        for each in host.anonymous_volumes
        if each.number != number or each.path not in taken or _slot_of(each) != slot
    )
    return replace(host, anonymous_volumes=others), replace(row, anonymous_volumes=taken)


def left_volumes(row: Container, number: int, others: Iterable[Container]) -> tuple[SlotVolume, ...]:
    """Return the anonymous volumes that the removed container `row` leaves in slot `number`.

    Volumes that a container in `others` still uses are skipped.
    """
    held = {name for other in others for name in other.anonymous_volumes.values()}
    return tuple(
        SlotVolume(
            name=name,
            path=path,
            service_id=row.service_id or 0,
            number=number,
            sidekick=row.sidekick,
            left_at=row.removed or 0,
        )
        for path, name in anonymous_data(row).items()
        if name not in held
    )


def with_slot_volumes(host: Host, left: tuple[SlotVolume, ...], exists: Callable[[int], bool]) -> Host:
    """Return `host` with the anonymous volumes `left` added to its records.

    `exists` tells whether a service id still exists. A long list loses the volumes of removed services, which no
    container can get again.
    """
    volumes = host.anonymous_volumes + left
    owners = [each.service_id for each in volumes]
    if len(volumes) > MAX_REMEMBERED and (gone := {each for each in set(owners) if not exists(each)}):
        volumes = tuple(each for each in volumes if each.service_id not in gone)
    return replace(host, anonymous_volumes=volumes)


def _slot_of(left: SlotVolume) -> tuple[int, int, str]:
    return left.service_id, left.number, left.sidekick
