"""Lists the Docker volumes of any host with their sizes, and removes them on request.

The lists are not stored in the Raft log. Docker visits every file to find the sizes, which is slow. So a host measures
sizes only when a listing asks for them, and pauses afterwards, so that it spends at most a tenth of its time measuring.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from typing import Protocol

import msgspec
import trio

from node.model import Host
from node.parts import Part
from node.peers.rpc import (
    TEXT,
    PeerCaller,
    PeerClient,
    Rpc,
    RpcError,
    fan_out,
    msgpack_codec,
)
from node.ports import ComposeContainer, EngineError, EngineVolume
from node.replica_ports import HasState, OutcomeUnknown
from node.runtime.wakeup import Wakeup
from node.state.volumes.mounts import comparable_name, is_folder
from protocol.messages import Kind

CACHE_TTL = 1.0
"""Seconds for which a response, or the lack of one, is cached."""
SIZES_TIMEOUT = 2.0
"""Seconds that a listing waits for fresh sizes before it uses those of the previous measurement."""
REPLY_TIMEOUT = 3.0
REMOVE_TIMEOUT = 25.0
WRITES_TIMEOUT = 10.0
PAUSE_FACTOR = 9
"""The least pause between two measurements of the sizes, as a multiple of the last measurement's duration."""
MAX_ASKED = 100
"""Hosts that are asked at the same time."""
MAX_VOLUMES = 2048
"""Most volumes that are listed per host."""
MAX_COMPOSE_CONTAINERS = 128
"""Most containers of a Docker Compose project that are listed per host."""


LIST_VOLUMES = Rpc(Kind.VOLUMES, TEXT, msgpack_codec(list[EngineVolume]), timeout=REPLY_TIMEOUT, errors=(EngineError,))
"""Searches as `VolumeInventory.find` does, for names that are separated by NUL. An empty request lists all volumes."""
FIND_COMPOSE_CONTAINERS = Rpc(
    Kind.COMPOSE_CONTAINERS, TEXT, msgpack_codec(list[ComposeContainer]), timeout=REPLY_TIMEOUT, errors=(EngineError,)
)
"""Searches as `VolumeInventory.find_compose_containers` does, for the name of a project."""
REMOVE_VOLUME = Rpc(Kind.REMOVE_VOLUME, TEXT, TEXT, timeout=REMOVE_TIMEOUT)
"""Removes a volume by name.  Returns why Docker has refused, or an empty string."""
FIND_WRITES = Rpc(
    Kind.VOLUME_WRITES,
    msgpack_codec(tuple[list[str], int]),
    msgpack_codec(bool),
    timeout=WRITES_TIMEOUT,
    errors=(EngineError,),
)
"""Asks as `VolumeInventory.was_written` does."""


class VolumeEngine(Protocol):
    """The part of the engine that this module needs."""

    async def list_volumes(self) -> tuple[EngineVolume, ...]: ...

    async def find_folders(self, paths: Collection[str]) -> Mapping[str, bool]: ...

    async def was_written(self, name: str, since: int) -> bool: ...

    async def find_empty_volumes(self, names: Collection[str]) -> Collection[str]: ...

    async def list_compose_containers(self) -> Sequence[ComposeContainer]: ...

    async def measure_volumes(self) -> Mapping[str, int]:
        """Return the size of each volume in bytes, by name."""

    async def remove_volume(self, name: str) -> None: ...


