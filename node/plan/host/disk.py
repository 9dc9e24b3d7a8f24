"""When Docker's disk counts as nearly full, and which of the images that Corral has pulled may go.  Pure."""

from collections.abc import Iterator, Mapping, Sequence

from node.model import Container, ImageBuild, LaunchConfig, Service, State
from node.model.images import split_image
from node.plan.leader.builder import Steps
from node.ports import DiskSpace, PulledImage
from node.state.launch_history import versions_of
from node.state.units import launches_of

LEAST_FREE_BYTES = 2**30
LEAST_FREE_SHARE = 0.05
"""Counts on small disks, where it is less than LEAST_FREE_BYTES."""
KEPT_FOR = 24 * 3600.0
"""Seconds for which an image stays when nothing needs it: it may have been pulled in advance, or be needed again."""
KEPT_WHEN_FULL = 300.0

ImageUse = tuple[Container | Service, LaunchConfig, ImageBuild | None]


def least_free_bytes(space: DiskSpace) -> float:
    """Return the free space below which a disk counts as nearly full."""
    return min(LEAST_FREE_BYTES, space.total_bytes * LEAST_FREE_SHARE)


def is_nearly_full(space: DiskSpace, *, was: bool) -> bool:
    """Whether the disk is nearly full; if it `was`, it takes half as much space again to end that."""
    return space.free_bytes < least_free_bytes(space) * (1.5 if was else 1)


def find_unneeded(state: State, environment_id: int, pulled: Sequence[PulledImage]) -> Steps[list[str]]:
    """Return the ids of the images that no container of the environment needs, and no version that a service keeps."""
    needed: set[str] = set()
    for _, launch, build in image_uses(state, environment_id):
        needed |= {build.id, build.digest} if build else set()
        # A host that lacks a build from no registry uses the tag.
        needed |= set() if build and build.digest else {_key(launch.image)}
        yield
    return [each.id for each in pulled if needed.isdisjoint((each.id, *map(_key, each.names)))]


def image_uses(state: State, environment_id: int) -> Iterator[ImageUse]:
    """Yield each container, and each version that a service keeps, with its launch config and build."""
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
    """Return the images that have been unneeded for long enough; times are seconds."""
    return [each for each, since in unneeded_since.items() if now - since >= (KEPT_WHEN_FULL if is_full else KEPT_FOR)]
