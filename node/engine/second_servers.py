"""Refuses to start a second database server on the same data, whatever the labels, and finds those that run.

The planner (node.plan.host.twins) orders such starts by what the state knows. This is the check for what only the host
knows: symlinks, volumes bound to folders, `volumes_from`, an image's own settings, and what a script has started.

The mounts of running containers are read from the kernel's tables, so a dead network share blocks no other database.
"""

import os
import re
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple
from weakref import WeakValueDictionary

import docker
import docker.errors
import trio

from node.engine.foreign_containers import command_and_variables, folder_of, without_symlinks
from node.engine.image_identity import inspect_image
from node.engine.listed_containers import name_of, writable_mounts
from node.engine.processes import PROC, ContainerProcess, MountTable, find_processes
from node.engine.streaming import ClientCall
from node.plan.host.spec import CLUSTER_LABEL
from node.ports import EngineError
from node.runtime.untrusted_files import read_head
from node.state.volumes.databases import (
    SECOND_SERVER_ADVICE,
    SERVER_PROGRAMS,
    database_kind,
    find_data_directory,
    locate_in_mounts,
    may_run_server,
    server_in,
)
from node.state.volumes.mounts import DATA_ROOTS, MOVE_LABEL, is_within
from node.state.volumes.single_writer import SHARED, VOLUMES_LABEL

RESOLVE_TIMEOUT = 10.0
"""Seconds after which a start is refused if the real path of one of the container's mounts is still unknown."""
_SENTINEL = re.compile(r"--sentinel|\[sentinel\]")


class Writer(NamedTuple):
    """A container with writable mounts."""

    name: str
    pid: int
    """Its main process; 0 unless it runs."""
    kind: str | None
    """The kind of database server that it may run."""
    is_server: bool
    """Whether it does run that server, unlike a shell or a script that only might start it."""
    accepts_writers: bool
    """Whether only a server with the same data directory conflicts with it."""
    data: frozenset[tuple[str, str]]
    """That server's data directories, each as a volume or folder and the path within it."""
    mounts: Mapping[str, str]
    """The volume or folder of each writable mount, by its path in the container."""


class DataAccess(NamedTuple):
    """The files that a container uses. Each entry is a volume or folder, and a path on the host or a location.

    See `MountTable.locate` for locations. Paths are kept for runtimes such as gVisor, whose mounts the kernel lacks.
    """

    container: Writer
    writable: set[tuple[str, str]]
    data: set[tuple[str, str]]
    """The data directories of its server."""

    @classmethod
    def of(cls, writer: Writer, folders: Mapping[str, str], paths: Mapping[str, str], table: MountTable) -> DataAccess:
        """Locate a container's volumes and folders; `folders` has their paths on the host, `paths` those in `table`."""
        writable = {(name, each) for name in folders for each in (folders[name], *table.locate_tree(paths[name]))}
        data = {
            (name, each)
            for name, rest in writer.data
            for each in (folders[name].rstrip("/") + rest, table.locate(paths[name].rstrip("/") + rest))
            if each
        }
        return cls(writer, writable, data)


def find_conflict(new: DataAccess, other: DataAccess) -> str | None:
    """Return the volume or folder of `new` through which one of two containers can write to the other's data."""
    names = set[str]()
    if new.container.is_server and other.container.is_server:
        names |= {name for name, directory in new.data for _, theirs in other.data if directory == theirs}
    if not (new.container.accepts_writers or other.container.accepts_writers):
        names |= {name for name, tree in new.writable for _, directory in other.data if is_within(directory, [tree])}
        names |= {name for name, directory in new.data for _, tree in other.writable if is_within(directory, [tree])}
    return min(names, default=None)


