"""Refuses to start a second database server on the data of one of the cluster's containers.

The planner (node.plan.host.twins) orders such starts by what the state knows. This is the check for what only the host
knows: symlinks, volumes bound to folders, `volumes_from`, an image's own settings, and what a script has started.
"""

from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple
from weakref import WeakValueDictionary

import docker
import docker.errors
import trio

from node.engine.foreign_containers import command_and_variables, folder_of, without_symlinks
from node.engine.listed_containers import writable_mounts
from node.engine.processes import find_processes
from node.engine.streaming import ClientCall
from node.plan.host.spec import CLUSTER_LABEL
from node.ports import EngineError
from node.state.resources.neighbours import SERVICE_LABELS
from node.state.resources.volumes import MOVE_LABEL, is_within
from node.state.rules.databases import (
    SERVER_PROGRAMS,
    database_kind,
    find_data_directory,
    locate_in_mounts,
    may_run_server,
    server_in,
)
from node.state.rules.single_writer import SHARED, VOLUMES_LABEL

RESOLVE_TIMEOUT = 3.0
"""Seconds after which a path is compared as it is written, so that a dead network share blocks no other database."""


class _Writer(NamedTuple):
    """A container with writable mounts that does not permit other writers."""

    external_id: str
    is_running: bool
    name: str
    service: str
    """Its `stack/service`, with the name of a sidekick; its id if it is standalone."""
    kind: str | None
    """The kind of database server that it may run."""
    command: str
    variables: dict[str, str]
    mounts: dict[str, str]


class SecondServerGuard:
    """Checks each start of a container on one host. `host_root` is where this process sees the host's files."""

    def __init__(self, call: ClientCall, cluster_id: str, host_root: Path) -> None:
        self._call, self._cluster_id, self._host_root = call, cluster_id, host_root
        self._starting: list[_Writer] = []
        self._unconfirmed: set[str] = set()
        """Ids of containers whose start has failed or was abandoned, and that Docker may still be starting."""
        self._resolvers = WeakValueDictionary[str, trio.CapacityLimiter]()
        """One thread for each folder, so that a hanging one delays no other."""

    @asynccontextmanager
    async def starting(self, external_id: str) -> AsyncIterator[None]:
        """Enclose the start of a container; of concurrent starts, the earlier ones count as running.

        Raises EngineError if the container may run a database server, and can write to another one's data directory.
        """
        new = await self._call(lambda client: _inspect(client, external_id))
        if new is None or new.kind is None or new.is_running:
            yield
            return
        earlier = list(self._starting)
        self._starting.append(new)
        try:
            await self._check(new, earlier)
            yield
        except BaseException:
            self._unconfirmed.add(external_id)
            raise
        finally:
            self._starting.remove(new)

    async def _check(self, new: _Writer, starting: Collection[_Writer]) -> None:
        for external_id in list(self._unconfirmed):
            await self._call(partial(_inspect, external_id=external_id))  # Docker answers when the start has ended.
            self._unconfirmed.discard(external_id)
        servers = await self._call(lambda client: self._find_servers(client, new, starting))
        sources = {*new.mounts.values(), *(source for _, source, _ in servers)} if servers else ()
        paths = {each: await self._resolve(each) for each in sources}
        for server, source, rest in servers:
            directory = paths[source].rstrip("/") + rest
            if name := next((each for each in new.mounts.values() if is_within(directory, [paths[each]])), None):
                raise EngineError(
                    "failed",
                    f"{server} may be serving the data in {name}, and a second server corrupts a database: stop or"
                    " remove one of the two, or use another volume; if one only reads, list the volume with `:ro`;"
                    f" the label {VOLUMES_LABEL}={SHARED} permits both",
                )

    def _find_servers(
        self, client: docker.APIClient, new: _Writer, starting: Collection[_Writer]
    ) -> set[tuple[str, str, str]]:
        """Return (container, volume or folder, path within it) for the data directories of servers of the same kind.

        Replicas of `new` are subject to node.state.rules.single_writer instead.
        """
        running = client.containers(filters={"label": f"{CLUSTER_LABEL}={self._cluster_id}"})
        processes = [each for each in find_processes(SERVER_PROGRAMS) if database_kind(each.program) == new.kind]
        servers: set[tuple[str, str, str]] = set()
        for other in (*starting, *(_inspect(client, row["Id"]) for row in running if writable_mounts(row))):
            if other is None or other.service == new.service or "--sentinel" in other.command:
                continue
            own = [each for each in processes if each.external_id == other.external_id]
            found = [locate_in_mounts(each.working_directory, other.mounts) for each in own]
            if new.kind and other.kind == new.kind:
                found.append(find_data_directory(new.kind, other.command, other.variables, other.mounts))
            servers.update((other.name, *each) for each in found if each)
        return servers

    async def _resolve(self, source: str) -> str:
        folder: str = await self._call(lambda client: folder_of(client, source))
        limiter = self._resolvers.setdefault(folder, trio.CapacityLimiter(1))
        with trio.move_on_after(RESOLVE_TIMEOUT):
            return await trio.to_thread.run_sync(
                without_symlinks, folder, self._host_root, limiter=limiter, abandon_on_cancel=True
            )
        return folder


def _inspect(client: docker.APIClient, external_id: str) -> _Writer | None:
    """Return None for a container that is gone, has no writable mount, or accepts other writers."""
    try:
        details = client.inspect_container(external_id)
    except docker.errors.NotFound:
        return None
    labels, mounts = details["Config"].get("Labels") or {}, writable_mounts(details)
    if not mounts or labels.get(VOLUMES_LABEL) == SHARED or labels.get(MOVE_LABEL) == "always":
        return None
    command, variables = command_and_variables(details)
    # Images that derive from PostgreSQL's have any name, but inherit these variables.
    of_image = "postgres" if {"PG_MAJOR", "PGDATA"} <= variables.keys() else database_kind(details["Config"]["Image"])
    return _Writer(
        external_id=details["Id"],
        is_running=details["State"]["Running"],
        name=labels.get("io.rancher.container.name") or details["Name"].lstrip("/"),
        service=labels.get(SERVICE_LABELS[0], details["Id"]),
        kind=(server_in(command) or of_image) if may_run_server(command) else None,
        command=command,
        variables=variables,
        mounts=mounts,
    )
