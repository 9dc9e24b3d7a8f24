"""Reads `build`: how the image of a service is made.  Only `node compose` builds, since the API has no folder."""

import re
from collections.abc import Iterable, Mapping

import msgspec

from node.compose import values
from node.compose.document import Value
from node.compose.entry import LAUNCH_KEYS, ServiceEntry, is_built
from node.compose.keys import known
from node.compose.project import ComposeBuild
from node.model.local_images import BuildOptions, local_reference

_URL = re.compile(r"(?:https?|git|ssh)://|git@|github\.com/")


def read_builds(stack: str, entries: Iterable[ServiceEntry]) -> dict[str, ComposeBuild]:
    """Return the builds by the image that their entries have; an entry that names none gets its name here."""
    found: dict[str, ComposeBuild] = {}
    for entry in (each for each in entries if is_built(each.said)):
        name = re.sub(r"[^a-z0-9]+", "-", f"{stack}-{entry.name}".lower()).strip("-")
        if entry.launch["image_uuid"] == f"docker:{local_reference('')}":
            entry.launch["image_uuid"] = f"docker:{local_reference(name)}"
        found.setdefault(entry.launch["image_uuid"].removeprefix("docker:"), _read(name, entry.said))
    return found


def _read(name: str, service: Mapping[str, Value]) -> ComposeBuild:
    value = service["build"]
    said = {"context": value} if isinstance(value.content, str) else known(value, "service.build")
    if "dockerfile" in service:
        said.setdefault("dockerfile", service["dockerfile"])
    context = said.get("context", value.holding("."))
    is_remote = _URL.match(context.text()) is not None
    inline = said.get("dockerfile_inline")
    if inline is not None and (is_remote or "dockerfile" in said):
        raise inline.key_error("dockerfile_inline goes with neither `dockerfile` nor a URL as context")
    options = BuildOptions(
        remote=context.text() if is_remote else "",
        args=_arguments(said["args"]) if "args" in said else {},
        labels=values.mapping(said["labels"]) if "labels" in said else {},
        network=values.one_of("default", "host", "none")(said["network"]) if "network" in said else "",
        extra_hosts=LAUNCH_KEYS["extra_hosts"][1](said["extra_hosts"]) if "extra_hosts" in said else (),
    )
    texts = {key: said[key].text() for key in ("dockerfile", "target") if key in said}
    flags = {key: values.boolean(said[key]) for key in ("no_cache", "pull") if key in said}
    return ComposeBuild(
        name,
        msgspec.structs.replace(options, **texts, **flags),
        folder="" if is_remote else context.path(),
        inline=None if inline is None else inline.text(),
        is_always="pull_policy" in service and service["pull_policy"].text() == "build",
    )


def _arguments(value: Value) -> dict[str, str]:
    """A name without a value has that of the variable, if there is one."""
    pairs, variables = values.pairs(value), value.source.variables
    unsaid = {name: variables[name] for name, each in pairs.items() if each.content is None and name in variables}
    return unsaid | {name: values.scalar(each) for name, each in pairs.items() if each.content is not None}
