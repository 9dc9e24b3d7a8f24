"""Resolves an image tag to a build, and gets that build from a registry or from another host.

A build is the exact image that a tag stood for at one time, identified by its registry digest or its image id.

A build without a digest came from no registry. Corral tracks such builds as *local images*, which hosts copy from each
other. `seal_private` is this host's private key, needed to decrypt registry passwords.
"""

import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

import trio

from node.model import ImageBuild
from node.model.builds import UNRESOLVED
from node.model.local_images import is_local
from node.model.sealing import open_copy, open_secret
from node.model.secret_purposes import password_purpose
from node.plan.host.agent_steps import (
    Pull,
    Resolution,
    Resolve,
)
from node.plan.host.logins import CANNOT_READ, SealedLogin, explain_pull, how_to_log_in, is_auth_failure, login_warning
from node.ports import NO_LOGIN, Engine, EngineError, Login
from protocol.errors import AuthenticityError

REGISTRY_TIMEOUT = 5.0
"""Seconds to wait for a registry's answer about an image, before this host's own copy is used."""

Fetch = Callable[[str], Awaitable[str | None]]
"""A function that copies a local image, given by name or id, from another host if this host lacks it.

It returns the image's id, or None if no host has the image. Raises EngineError.
"""


log = logging.getLogger("corral.images")


async def resolve(engine: Engine, step: Resolve, login: Login | None, fetch: Fetch | None = None) -> Resolution:
    """Return the build that the tag `step.image` stands for now.

    A build that came from no registry is preferred to the registry's, which may be a stranger's image of the same name.
    The result may then carry a warning that the registry has another image under this tag, or could not be asked. If
    the registry does not answer, this host's build is used.

    Such a build may be copied from another host, unless the service has followed a registry so far. With `step.always`
    the registry's image wins, provided that the registry answers.

    Raises EngineError; the codes `image-missing` and `outdated` mean that the image must be pulled first.
    """
    image, may_ask = step.image, step.asks and not is_local(step.image)
    is_origin_known = not may_ask or await verify_origin(engine, image, login)
    here = await engine.find_image(image, step.platform)
    if fetch and _should_search_other_hosts(step, here) and (image_id := await fetch(image)):
        return await _with_warning(engine, step, login, ImageBuild(id=image_id))
    if here is None:
        raise _missing_image_error(step)
    if is_local(image):
        return Resolution(ImageBuild(id=here.id))
    if may_ask and (here.digest or step.always) and "@" not in image and await _is_outdated(engine, step, login, here):
        raise EngineError("outdated", f"the registry has another build of {image}")
    if fetch and not here.digest:
        # That makes it a local image at once: the containerd store deletes a build when its tag moves to the next.
        with suppress(EngineError):
            await fetch(here.id)
    return Resolution(here) if is_origin_known else await _with_warning(engine, step, login, here)


async def verify_origin(engine: Engine, image: str, login: Login | None) -> bool:
    """Make the Docker engine determine whether this host's copy of `image` was pulled from a registry.

    The result says whether that question could be settled, not what the answer is. An engine that does not record the
    origin of images asks the registry. If that request fails or times out, the result is False, and the image counts as
    built on this host.
    """
    try:
        await _ask_registry(partial(engine.verify_origin, image), login, None)
    except EngineError as error:
        log.info("%s counts as built on this host, since its registry does not confirm it: %s", image, error)
        return False
    return True


def _should_search_other_hosts(step: Resolve, here: ImageBuild | None) -> bool:
    """Return whether a manual build on another host would be used, if there is one."""
    if not step.asks:
        return here is None  # The pull has failed, and has copied another host's image without its tag.
    # A build that was forgotten on some host must not take over a service that follows a registry.
    follows_registry = step.always or "@" in step.image or (step.previous is not None and step.previous.digest)
    return not follows_registry and not is_local(step.image) and (here is None or bool(here.digest))


def _missing_image_error(step: Resolve) -> EngineError:
    if step.previous is None or step.previous.digest or step.always:
        return EngineError("image-missing", f"no such image: {step.image}")
    what = f"the service's last {step.image} came from no registry, and no host that answers has such a build now"
    return EngineError("failed", f"{what}: build it again, or take the registry's with `node pull {step.image}`")


async def _with_warning(engine: Engine, step: Resolve, login: Login | None, build: ImageBuild) -> Resolution:
    """Return a host's own build with a warning, unless the registry says that it has no image of this name."""
    if is_local(step.image):
        return Resolution(build)
    try:
        await _ask_registry(partial(engine.ask_registry, step.image), login, _fallback(step))
        why = "the registry has another"
    except EngineError as error:
        if error.code in ("image-missing", "not-found") or is_auth_failure(str(error)):
            return Resolution(build)
        why = "the registry could not be asked"
    advice = f"to run the registry's, `node pull {step.image}` and upgrade the service"
    return Resolution(build, f"runs a host's own build {build.short_id} of {step.image}, and {why}: {advice}")


