"""Plans how a compose project's relative bind mounts (`./conf`) reach the cluster's hosts (docs/projects.md).

A *copy* is uploaded as a secret and mounted read-only on any host. *Data* remains a bind mount, and so is tied to one
host; a *seed* is a secret with its initial contents. A path mounted *in place* is used as it is on the host.

A path that the running stack (the deployed project) already mounts never switches between copy and data just because
local files changed. Pure: the caller reads the files and the cluster.
"""

import hashlib
import posixpath
import re
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from typing import Literal

import msgspec

from node.compose.project import Project, with_launches
from node.model import LaunchConfig, SecretMount, ServiceConfig
from node.model.folder_archives import ArchiveEntry, write_archive
from node.state.resources.volumes import is_within
from node.state.units import launches_of, resolve_sidekick_name

SECRET_NAME = re.compile(r"([a-z0-9-]+)\.(?:copy|seed)\.[\w.-]*\.[0-9a-f]{8}")
"""Matches the names of the secrets for copies and seeds; group 1 is the stack."""
_STATIC = re.compile(r"/(?:etc|usr/share|usr/local/(?:etc|share|apache2))/|/docker-entrypoint")
"""Container paths that are usually only read, by the Filesystem Hierarchy Standard and in official images."""
FILE_NAME = re.compile(
    r"(?:\.(?:conf|cnf|cfg|ini|ya?ml|json|toml|xml|env|properties|sh|sql|db|sqlite3?|pem|crt|key|txt|py|php|html|log)"
    r"|/(?:Caddy|Core)file)\Z"
)
_DATA_NAME = re.compile(r"\.(?:db|sqlite3?|log)\Z|/acme\.json\Z")


@dataclass(frozen=True, slots=True)
class LocalPath:
    """The type and contents of a path on the user's machine."""

    kind: Literal["file", "folder", "missing", "other"]
    entries: Sequence[ArchiveEntry] = ()
    """The files to upload, the root first; empty if the path cannot be uploaded."""
    obstacle: str = ""
    """Why the path cannot be uploaded, such as `has more than 500 KiB`."""


@dataclass(frozen=True, slots=True)
class MountContext:
    """The facts about local files and the cluster that `plan_relative_mounts` needs."""

    read_path: Callable[[str], LocalPath]
    """Reads a path on the user's machine."""
    running: Sequence[LaunchConfig] = ()
    """The container settings of the stack's currently deployed services."""
    left_on_hosts: Callable[[], Collection[str]] = tuple
    """Returns the host paths that containers have written to, including containers that no longer exist."""
    is_here: bool = False
    """Whether the stack is pinned to the machine that has the project's folder."""


class RelativeMountError(Exception):
    """A relative bind mount cannot work; the arguments are the problem and a hint."""


@dataclass(slots=True)
class RelativeMount:
    """The source of a relative bind mount, and the decision how it is deployed."""

    path: str
    shown: str
    """The path for messages, relative to the project's folder."""
    declared_as: str
    """`copy` or `data` if the compose file's `x-corral` section declares the path as such; otherwise empty."""
    local: LocalPath
    is_written: bool = False
    """Whether any mount of the path is writable, that is, lacks `:ro`."""
    needs_path: bool = False
    """Whether the path should stay a real bind mount, because a read-only copy would not work.

    That is so if a container probably writes to the mount, if another container inherits it through `volumes_from`,
    or if something else is mounted below it.
    """
    looks_like_file: bool = False
    """Whether the name of the source or a target suggests a file, such as `nginx.conf`."""
    way: Literal["copy", "data", "in place"] = "data"
    """How the path is deployed."""
    is_settled: bool = False
    """Whether `way` is fixed by the user's declaration or by the running stack."""
    is_running: bool = False
    """Whether the running stack already bind-mounts this host path."""
    has_seed: bool = False
    """Whether the path has a seed: a secret with the initial contents for the data on the host."""
    secret: str = ""
    """The name of the secret that carries the copy or seed; empty if there is none."""
    value: bytes | None = field(default=None, repr=False)
    """The content of that secret; None if there is nothing to upload."""


