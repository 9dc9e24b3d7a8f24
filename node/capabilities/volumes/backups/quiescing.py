"""Quiesces volumes for a backup or restore, by pausing or stopping the containers that use them.

Each container is recorded in a file first, so that a daemon that was killed resumes it at its next start.

The agent is the reconciler that starts and stops this host's containers; it must not undo the quiescing.
"""

import logging
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import msgspec
import trio

from node.capabilities.volumes.plan.backups import has_not_been_healthy, uses_any
from node.model import BackupMode, Container, State
from node.model.containers import QuiesceReason
from node.plan.host.agent_steps import Quiescence, stop_timeout_of
from node.ports import Engine, EngineContainer, EngineError, Offload
from node.state.volumes.inherited_mounts import InheritedMounts
from node.store.files import write_private
from node.volume_ports import VolumeFiles

RELEASE_TIMEOUT = 10.0
"""Seconds allowed for resuming containers, even on cancellation; the remaining ones stay recorded in the file."""

log = logging.getLogger("corral.backups")


class _Quiesced(msgspec.Struct):
    """The file: containers by the engine's ids."""

    paused: list[str] = []
    stopped: dict[str, int | None] = {}
    """The start time of each stopped container, which identifies the run that was to be stopped."""
    reason: QuiesceReason = "backup"


