"""Pulls images and queries registries through Docker.  All functions block, and raise the client's errors."""

import docker
import docker.errors

from node.engine.errors import pull_error
from node.engine.image_identity import ImageIdentities
from node.engine.pulled import PulledImages
from node.model.images import split_image
from node.plan.host.logins import is_rate_limited
from node.ports import NO_LOGIN, Login


def fetch_registry_digest(client: docker.APIClient, image: str, login: Login | None) -> str:
    """Return the digest that the registry has for an image."""
    response = client.inspect_distribution(image, auth_config=_auth(login))  # type: ignore[no-untyped-call]
    return str(response["Descriptor"]["digest"])


def verify_origin(
    client: docker.APIClient, identities: ImageIdentities, pulled: PulledImages, image: str, login: Login | None
) -> None:
    """Confirm and record that this host's copy of `image` came from its registry, and was not built locally.

    Does nothing if the origin is known. Otherwise, unless `pulled` has a record of the pull, the registry is asked for
    the image's digest. The result is recorded in `identities`. If the registry answers with a rate limit, an image that
    Docker cannot export is assumed to have come from there.
    """
    if reference := identities.find_unverified_digest(client, image):
        try:
            if not pulled.has_pulled(client, image):  # Release 0.4 has recorded its pulls only there.
                fetch_registry_digest(client, reference, login)
        except docker.errors.APIError as error:
            # Under a rate limit the image is copied by its id, unless it lacks files, as pulled images do.
            engine_id = split_image(reference)[2]
            if not is_rate_limited(str(error)) or identities.identify(client, engine_id) != engine_id:
                raise
        identities.note_in_registry(client, reference)


def pull_image(
    client: docker.APIClient, identities: ImageIdentities, image: str, login: Login | None, platform: str | None
) -> None:
    """Pull an image by tag or digest, and record that its registry served it.

    If `image` has both, the digest is pulled and given the tag, unless that tag names an image without a registry
    digest, such as a local build.
    """
    repository, tag, digest = split_image(image)
    lines = client.pull(
        repository, digest or tag, stream=True, decode=True, auth_config=_auth(login), platform=platform
    )
    for line in lines:
        if "error" in line:
            raise pull_error(str(line["error"]))
    identities.note_in_registry(client, image)
    if tag and digest:
        # Docker sets no tag then, and the next version could not be resolved here while the registry is down.
        tagged = identities.find_build(client, f"{repository}:{tag}")
        if tagged is None or tagged.digest:
            client.tag(f"{repository}@{digest}", repository, tag)


def _auth(login: Login | None) -> dict[str, str] | None:
    if login == NO_LOGIN:
        return {}
    return None if login is None else {"username": login.username, "password": login.password}
