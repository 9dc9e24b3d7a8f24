"""Decides what becomes of the files and folders that a project mounts by relative paths (docs/projects.md).

A *copy* is a secret, mounted read-only on any host.  *Data* stays a mount of the host's path, and so gets a home; a
*seed* is a secret with its first contents.  What a running stack has decides before what the project's folder has, so
nothing changes sides by itself.  Pure: the caller looks at the files and at the cluster.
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
from node.state.units import launches_of, part_named

SECRET_NAME = re.compile(r"([a-z0-9-]+)\.(?:copy|seed)\.[\w.-]*\.[0-9a-f]{8}")
"""Of the secrets that are made here; the group is the stack."""
_STATIC = re.compile(r"/(?:etc|usr/share|usr/local/(?:etc|share|apache2))/|/docker-entrypoint")
"""Where containers have what they only read: the Filesystem Hierarchy Standard, and habits of official images."""
_FILE_NAME = re.compile(
    r"(?:\.(?:conf|cnf|cfg|ini|ya?ml|json|toml|xml|env|properties|sh|sql|db|sqlite3?|pem|crt|key|txt|py|php|html|log)"
    r"|/(?:Caddy|Core)file)\Z"
)
_DATA_NAME = re.compile(r"\.(?:db|sqlite3?|log)\Z|/acme\.json\Z")


@dataclass(frozen=True, slots=True)
class LocalPath:
    """What is at a path of this machine."""

    kind: Literal["file", "folder", "missing", "other"]
    entries: Sequence[ArchiveEntry] = ()
    """The root first; none if it cannot travel."""
    obstacle: str = ""
    """Why it cannot, such as `has more than 500 KiB`."""


@dataclass(frozen=True, slots=True)
class Surroundings:
    """All that the decision depends on besides the project."""

    look: Callable[[str], LocalPath]
    running: Sequence[LaunchConfig] = ()
    left_on_hosts: Callable[[], Collection[str]] = tuple
    """Returns the paths that containers have written to, also removed ones."""
    is_here: bool = False
    """Whether the stack is kept on the machine that has the project's folder."""


class BesideError(Exception):
    """A mount cannot work; the arguments are what is wrong and what to try."""


@dataclass(slots=True)
class Mounted:
    """One path, and what becomes of it."""

    path: str
    shown: str
    """Relative to the project's folder."""
    said: str
    local: LocalPath
    is_written: bool = False
    """Whether a mount lacks `:ro`."""
    needs_path: bool = False
    """Whether a container probably writes to it, or has it in a way that a copy does not allow."""
    looks_like_file: bool = False
    way: Literal["copy", "data", "in place"] = "data"
    is_settled: bool = False
    """Whether the user or the running stack has decided."""
    is_running: bool = False
    """Whether the stack has it as a path of the host."""
    has_seed: bool = False
    secret: str = ""
    value: bytes | None = field(default=None, repr=False)


def carry(project: Project, around: Surroundings) -> tuple[Project, list[Mounted]]:
    """Return the project with copies and seeds, and what becomes of each path.  Raises BesideError."""
    found = _mounted(project, around.look)
    around = replace(around, left_on_hosts=cache(around.left_on_hosts))
    for each in found.values():
        _decide(each, project.name, around)
    written = [each.path for each in found.values() if each.way == "data" and each.is_written]
    for each in found.values():
        # What one container writes, another must see.  A large folder above, as in `.:/app`, would hide this one.
        is_shared = any(is_within(path, [each.path]) or _shares(found[path], each) for path in written)
        if each.way == "copy" and not each.is_settled and is_shared:
            each.way = "data"
        _check(each)
        _pack(each, project.name, around)
    secrets = {each.secret: each.value for each in found.values() if each.secret}
    project = with_launches(project, lambda config, launch: _rewritten(launch, found))
    return replace(project, secrets={**project.secrets, **secrets}), list(found.values())


def _shares(above: Mounted, each: Mounted) -> bool:
    return each.local.kind == "folder" and is_within(each.path, [above.path]) and above.shown not in (".", "..")


def _binds(launch: LaunchConfig) -> Iterator[tuple[str, str, list[str]]]:
    for source, target, *options in (each.split(":") for each in launch.data_volumes if ":" in each):
        yield source, posixpath.normpath(target), "".join(options).split(",")


def _mounted(project: Project, look: Callable[[str], LocalPath]) -> dict[str, Mounted]:
    found: dict[str, Mounted] = {}
    for config in (each.config for each in project.services.values()):
        for launch in launches_of(config.launch, config.sidekicks):
            for path, target, options in (each for each in _binds(launch) if each[0] in project.beside):
                if path not in found:
                    shown = posixpath.relpath(path, project.folder)
                    shown = shown if shown.partition("/")[0] in (".", "..") else f"./{shown}"
                    found[path] = Mounted(path, shown, project.beside[path], look(path))
                each = found[path]
                each.is_written |= "ro" not in options
                each.looks_like_file |= any(map(_FILE_NAME.search, (path, target)))
                each.needs_path |= _is_written(each, target, options) or _is_entangled(config, launch, target)
    return dict(sorted(found.items()))