@dataclass(slots=True, eq=False)
class Quiescer:
    """Pauses or stops the containers of one backup or restore at a time, and resumes them afterwards."""

    state: Callable[[], State]
    engine: Engine
    files: VolumeFiles
    """Finds the containers that mount a volume, and pauses and unpauses them."""
    file: Path
    """The file in which the quiesced containers are recorded."""
    offload: Offload
    on_release: Callable[[], None] = lambda: None
    """Called when a `holding` block ends."""
    is_fenced: Callable[[], bool] = lambda: False
    """Returns whether the cluster has replaced this host, so that stopped containers must stay stopped."""
    _names: Collection[str] = ()
    _noted: _Quiesced = field(default_factory=_Quiesced)

    def __post_init__(self) -> None:
        with suppress(OSError, msgspec.DecodeError):
            self._noted = msgspec.json.decode(self.file.read_bytes(), type=_Quiesced)

    @property
    def has_quiesced(self) -> bool:
        """Whether any containers are recorded as paused or stopped, and still need `release`."""
        return bool(self._noted.paused or self._noted.stopped)

    def held(self) -> Collection[str]:
        """Return the uuids of the containers that the agent must leave alone during the current `holding` block.

        These are the quiesced containers, and all others that use the volumes, even if they are new.
        """
        state = self.state()
        rows, mounts = state.containers.values() if self._names else (), InheritedMounts(state)
        users = {row.uuid for row in rows if uses_any(row, self._names)}
        units = {row.deployment_unit for row in rows if row.uuid in users}
        beside = (row for row in rows if row.deployment_unit in units)
        inheriting = {row.uuid for row in beside if any(each.uuid in users for each in mounts.providers(row))}
        return users | inheriting | {row.uuid for row in rows if row.seen.external_id in self._ids()}

    def quiesced(self) -> dict[str, Quiescence]:
        """Return the containers that are paused or stopped, by their ids in Docker."""
        return {each: Quiescence(self._noted.reason, stops=each in self._noted.stopped) for each in self._ids()}

    def _ids(self) -> Collection[str]:
        return (*self._noted.paused, *self._noted.stopped)

    @asynccontextmanager
    async def holding(
        self, names: Collection[str], mode: BackupMode, reason: QuiesceReason = "backup"
    ) -> AsyncIterator[None]:
        """Pause or stop, as `mode` says, the containers that write to the volumes `names`, until the block ends.

        A restore or a move also stops the containers that mount them read-only.
        """
        self._names, self._noted.reason, readers = names, reason, reason != "backup"
        try:
            await self.quiesce(mode, readers=readers)
            await self.quiesce(mode, readers=readers)  # The agent may have been starting one.
            yield
        finally:
            try:
                with trio.move_on_after(RELEASE_TIMEOUT, shield=True), suppress(EngineError, OSError):
                    await self.release(may_start=True)
            finally:
                self._names = ()
                self.on_release()

    async def quiesce(self, mode: BackupMode, *, readers: bool) -> None:
        """Pause or stop, as `mode` says, the running containers that use the volumes of the current `holding` block.

        Containers that only read the volumes are included if `readers` is true. Raises EngineError if Docker fails, if
        such a container does not belong to the cluster, or if a backup would stop it during its start-up.
        """
        found = [each for each in await self.offload(self.files.containers_with, self._names) if readers or each.writes]
        ours = {each.external_id: each for each in await self.engine.list_containers()}
        if others := [each.name for each in found if each.external_id not in ours]:
            advice = "stop it first" if readers else "stop it first, or use the mode live"
            raise EngineError("invalid", f"{others[0]} has the data, and is no container of the cluster: {advice}")
        if mode == "stopped" and self._noted.reason != "restore":
            self._check_started([ours[each.external_id] for each in found])
        for each in found:
            container = ours[each.external_id]
            if mode == "stopped":
                self._noted.stopped[container.external_id] = container.started
                await self._save()
                await self.engine.stop(container.external_id, stop_timeout_of(container))
            elif not each.is_paused:
                self._noted.paused.append(container.external_id)
                await self._save()
                await self.offload(self.files.pause, container.external_id)

    def _check_started(self, containers: Collection[EngineContainer]) -> None:
        """Refuse containers that may be importing a dump: after a stop they would come up with part of their data."""
        rows = {row.uuid: row for row in self.state().containers.values()}
        for each in containers:
            if each.health == "starting" or (each.uuid in rows and has_not_been_healthy(rows[each.uuid])):
                why = f"{each.name} has not been healthy since its start, and a stop could cut its first import short"
                raise EngineError("invalid", f"{why}: wait until it is healthy, or use the mode paused for all writers")

    async def release(self, *, may_start: bool) -> None:
        """Resume the containers that are recorded as paused or stopped; raises EngineError if Docker is down.

        Paused containers are always unpaused. Stopped containers are started only if `may_start` is true, and otherwise
        stay recorded for a later call. On a fenced host they stay stopped.
        """
        for external_id in self._noted.paused:
            await self.offload(self.files.unpause, external_id)
        self._noted.paused = []
        if self.is_fenced():
            self._noted.stopped = {}
        if may_start and self._noted.stopped:
            rows = {row.uuid: row for row in self.state().containers.values()}
            for container in await self.engine.list_containers():
                if container.external_id in self._noted.stopped and _is_to_run(rows.get(container.uuid), container):
                    await self._start(container)
            self._noted.stopped = {}
        await self._save()

    async def _start(self, container: EngineContainer) -> None:
        try:
            if container.status == "running" and container.started == self._noted.stopped[container.external_id]:
                # Docker may still be stopping it.
                await self.engine.stop(container.external_id, stop_timeout_of(container))
            if not self.is_fenced():  # The fence may have come meanwhile, and even be what ended that stop.
                await self.engine.start(container.external_id)
        except EngineError as error:
            if error.code == "unavailable":
                raise
            log.warning("%s does not start again: %s", container.name, error)

    async def _save(self) -> None:
        if self.has_quiesced:
            await self.offload(write_private, self.file, msgspec.json.encode(self._noted))
        else:
            self.file.unlink(missing_ok=True)


def _is_to_run(row: Container | None, container: EngineContainer) -> bool:
    """Return whether to start a container again. One whose secrets were lost in a reboot is left to the agent."""
    if row is None or row.removed is not None:
        return False
    return row.desired == "running" and (not row.launch.secrets or container.secrets_version > 0)
