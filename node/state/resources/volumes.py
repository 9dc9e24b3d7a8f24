"""Tracks host-local data: which volumes and folders exist on one host only, even after their containers are gone.

Data is in named volumes, in bind-mounted folders, and in anonymous volumes that were written to. The cluster removes
none of it by itself, and the scheduler brings containers back to it.
"""

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import chain
from typing import Literal

import msgspec

from node.model import Container, Host, LaunchConfig, State, VolumeOptions
from node.model.casing import lowercase

MOVE_LABEL = "corral.move"
"""The container label that controls rescheduling to another host.

With the value `no`, the container stays on its host. With `always`, it may move and leave its data behind.
"""
START_FIRST_LABEL = "corral.start_first"
"""A container's label: with `always` an upgrade may start it while the old one writes to the same data."""
SHARED_SETTING = "storage.shared.folders"
"""Folders that have the same files on every host, such as mounts of NFS; separated by commas."""
NETWORK_FILE_SYSTEMS = frozenset({"nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs", "lustre"})
MAX_TRACKED_MOUNTS = 64
"""Maximum volumes, and maximum folders, of one container that the scheduler tracks."""
MAX_REMEMBERED = 512
"""Maximum outdated volumes of a host."""
MAX_NAME = 255
"""The longest volume name that Docker accepts."""
MAX_DEPTH = 12
"""Maximum number of a folder's ancestors that are indexed. Overlaps with deeper ancestors are not detected."""
_PLAIN = VolumeOptions()
DATA_ROOTS = frozenset({"/", "/var", "/var/lib", "/var/lib/docker", "/var/lib/docker/volumes"})
"""The system folders below which a host's volumes and databases usually are."""
_SYSTEM_FOLDERS = DATA_ROOTS | {"/etc", "/tmp", "/usr", "/var/log"}
"""Containers mount these to look at whichever host they are on; a folder below them may hold data."""
_SYSTEM_TREES = (
    "/bin", "/boot", "/dev", "/lib", "/lib64", "/proc", "/run", "/sbin", "/sys", "/tmp/.X11-unix", "/usr/bin",
    "/usr/lib", "/usr/local/bin", "/usr/sbin", "/usr/share/ca-certificates", "/usr/share/fonts", "/usr/share/zoneinfo",
    "/var/lib/docker/containers", "/var/log/journal", "/var/run",
    *(f"/etc/{name}" for name in ("group", "hostname", "hosts", "localtime", "machine-id", "os-release", "passwd")),
    *(f"/etc/{name}" for name in ("ca-certificates", "pki", "resolv.conf", "ssl/certs", "timezone", "TZ")),
)  # fmt: skip
"""Every host has these, and all that is below them."""
_IN_SYSTEM_TREES = tuple(f"{each}/" for each in _SYSTEM_TREES)
_REMOVABLE_DISKS = "/run/media/"
"""Where many distributions mount them."""

DataKind = Literal["volume", "folder", "anonymous"]


class HostData(msgspec.Struct, frozen=True, kw_only=True):
    """Data that only one host has."""

    kind: DataKind
    name: str
    """The name of a volume in Docker, or the path of a folder on the host."""
    path: str = ""
    """The mount path of an anonymous volume, by which users know it."""
    service_ids: tuple[int, ...] = ()
    """The existing services that use the data or have left it on the host."""
    container_ids: tuple[int, ...] = ()
    """Containers that use it and are not gone."""


def data_on_host(state: State, host_id: int) -> tuple[HostData, ...]:
    """Return the data that would be lost with a host, sorted by kind and name. Scans all containers.

    Data left behind by removed containers is included, except for the anonymous volumes of removed services. Shared
    folders, folders that are only read, and the data of containers that `may_lose_data` are left out.
    """
    shared = shared_folders(state.settings)
    users: dict[tuple[DataKind, str, str], tuple[set[int], set[int]]] = {}
    for kind, name, path, service_id, container_id in _uses_on(state, state.hosts[host_id]):
        if kind == "folder" and is_within(name, shared):
            continue
        services, containers = users.setdefault((kind, name, path), (set(), set()))
        if service_exists(state, service_id):
            services.add(service_id)
        if container_id:
            containers.add(container_id)
    return tuple(
        HostData(kind=kind, name=name, path=path, service_ids=tuple(sorted(ids)), container_ids=tuple(sorted(rows)))
        for (kind, name, path), (ids, rows) in sorted(users.items())
    )


