"""Finds the build that a tag stands for, and the name under which the engine has a build."""

import logging

import trio

from node.model import ImageBuild
from node.model.local_images import is_local
from node.plan.host.agent_steps import Resolve
from node.ports import Engine, EngineError, Login

REGISTRY_TIMEOUT = 5.0
"""Seconds for which a host that has an image waits for its registry."""

log = logging.getLogger("corral.images")


async def resolve(engine: Engine, step: Resolve, login: Login | None) -> ImageBuild:
    """Return the build of an image; the code of the EngineError says if it must be pulled first.

    If the registry does not answer, this host's build counts.  So does one that came from no registry.
    """
    image, here = step.image, await engine.find_image(step.image, step.platform)
    if here is None:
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


async def name_of(engine: Engine, image: str, build: ImageBuild) -> str:
    """Return the name from which to create a container of this build; the engine may lack it."""
    reference = build.reference(image)
    here = await engine.find_image(reference)
    if here is not None and (build.digest or here.id == build.id):
        return reference
    # It came by `docker load`, or its tag has moved on.
    return build.id if await engine.find_image(build.id) is not None else reference