@dataclass(slots=True, eq=False)
class VolumeInventory:
    """Lists and removes volumes on any host, and serves these requests for this host."""

    replica: HasState
    engine: VolumeEngine
    link: PeerClient
    _wanted: Wakeup = field(default_factory=Wakeup)
    _measured: trio.Event = field(default_factory=trio.Event)
    _sizes: Mapping[str, int] = field(default_factory=dict)
    _measures_at: float = -inf
    """The earliest time of the next measurement."""
    _known: dict[int, dict[str, EngineVolume]] = field(default_factory=dict)
    _asked_at: dict[int, float] = field(default_factory=dict)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        handlers = LIST_VOLUMES.serve(self._handle_listing) | REMOVE_VOLUME.serve(self._handle_removal)
        handlers |= FIND_COMPOSE_CONTAINERS.serve(self._handle_compose_search) | FIND_WRITES.serve(self._handle_writes)
        return Part("volumes", self.run, handlers=handlers)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Measure this host's volumes whenever a listing asks for it, until cancelled.

        This runs in the background, since a measurement may take longer than any client waits.
        """
        task_status.started()
        while True:
            await self._wanted.wait(at_most=inf)
            if (began := trio.current_time()) >= self._measures_at:
                with suppress(EngineError):
                    self._sizes = await self.engine.measure_volumes()
                self._measures_at = trio.current_time() + PAUSE_FACTOR * (trio.current_time() - began)
            self._measured.set()
            self._measured = trio.Event()

    def latest(self, host_id: int) -> Mapping[str, EngineVolume]:
        """Return the volumes that a host has last reported, by name."""
        return self._known.get(host_id, {})

    async def refresh(self, hosts: Collection[Host]) -> None:
        """Update the cache that `latest` reads by querying `hosts`; waits at most REPLY_TIMEOUT."""
        for gone in self._asked_at.keys() - self.replica.state.hosts.keys():
            del self._asked_at[gone]
            self._known.pop(gone, None)
        due = [host for host in hosts if self._asked_at.get(host.id, -inf) + CACHE_TTL <= trio.current_time()]
        due.sort(key=lambda host: self._asked_at.get(host.id, -inf))
        self._asked_at |= {host.id: trio.current_time() for host in due[:MAX_ASKED]}
        await fan_out(due[:MAX_ASKED], self._ask, timeout=REPLY_TIMEOUT)

    async def find(self, hosts: Collection[Host], names: Collection[str]) -> dict[int, dict[str, EngineVolume]]:
        """Return which of the volumes and folders `names` each host has now, by host id and name.

        The result also has the volumes whose `comparable_name` is that of one of `names`. An empty volume or folder
        has the size 0, and all else no size. Hosts that do not answer are left out.
        """
        replies = await LIST_VOLUMES.gather(self.link, hosts, "\0".join(sorted(names)))
        return {host_id: {each.name: each for each in found} for host_id, found in replies.items()}

    async def find_compose_containers(self, hosts: Collection[Host], project: str) -> dict[int, list[ComposeContainer]]:
        """Return the containers with data that Docker Compose has for a project in any spelling, by host id.

        Hosts that do not answer are left out.
        """
        return await FIND_COMPOSE_CONTAINERS.gather(self.link, hosts, project)

    async def was_written(self, host: Host, names: Collection[str], since: int) -> bool:
        """Whether one of a host's volumes and folders may have changed after `since`; true without an answer."""
        return (await FIND_WRITES.gather(self.link, [host], (sorted(names), since))).get(host.id, True)

    async def remove(self, host: Host, name: str) -> None:
        """Remove a volume from a host; EngineError if Docker refuses, Unavailable if the host does not answer."""
        try:
            refusal = await REMOVE_VOLUME.call(self.link, host.node, name)
        except RpcError as error:
            raise OutcomeUnknown(f"{host.name} does not answer ({error}): try again later") from None
        if refusal:
            raise EngineError("failed", refusal[:1000])
        self._known.get(host.id, {}).pop(name, None)

    async def _handle_writes(self, caller: PeerCaller, request: tuple[list[str], int]) -> bool:
        names, since = request
        for name in names:
            if await self.engine.was_written(name, since):
                return True
        return False

    async def _handle_removal(self, caller: PeerCaller, name: str) -> str:
        try:
            await self.engine.remove_volume(name)
        except EngineError as error:
            return str(error) or "failed"
        return ""

    async def _handle_compose_search(self, caller: PeerCaller, project: str) -> list[ComposeContainer]:
        wanted, containers = comparable_name(project), await self.engine.list_compose_containers()
        found = [each for each in containers if each.data and comparable_name(each.project) == wanted]
        return found[:MAX_COMPOSE_CONTAINERS]

    async def _ask(self, host: Host) -> None:
        found = await LIST_VOLUMES.call(self.link, host.node, "")
        self._known[host.id] = {each.name: each for each in found[:MAX_VOLUMES]}

    async def _search(self, names: Collection[str]) -> list[EngineVolume]:
        wanted = {comparable_name(name) for name in names if not is_folder(name)}
        found = [each for each in await self.engine.list_volumes() if comparable_name(each.name) in wanted]
        if found:
            empty = await self.engine.find_empty_volumes({each.name for each in found})
            found = [msgspec.structs.replace(each, size_bytes=0) if each.name in empty else each for each in found]
        if paths := list(filter(is_folder, names)):
            for path, has_content in (await self.engine.find_folders(paths)).items():
                found.append(EngineVolume(path, is_own=False, size_bytes=None if has_content else 0))
        return found

    async def _handle_listing(self, caller: PeerCaller, names: str) -> list[EngineVolume]:
        if names:
            return await self._search(names.split("\0"))
        self._wanted.set()
        with trio.move_on_after(SIZES_TIMEOUT):
            await self._measured.wait()
        found = sorted(await self.engine.list_volumes(), key=lambda each: not each.is_own)[:MAX_VOLUMES]
        return [msgspec.structs.replace(each, size_bytes=self._sizes.get(each.name)) for each in found]
