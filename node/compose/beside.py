"""Plans how a compose project's relative bind mounts (`./conf`) reach the cluster's hosts (docs/guides/deploying.md).

A path is identified by its stack and its place in the project, never by the checkout. If a container may write to it,
it is a *volume* of the stack; otherwise each container gets a read-only *copy*. In both cases a secret carries the
content. Paths that the stack already has as folders of a host stay so. Pure: the caller reads files and cluster.
"""

import hashlib
import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal

import msgspec

from node.compose.project import Project, named_volumes, with_launches
from node.model import LaunchConfig, SecretMount, ServiceConfig
from node.model.folder_archives import ArchiveEntry, write_archive
from node.state.rules.engine import NO_CREATE
from node.state.units import launches_of, resolve_sidekick_name
from node.state.volumes.mounts import is_folder, is_within

SECRET_NAME = re.compile(r"([a-z0-9-]+)\.(?:copy|seed|files)\.[\w.-]*\.[0-9a-f]{8}")
"""Matches the names of the secrets that carry a project's files; group 1 is the stack."""
FILE_NAME = re.compile(
    r"(?:\.(?:conf|cnf|cfg|ini|ya?ml|json|toml|xml|env|properties|sh|sql|db|sqlite3?|pem|crt|key|txt|py|php|html|log)"
    r"|/(?:Caddy|Core)file)\Z"
)

PathKind = Literal["file", "folder", "missing", "other"]


@dataclass(frozen=True, slots=True)
class PackedPath:
    """The content of a path on the user's machine. The defaults stand for a missing folder."""

    value: bytes = b""
    """The file, the folder's archive, or the key of `image`."""
    mode: int = 0o755
    image: str = ""
    """The local image with content that is too large for a secret."""
    entries: Sequence[ArchiveEntry] = ()
    """The same content for a secret of the kind `file` or `folder`, the root first; empty if it does not fit one."""
    is_empty: bool = False
    """Whether the path is a folder with nothing but folders and mount points in it."""


@dataclass(frozen=True, slots=True)
class MountContext:
    """The facts about local files and the cluster that `plan_relative_mounts` needs."""

    kind_of: Callable[[str], PathKind]
    pack: Callable[[str, Mapping[str, PathKind], Callable[[bytes], bool] | None], PackedPath]
    """Packs a local path, without the contents of the given paths below it.

    For a volume, the last argument returns whether a value is that of the running release.
    """
    has_value: Callable[[str, bytes], bool]
    """Returns whether the cluster's secret of this name has this value."""
    running: Sequence[ServiceConfig]
    on_hosts: Collection[str]
    """The volumes and written folders that hosts have, including those of containers that no longer exist."""
    is_here: bool
    """Whether the user asks to mount the project's folder itself."""


class RelativeMountError(Exception):
    """A relative bind mount cannot work; the arguments are the problem and a hint."""


@dataclass(slots=True)
class RelativeMount:
    """The source of a relative bind mount, and the decision how it is deployed."""

    path: str
    shown: str
    """The path relative to the project's folder."""
    declared_as: str
    """`copy` or `data` if the compose file's `x-corral` section declares the path as such; otherwise empty."""
    kind: PathKind
    targets: set[tuple[str, str]] = field(default_factory=set)
    """The service and the path in the container of each mount."""
    access: set[str] = field(default_factory=set)
    """What the mounts say: `ro`, `rw`, or "" for neither."""
    is_inherited_or_nested: bool = False
    writer: tuple[str, str, str] | None = None
    """The service, the sidekick or "", and the path in the container of the first mount without `:ro`."""
    must_exist: bool = False
    """Whether a mount says `create_host_path: false`."""
    source: str = ""
    """The volume, or the folder of a host; empty for a copy."""
    mount: SecretMount | None = None
    """The secret with the content, for any target."""
    value: bytes | None = field(default=None, repr=False)
    """The value of that secret; None if there is nothing to upload."""

    @property
    def is_written(self) -> bool:
        """Whether any mount of the path lacks `:ro`."""
        return self.access != {"ro"}