def recorded_uses(host: Host) -> Iterator[tuple[str, int]]:
    """Yield (volume or folder, service id) for the owner and each sharer of the data that was left on a host."""
    return ((name, each) for name, owner in host.volumes for each in (owner, *host.volume_sharers.get(name, ())))


def _uses_on(state: State, host: Host) -> Iterator[tuple[DataKind, str, str, int, int]]:
    """Yield kind, name, path, service and container (0: none) of each use of data."""
    for name, service_id in recorded_uses(host):
        yield _kind_of(name), name, "", service_id, 0
    for left in host.anonymous_volumes:
        if service_exists(state, left.service_id):
            yield "anonymous", left.name, left.path, left.service_id, 0
    for row in state.containers.values():
        if row.host_id == host.id and row.removed is None and (row.launch.data_volumes or row.anonymous_volumes):
            for name in local_data(row.launch):
                yield _kind_of(name), name, "", row.service_id or 0, row.id
            for path, name in anonymous_data(row).items():
                yield "anonymous", name, path, row.service_id or 0, row.id


def _kind_of(name: str) -> DataKind:
    return "folder" if is_folder(name) else "volume"


def is_folder(name: str) -> bool:
    """Whether the source of a mount is a path on the host, and not the name of a volume."""
    return name.startswith("/")


def comparable_name(name: str) -> str:
    """Return the name of a project or volume without case and punctuation.

    Docker Compose, Swarm and Corral each normalize a project's name differently, and so the names of its volumes.
    """
    return re.sub("[^a-z0-9]", "", lowercase(name))


def is_on_network(launch: LaunchConfig, name: str) -> bool:
    """Whether a named volume has the same data on every host."""
    return launch.volume_options.get(name, _PLAIN).options.get("type") in NETWORK_FILE_SYSTEMS


def may_lose_data(launch: LaunchConfig) -> bool:
    """Return whether a container may start without its data.

    That is so with the label `corral.move=always`, and for the system containers that Corral manages itself.
    """
    return launch.is_system or launch.labels.get(MOVE_LABEL) == "always"


def shared_folders(settings: Mapping[str, str]) -> tuple[str, ...]:
    """Return the folders that SHARED_SETTING lists."""
    named = (each.strip() for each in settings.get(SHARED_SETTING, "").split(","))
    return tuple(_normal(each) for each in named if is_folder(each))


def is_within(path: str, folders: Iterable[str]) -> bool:
    """Whether a path is one of these folders, or below one."""
    return any(path == each or path.startswith(each.rstrip("/") + "/") for each in folders)


def _normal(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))


def sources_of(launch: LaunchConfig) -> dict[str, bool]:
    """Return the named volumes and the folders that a container mounts, and whether it may write to each.

    Paths that every host has are left out.
    """
    return _sources_in(launch.data_volumes)


def writable_sources(launches: Iterable[LaunchConfig]) -> set[str]:
    """Return the volumes and folders, except system paths, to which any container of a unit may write."""
    return {name for launch in launches for name in written_by(launch.data_volumes)}


def written_by(mounts: Iterable[str]) -> Iterator[str]:
    """Yield the source of each writable mount, except system paths."""
    return (source for source, writes in read_mounts(mounts) if writes)


def _sources_in(mounts: Iterable[str]) -> dict[str, bool]:
    found: dict[str, bool] = {}
    for name, writes in read_mounts(mounts):
        found[name] = found.get(name, False) or writes
    return found


