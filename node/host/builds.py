"""Finds the build that a tag stands for, and the name under which the engine has a build."""

import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TypeVar

import trio

from node.model import ImageBuild
from node.model.local_images import is_local
from node.plan.host.agent_steps import Resolve
from node.plan.host.logins import explain_pull
from node.ports import Engine, EngineError, Login

REGISTRY_TIMEOUT = 5.0
"""Seconds for which a host that has an image waits for its registry."""

Fetch = Callable[[str], Awaitable[str | None]]
"""Gets an image that came from no registry from another host of the environment, by its name or id, unless it is here.

It is a local image from then on.  Returns its id, or None if there was nothing to get.  Raises EngineError.
"""

T = TypeVar("T")

log = logging.getLogger("corral.images")


async def resolve(engine: Engine, step: Resolve, login: Login | None, fetch: Fetch | None = None) -> ImageBuild:
    """Return the build of an image; the code of the EngineError says if it must be pulled first.

    If the registry does not answer, this host's build counts.  So does one that came from no registry.
    """
    image = step.image
    if step.asks and not is_local(image):
        try:
            await _ask_registry(partial(engine.verify_origin, image), login)
        except EngineError as error:
            why = explain_pull(image, step.login, str(error))
            log.warning("%s counts as built on this host, since its registry does not confirm it: %s", image, why)
    here = await engine.find_image(image, step.platform)
    if here is None:
        return await _resolve_missing(step, fetch)
    if is_local(image):
        return ImageBuild(id=here.id)
    if (
        step.asks
        and (here.digest or step.always)
        and "@" not in image
        and await _is_outdated(engine, step, login, here)
    ):
        raise EngineError("outdated", f"the registry has another build of {image}")
    if fetch and not here.digest:
        # That makes it a local image at once: the containerd store deletes a build when its tag moves to the next.
        with suppress(EngineError):
            await fetch(here.id)
    return here


async def _resolve_missing(step: Resolve, fetch: Fetch | None) -> ImageBuild:
    """Return another host's own build of an image that this host lacks, if that counts; else raise EngineError."""
    avoids_registry = step.was_built_by_hand and not step.always
    # Right after a pull: then that has failed, and has copied another host's image, without the tag.
    if fetch and (avoids_registry or not step.asks) and (image_id := await fetch(step.image)):
        return ImageBuild(id=image_id)
    if avoids_registry:
        what = f"the service's last {step.image} came from no registry, and no host that answers has such a build now"
        raise EngineError("failed", f"{what}: build it again, or take the registry's with `node pull {step.image}`")
    raise EngineError("image-missing", f"no such image: {step.image}")


async def _is_outdated(engine: Engine, step: Resolve, login: Login | None, here: ImageBuild) -> bool:
    try:
        return await _ask_registry(partial(engine.ask_registry, step.image), login) != here.digest
    except EngineError as error:
        why = explain_pull(step.image, step.login, str(error))
        log.warning("%s is used as this host has it, since its registry cannot be asked: %s", step.image, why)
        return False


async def _ask_registry(ask: Callable[[Login | None], Awaitable[T]], login: Login | None) -> T:
    """Ask with the login and then without it: a registry that refuses a login refuses public images, too."""
    with trio.move_on_after(REGISTRY_TIMEOUT):
        if login is not None:
            with suppress(EngineError):
                return await ask(login)
        return await ask(None)
    raise EngineError("failed", f"no answer within {REGISTRY_TIMEOUT:g} s")


async def copy_build(image: str, build: ImageBuild, fetch: Fetch | None) -> None:
    """Get a build without a digest from another host, or raise EngineError.

    The registry is never asked: what it has under the tag is another build, and may be a stranger's.
    """
    if not (fetch and await fetch(build.id)):
        what = f"no host of this environment and architecture that answers has the build {build.short_id} of {image}"
        advice = "bring back the host that has it, or upgrade the service to take what the tag stands for now"
        raise EngineError("failed", f"{what}, which came from no registry: {advice}")


async def name_of(engine: Engine, image: str, build: ImageBuild, fetch: Fetch | None = None) -> str:
    """Return the name from which to create a container of this build; the engine may lack it.  Raises EngineError."""
    reference = build.reference(image)
    here = await engine.find_image(reference)
    if here is not None and (build.digest or here.id == build.id):
        return reference
    # It came by `docker load`, or its tag has moved on.
    if await engine.has_image(build.id):
        return build.id
    if here is None:
        return reference
    # With another build under the tag no pull follows, which would copy the right one.
    if here.digest:
        await copy_build(image, build, fetch)
        return build.id
    # Hosts of different architectures each have their own build; the service warns of that.
    return build.id if fetch and await fetch(build.id) else reference
