"""Finds the data of foreign containers: those that Docker runs on a host, but that this cluster has not created.

All functions block. Nothing here changes a container.
"""

import os
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import docker
import docker.errors

from node.engine.listed_containers import (
    COMPOSE_PREFIX,
    compose_label,
    data_mounts,
    is_from_compose,
    name_of,
    writable_mounts,
)
from node.engine.processes import ContainerProcess, find_processes
from node.engine.volumes import OWNER_LABEL
from node.installation.container import on_host
from node.ports import ComposeContainer, ForeignWriter
from node.state.volumes.databases import (
    SERVER_PROGRAMS,
    database_kind,
    find_data_directory,
    locate_in_mounts,
    server_in,
)
from node.state.volumes.mounts import MAX_TRACKED_MOUNTS, is_folder, is_within


def list_compose_containers(client: docker.APIClient) -> list[ComposeContainer]:
    """Return Docker Compose's containers, running or not. Those of `docker compose run` are left out."""
    return [
        ComposeContainer(
            name=name_of(row),
            project=compose_label(row, "project"),
            service=compose_label(row, "service"),
            is_running=row["State"] in ("running", "paused", "restarting"),
            data={source: path for path, source in [*data_mounts(row).items()][:MAX_TRACKED_MOUNTS]},
        )
        for row in client.containers(all=True, filters={"label": f"{COMPOSE_PREFIX}project"})
        if is_from_compose(row)
    ]


def find_foreign_writer(
    client: docker.APIClient, cluster_id: str, names: Collection[str], host_root: Path
) -> ForeignWriter | None:
    """Return a running foreign container that writes to one of the volumes or folders `names`, or None.

    A database server also counts if its data directory lies within one of `names`, even through a symlink or a volume
    that is bound to a folder. The paths of other containers are never resolved, which could hang on a network share.
    `host_root` is where this process sees the host's files.
    """
    foreign = (row for row in client.containers() if (row.get("Labels") or {}).get(OWNER_LABEL) != cluster_id)
    writers = [row for row in foreign if writable_mounts(row)]
    servers = find_processes(SERVER_PROGRAMS) if writers else set()
    for row in writers:
        common = [source for source in data_mounts(row).values() if source in names]
        for source, rest in () if common else _data_directories(client, row, servers):
            directory = _real_path(client, source, host_root).rstrip("/") + rest
            common += (name for name in names if is_within(directory, [_real_path(client, name, host_root)]))
        if common:
            return ForeignWriter(name_of(row), common[0])
    return None


def _data_directories(
    client: docker.APIClient, row: Mapping[str, Any], servers: Collection[ContainerProcess]
) -> list[tuple[str, str]]:
    """Return the mounted data directories of a container's database servers, in the form of `find_data_directory`.

    PostgreSQL, MySQL and Redis change into their data directory, so their processes tell it, whatever script has
    started them. The container's configuration tells that of MongoDB, and of a server that has yet to start.
    """
    mounts = writable_mounts(row)
    running = [each for each in servers if each.external_id == row["Id"]]
    found = [locate_in_mounts(each.working_directory, mounts) for each in running]
    command = running[0].program if running else row.get("Command") or ""
    if kind := server_in(command) or database_kind(row["Image"]):
        with suppress(docker.errors.NotFound):
            details = client.inspect_container(row["Id"])
            found.append(find_data_directory(kind, *command_and_variables(details), mounts))
    return sorted(set(filter(None, found)))


def command_and_variables(details: Mapping[str, Any]) -> tuple[str, dict[str, str]]:
    """Return the command line and environment of an inspected container, with the defaults of its image."""
    variables = dict(each.partition("=")[::2] for each in details["Config"].get("Env") or ())
    return " ".join((details["Path"], *(details["Args"] or ()))), variables


def _real_path(client: docker.APIClient, name: str, host_root: Path) -> str:
    return without_symlinks(folder_of(client, name), host_root)


def folder_of(client: docker.APIClient, name: str) -> str:
    """Return the folder with the files of a volume or folder; the name of a volume that has none."""
    if not is_folder(name):
        with suppress(docker.errors.NotFound):
            volume = client.inspect_volume(name)
            options = volume.get("Options") or {}
            name = options.get("device", name) if "bind" in options.get("o", "") else volume["Mountpoint"] or name
    return name


def without_symlinks(name: str, host_root: Path) -> str:
    """Return the real path of a host's folder, or the name of a volume. This hangs on a dead network share."""
    if not is_folder(name):
        return name
    return os.path.realpath(name) if host_root == Path("/") else str(on_host(name, host_root))