class SecondServerGuard:
    """Checks each start of a container on one host. `host_root` is where this process sees the host's files."""

    def __init__(self, call: ClientCall, cluster_id: str, host_root: Path) -> None:
        self._call, self._cluster_id = call, cluster_id
        self._resolver = PathResolver(host_root)
        self._starting: list[DataAccess] = []
        self._unconfirmed: set[str] = set()
        """Ids of containers whose start has failed or was abandoned, and that Docker may still be starting."""

    @asynccontextmanager
    async def starting(self, external_id: str) -> AsyncIterator[None]:
        """Enclose the start of a container; of concurrent starts, the earlier ones count as running.

        Raises EngineError if this container and another may run the same kind of database server, and `find_conflict`
        finds one. Also raises it if the paths of such a container cannot be resolved.
        """
        writer = await self._call(lambda client: _inspect(client, external_id))
        if writer is None or writer.kind is None or writer.pid:
            yield
            return
        new = await self._resolver.resolve(writer, await self._call(partial(_folders_of, writer=writer)))
        earlier = [each for each in self._starting if each.container.kind == writer.kind]
        self._starting.append(new)
        try:
            await self._wait_for_unconfirmed()
            running = await self._call(lambda client: self._find_running(client, writer.kind, external_id))
            for other in (*earlier, *running):
                if name := find_conflict(new, other):
                    danger = f"{other.container.name} may be serving the data in {name}, and a second server corrupts"
                    raise EngineError("failed", f"{danger} a database: {SECOND_SERVER_ADVICE}")
            yield
        except BaseException:
            self._unconfirmed.add(external_id)
            raise
        finally:
            self._starting.remove(new)

    async def _wait_for_unconfirmed(self) -> None:
        for external_id in list(self._unconfirmed):
            await self._call(partial(_inspect, external_id=external_id))  # Docker answers when the start has ended.
            self._unconfirmed.discard(external_id)

    def _find_running(self, client: docker.APIClient, kind: str | None, besides: str) -> list[DataAccess]:
        """Return the running containers with a server of this kind, and those of the cluster that may start one."""
        servers = [each for each in _find_servers() if database_kind(each.program) == kind]
        running = []
        for row in (each for each in client.containers() if each["Id"] != besides and writable_mounts(each)):
            directories = {each.working_directory for each in servers if each.external_id == row["Id"]}
            is_foreign = (row.get("Labels") or {}).get(CLUSTER_LABEL) != self._cluster_id
            is_relevant = not is_foreign or directories or server_in(row.get("Command") or "")
            if not is_relevant or (other := _inspect(client, row["Id"])) is None:
                continue
            in_use = frozenset(filter(None, (locate_in_mounts(each, other.mounts) for each in directories)))
            if in_use or other.kind == kind:
                other = other._replace(
                    data=other.data | in_use,
                    is_server=other.is_server or bool(in_use),
                    accepts_writers=other.accepts_writers or is_foreign,  # The agent looks for other foreign writers.
                )
                targets = {name: target for target, name in other.mounts.items()}
                running.append(
                    DataAccess.of(other, _folders_of(client, other), targets, MountTable.of_process(other.pid))
                )
        return running


class PathResolver:
    """Locates the mounts of containers that do not run yet. `real_path` may hang, as on a dead network share."""

    def __init__(self, host_root: Path, real_path: Callable[[str, Path], str] = without_symlinks) -> None:
        self._host_root, self._real_path = host_root, real_path
        self._threads = WeakValueDictionary[str, trio.CapacityLimiter]()
        """One thread for each folder, so that a hanging one delays no other."""

    async def resolve(self, writer: Writer, folders: Mapping[str, str]) -> DataAccess:
        """Locate the `folders` of a container's mounts. Raises EngineError if one takes RESOLVE_TIMEOUT."""
        paths = {name: await self._resolve_folder(each) for name, each in folders.items()}
        # In Corral's image, the host's files are at /proc/PID/root, and that process has the host's mounts.
        pid = os.getpid() if self._host_root == Path("/") else int(self._host_root.parent.name)
        return await trio.to_thread.run_sync(lambda: DataAccess.of(writer, folders, paths, MountTable.of_process(pid)))

    async def _resolve_folder(self, folder: str) -> str:
        limiter = self._threads.setdefault(folder, trio.CapacityLimiter(1))
        with trio.move_on_after(RESOLVE_TIMEOUT):
            path = await trio.to_thread.run_sync(
                self._real_path, folder, self._host_root, limiter=limiter, abandon_on_cancel=True
            )
            return path.removeprefix(str(self._host_root).rstrip("/")) or "/"
        raise EngineError("failed", f"the file system of {folder} does not answer: check that disk or network share")


