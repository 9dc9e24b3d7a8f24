"""Finds the data of foreign containers: those that Docker runs on a host, but that this cluster has not created.

All functions block. Nothing here changes a container.
"""

import os
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import docker
import docker.errors

from node.engine.volumes import OWNER_LABEL
from node.installation.container import on_host
from node.ports import ComposeContainer, ForeignWriter
from node.state.resources.volumes import MAX_TRACKED_MOUNTS, is_folder, overlap, read_mounts
from node.state.rules.single_writer import database_kind

_COMPOSE = "com.docker.compose."
"""The prefix of the labels that Docker Compose gives its containers."""


def list_compose_containers(client: docker.APIClient) -> list[ComposeContainer]:
    """Return Docker Compose's containers, running or not. Those of `docker compose run` are left out."""
    return [
        ComposeContainer(
            name=_name_of(row),
            project=row["Labels"].get(f"{_COMPOSE}project", ""),
            service=row["Labels"].get(f"{_COMPOSE}service", ""),
            is_running=row["State"] in ("running", "paused", "restarting"),
            data=dict([*_written_by(row)][:MAX_TRACKED_MOUNTS]),
        )
        for row in client.containers(all=True, filters={"label": f"{_COMPOSE}oneoff=False"})
    ]


def find_foreign_writer(
    client: docker.APIClient, cluster_id: str, names: Collection[str], database: str | None, host_root: Path
) -> ForeignWriter | None:
    """Return a running foreign container that writes to one of the volumes or folders `names`, or None.

    A container whose `database_kind` is `database` also counts if it reaches the data another way: through a folder
    above or below it, a symlink, or a volume that is bound to a folder. Other containers with such a mount, such as
    backup tools, do not count, and their paths are never resolved, which could hang on a network share. `host_root` is
    where this process sees the host's files.
    """
    for row in client.containers():
        theirs = [source for source, _ in _written_by(row)]
        if not theirs or (row.get("Labels") or {}).get(OWNER_LABEL) == cluster_id:
            continue
        common = [name for name in names if name in theirs]
        if not common and database and database == database_kind(_image_of(client, row)):
            places = [_real_path(client, each, host_root) for each in theirs]
            common = [name for name in names if any(overlap(_real_path(client, name, host_root), p) for p in places)]
        if common:
            return ForeignWriter(_name_of(row), common[0])
    return None


def _name_of(row: Mapping[str, Any]) -> str:
    return "".join(row["Names"][:1]).lstrip("/")


def _written_by(row: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the volume or folder, and the path in the container, of each writable mount except system paths."""
    for each in row.get("Mounts") or ():
        if each["RW"] and each["Type"] in ("volume", "bind"):
            for source, _ in read_mounts([f"{each.get('Name') or each['Source']}:/a"]):
                yield source, each["Destination"]


def _image_of(client: docker.APIClient, row: Mapping[str, Any]) -> str:
    """Return the name of a container's image. Docker's list has only the id once the tag has moved to a newer image."""
    with suppress(docker.errors.NotFound):
        return str(client.inspect_container(row["Id"])["Config"]["Image"])
    return ""


def _real_path(client: docker.APIClient, name: str, host_root: Path) -> str:
    """Return the folder with the files of a volume or folder, without symlinks; the name of a volume that has none."""
    if not is_folder(name):
        with suppress(docker.errors.NotFound):
            volume = client.inspect_volume(name)
            options = volume.get("Options") or {}
            name = options.get("device", name) if "bind" in options.get("o", "") else volume["Mountpoint"] or name
    if not is_folder(name):
        return name
    return os.path.realpath(name) if host_root == Path("/") else str(on_host(name, host_root))
