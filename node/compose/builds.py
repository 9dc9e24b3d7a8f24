"""Parses the `build` key of compose services.  Only `node compose` builds, since the API has no project folder."""

import re
from collections.abc import Callable, Iterable, Mapping

import msgspec

from node.compose import values
from node.compose.document import Value, suggest
from node.compose.entry import LAUNCH_KEYS, ServiceEntry, is_built
from node.compose.keys import read_keys, required
from node.compose.project import ComposeBuild
from node.model.local_images import BUILD_SECRET_ID, BuildOptions, local_reference

_URL = re.compile(r"(?:https?|git|ssh)://|git@|github\.com/")


def read_builds(stack: str, entries: Iterable[ServiceEntry], secrets: Mapping[str, Value]) -> dict[str, ComposeBuild]:
    """Return the builds of the services in `entries`, keyed by the image reference that each produces.

    An entry without `image` is modified in place: it gets an image named after the project (`stack`) and the service.
    `secrets` is the top-level section of that name.
    """
    found: dict[str, ComposeBuild] = {}
    for entry in (each for each in entries if is_built(each.raw)):
        name = re.sub(r"[^a-z0-9]+", "-", f"{stack}-{entry.name}".lower()).strip("-")
        if entry.launch["image_uuid"] == f"docker:{local_reference('')}":
            entry.launch["image_uuid"] = f"docker:{local_reference(name)}"
        found.setdefault(entry.launch["image_uuid"].removeprefix("docker:"), _read(name, entry.raw, secrets))
    return found


def _read(name: str, service: Mapping[str, Value], secrets: Mapping[str, Value]) -> ComposeBuild:
    value = service["build"]
    settings = {"context": value} if isinstance(value.content, str) else read_keys(value, "service.build")
    if "dockerfile" in service:
        settings.setdefault("dockerfile", service["dockerfile"])
    context = settings.get("context", value.holding("."))
    is_remote = _URL.match(context.text()) is not None
    inline = settings.get("dockerfile_inline")
    if inline is not None and (is_remote or "dockerfile" in settings):
        raise inline.key_error("dockerfile_inline goes with neither `dockerfile` nor a URL as context")
    options = BuildOptions(
        remote=context.text() if is_remote else "",
        args=_arguments(settings["args"]) if "args" in settings else {},
        labels=values.mapping(settings["labels"]) if "labels" in settings else {},
        network=values.one_of("default", "host", "none")(settings["network"]) if "network" in settings else "",
        extra_hosts=LAUNCH_KEYS["extra_hosts"][1](settings["extra_hosts"]) if "extra_hosts" in settings else (),
    )
    texts = {key: settings[key].text() for key in ("dockerfile", "target") if key in settings}
    flags = {key: values.boolean(settings[key]) for key in ("no_cache", "pull") if key in settings}
    return ComposeBuild(
        name,
        msgspec.structs.replace(options, **texts, **flags),
        folder="" if is_remote else context.path(),
        inline=None if inline is None else inline.text(),
        is_always="pull_policy" in service and service["pull_policy"].text() == "build",
        secrets=dict(_secret(each, secrets) for each in settings["secrets"].items()) if "secrets" in settings else {},
    )


def _secret(value: Value, declared: Mapping[str, Value]) -> tuple[str, Callable[[], bytes | None]]:
    """Return the id of an entry of `build.secrets`, and the reader of its value."""
    settings = read_keys(value, "service.build.secrets") if isinstance(value.content, dict) else {"source": value}
    source = required(value, settings, "source")
    if source.text() not in declared:
        raise source.error(f"{source.text()[:60]} is not declared in `secrets`{suggest(source.text(), declared)}")
    if not BUILD_SECRET_ID.fullmatch((target := settings.get("target", source)).text()):
        raise target.expected("the id that the Dockerfile mounts, with letters, digits and _.-")
    origin = read_keys(declared[source.text()], "secrets")
    if "file" in origin:
        return target.text(), origin["file"].read
    if "environment" not in origin:
        raise source.error("a build cannot read the cluster's secrets: give this one a `file` or an `environment`")
    variables, name = origin["environment"].source.variables, origin["environment"].text()
    found = variables[name].encode(errors="surrogateescape") if name in variables else None
    return target.text(), lambda: found


def _arguments(value: Value) -> dict[str, str]:
    """Return the build arguments; one without a value takes that of the variable of the same name, if set."""
    pairs, variables = values.pairs(value), value.source.variables
    inherited = {name: variables[name] for name, each in pairs.items() if each.content is None and name in variables}
    return inherited | {name: values.scalar(each) for name, each in pairs.items() if each.content is not None}
