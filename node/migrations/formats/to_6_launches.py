"""Reads the launch configs of format 5, by the rules that this format had for the data on a host."""

import posixpath
from collections.abc import Iterable, Iterator
from typing import Any

from node.migrations.formats.snapshot import PlainState

type Plain = dict[str, Any]
"""A row, or a record in one."""

MOVE_LABEL = "corral.move"
_MAX_MOUNTS, _MAX_NAME = 64, 255
_NETWORK_FILE_SYSTEMS = ("nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs", "lustre")
_SYSTEM_FOLDERS = (
    "/", "/etc", "/tmp", "/usr", "/var", "/var/lib", "/var/lib/docker", "/var/lib/docker/volumes", "/var/log",
)  # fmt: skip
_SYSTEM_TREES = (
    "/bin", "/boot", "/dev", "/lib", "/lib64", "/proc", "/run", "/sbin", "/sys", "/tmp/.X11-unix", "/usr/bin",
    "/usr/lib", "/usr/local/bin", "/usr/sbin", "/usr/share/ca-certificates", "/usr/share/fonts", "/usr/share/zoneinfo",
    "/var/lib/docker/containers", "/var/log/journal", "/var/run",
    *(f"/etc/{name}" for name in ("group", "hostname", "hosts", "localtime", "machine-id", "os-release", "passwd")),
    *(f"/etc/{name}" for name in ("ca-certificates", "pki", "resolv.conf", "ssl/certs", "timezone", "TZ")),
)  # fmt: skip


def versions_of(service: Plain) -> list[Plain]:
    """Return a service, which stands for its present version, and then its earlier versions."""
    return [service, *service.get("launch_history", ())]


def unit_of(version: Plain) -> dict[str, Plain]:
    """Return the launch configs of a service or one of its versions by sidekick name; the primary's name is empty."""
    return {"": version["launch"]} | {each["name"]: each["launch"] for each in version.get("sidekicks", ())}


def may_lose_data(launch: Plain) -> bool:
    """Return whether a container may start without its data."""
    return bool(launch.get("isSystem")) or launch.get("labels", {}).get(MOVE_LABEL) == "always"


def is_global(service: Plain) -> bool:
    """Return whether a service runs one container on each host."""
    return bool(service["launch"].get("labels", {}).get("io.rancher.scheduler.global", "").lower() == "true")


def requested_host(service: Plain) -> int | None:
    """Return the id of the host that any container of a service requests."""
    return next(filter(None, (each.get("requestedHostId") for each in unit_of(service).values())), None)


def data_of(launches: Iterable[Plain], state: PlainState) -> list[str]:
    """Return the local volumes and the writable folders of these configs, sorted, without those that hosts share."""
    listed = (each.strip() for each in state.get("settings", {}).get("storage.shared.folders", "").split(","))
    shared = [_normal(each) for each in listed if each.startswith("/")]
    names = {name for each in launches if not may_lose_data(each) for name in (*_volumes(each), *_folders(each))}
    return sorted(name for name in names if len(name) <= _MAX_NAME and not _is_within(name, shared))


def _volumes(launch: Plain) -> Iterator[str]:
    named = dict.fromkeys(each.partition(":")[0] for each in launch.get("dataVolumes", ()) if not each.startswith("/"))
    for name in list(named)[:_MAX_MOUNTS]:
        volume = launch.get("volumeOptions", {}).get(name, {})
        is_local = (volume.get("driver") or launch.get("volumeDriver") or "local") == "local"
        if is_local and volume.get("options", {}).get("type") not in _NETWORK_FILE_SYSTEMS:
            yield name


def _folders(launch: Plain) -> list[str]:
    is_written: dict[str, bool] = {}
    binds = (each.split(":") for each in launch.get("dataVolumes", ()) if each.startswith("/") and ":" in each)
    for source, _, *options in binds:
        if not _is_system_path(path := _normal(source)):
            is_written[path] = is_written.get(path, False) or "ro" not in "".join(options).split(",")
    return [path for path in list(is_written)[:_MAX_MOUNTS] if is_written[path]]


def _is_system_path(path: str) -> bool:
    is_in_tree = _is_within(path, _SYSTEM_TREES) and not path.startswith("/run/media/")
    return is_in_tree or path in _SYSTEM_FOLDERS or path.endswith((".sock", ".socket"))


def _is_within(path: str, folders: Iterable[str]) -> bool:
    return any(path == each or path.startswith(each.rstrip("/") + "/") for each in folders)


def _normal(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))
