"""Image garbage collection policy: when Docker's disk is nearly full, and which pulled images to remove.  Pure."""

from collections.abc import Iterator, Mapping, Sequence

from node.model import Container, ImageBuild, LaunchConfig, Service, State
from node.model.images import split_image
from node.ports import DiskSpace, PulledImage
from node.state.launch_history import versions_of
from node.state.units import launches_of
from node.steps import Steps

MIN_FREE_BYTES = 2**30
MIN_FREE_FRACTION = 0.05
"""Fraction of the disk that must be free; applies to small disks, where it is less than MIN_FREE_BYTES."""
IMAGE_RETENTION = 24 * 3600.0
"""Seconds for which an unneeded image is kept, since it may have been pulled in advance or be needed again."""
IMAGE_RETENTION_WHEN_FULL = 300.0
"""Seconds for which an unneeded image is kept while the disk is nearly full."""

ImageUse = tuple[Container | Service, LaunchConfig, ImageBuild | None]
"""One use of an image: its user, the launch config that names it, and the id or digest that it is pinned to, if any."""


def min_free_bytes(space: DiskSpace) -> float:
    """Return the free space below which a disk counts as nearly full."""
    return min(MIN_FREE_BYTES, space.total_bytes * MIN_FREE_FRACTION)


def is_nearly_full(space: DiskSpace, *, was_full: bool) -> bool:
    """Whether the disk is nearly full, with hysteresis: if it `was_full`, the threshold is 1.5 times as high."""
    return space.free_bytes < min_free_bytes(space) * (1.5 if was_full else 1)


def find_unneeded(state: State, environment_id: int, pulled: Sequence[PulledImage]) -> Steps[list[str]]:
    """Return the ids of the images in `pulled` that `image_uses` finds no use for, yielding to let other tasks run."""
    needed: set[str] = set()
    for _, launch, build in image_uses(state, environment_id):
        needed |= {build.id, build.digest} if build else set()
        # A host that lacks a build from no registry uses the tag.
        needed |= set() if build and build.digest else {_key(launch.image)}
        yield
    return [each.id for each in pulled if needed.isdisjoint((each.id, *map(_key, each.names)))]


def image_uses(state: State, environment_id: int) -> Iterator[ImageUse]:
    """Yield the image uses of an environment's containers and services, including versions kept for a rollback."""
    for row in state.containers.values():
        if row.environment_id == environment_id and row.removed is None:
            yield row, row.launch, row.build
    for service in state.services.values():
        if service.environment_id == environment_id and service.removed is None:
            versions = [(each.launch, each.sidekicks, each.builds) for each in versions_of(service)]
            if (upgrade := service.upgrade) is not None:
                versions.append((upgrade.previous, upgrade.previous_sidekicks, upgrade.previous_builds))
            for launch, sidekicks, builds in versions:
                yield from ((service, each, builds.get(each.image)) for each in launches_of(launch, sidekicks))


def _key(name: str) -> str:
    repository, tag, digest = split_image(name)
    return digest or f"{repository}:{tag}"


def pick_removals(unneeded_since: Mapping[str, float], now: float, *, is_full: bool) -> list[str]:
    """Return the ids of the images whose retention time has passed. `is_full` selects the time for a full disk.

    `unneeded_since` maps each image id to when it became unneeded, in seconds on the same clock as `now`.
    """
    return [
        each
        for each, since in unneeded_since.items()
        if now - since >= (IMAGE_RETENTION_WHEN_FULL if is_full else IMAGE_RETENTION)
    ]
