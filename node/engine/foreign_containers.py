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
from node.state.resources.volumes import MAX_TRACKED_MOUNTS, is_folder, is_within, read_mounts
from node.state.rules.databases import database_kind, find_data_directory, server_in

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

    A database server also counts if its data directory is one of `names` under another path, through a symlink or a
    volume that is bound to a folder; or if it is of the kind `database`, and its data directory lies within one of
    them. The paths of other containers are never resolved, which could hang on a network share. `host_root` is where
    this process sees the host's files.
    """
    for row in client.containers():
        mounts = {target: source for source, target in _written_by(row)}
        if not mounts or (row.get("Labels") or {}).get(OWNER_LABEL) == cluster_id:
            continue
        common = [name for name in names if name in mounts.values()]
        kind = server_in(row.get("Command") or "") or database_kind(row["Image"])
        if not common and kind and (found := _data_directory(client, row["Id"], kind, mounts)):
            mounted = _real_path(client, found[0], host_root)
            directory = mounted + found[1]
            for name in names:
                path = _real_path(client, name, host_root)
                if path in (mounted, directory) or (kind == database and is_within(directory, [path])):
                    common.append(name)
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


def _data_directory(
    client: docker.APIClient, external_id: str, kind: str, mounts: Mapping[str, str]
) -> tuple[str, str] | None:
    """Return what `find_data_directory` does for a database server; None if it is gone."""
    try:
        found = client.inspect_container(external_id)
    except docker.errors.NotFound:
        return None
    variables = dict(each.partition("=")[::2] for each in found["Config"].get("Env") or ())
    return find_data_directory(kind, " ".join((found["Path"], *(found["Args"] or ()))), variables, mounts)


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