def plan_relative_mounts(project: Project, context: MountContext) -> tuple[Project, list[RelativeMount]]:
    """Return the project with copies and seeds added, and the decision for each path.  Raises RelativeMountError."""
    found = _find_mounts(project, context.read_path)
    context = replace(context, left_on_hosts=cache(context.left_on_hosts))
    for each in found.values():
        _decide(each, project.name, context)
    written = [each.path for each in found.values() if each.way == "data" and each.is_written]
    for each in found.values():
        # What one container writes, another must see.  A large folder above, as in `.:/app`, would hide this one.
        is_shared = any(is_within(path, [each.path]) or _shares(found[path], each) for path in written)
        if each.way == "copy" and not each.is_settled and is_shared:
            each.way = "data"
        _check(each)
        _pack(each, project.name, context)
    secrets = {each.secret: each.value for each in found.values() if each.secret}
    project = with_launches(project, lambda config, launch: _rewritten(launch, found))
    return replace(project, secrets={**project.secrets, **secrets}), list(found.values())


def _shares(above: RelativeMount, each: RelativeMount) -> bool:
    return each.local.kind == "folder" and is_within(each.path, [above.path]) and above.shown not in (".", "..")


def _binds(launch: LaunchConfig) -> Iterator[tuple[str, str, list[str]]]:
    for source, target, *options in (each.split(":") for each in launch.data_volumes if ":" in each):
        yield source, posixpath.normpath(target), "".join(options).split(",")


def _find_mounts(project: Project, read_path: Callable[[str], LocalPath]) -> dict[str, RelativeMount]:
    found: dict[str, RelativeMount] = {}
    for config in (each.config for each in project.services.values()):
        for launch in launches_of(config.launch, config.sidekicks):
            for path, target, options in (each for each in _binds(launch) if each[0] in project.relative_mounts):
                if path not in found:
                    shown = posixpath.relpath(path, project.folder)
                    shown = shown if shown.partition("/")[0] in (".", "..") else f"./{shown}"
                    found[path] = RelativeMount(path, shown, project.relative_mounts[path], read_path(path))
                each = found[path]
                each.is_written |= "ro" not in options
                each.looks_like_file |= any(map(FILE_NAME.search, (path, target)))
                each.needs_path |= _is_written(each, target, options) or _is_inherited_or_nested(config, launch, target)
    return dict(sorted(found.items()))


def _is_written(each: RelativeMount, target: str, options: Sequence[str]) -> bool:
    """Guess whether a container writes to a mount; few people say `:ro` where it does not."""
    if "ro" in options or "rw" in options:
        return "rw" in options
    contents = [entry.content for entry in each.local.entries if entry.content is not None]
    is_database = any(content.startswith(b"SQLite format") for content in contents)
    if is_database or not any(contents) or _DATA_NAME.search(target):
        return True
    return each.local.kind == "folder" and not _STATIC.match(target)


def _is_inherited_or_nested(config: ServiceConfig, launch: LaunchConfig, target: str) -> bool:
    """Whether another container inherits the mount, or something is mounted below it: secrets allow neither."""
    names = [each.name for each in config.sidekicks]
    own = next((each.name for each in config.sidekicks if each.launch is launch), "")
    launches = launches_of(config.launch, config.sidekicks)
    lenders = {
        resolve_sidekick_name(name, names) or "" for each in launches for name in each.data_volumes_from_launch_configs
    }
    volumes = (posixpath.normpath(each.split(":")[:2][-1]) for each in launch.data_volumes)
    places = ("/etc/resolv.conf", *volumes, *launch.tmpfs, *(each.target for each in launch.secrets))
    return own in lenders or sum(is_within(place, [target]) for place in places) > 1