def _is_written(each: Mounted, target: str, options: Sequence[str]) -> bool:
    """Guess whether a container writes to a mount; few people say `:ro` where it does not."""
    if "ro" in options or "rw" in options:
        return "rw" in options
    contents = [entry.content for entry in each.local.entries if entry.content is not None]
    is_database = any(content.startswith(b"SQLite format") for content in contents)
    if is_database or not any(contents) or _DATA_NAME.search(target):
        return True
    return each.local.kind == "folder" and not _STATIC.match(target)


def _is_entangled(config: ServiceConfig, launch: LaunchConfig, target: str) -> bool:
    """Whether another container inherits the mount, or something is mounted below it: secrets allow neither."""
    names = [each.name for each in config.sidekicks]
    own = next((each.name for each in config.sidekicks if each.launch is launch), "")
    launches = launches_of(config.launch, config.sidekicks)
    lenders = {part_named(name, names) or "" for each in launches for name in each.data_volumes_from_launch_configs}
    volumes = (posixpath.normpath(each.split(":")[:2][-1]) for each in launch.data_volumes)
    places = ("/etc/resolv.conf", *volumes, *launch.tmpfs, *(each.target for each in launch.secrets))
    return own in lenders or sum(is_within(place, [target]) for place in places) > 1


def _decide(each: Mounted, stack: str, around: Surroundings) -> None:
    running = [options for launch in around.running for path, _, options in _binds(launch) if path == each.path]
    # To add `:ro` to all mounts is the user's word.  The upgrade then asks before it leaves data behind.
    is_given_up = not each.is_written and any("ro" not in options for options in running)
    each.is_running = bool(running)
    is_copied = _has_secret(around, _name(stack, "copy", each))
    each.is_settled = bool(each.said) or is_copied
    if each.said == "copy" or (is_copied and not each.said):
        each.way = "copy"
    elif around.is_here or each.local.kind == "other":
        each.way = "in place"
    elif each.said or (running and not is_given_up) or each.needs_path or not each.local.entries:
        each.way = "data"
    else:
        each.way = "data" if each.is_written and each.path in around.left_on_hosts() else "copy"


def _check(each: Mounted) -> None:
    local, listed = each.local, f"`x-corral: {{data: [{each.shown}]}}`"
    problem = f"{each.shown} {local.obstacle or 'is missing'}"
    if each.way == "copy" and not local.entries:
        raise BesideError(f"{problem}, and is to travel as a copy", f"mend that, or make it data with {listed}")
    if each.said or each.is_running:
        return
    if local.kind == "missing" and each.looks_like_file:
        advice = f"create the file; if it is a folder, or the host has it, say {listed}"
        raise BesideError(f"{problem}, and Docker would mount an empty folder in its place", advice)
    if local.kind == "file" and not local.entries and each.way == "data":
        advice = f"put it into the image; or copy it to {each.path} on a host, say {listed}, and use --on HOST"
        raise BesideError(f"{problem}, so it does not travel", advice)


def _pack(each: Mounted, stack: str, around: Surroundings) -> None:
    entries = each.local.entries
    if each.way == "copy":
        each.secret = _name(stack, "copy", each)
        each.value = entries[0].content if each.local.kind == "file" else write_archive(map(_read_only, entries))
    elif each.way == "data" or each.is_running:
        name = _name(stack, "seed", each)
        if _has_secret(around, name) if each.is_running else entries:
            each.has_seed, each.secret, each.value = True, name, write_archive(entries) if entries else None


def _read_only(entry: ArchiveEntry) -> ArchiveEntry:
    """Drop what differs between two checkouts: write bits, and the owner of what all may read."""
    owner = {"uid": 0, "gid": 0} if entry.mode & 0o004 else {}
    return msgspec.structs.replace(entry, mode=entry.mode & 0o755, **owner)


def _has_secret(around: Surroundings, name: str) -> bool:
    return any(mount.name == name for launch in around.running for mount in launch.secrets)


def _name(stack: str, way: str, each: Mounted) -> str:
    """A copy has the same name wherever the project's folder is; a seed belongs to one path of the hosts."""
    words = re.sub(r"[^A-Za-z0-9_.-]+", "-", each.shown).strip(".-")[-40:]
    digest = hashlib.sha256((each.shown if way == "copy" else each.path).encode()).hexdigest()
    return f"{stack}.{way}.{words}.{digest[:8]}"


def _rewritten(launch: LaunchConfig, found: dict[str, Mounted]) -> LaunchConfig:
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