def plan_relative_mounts(project: Project, context: MountContext) -> tuple[Project, list[RelativeMount]]:
    """Return the project with its relative paths replaced, and the decision for each.  Raises RelativeMountError."""
    found = _find_mounts(project, context)
    for each in found:
        above = [one for one in found if one.source and _is_below(each, one)]
        each.source = _choose_source(each, above[-1] if above else None, project, context)
        if twin := next(
            (one for one in found if one is not each and one.source == each.source in project.aliases), None
        ):
            problem = f"{twin.shown} and {each.shown} would be one volume, since it was renamed from one to the other"
            raise RelativeMountError(problem, "choose a third path for the one that is to start empty")
    for each in (each for each in found if not is_folder(each.source)):
        _pack(each, {one.path: one.kind for one in found if one.source and _is_below(one, each)}, project, context)
    secrets = {each.mount.name: each.value for each in found if each.mount}
    project = with_launches(project, lambda config, launch: _rewritten(config, launch, found, context))
    return replace(project, secrets={**project.secrets, **secrets}), found


def relative_volumes(project: Project, configs: Iterable[ServiceConfig]) -> set[str]:
    """Return the names that volumes have for the relative paths of these services, as the files give them."""
    paths = (path for _, launch in _launches(configs) for path, _, _ in _binds(launch.data_volumes))
    return {_volume_name(project, path) for path in paths if path in project.relative_mounts}


def is_relative_volume(name: str) -> bool:
    """Whether a volume has a name like those of `relative_volumes`."""
    return re.search(r"\.[0-9a-f]{8}\Z", name) is not None


def _volume_name(project: Project, path: str) -> str:
    return f"{project.name}_{_identity(_shown(project, path)).lstrip('.')}"


def _shown(project: Project, path: str) -> str:
    shown = posixpath.relpath(path, project.folder)
    return shown if shown.partition("/")[0] in (".", "..") else f"./{shown}"


def _identity(shown: str) -> str:
    words = re.sub(r"[^A-Za-z0-9_.-]+", "-", shown).strip(".-")[-40:]
    return f"{words}.{hashlib.sha256(shown.encode()).hexdigest()[:8]}"


def _is_below(inner: RelativeMount, outer: RelativeMount) -> bool:
    return inner is not outer and is_within(inner.path, [outer.path])


def _launches(configs: Iterable[ServiceConfig]) -> Iterator[tuple[ServiceConfig, LaunchConfig]]:
    return ((each, launch) for each in configs for launch in launches_of(each.launch, each.sidekicks))


def _binds(mounts: Iterable[str]) -> Iterator[tuple[str, str, list[str]]]:
    for source, target, *options in (each.split(":") for each in mounts if ":" in each):
        yield source, posixpath.normpath(target), "".join(options).split(",")


def _find_mounts(project: Project, context: MountContext) -> list[RelativeMount]:
    """Return the mounted paths, each after the folders above it."""
    found = {
        path: RelativeMount(path, _shown(project, path), declared_as, context.kind_of(path))
        for path, declared_as in sorted(project.relative_mounts.items())
    }
    for config, launch in _launches(each.config for each in project.services.values()):
        for path, target, options in _binds(launch.data_volumes):
            if each := found.get(path):
                each.targets.add((config.name, target))
                each.access |= {"ro", "rw"}.intersection(options) or {""}
                if each.writer is None and "ro" not in options:
                    each.writer = config.name, _sidekick_name(config, launch), target
                each.must_exist |= NO_CREATE in options
                each.is_inherited_or_nested |= _is_inherited_or_nested(config, launch, target)
    return [each for each in found.values() if each.targets]


def _sidekick_name(config: ServiceConfig, launch: LaunchConfig) -> str:
    return next((each.name for each in config.sidekicks if each.launch is launch), "")


