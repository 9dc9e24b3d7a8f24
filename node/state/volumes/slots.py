"""Which anonymous volumes with data pass from one container to the next in the same slot (position) of a service."""

import posixpath
from collections.abc import Iterable
from itertools import islice

from node.model import Container, LaunchConfig, Sidekick
from node.state.rules.affinity import is_global
from node.state.volumes.mounts import MAX_NAME, MOVE_LABEL, may_lose_data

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


def anonymous_paths(rows: Iterable[Container]) -> list[str]:
    """Return where these containers have anonymous volumes with data."""
    return sorted({path for row in rows for path in row.anonymous_volumes})


def slot_number(launch: LaunchConfig, number: int | None) -> int:
    """Return the slot number under which the volumes of the container in slot `number` are recorded.

    It is 0 if `number` is None, or if the service's config `launch` makes it global (one container per host).
    """
    return 0 if is_global(launch.labels) else number or 0
