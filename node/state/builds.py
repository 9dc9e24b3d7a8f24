"""Image pinning: makes all containers of a service version use the same *build*, the exact image behind a tag.

Containers of a new version start out with the build UNRESOLVED, and are not created in Docker yet. Their hosts resolve
the tag to a digest or id and report it. `pin_build` stores the first reported build in the service and in the waiting
containers. Later containers copy it from the service. A scheduled job has no container until it runs, so `pin_jobs`
gives it the build of a service that is deployed with it.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import islice

from msgspec.structs import replace

from node.model import UNRESOLVED, Container, ImageBuild, LaunchConfig, RefusedError, Service
from node.state.jobs import launch_of_run
from node.state.launch_history import with_builds
from node.state.txn import Txn
from node.state.units import launches_of

MAX_PINNED = 64
"""Maximum number of other containers that one report pins, which bounds the rows that a command writes.

The remaining containers get the same build when their own hosts report.
"""


def build_for(service: Service, launch: LaunchConfig) -> ImageBuild:
    """Return the build that the service has pinned for the image of `launch`, or UNRESOLVED if there is none yet."""
    return service.builds.get(launch.image, UNRESOLVED)


def needed_builds(builds: Mapping[str, ImageBuild], launches: Iterable[LaunchConfig]) -> dict[str, ImageBuild]:
    """Return the entries of `builds` (image name → build) that `launches` use. Raises RefusedError for a bad digest."""
    kept = {each.image: builds[each.image] for each in launches if each.image in builds}
    if not all(each.is_valid for each in kept.values()):
        raise RefusedError("InvalidFormat", "a digest is sha256: and 64 hexadecimal digits", "digestsOfVersion")
    return kept


def is_current_version(service: Service, row: Container) -> bool:
    """Whether a container is of the version that its service has now. False if it is being removed."""
    upgrade = service.upgrade
    if upgrade is not None and upgrade.made(row.create_index) != upgrade.made(service.create_index + 1):
        return False
    launch = service.launch if service.schedule is None else launch_of_run(service.launch)
    return row.desired != "removed" and row.launch in launches_of(launch, service.sidekicks)


def pin_build(txn: Txn, row: Container) -> None:
    """Record the build that a host has reported for the container `row`, so that its whole version uses that build.

    If the version already has a build, `row` gets that build instead. Up to MAX_PINNED other containers of the version
    that wait for the same image are pinned too. If `row` is of the service's current version, the build is also stored
    in the service. Does nothing if `row` is already pinned, is standalone or is being removed. A container from before
    pinning (`build` is None) gets the reported build, and pins no other container.
    """
    found = row.seen.build
    if found is None or row.service_id is None or row.desired == "removed" or row.build not in (None, UNRESOLVED):
        return
    service, image = txn.table(Service)[row.service_id], row.launch.image
    is_current = is_current_version(service, row)
    if is_current and image not in service.builds:
        service = with_builds(service, {**service.builds, image: found})
        txn.put(service)
    if row.build is None:  # An earlier release has made it from the tag.
        txn.put(replace(row, build=found))
        return
    rows = sorted(txn.allocations.by_service[service.id].values(), key=lambda each: each.id)
    if is_current:
        build = service.builds.get(image, found)
        alike = (each for each in rows if each.build == UNRESOLVED and is_current_version(service, each))
    else:  # The service knows the builds of its present version only; those of another one are in its containers.
        others = [each for each in rows if each.launch == row.launch and not is_current_version(service, each)]
        known = (each.build for each in others if each.desired != "removed")
        build = next((each for each in known if each is not None and each != UNRESOLVED), found)
        alike = (each for each in others if each.build == UNRESOLVED)
    waiting = (each for each in alike if each.launch.image == image and each.id != row.id)
    for each in (row, *islice(waiting, MAX_PINNED)):
        txn.put(replace(each, build=build))


def pin_jobs(txn: Txn, services: Sequence[Service]) -> None:
    """Give each scheduled job among `services` that has no build yet the one that another of them has for its image."""
    known = {(row.launch.image, row.launch.platform): row.builds for row in services if row.launch.image in row.builds}
    for job in (row for row in services if row.schedule is not None and not row.builds):
        if builds := known.get((job.launch.image, job.launch.platform)):
            txn.put(with_builds(job, {job.launch.image: builds[job.launch.image]}))


def build_in_use(row: Container) -> ImageBuild | None:
    """Return the build that a container has or will get, if that is known."""
    if row.seen.external_id is not None and row.seen.build is not None:
        return row.seen.build
    return None if row.build == UNRESOLVED else row.build
