"""Reads the launch configs of format 5, by the rules that this format had for the data on a host."""

import posixpath
import re
from collections.abc import Iterable
from typing import Any

from node.migrations.formats.snapshot import PlainState

type Plain = dict[str, Any]
"""A row, or a record in one."""

MOVE_LABEL = "corral.move"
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
_ANTI_AFFINITY = "io.rancher.scheduler.affinity:container_label_ne"
_DATA_DIRECTORIES = {
    r"postgres|postgis|pgvector|timescaledb": "/var/lib/postgresql/data",
    r"mysql|mariadb|percona": "/var/lib/mysql",
    r"redis|valkey|keydb": "/data",
    r"mongo": "/data/db",
}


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


def has_data_per_host(service: Plain, state: PlainState) -> bool:
    """Return whether each replica has its own copies: by a label, or by a rule that keeps the replicas apart."""
    labels = {key: value.lower() for each in unit_of(service).values() for key, value in each.get("labels", {}).items()}
    if labels.get("corral.volumes") in ("per-host", "shared"):
        return bool(labels["corral.volumes"] == "per-host")
    stack, name = state["stacks"][service["stack_id"]]["name"].lower(), service["name"].lower()
    rule = labels.get(_ANTI_AFFINITY, "").replace("${stack_name}", stack).replace("${service_name}", name)
    own = {f"{key.lower()}={value}" for key, value in labels.items()} | {f"io.rancher.stack.name={stack}"}
    own |= {
        f"io.rancher.{each}_service.name={path}" for each in ("stack", "project") for path in (f"{stack}/{name}", name)
    }
    return not own.isdisjoint(each.strip() for each in rule.split(","))


def copies_needed(service: Plain) -> int:
    """Return the scale of a service that may have data on each of its hosts, otherwise 1."""
    labels = {key: value for each in unit_of(service).values() for key, value in each.get("labels", {}).items()}
    has_rule = "corral.volumes" not in labels and _ANTI_AFFINITY in labels
    return max(1, int(service.get("scale", 1))) if has_rule or labels.get("corral.volumes") == "per-host" else 1


def providers_of(launch: Plain, unit: dict[str, Plain]) -> set[str]:
    """Return the keys in `unit` of a container's direct and indirect providers; an unknown name means the primary."""
    keys = {name.lower(): name for name in unit}
    found, waiting = set[str](), list(launch.get("dataVolumesFromLaunchConfigs", ()))
    while waiting:
        if (name := keys.get(waiting.pop().lower(), "")) in unit and name not in found:
            found.add(name)
            waiting += unit[name].get("dataVolumesFromLaunchConfigs", ())
    return found


def data_of(launches: Iterable[Plain], state: PlainState) -> list[str]:
    """Return the local volumes and the writable folders of these configs, sorted, without those that hosts share."""
    mounts = ((each, *source) for each in launches if not may_lose_data(each) for source in sources_of(each).items())
    kept = ((launch, name) for launch, name, writes in mounts if writes or not name.startswith("/"))
    return sorted({name for launch, name in kept if is_on_host(launch, name, state)})


def is_on_host(launch: Plain, name: str, state: PlainState) -> bool:
    """Return whether a volume or folder of a container is on its host's own disk."""
    if name.startswith("/"):
        listed = (each.strip() for each in state.get("settings", {}).get("storage.shared.folders", "").split(","))
        return not _is_within(name, (_normal(each) for each in listed if each.startswith("/")))
    volume = launch.get("volumeOptions", {}).get(name, {})
    is_local = (volume.get("driver") or launch.get("volumeDriver") or "local") == "local"
    return is_local and volume.get("options", {}).get("type") not in _NETWORK_FILE_SYSTEMS


def sources_of(launch: Plain) -> dict[str, bool]:
    """Return the volumes and folders that a container mounts, and whether it may write to each.

    Of a system folder, only a database's data directory within it counts.
    """
    found: dict[str, bool] = {}
    directory, nearest = _data_directory(launch), ("", "")
    for source, target, *options in (each.split(":") for each in launch.get("dataVolumes", ()) if ":" in each):
        name, writes = _normal(source) if source.startswith("/") else source, "ro" not in "".join(options).split(",")
        is_system = name.startswith("/") and _is_system_path(name)
        if not is_system:
            found[name] = found.get(name, False) or writes
        if directory and writes and _is_within(directory, [target := _normal(target)]):
            nearest = max(nearest, (target, _normal(name + directory.removeprefix(target)) if is_system else ""))
    return found | ({nearest[1]: True} if nearest[1] else {})


def _data_directory(launch: Plain) -> str:
    image = launch["imageUuid"].removeprefix("docker:").rpartition("/")[2]
    usual = (path for names, path in _DATA_DIRECTORIES.items() if re.match(names, image))
    return str(launch.get("environment", {}).get("PGDATA") or next(usual, ""))


def _is_system_path(path: str) -> bool:
    is_in_tree = _is_within(path, _SYSTEM_TREES) and not path.startswith("/run/media/")
    return is_in_tree or path in _SYSTEM_FOLDERS or path.endswith((".sock", ".socket"))


def _is_within(path: str, folders: Iterable[str]) -> bool:
    return any(path == each or path.startswith(each.rstrip("/") + "/") for each in folders)


def _normal(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))