def find_second_servers(client: docker.APIClient, cluster_id: str) -> list[list[str]]:
    """Return the names of the containers whose servers have the same working directory, for each such directory.

    At least one of each group is the cluster's. PostgreSQL and Redis, which take no file lock, work in their data
    directory.
    """
    users = defaultdict[tuple[str | None, str], dict[str, str]](dict)
    for server in _find_servers():
        if location := MountTable.of_process(server.pid).locate(server.working_directory):
            users[database_kind(server.program), location][server.external_id] = server.working_directory
    contested = [directories for directories in users.values() if len(directories) > 1]
    rows = client.containers() if contested else []
    groups = (
        [row for row in rows if row["Id"] in each and locate_in_mounts(each[row["Id"]], writable_mounts(row))]
        for each in contested
    )
    return sorted(
        sorted(map(name_of, group))
        for group in groups
        if len(group) > 1 and any((row.get("Labels") or {}).get(CLUSTER_LABEL) == cluster_id for row in group)
    )


def _find_servers() -> list[ContainerProcess]:
    """Return the processes of database servers. A sentinel has the program of Redis, but no data."""
    servers = []
    for each in find_processes(SERVER_PROGRAMS):
        with suppress(OSError):  # It has just ended.
            if not _SENTINEL.search(read_head(PROC / str(each.pid), "cmdline")):
                servers.append(each)
    return servers


def _folders_of(client: docker.APIClient, writer: Writer) -> dict[str, str]:
    return {name: folder_of(client, name) for name in writer.mounts.values()}


def _inspect(client: docker.APIClient, external_id: str) -> Writer | None:
    """Return None for a container that is gone, or has no writable mount."""
    try:
        details = client.inspect_container(external_id)
    except docker.errors.NotFound:
        return None
    labels, mounts = details["Config"].get("Labels") or {}, writable_mounts(details)
    if any(each.get("Source", "").endswith("/docker.sock") for each in details.get("Mounts") or ()):
        # An agent that manages the host; see node.state.volumes.single_writer.written_sources.
        mounts = {target: name for target, name in mounts.items() if name not in DATA_ROOTS}
    if not mounts:
        return None
    command, variables = command_and_variables(details)
    kind = (server_in(command) or _kind_of_image(client, details)) if may_run_server(command) else None
    data = find_data_directory(kind, command, variables, mounts) if kind else None
    return Writer(
        name=labels.get("io.rancher.container.name") or details["Name"].lstrip("/"),
        pid=details["State"]["Pid"],
        kind=kind,
        is_server=server_in(command) is not None,
        accepts_writers=labels.get(VOLUMES_LABEL) == SHARED or labels.get(MOVE_LABEL) == "always",
        data=frozenset([data] if data else []),
        mounts=mounts,
    )


def _kind_of_image(client: docker.APIClient, details: Mapping[str, Any]) -> str | None:
    """Return the kind of database in a container's image. Those that derive from PostgreSQL's inherit PGDATA.

    The container's own PGDATA proves nothing, since applications often share an `env_file` with their database.
    """
    if (kind := database_kind(details["Config"]["Image"])) or not _has_variable(details, "PGDATA"):
        return kind
    image = inspect_image(client, details["Image"])  # The containerd store forgets an image that is rebuilt.
    is_derived = _has_variable(details, "PG_MAJOR") if image is None else _has_variable(image, "PGDATA")
    return "postgres" if is_derived else None


def _has_variable(details: Mapping[str, Any], name: str) -> bool:
    return any(each.startswith(f"{name}=") for each in (details.get("Config") or {}).get("Env") or ())
