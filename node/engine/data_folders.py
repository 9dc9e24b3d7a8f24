"""The folders in which Docker keeps its data, each of which may be on a disk of its own.  All functions block."""

import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any
lazy import tomllib

from node.engine.image_identity import has_containerd_store
from node.installation.container import on_host
from node.plan.host.disk import min_free_bytes
from node.ports import DiskSpace

CONTAINERD_CONFIG = "/etc/containerd/config.toml"
CONTAINERD_ROOT = "/var/lib/containerd"


def find_folders(system: Mapping[str, Any], host_root: Path) -> list[str]:
    """Return the folders, given the answer to `docker info` and the place where this process sees the host's files.

    With the containerd image store, images and the files of containers are in containerd's `root`, which Docker's
    `data-root` does not move and its API does not name (containerd-config.toml(5)).
    """
    folders = [system["DockerRootDir"], f"{system['DockerRootDir']}/volumes"]
    if has_containerd_store(system):
        config = {}
        with suppress(OSError, ValueError):
            config = tomllib.loads(on_host(CONTAINERD_CONFIG, host_root).read_text())
        folders.append(str(config.get("root") or CONTAINERD_ROOT))
    return folders


def measure_fullest(folders: Sequence[str], host_root: Path) -> DiskSpace | None:
    """Return the space of the disk that is closest to counting as full; None if this process sees no folder."""
    found = []
    for folder in folders:
        with suppress(OSError):
            usage = shutil.disk_usage(on_host(folder, host_root))
            found.append(DiskSpace(total_bytes=usage.total, free_bytes=usage.free))
    return min(found, key=lambda each: each.free_bytes / max(1, min_free_bytes(each)), default=None)
