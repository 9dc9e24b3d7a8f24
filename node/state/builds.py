"""One build for each image of a version of a service: the first that a host reports.

No container of a new version is created before that.  Its host resolves the tag and reports the build; `pin_build`
gives the first report to the service and to all containers that wait.  Later containers get it from the service.
"""

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from node.model import UNRESOLVED, Container, ImageBuild, LaunchConfig, RefusedError, Service
from node.state.launch_history import with_builds
from node.state.txn import Txn
from node.state.units import launches_of


def build_for(txn: Txn, service: Service, launch: LaunchConfig) -> ImageBuild | None:
    """Return the build of a new container of a service."""
    return service.builds.get(launch.image, UNRESOLVED) if txn.feature_level >= 4 else None


def kept_builds(builds: Mapping[str, ImageBuild], launches: Iterable[LaunchConfig]) -> dict[str, ImageBuild]:
    """Return those of the builds that the launch configs need; RefusedError if one is malformed."""
    kept = {each.image: builds[each.image] for each in launches if each.image in builds}
    if not all(each.is_valid for each in kept.values()):
        raise RefusedError("InvalidFormat", "a digest is sha256: and 64 hexadecimal digits", "digestsOfVersion")
    return kept


def is_present(service: Service, row: Container) -> bool:
    """Whether a container is of the version that its service has now."""
    upgrade = service.upgrade
    if upgrade is not None and upgrade.made(row.create_index) != upgrade.made(service.create_index + 1):
        return False
    return row.desired != "removed" and row.launch in launches_of(service.launch, service.sidekicks)


def pin_build(txn: Txn, row: Container) -> None:
    """Act on the build that a host has reported for a container, unless that has one."""
    found = row.seen.build
    if found is None or row.service_id is None or row.desired == "removed" or row.build not in (None, UNRESOLVED):
        return
    service, image = txn.table(Service)[row.service_id], row.launch.image
    is_now = is_present(service, row)
    rows = sorted(txn.allocations.by_service[service.id].values(), key=lambda each: each.id)
    alike = [each for each in rows if each.launch.image == image and is_present(service, each) == is_now]
    alike = alike if is_now else [each for each in alike if each.launch == row.launch]
    # The service knows the builds of its present version only; those of another one are in its containers.
    known = [service.builds.get(image)] if is_now else [each.build for each in alike if each.desired != "removed"]
    build = next((each for each in known if each is not None and each != UNRESOLVED), found)
    for each in alike:
        if each.build == UNRESOLVED:
            txn.put(replace(each, build=build))
    if row.build is None:  # An earlier release has made it from the tag.
        txn.put(replace(row, build=found))
    if is_now and image not in service.builds:
        txn.put(with_builds(service, {**service.builds, image: build}))


def build_in_use(row: Container) -> ImageBuild | None:
    """Return the build that a container has or will get, if that is known."""
    if row.seen.external_id is not None and row.seen.build is not None:
        return row.seen.build
    return None if row.build == UNRESOLVED else row.build