def _is_inherited_or_nested(config: ServiceConfig, launch: LaunchConfig, target: str) -> bool:
    """Whether another container inherits the mount, or something is mounted below it: plain secrets allow neither."""
    names = [each.name for each in config.sidekicks]
    launches = launches_of(config.launch, config.sidekicks)
    lenders = {
        resolve_sidekick_name(name, names) or "" for each in launches for name in each.data_volumes_from_launch_configs
    }
    volumes = (posixpath.normpath(each.split(":")[:2][-1]) for each in launch.data_volumes)
    places = ("/etc/resolv.conf", *volumes, *launch.tmpfs, *(each.target for each in launch.secrets))
    return _sidekick_name(config, launch) in lenders or sum(is_within(place, [target]) for place in places) > 1


def may_be_checkout_of(folder: str, each: RelativeMount) -> bool:
    """Return whether a folder of a host can be this path in some checkout of the project."""
    return is_folder(folder) and folder.endswith(re.sub(r"\A\.\.?(?:/\.\.)*", "", each.shown))


def _host_folder(each: RelativeMount, context: MountContext) -> str:
    """Return the folder of a host that the stack already has for a path, or ""."""
    mounts = [
        (source, "ro" in options)
        for config, launch in _launches(context.running)
        for source, target, options in _binds(launch.data_volumes)
        if source == each.path or (may_be_checkout_of(source, each) and (config.name, target) in each.targets)
    ]
    # Adding `:ro` to all mounts is an explicit choice.  The upgrade then asks before it abandons data.
    if mounts and (each.is_written or all(is_read_only for _, is_read_only in mounts)):
        return mounts[0][0]
    return ""


def _running_mount(each: RelativeMount, project: Project, context: MountContext) -> SecretMount | None:
    """Return the secret with a path's content, of any revision, and also from before a rename of stack or volume."""
    names = tuple(f"{way}.{_identity(each.shown)}" for way in ("copy", "files"))
    volume = project.docker_name(_volume_name(project, each.path))
    for _, launch in _launches(context.running):
        for mount in launch.secrets:
            fills_volume = mount.is_from_project and launch.volume_at(mount.target).startswith(f"{volume}:")
            if fills_volume or mount.name.partition(".")[2].startswith(names):
                return mount
    return None


def _choose_source(each: RelativeMount, above: RelativeMount | None, project: Project, context: MountContext) -> str:
    """Return the `source` of a path. `above` is the nearest mounted folder above it that is no copy."""
    volume, running = project.docker_name(_volume_name(project, each.path)), named_volumes(context.running)
    existing = {*running, *context.on_hosts}
    is_copied = volume not in running and _running_mount(each, project, context)
    if each.declared_as == "copy" or (is_copied and not each.declared_as and "rw" not in each.access):
        return ""
    if folder := _host_folder(each, context):
        return folder
    # What one container writes into a folder, another must see.
    is_shared = above is not None and above.is_written and each.kind != "file" and above.shown not in (".", "..")
    is_data = each.is_written or is_shared or bool(each.declared_as)
    if is_data and volume in existing:
        return volume
    if context.is_here or each.kind == "other" or (is_data and each.path in context.on_hosts):
        return each.path
    if is_data and above is not None and is_folder(above.source):
        return above.source + each.path.removeprefix(above.path)
    if is_data and above is not None and above.source in existing and not each.declared_as:
        problem = (
            f"{each.shown} would get a new volume, which hides what containers have written there in {above.shown}"
        )
        raise RelativeMountError(problem, f"fetch that with `node cp`, and say `x-corral: {{data: [{each.shown}]}}`")
    return volume if is_data else ""


