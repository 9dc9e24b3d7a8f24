"""Finds the build that a tag stands for, and the name under which the engine has a build."""

import logging
from collections.abc import Awaitable, Callable

import trio

from node.model import ImageBuild
from node.model.local_images import is_local
from node.plan.host.agent_steps import Resolve
from node.ports import Engine, EngineError, Login

REGISTRY_TIMEOUT = 5.0
"""Seconds for which a host that has an image waits for its registry."""

Fetch = Callable[[str], Awaitable[str | None]]
"""Gets an image that came from no registry from another host of the environment, by its name or id, unless it is here.

Returns its id, or None if there was nothing to get.  Raises EngineError.
"""

log = logging.getLogger("corral.images")


async def resolve(engine: Engine, step: Resolve, login: Login | None, fetch: Fetch | None = None) -> ImageBuild:
    """Return the build of an image; the code of the EngineError says if it must be pulled first.

    If the registry does not answer, this host's build counts.  So does one that came from no registry.
    """
    image, here = step.image, await engine.find_image(step.image, step.platform)
    if here is None:
        # Right after a pull: then that has failed, and has copied another host's image, without the tag.
        if fetch and not step.asks and (image_id := await fetch(image)):
            return ImageBuild(id=image_id)
        raise EngineError("image-missing", f"no such image: {image}")
    if is_local(image):
        return ImageBuild(id=here.id)
    if not step.asks or not (here.digest or step.always) or "@" in image:
        return here
    newest = await _ask(engine, image, login)
    if newest is None:
        # With containerd's store every image has its id as a digest, also one that no registry has.
        return ImageBuild(id=here.id) if here.digest == here.id else here
    if newest != here.digest:
        raise EngineError("outdated", f"the registry has another build of {image}")
    return here


async def _ask(engine: Engine, image: str, login: Login | None) -> str | None:
    why = f"no answer within {REGISTRY_TIMEOUT:g} s"
    with trio.move_on_after(REGISTRY_TIMEOUT):
        # A registry that refuses a login refuses public images, too.
        for each in dict.fromkeys((login, None)):
            try:
                return await engine.ask_registry(image, each)
            except EngineError as error:
                why = str(error)
    log.warning("%s is used as this host has it, since its registry cannot be asked: %s", image, why)
    return None


async def copy_build(build: ImageBuild | None, fetch: Fetch | None) -> bool:
    """Get a build without a digest from another host, and return whether that has worked."""
    try:
        return bool(fetch and build and build.id and not build.digest and await fetch(build.id))
    except EngineError as error:
        log.warning("%s", error)
        return False


async def name_of(engine: Engine, image: str, build: ImageBuild, fetch: Fetch | None = None) -> str:
    """Return the name from which to create a container of this build; the engine may lack it."""
    reference = build.reference(image)
    here = await engine.find_image(reference)
    if here is not None and (build.digest or here.id == build.id):
        return reference
    # It came by `docker load`, or its tag has moved on.
    if await engine.find_image(build.id) is not None:
        return build.id
    # With another build under the tag no pull follows, which would copy the right one.
    return build.id if here is not None and await copy_build(build, fetch) else reference