def read_mounts(mounts: Iterable[str]) -> Iterator[tuple[str, bool]]:
    """Yield (source, is writable) lazily for each mount, except system paths: a container may have hundreds."""
    return ((name, writes) for name, _, writes in mounts_with_targets(mounts))


def mount_sources(mounts: Iterable[str]) -> Iterator[str]:
    """Yield the source of each mount, including system paths. Targets and options are not parsed."""
    sources = (each.partition(":")[0] for each in mounts if ":" in each)
    return (_normal(each) if is_folder(each) else each for each in sources)


def mounts_with_targets(mounts: Iterable[str], *, with_system: bool = False) -> Iterator[tuple[str, str, bool]]:
    """Yield (source, path in the container, is writable) for each mount; system paths only if `with_system`."""
    for source, target, *options in (each.split(":") for each in mounts if ":" in each):
        name = _normal(source) if is_folder(source) else source
        if with_system or not is_folder(name) or not is_system_path(name):
            yield name, _normal(target), "ro" not in "".join(options).split(",")


def is_system_path(path: str) -> bool:
    """Whether a path is a system path that every host has, so that mounting it pins no container."""
    is_in_tree = f"{path}/".startswith(_IN_SYSTEM_TREES) and not path.startswith(_REMOVABLE_DISKS)
    return is_in_tree or path in _SYSTEM_FOLDERS or path.endswith((".sock", ".socket"))


def local_volumes(launch: LaunchConfig) -> list[str]:
    """Return the named volumes whose data is on the host's disk and must not be left behind."""
    if not launch.data_volumes or may_lose_data(launch):
        return []
    return [
        name
        for name in launch.named_volumes[:MAX_TRACKED_MOUNTS]
        if (launch.volume_options.get(name, _PLAIN).driver or launch.volume_driver or "local") == "local"
        if not is_on_network(launch, name) and len(name) <= MAX_NAME
    ]


def local_folders(launch: LaunchConfig) -> Mapping[str, bool]:
    """Return the bind-mounted folders that tie a container to its host, as path → whether it is writable."""
    if not launch.data_volumes or may_lose_data(launch):
        return {}
    return _folders_in(launch.data_volumes)


@lru_cache(maxsize=32)
def _folders_in(mounts: tuple[str, ...]) -> Mapping[str, bool]:
    """Cached, because all containers of a service have the same mounts, and each change of one needs them twice."""
    sources = _sources_in(each for each in mounts if each.startswith("/"))
    return dict([each for each in sources.items() if len(each[0]) <= MAX_NAME][:MAX_TRACKED_MOUNTS])


def local_data(launch: LaunchConfig) -> list[str]:
    """Return the local volumes of a container, and the folders that it may write to."""
    return [*local_volumes(launch), *(path for path, writes in local_folders(launch).items() if writes)]


def untracked_source(launch: LaunchConfig) -> str | None:
    """Return a writable volume or folder that `local_data` leaves out for its position or length, or None."""
    if may_lose_data(launch):
        return None
    if len(launch.data_volumes) <= MAX_TRACKED_MOUNTS:
        return next((name for name in written_by(launch.data_volumes) if len(name) > MAX_NAME), None)
    tracked = {*launch.named_volumes[:MAX_TRACKED_MOUNTS], *local_folders(launch)}
    return next((name for name, writes in sources_of(launch).items() if writes and name not in tracked), None)


def anonymous_data(row: Container) -> Mapping[str, str]:
    """Return the container's anonymous volumes as mount path → volume name; empty if it `may_lose_data`."""
    return {} if may_lose_data(row.launch) else row.anonymous_volumes


def has_local_data(row: Container) -> bool:
    """Return whether a container has data on its host: in a volume, a folder or an anonymous volume."""
    return bool(anonymous_data(row) or local_data(row.launch))


def folder_keys(path: str, *, writes: bool) -> list[str]:
    """Return the keys under which a mount of the folder `path` is indexed.

    They are the path itself and each ancestor with a trailing slash: `/a/b` gives `/a/b` and `/a/`. Unless the mount is
    writable (`writes`), each key has the prefix `ro:`.
    """
    return [each if writes else f"ro:{each}" for each in (path, *(f"{above}/" for above in parent_folders(path)))]


