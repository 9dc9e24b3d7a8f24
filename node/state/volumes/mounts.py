"""Reads the mounts of launch configs: named volumes, folders of a host, and what of them can hold data. Pure."""

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import lru_cache

from node.model import Container, LaunchConfig, State, VolumeOptions
from node.model.casing import lowercase

MOVE_LABEL = "corral.move"
"""The container label that controls rescheduling to another host.

With the value `no`, the container stays on its host. With `always`, it may move and leave its data behind.
"""
SHARED_SETTING = "storage.shared.folders"
"""Folders that have the same files on every host, such as mounts of NFS; separated by commas."""
NETWORK_FILE_SYSTEMS = frozenset({"nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs", "lustre"})
MAX_TRACKED_MOUNTS = 64
"""Maximum mounts that a host lists of a foreign container or an image."""
MAX_NAME = 255
"""The longest volume name that Docker accepts."""
VOLUME_NAME = r"[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}"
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


def is_on_host(launch: LaunchConfig, name: str, shared: Collection[str]) -> bool:
    """Whether a volume or folder is on its host's own disk. `shared` has the folders that all hosts mount."""
    if is_folder(name):
        return not is_within(name, shared)
    driver = launch.volume_options.get(name, _PLAIN).driver or launch.volume_driver or "local"
    return driver == "local" and not is_on_network(launch, name)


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
    return dict(_sources_in(launch.data_volumes))


def writable_sources(launches: Iterable[LaunchConfig]) -> set[str]:
    """Return the volumes and folders, except system paths, to which any container of a unit may write."""
    return {name for launch in launches for name, writes in _sources_in(launch.data_volumes).items() if writes}


@lru_cache(maxsize=1024)
def _sources_in(mounts: tuple[str, ...]) -> Mapping[str, bool]:
    """Cached, because all containers of a service have the same mounts."""
    found: dict[str, bool] = {}
    for name, writes in read_mounts(mounts):
        found[name] = found.get(name, False) or writes
    return found


def read_mounts(mounts: Iterable[str]) -> Iterator[tuple[str, bool]]:
    """Yield (source, is writable) lazily for each mount, except system paths: a container may have hundreds."""
    return ((name, writes) for name, _, writes in mounts_with_targets(mounts))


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


def local_folders(launch: LaunchConfig) -> Mapping[str, bool]:
    """Return the bind-mounted folders that can tie a container to its host, as path → whether it is writable."""
    sources = {} if may_lose_data(launch) else sources_of(launch)
    return {name: writes for name, writes in sources.items() if is_folder(name)}


def anonymous_data(row: Container) -> Mapping[str, str]:
    """Return the container's anonymous volumes as mount path → volume name; empty if it `may_lose_data`."""
    return {} if may_lose_data(row.launch) else row.anonymous_volumes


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


def overlap(source: str, name: str) -> bool:
    """Return whether two mount sources are the same volume or folder, or one is a folder inside the other."""
    return source == name or (is_folder(name) and (is_within(name, [source]) or is_within(source, [name])))
