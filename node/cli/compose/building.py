"""Builds the images of a compose project on a host, and points its services at the resulting local images.

A local image is stored on the cluster's hosts and is in no registry.
"""

import hashlib
import re
import shlex
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from itertools import takewhile
from pathlib import Path
from typing import IO, Literal, NamedTuple

import msgspec

from node.cli.compose.architectures import pick_architecture
from node.cli.compose.deployment import Deployment, choose_services
from node.cli.compose.report import Report
from node.cli.compose.stack import images_of
from node.cli.errors import CliError
from node.cli.local_images import ImageInventory, add_image
from node.cli.output import clean
from node.compose.document import ComposeError
from node.compose.plan import needed_by
from node.compose.project import ComposeBuild, with_launches
from node.model import LaunchConfig
from node.model.local_images import MAX_ALIASES, PREFIX, architecture_of, local_reference
from node.state.rules.privileges import host_privileges
from node.state.units import launches_of
lazy from node.engine.build_context import DOCKERFILE, digest_context, pack_context

BuildPolicy = Literal["nothing", "missing", "all"]
"""Which of the project's images to build: none, only the missing images, or all.

"missing" builds the images that the cluster does not have yet, and also the images that the compose files say to
rebuild every time.
"""
_BUILDKIT_FLAGS = {"mount", "network", "security", "link", "chmod", "parents", "exclude", "checksum", "keep-git-dir"}
_OWN_PLATFORMS = ("$BUILD", "${BUILD", "$TARGET", "${TARGET")
_HEREDOC = re.compile(r"""<<-?["']?[A-Za-z_]""")


class _DueBuild(NamedTuple):
    image: str
    """The image as the project's services name it."""
    build: ComposeBuild
    architecture: str | None
    digest: str


def resolve_built_images(
    deployment: Deployment,
    named: Sequence[str],
    policy: BuildPolicy,
    *,
    no_deps: bool = False,
    flags: Collection[str] = (),
) -> dict[str, str]:
    """Build images as needed, and replace `deployment.project` by one that uses each image's newest build.

    `policy` applies to the services `named` (all if empty) and, unless `no_deps` is set, to their dependencies. `flags`
    names boolean build options to turn on, such as `no_cache`. Returns the references of the newly built images, by
    image name.

    With `deployment.input_digests`, which this updates, an image that the stack runs is not built again from the same
    inputs. After another stack's build the cache is empty, so the image would get a new id.
    """
    project, due = deployment.project, list[_DueBuild]()
    if not project.builds:
        return {}
    names = set(choose_services(project, named))
    names |= {other for name in names for other in (() if no_deps else needed_by(project, name))}
    configs = (each.config for name, each in project.services.items() if name in names)
    wanted = {launch.image for each in configs for launch in launches_of(each.launch, each.sidekicks)}
    inventory, references = ImageInventory.ask(deployment.stack.session), {}
    running = sorted(image for row in deployment.stack.services.values() for image in images_of(row))
    digests = {} if deployment.input_digests is None else deployment.input_digests
    for reference in digests.keys() - running:
        del digests[reference]
    units = (launches_of(each.config.launch, each.config.sidekicks) for each in project.services.values())
    is_privileged = any(any(host_privileges(launch)) for unit in units for launch in unit)
    for image, build in project.builds.items():
        in_use = next((each for each in running if each.startswith(f"{PREFIX}{build.name}:")), None)
        known = (inventory.newest(build.name, (deployment.stack.row or {}).get("id")) or {}).get("image")
        if in_use and len(inventory.architectures) < len(inventory.hosts) and not _is_listed(inventory, in_use):
            known = in_use  # The hosts that have it are unreachable, and the others' builds may be older.
        # Until a privileged stack uses a name, any member can push an image under it.
        is_missing = not known or (is_privileged and not in_use)
        architecture = pick_architecture(project, deployment.stack, inventory, image, in_use or known)
        if architecture and architecture_of(known or "") not in ("", architecture):
            is_missing, in_use = True, None
        if image in wanted and policy != "nothing" and (policy == "all" or build.is_always or is_missing):
            options = msgspec.structs.replace(build.options, **dict.fromkeys(flags, True))
            digest = "" if deployment.input_digests is None else _digest_inputs(build)
            if digest and in_use and digests.get(in_use) == digest and _is_listed(inventory, in_use):
                deployment.report.info(f"Keeping {in_use}, whose build context has not changed")
                known = in_use
            else:
                due.append(_DueBuild(image, replace(build, options=options), architecture, digest))
        references[image] = known or local_reference(build.name)
    built = _build_all(deployment, inventory, due)
    for each in due:
        references[each.image] = built[each.build.name]
        digests[built[each.build.name]] = each.digest
    deployment.project = with_launches(project, lambda config, launch: _with_image(launch, references))
    return built


def _is_listed(inventory: ImageInventory, reference: str) -> bool:
    return any(each["image"] == reference for each in inventory.images)


def _digest_inputs(build: ComposeBuild) -> str:
    """Return a digest of a build's context and options; empty if it must run anyway, or `_build` will refuse it."""
    if not build.folder or build.is_always or build.options.no_cache or build.options.pull:
        return ""
    try:
        context = digest_context(Path(build.folder), _read_dockerfile(build), _find_ignore_file(build))
    except OSError:
        return ""
    # The path of the Dockerfile may have the checkout's random name.
    options = msgspec.structs.replace(build.options, dockerfile="")
    return hashlib.sha256(msgspec.json.encode((context, options))).hexdigest()


def _find_ignore_file(build: ComposeBuild) -> Path:
    own_rules = Path(build.folder, f"{build.options.dockerfile}.dockerignore")
    return own_rules if own_rules.is_file() else Path(build.folder, ".dockerignore")


