"""Planner for local (registry-less) images: who needs them, where to fetch them, where to replicate them. Pure.

A *reference* is a local image's full name with its tag, and a *build* is the exact image that a service is pinned to.
`own` lists this host's images, `others` those of the other responding hosts by host id, and `held` those of several
hosts. `needed` has the references in use. `Steps[T]` is a generator that yields to the event loop and returns a T.
"""

from collections.abc import Collection, Iterator, Mapping

from node.model import Container, Host, ImageBuild, LaunchConfig, State
from node.model.local_images import COPY, HostImages, LocalImage, is_local, local_reference
from node.plan.host.disk import image_uses
from node.ports import EngineError
from node.state.launch_history import versions_of
from node.state.units import launches_of
from node.steps import Steps


def needed_references(launch: LaunchConfig, build: ImageBuild | None) -> Iterator[str]:
    """Yield the references of the local images without which a container of this version cannot be created."""
    copy = local_reference(COPY, build.id) if build and build.id and not build.digest else None
    return filter(None, (launch.image if is_local(launch.image) else copy, *launch.content_images))


def find_image_users(state: State, environment_id: int) -> Steps[dict[str, set[str]]]:
    """Map each local image's reference to the names of the services and containers that need the image.

    An image that is needed only for a rollback counts too.
    """
    users: dict[str, set[str]] = {}
    for row, launch, build in image_uses(state, environment_id):
        for reference in needed_references(launch, build):
            user = state.services.get(row.service_id or 0, row) if isinstance(row, Container) else row
            name = user.title if isinstance(user, Container) else f"{state.stacks[user.stack_id].name}/{user.name}"
            users.setdefault(reference, set()).add(name)
        yield
    return users


def find_unpullable_builds(state: State, environment_id: int) -> Steps[set[str]]:
    """Return the images that any version of the environment's services needs, and that no registry has.

    Local images are given by reference, and images made directly with a host's Docker by image id.
    """
    found: set[str] = set()
    for service in state.services.values():
        if service.environment_id == environment_id and service.removed is None:
            for version in versions_of(service):
                for each in launches_of(version.launch, version.sidekicks):
                    found.update(filter(is_local, (each.image, *each.content_images)))
                found |= {build.id for image, build in version.builds.items() if not (build.digest or is_local(image))}
        yield
    return found


def find_upcoming_images(state: State, host: Host) -> set[str]:
    """Return the local images to which services are being upgraded that have a running container on `host`."""
    upgraded = {each.id: each for each in state.services.values() if each.state == "upgrading"}
    rows = state.containers.values() if upgraded and host.state == "active" and not host.disk_is_full else ()
    here = {row.service_id for row in rows if row.host_id == host.id and row.desired == "running"}
    launches = (
        one for each in upgraded.values() if each.id in here for one in launches_of(each.launch, each.sidekicks)
    )
    return {reference for each in launches for reference in needed_references(each, None)}


def find_lost_images(state: State, environment_id: int, held: Collection[HostImages]) -> dict[str, str]:
    """Return an alarm text, by image id, for each registry-less build that a service needs and `held` lacks.

    Builds that are needed only for a rollback count too.
    """
    listed, alarms = {image.id for each in held for image in each.images}, {}
    for service in state.services.values():
        if service.environment_id == environment_id and service.removed is None:
            previous = service.upgrade.previous_builds if service.upgrade else {}
            for image, build in (*service.builds.items(), *previous.items()):
                if not build.digest and build.id not in listed:
                    what = f"the build of {image} that {state.stacks[service.stack_id].name}/{service.name} needs"
                    alarms[build.id] = f"no host has {what}: build it again, upgrade the service, and finish that"
    return alarms


def pick_protected(held: Collection[HostImages], needed: Collection[str]) -> set[str]:
    """Return the references of the images that get a backup and a copy on a second host.

    These are all images in `needed`, and for each image name the newest image in `held`.
    """
    newest = {image.name: image.reference for image in _oldest_first(held) if image.name != COPY}
    return {*needed, *newest.values()}


def other_hosts(state: State, host: Host) -> list[Host]:
    """Return the other hosts of `host`'s environment, except removed ones."""
    alike = (each for each in state.hosts.values() if each.environment_id == host.environment_id)
    return [each for each in alike if each.removed is None and each.id != host.id]


def pick_sources(
    state: State, host: Host, own: HostImages, others: Mapping[int, HostImages], reference: str
) -> list[tuple[Host, LocalImage]]:
    """Return the hosts from which `host` can fetch the image `reference`, each with its copy, in the order to try.

    If `host` already has the image, the list may be empty. Otherwise EngineError is raised in two cases: no responding
    host has the image, or the image is for another CPU architecture.
    """
    held = [(key, image) for key, each in others.items() for image in each.images if image.reference == reference]
    if any(each.reference == reference for each in own.images):
        # Only the origin is to be taken over, so the latest comes first.
        return [(state.hosts[key], image) for key, image in sorted(held, key=lambda each: each[1].origin, reverse=True)]
    if not held:
        silent = ", ".join([each.name for each in other_hosts(state, host) if each.id not in others][:5])
        back = f"bring back {silent}, or " if silent else ""
        again = "make it again with `node compose up --build` or `node image push`"
        raise EngineError("image-missing", f"no host of this environment that answers has {reference}: {back}{again}")
    if (theirs := others[held[0][0]].architecture) != own.architecture:
        advice = f"keep the service on hosts with {theirs} by a host label, or use a registry"
        raise EngineError("failed", f"{reference} is for {theirs}, and {host.name} is {own.architecture}: {advice}")
    first = host.id % len(held)  # Hosts that fetch at the same time begin with different sources.
    return [(state.hosts[key], image) for key, image in held[first:] + held[:first]]


def pick_spares(
    state: State, own: HostImages, others: Mapping[int, HostImages], needed: Collection[str]
) -> Iterator[tuple[LocalImage, Host]]:
    """Yield this host's images that need a second copy, each with the host that should fetch it.

    These are the images chosen by `pick_protected` of which no other host has an up-to-date copy. Nothing is yielded if
    `others` has no active host with the same architecture and free disk space.
    """
    fitting = (state.hosts[key] for key, each in others.items() if each.architecture == own.architecture)
    spare = next((each for each in fitting if each.state == "active" and not each.disk_is_full), None)
    copies = {image.reference: image.origin for image in _oldest_first(others.values())}
    protected = pick_protected((own, *others.values()), needed)
    for image in own.images:
        is_copied = image.reference in copies and copies[image.reference] >= image.origin
        if spare is not None and not is_copied and image.reference in protected:
            yield image, spare


def _oldest_first(hosts: Collection[HostImages]) -> list[LocalImage]:
    return sorted((image for each in hosts for image in each.images), key=lambda image: image.origin)