def overlapping_keys(path: str, *, writes: bool) -> list[str]:
    """Return the `folder_keys` to look up to find mounts of `path`, of its ancestors and of its subfolders.

    With `writes` the keys find writable mounts, otherwise read-only mounts.
    """
    return [each if writes else f"ro:{each}" for each in (path, f"{path}/", *parent_folders(path))]


def parent_folders(path: str) -> list[str]:
    """Return up to MAX_DEPTH folders above `path`, the outermost first and without `/`; none for a volume's name."""
    parts = path.split("/")
    return ["/".join(parts[:end]) for end in range(2, min(len(parts), MAX_DEPTH + 2))]


def service_exists(state: State, service_id: int) -> bool:
    """Whether an id is that of a service which has not been removed."""
    return service_id in state.services and state.services[service_id].removed is None


def with_volumes_of(host: Host, service_id: int, names: Collection[str]) -> Host:
    """Return `host` with the volumes and folders `names` recorded as data that a service has left; 0 is no service."""
    taken = set(names)
    others = (each for each in host.volumes if each[0] not in taken)
    return with_records(host, (*others, *((name, service_id) for name in names)))


def without_volumes(host: Host, names: Collection[str]) -> Host:
    """Return a host that has forgotten these volumes."""
    gone = set(names)
    unconfirmed = {name: users for name, users in host.unconfirmed_users.items() if name not in gone}
    host = msgspec.structs.replace(host, unconfirmed_users=unconfirmed)
    return with_records(host, tuple(each for each in host.volumes if each[0] not in gone))


def with_records(host: Host, volumes: tuple[tuple[str, int], ...]) -> Host:
    """Return `host` with this list of left-behind volumes, and without the slots and sharers of all others."""
    slots = {name: host.volume_slots[name] for name, _ in volumes if name in host.volume_slots}
    sharers = {name: host.volume_sharers[name] for name, _ in volumes if name in host.volume_sharers}
    return msgspec.structs.replace(host, volumes=volumes, volume_slots=slots, volume_sharers=sharers)


def allows_overlap(new: Iterable[LaunchConfig]) -> bool:
    """Whether labels let a unit with these configs use its volumes together with its predecessor.

    Each container needs the label, since each may have data of its own.
    """
    return all(launch.labels.get(START_FIRST_LABEL) == "always" for launch in new)


def why_old_stops_first(
    old: Iterable[LaunchConfig], new: Collection[LaunchConfig], anonymous: Iterable[str]
) -> str | None:
    """Return why an upgrade must stop the `old` containers before it starts the `new`; None if it need not.

    Two programs that write to the same files can destroy them, on shared storage too. It is enough that both versions
    have a writable mount, even of different sources, or that `anonymous` is not empty. `anonymous` holds the mount
    paths of the old containers' anonymous volumes with data. The result is always None if `new` `allows_overlap`.
    """
    if allows_overlap(new):
        return None
    later = any(writes for launch in new for writes in sources_of(launch).values())
    both = (name for launch in old for name, writes in sources_of(launch).items() if writes and later)
    name = next(chain(both, anonymous), None)
    if name is None:
        return None
    remedy = f"the label {START_FIRST_LABEL}=always{', on sidekicks too,' if len(new) > 1 else ''} allows that"
    return f"each old container stops first, or both would write to {name[:MAX_NAME]}: {remedy}"


def anonymous_paths(rows: Iterable[Container]) -> list[str]:
    """Return where these containers have anonymous volumes with data."""
    return sorted({path for row in rows for path in row.anonymous_volumes})


def overlap(source: str, name: str) -> bool:
    """Return whether two mount sources are the same volume or folder, or one is a folder inside the other."""
    return source == name or (is_folder(name) and (is_within(name, [source]) or is_within(source, [name])))