def _decide(each: RelativeMount, stack: str, context: MountContext) -> None:
    running = [options for launch in context.running for path, _, options in _binds(launch) if path == each.path]
    # Adding `:ro` to all mounts is an explicit choice.  The upgrade then asks before it abandons data.
    is_given_up = not each.is_written and any("ro" not in options for options in running)
    each.is_running = bool(running)
    is_copied = _has_secret(context, _secret_name(stack, "copy", each))
    each.is_settled = bool(each.declared_as) or is_copied
    if each.declared_as == "copy" or (is_copied and not each.declared_as):
        each.way = "copy"
    elif context.is_here or each.local.kind == "other":
        each.way = "in place"
    elif each.declared_as or (running and not is_given_up) or each.needs_path or not each.local.entries:
        each.way = "data"
    else:
        each.way = "data" if each.is_written and each.path in context.left_on_hosts() else "copy"


def _check(each: RelativeMount) -> None:
    local, listed = each.local, f"`x-corral: {{data: [{each.shown}]}}`"
    problem = f"{each.shown} {local.obstacle or 'is missing'}"
    if each.way == "copy" and not local.entries:
        raise RelativeMountError(f"{problem}, and is to travel as a copy", f"fix that, or make it data with {listed}")
    if each.declared_as or each.is_running:
        return
    if local.kind == "missing" and each.looks_like_file:
        advice = f"create the file; if it is a folder, or the host has it, say {listed}"
        raise RelativeMountError(f"{problem}, and Docker would mount an empty folder in its place", advice)
    if local.kind == "file" and not local.entries and each.way == "data":
        advice = f"put it into the image; or copy it to {each.path} on a host, say {listed}, and use --on HOST"
        raise RelativeMountError(f"{problem}, so it does not travel", advice)


def _pack(each: RelativeMount, stack: str, context: MountContext) -> None:
    entries = each.local.entries
    if each.way == "copy":
        each.secret = _secret_name(stack, "copy", each)
        each.value = entries[0].content if each.local.kind == "file" else write_archive(map(_read_only, entries))
    elif each.way == "data" or each.is_running:
        name = _secret_name(stack, "seed", each)
        if _has_secret(context, name) if each.is_running else entries:
            each.has_seed, each.secret, each.value = True, name, write_archive(entries) if entries else None


def _read_only(entry: ArchiveEntry) -> ArchiveEntry:
    """Drop what differs between two checkouts: write bits, and the owner of what all may read."""
    owner = {"uid": 0, "gid": 0} if entry.mode & 0o004 else {}
    return msgspec.structs.replace(entry, mode=entry.mode & 0o755, **owner)


def _has_secret(context: MountContext, name: str) -> bool:
    return any(mount.name.startswith(name) for launch in context.running for mount in launch.secrets)  # Any revision.


def _secret_name(stack: str, way: str, each: RelativeMount) -> str:
    """Return a secret's name.  A copy's is independent of the project's location; a seed's depends on the host path."""
    words = re.sub(r"[^A-Za-z0-9_.-]+", "-", each.shown).strip(".-")[-40:]
    digest = hashlib.sha256((each.shown if way == "copy" else each.path).encode()).hexdigest()
    return f"{stack}.{way}.{words}.{digest[:8]}"


def _rewritten(launch: LaunchConfig, found: dict[str, RelativeMount]) -> LaunchConfig:
    volumes, secrets = [], list(launch.secrets)
    for text in launch.data_volumes:
        each = found.get(text.partition(":")[0]) if ":" in text else None
        if each is not None and each.way == "copy":
            root, target = _read_only(each.local.entries[0]), posixpath.normpath(text.split(":")[1])
            is_file = root.content is not None
            as_file = SecretMount(each.secret, target, root.uid, root.gid, root.mode)
            secrets.append(as_file if is_file else SecretMount(each.secret, target, kind="folder"))
            continue
        volumes.append(text)
        # Also the seeds of the folders above, outermost first: this mount would make them, and they would stay empty.
        above = (one for one in found.values() if each and one.has_seed and is_within(each.path, [one.path]))
        secrets += (SecretMount(one.secret, one.path, kind="seed") for one in above)
    return msgspec.structs.replace(launch, data_volumes=tuple(volumes), secrets=tuple(dict.fromkeys(secrets)))