def _pack(each: RelativeMount, below: Mapping[str, PathKind], project: Project, context: MountContext) -> None:
    """Set the `mount` and `value` of a path. The paths `below` it have their content elsewhere."""
    running = _running_mount(each, project, context)
    is_filled = each.declared_as == "data" and each.source in {*context.on_hosts, *named_volumes(context.running)}
    if is_filled and running and running.is_from_project:
        each.mount = running
        return
    if each.kind == "missing":
        _check_missing(each, running)
    is_skipped = (each.kind == "missing" and (each.source or not below)) or (is_filled and each.kind == "folder")

    def is_deployed(value: bytes) -> bool:
        return running is not None and context.has_value(running.name, value)

    packed = PackedPath() if is_skipped else context.pack(each.path, below, is_deployed if each.source else None)
    has_volume = each.source in {*context.on_hosts, *named_volumes(context.running)}
    if packed.is_empty and has_volume and (running is None or is_deployed(b"")):
        packed = PackedPath()  # Git leaves ignored folders empty, so that means the same as a missing one.
    if packed.entries and not each.source and not each.is_inherited_or_nested:
        # These kinds stay in memory on hosts.
        name, root = f"{project.name}.copy.{_identity(each.shown)}", packed.entries[0]
        if each.kind == "file":
            each.mount, each.value = SecretMount(name, "", root.uid, root.gid, root.mode), root.content
        else:
            each.mount, each.value = SecretMount(name, "", kind="folder"), write_archive(packed.entries)
        return
    name = f"{project.name}.files.{_identity(each.shown)}"
    is_text = each.kind == "file" and bool(packed.value) and not packed.image and b"\0" not in packed.value
    each.value = packed.value
    each.mount = SecretMount(
        name,
        "",
        mode=packed.mode,
        kind="project-file" if each.kind == "file" else "project-folder",
        image=packed.image,
        shared=is_text,
    )


def _check_missing(each: RelativeMount, running: SecretMount | None) -> None:
    """Raise RelativeMountError unless an empty folder can stand for a missing path."""
    is_named_as_file = any(map(FILE_NAME.search, (each.path, *(target for _, target in each.targets))))
    had_content = running and (running.kind != "project-folder" or (running.image and not each.source))
    if had_content or ((is_named_as_file or each.must_exist) and not running):
        problem = f"{each.shown} is missing, and an empty folder would be mounted in its place"
        raise RelativeMountError(problem, "create the file or folder")


def _rewritten(
    config: ServiceConfig, launch: LaunchConfig, found: Sequence[RelativeMount], context: MountContext
) -> LaunchConfig:
    volumes, secrets = [], list(launch.secrets)
    for text in launch.data_volumes:
        outer = next((each for each in found if text.startswith(f"{each.path}:")), None)
        if outer is None or is_folder(outer.source):
            volumes.append(outer.source + text.removeprefix(outer.path) if outer else text)
            continue
        [(_, top, options)] = _binds([text])
        access = "ro" if "ro" in options or not outer.source else "rw"
        for each, target in ((outer, top), *_mounts_below(outer, top, launch, found)):
            if each.source:
                volumes.append(f"{each.source}:{target}:{access}{'' if is_folder(each.source) else ',nocopy'}")
            if each.mount:
                secrets.append(msgspec.structs.replace(each.mount, target=target))
    return msgspec.structs.replace(launch, data_volumes=tuple(volumes), secrets=tuple(dict.fromkeys(secrets)))


def _mounts_below(
    outer: RelativeMount, top: str, launch: LaunchConfig, found: Sequence[RelativeMount]
) -> Iterator[tuple[RelativeMount, str]]:
    """Yield the volumes within a folder mounted at `top`, with their targets, unless another mount hides them."""
    targets = (posixpath.normpath(each.split(":")[:2][-1]) for each in launch.data_volumes)
    covers = [each for each in (*targets, *launch.tmpfs) if each.startswith(f"{top}/")]
    for each in found:
        target = top + each.path.removeprefix(outer.path)
        if each.source and _is_below(each, outer) and not is_within(target, covers):
            yield each, target