def _build_all(deployment: Deployment, inventory: ImageInventory, due: Sequence[_DueBuild]) -> dict[str, str]:
    """Return the new references by image name. Images with the same inputs are built once."""
    built = dict[str, str]()
    for first in due:
        if first.build.name not in built:
            alike = (each.build.name for each in due if _have_same_inputs(first, each))
            aliases = [name for name in alike if name not in (first.build.name, *built)][:MAX_ALIASES]
            built |= _build(deployment, inventory, first.build, first.architecture, aliases)
    return built


def _have_same_inputs(one: _DueBuild, other: _DueBuild) -> bool:
    """Secrets cannot be compared without reading them, so builds that have some count as different."""
    is_alike = replace(one.build, name=other.build.name) == other.build and one.architecture == other.architecture
    return is_alike and not (one.build.secrets or other.build.secrets)


def _build(
    deployment: Deployment, inventory: ImageInventory, build: ComposeBuild, architecture: str | None, aliases: list[str]
) -> dict[str, str]:
    names, options = [build.name, *aliases], msgspec.to_builtins(build.options) | {"aliases": aliases}
    body = {key: value for key, value in options.items() if value} | {"name": build.name}
    folder, host_id = Path(build.folder), inventory.pick_host(build.name, architecture)

    secrets = _read_secrets(build, deployment.report)
    body |= {"hasSecrets": True} if secrets else {}

    def pack(out: IO[bytes]) -> None:
        if secrets:
            out.write(msgspec.json.encode(secrets) + b"\n")
        if build.folder:
            pack_context(folder, dockerfile, _find_ignore_file(build), out)

    try:
        if build.folder:
            dockerfile, body["dockerfile"] = _read_dockerfile(build), DOCKERFILE
            body["needsBuildkit"] = _needs_buildkit(dockerfile)
            body["args"] = _platform_arguments(dockerfile, inventory.architectures[host_id]) | build.options.args
        deployment.report.info(f"Building {', '.join(names)} on {inventory.host_name(host_id)}")
        references = add_image(deployment.stack.session, host_id, "buildimage", body, pack).split()
    except OSError as error:
        why = clean(f"{error.filename}: {error.strerror}")
        try_ = "check `build` in the file; with `pull_policy: missing`, `image` comes from its registry instead"
        raise CliError(f"cannot build {build.name}", why, try_) from None
    except CliError as error:
        if "BuildKit" in (error.why or ""):
            error.try_ = _manual_build_hint(build, inventory.architectures[host_id])
        elif body.get("needsBuildkit") and "parse error" in (error.why or ""):
            error.try_ = "if the host's Docker is older than 23, begin the file with `# syntax=docker/dockerfile:1`"
        raise
    for reference in references:
        deployment.report.info(f"Built {reference}")
    return dict(zip(names, references, strict=False))  # An older node ignores aliases; they are then built in turn.


def _read_secrets(build: ComposeBuild, report: Report) -> dict[str, bytes]:
    try:
        values = {name: read() for name, read in build.secrets.items()}
    except ComposeError as error:
        raise CliError(f"cannot build {build.name}", clean(str(error))) from None
    for name in (name for name, value in values.items() if value is None):
        report.warn(f"The secret {name} of {build.name} is empty: set its variable in the shell or in .env")
    return {name: value or b"" for name, value in values.items()}


def _read_dockerfile(build: ComposeBuild) -> bytes:
    path = Path(build.folder, build.options.dockerfile)
    return path.read_bytes() if build.inline is None else build.inline.encode()


def _needs_buildkit(dockerfile: bytes) -> bool:
    """Return whether a Dockerfile has instructions that the classic builder rejects or, worse, misreads."""
    lines = dockerfile.decode(errors="replace").replace("\\\n", " ").splitlines()
    for instruction, *words in filter(None, map(str.split, lines)):
        flags = dict(word[2:].partition("=")[::2] for word in takewhile(lambda word: word.startswith("--"), words))
        if instruction.upper() == "FROM" and flags.get("platform", "").startswith(_OWN_PLATFORMS):
            return True
        is_step = instruction.upper() in ("RUN", "COPY", "ADD")
        if is_step and (_BUILDKIT_FLAGS & flags.keys() or any(map(_HEREDOC.match, words))):
            return True
    return False


def _platform_arguments(dockerfile: bytes, architecture: str) -> dict[str, str]:
    """Return the platform build arguments that BuildKit would set and that the Dockerfile mentions."""
    values = {"PLATFORM": f"linux/{architecture}", "OS": "linux", "ARCH": architecture}
    named = {side + key: value for side in ("BUILD", "TARGET") for key, value in values.items()}
    return {name: value for name, value in named.items() if name.encode() in dockerfile}


def _manual_build_hint(build: ComposeBuild, architecture: str) -> str:
    options = build.options
    words = ["docker", "build", "--platform", f"linux/{architecture}", "-t", build.name]
    words += ["-f", str(Path(build.folder, options.dockerfile))] if options.dockerfile != "Dockerfile" else []
    words += ["--target", options.target] if options.target else []
    words += [word for name in options.args for word in ("--build-arg", f"{name}=…")]
    words += [word for name in build.secrets for word in ("--secret", f"id={name},src=…")]
    line = clean(shlex.join([*words, build.folder or "URL"]))
    return f"`{line} && node image push {build.name}`, then `up --upgrade` without --build"


def _with_image(launch: LaunchConfig, references: Mapping[str, str]) -> LaunchConfig:
    found = references.get(launch.image)
    return launch if found is None else msgspec.structs.replace(launch, image_uuid=f"docker:{found}")
