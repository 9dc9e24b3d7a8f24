"""API values for the image builds of a service.  A build is the digest or image id to which a tag was resolved."""

from collections.abc import Iterable, Mapping

from node.model import Container, ImageBuild, Service, State
from node.state.builds import build_in_use, is_current_version


def digest_values(builds: Mapping[str, ImageBuild]) -> dict[str, str]:
    """Map each image name in `builds` to its registry digest, or to its image id if it has no digest."""
    return {image: build.text for image, build in builds.items()}


def describe_mixed_builds(state: State, service: Service, rows: Iterable[Container]) -> str | None:
    """Return a warning if a container in `rows` runs a different build than `service` has recorded, else None.

    Only containers of the service's current version count, and only builds without a registry digest: hosts cannot pull
    such an image to get the same build.
    """
    for row in rows:
        actual, wanted = build_in_use(row), service.builds.get(row.launch.image)
        if actual is None or wanted is None or actual.digest or actual.id == wanted.id:
            continue
        if is_current_version(service, row) and (host := state.hosts.get(row.host_id or 0)) is not None:
            return (
                f"hosts have different builds of {row.launch.image}: {row.title} on {host.name} has "
                f"{actual.short_id}, not {wanted.short_id}; push one to a registry or load it on all "
                "hosts, and upgrade the service"
            )
    return None