async def _is_outdated(engine: Engine, step: Resolve, login: Login | None, here: ImageBuild) -> bool:
    try:
        return await _ask_registry(partial(engine.ask_registry, step.image), login, _fallback(step)) != here.digest
    except EngineError as error:
        why = explain_pull(step.image, step.login, str(error))
        log.warning("%s is used as this host has it, since its registry cannot be asked: %s", step.image, why)
        return False


def _fallback(step: Pull | Resolve) -> Login | None:
    """Return what to give the engine when the environment has no login that works."""
    return NO_LOGIN if step.spares_host_login else None


async def _ask_registry[T](
    ask: Callable[[Login | None], Awaitable[T]], login: Login | None, fallback: Login | None
) -> T:
    """Ask with the login and then with `fallback`: a registry that refuses a login refuses public images, too."""
    with trio.move_on_after(REGISTRY_TIMEOUT):
        if login is not None:
            with suppress(EngineError):
                return await ask(login)
        return await ask(fallback)
    raise EngineError("failed", f"no answer within {REGISTRY_TIMEOUT:g} s")


async def copy_build(image: str, build: ImageBuild, fetch: Fetch | None) -> None:
    """Get a build without a digest from another host, or raise EngineError.

    The registry is never asked: what it has under the tag is another build, and may be a stranger's.
    """
    if not (fetch and await fetch(build.id)):
        what = f"no host of this environment and architecture that answers has the build {build.short_id} of {image}"
        advice = "bring back the host that has it, or upgrade the service to use the tag's current image"
        raise EngineError("failed", f"{what}, which came from no registry: {advice}")


async def name_of(engine: Engine, image: str, build: ImageBuild, fetch: Fetch | None = None) -> str:
    """Return the image name or id to pass to Docker so that a container runs `build` of the tag `image`.

    If the tag points to a different build on this host, the wanted build may first be copied from another host. If this
    host lacks the image altogether, the caller must still pull the returned name. If no host supplies `build`, and this
    host has its own manual build under the tag, that one is used instead. Raises EngineError.
    """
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


async def pull_image(engine: Engine, action: Pull, seal_private: bytes, fetch: Fetch | None = None) -> str | None:
    """Get an image from other hosts or its registry; return a warning, if there is one.  Raises EngineError."""
    if is_local(action.image):
        if fetch is not None:
            await fetch(action.image)
        return None
    if action.build is not None and action.build.id and not action.build.digest:
        await copy_build(action.image, action.build, fetch)
        return None
    try:
        return await _pull(engine, action, seal_private)
    except EngineError:
        is_unresolved = action.build == UNRESOLVED and not await engine.has_image(action.image)
        if is_unresolved and fetch is not None and await fetch(action.image):
            return None
        raise


async def _pull(engine: Engine, action: Pull, seal_private: bytes) -> str | None:
    """Pull with the login; if the registry refuses that, once without it, since it refuses public images, too.

    Return a warning in the second case.  Raises EngineError.
    """
    image, login = action.image, action.login
    try:
        opened = None if login is None else open_login(login, seal_private)
        await engine.pull(image, opened or _fallback(action), action.platform)
    except EngineError as error:
        reason = explain_pull(image, login, str(error))
        if login is None or login.secret is None or not is_auth_failure(str(error)):
            raise EngineError(error.code, reason) from error
        try:
            await engine.pull(image, _fallback(action), action.platform)
        except EngineError:
            raise EngineError(error.code, reason) from error
        log.warning("%s was pulled without a login: %s", image, reason)
        return login_warning(login)
    return None


def open_login(login: SealedLogin, seal_private: bytes) -> Login | None:
    """Decrypt a registry login; raise EngineError with advice if this host cannot.

    Return None if the login has no password: public images can be pulled without one.
    """
    who = f"{login.username} at {login.registry} (1c{login.credential_id})"
    again = how_to_log_in(login.registry, login.username)
    if login.secret is None:
        return None
    if login.key is None:
        raise EngineError("failed", f"{CANNOT_READ} of {who} yet; another host gives it the key")
    try:
        private = open_copy(seal_private, login.key)
        return Login(login.username, open_secret(private, login.secret, password_purpose(login.registry)))
    except AuthenticityError:
        raise EngineError("failed", f"{CANNOT_READ} of {who}: set it again with {again}") from None
