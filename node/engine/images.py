"""Docker's images: which build a name stands for, and pulls.  All functions block, and raise the client's errors."""

from collections.abc import Mapping
from typing import Any

import docker
import docker.errors

from node.engine.errors import pull_error
from node.model import ImageBuild
from node.model.images import split_image
from node.ports import EngineError, Login


def inspect_image(client: docker.APIClient, image: str) -> Mapping[str, Any] | None:
    """Return what Docker knows of an image, by its name or id; None if it lacks it."""
    try:
        found: Mapping[str, Any] = client.inspect_image(image)  # type: ignore[no-untyped-call]
    except docker.errors.NotFound:
        return None
    return found


def find_build(client: docker.APIClient, image: str, platform: str | None) -> ImageBuild | None:
    """As `Engine.find_image`."""
    found = inspect_image(client, image)
    if found is None:
        return None
    has = f"{found['Os']}/{found['Architecture']}"
    if platform and "/" in platform and not f"{platform}/".startswith(f"{has}/"):
        raise EngineError("other-platform", f"{image} is for {has}, not for {platform}")
    repository, _, wanted = split_image(image)
    digests = [digest for name, _, digest in map(split_image, found.get("RepoDigests") or ()) if name == repository]
    return ImageBuild(id=str(found["Id"]), digest=wanted if wanted in digests else next(iter(digests), ""))


def ask_digest(client: docker.APIClient, image: str, login: Login | None) -> str:
    """As `Engine.ask_registry`."""
    told = client.inspect_distribution(image, auth_config=_auth(login))  # type: ignore[no-untyped-call]
    return str(told["Descriptor"]["digest"])


def pull_image(client: docker.APIClient, image: str, login: Login | None, platform: str | None) -> None:
    """As `Engine.pull`."""
    repository, tag, digest = split_image(image)
    lines = client.pull(
        repository, digest or tag, stream=True, decode=True, auth_config=_auth(login), platform=platform
    )
    for line in lines:
        if "error" in line:
            raise pull_error(str(line["error"]))
    if tag and digest:
        # Docker sets no tag then, and the next version could not be resolved here while the registry is down.
        tagged = find_build(client, f"{repository}:{tag}", None)
        if tagged is None or tagged.digest:
            client.tag(f"{repository}@{digest}", repository, tag)


def _auth(login: Login | None) -> dict[str, str] | None:
    return None if login is None else {"username": login.username, "password": login.password}
