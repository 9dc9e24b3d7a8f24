"""Executes one restore of volumes, from a restic repository or from the snapshots in this host's pool.

The files are staged beside the live data while the containers run. Then these stop, and the folders are swapped.
"""

import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio

from node.capabilities.volumes.backups.confining import UnconfinedError, open_without_links
from node.capabilities.volumes.backups.quiescing import Quiescer
from node.capabilities.volumes.backups.restic import COPY_TIMEOUT, STEP_TIMEOUT, Restic, WorkFolder, read_line
from node.capabilities.volumes.backups.swapping import is_empty, make_staging, remove_staging, restored_in, swap_all
from node.capabilities.volumes.foreign import check_foreign_volumes
from node.model import State, TaskVolume, VolumeTask
from node.model.volume_backups import REPLACING
from node.ports import Engine, EngineError, Offload
from node.state.rules.backups import MAX_KEPT_NAME, PRE_RESTORE_INFIX
from node.state.volumes.mounts import is_folder
from node.state.volumes.standbys import VolumeInSnapshot, find_in_pools


def _open_staging(staging: Path, is_by_member: bool) -> int:
    """Open a folder so that restic follows no symlink in it: a forged snapshot can have a link and a file of one name.

    If the host cannot enforce that, only a repository that an administrator has set is trusted.
    """
    try:
        return open_without_links(staging, is_writable=True)
    except OSError as error:
        if not is_by_member:
            return os.open(staging, os.O_PATH)
        advice = (
            "that needs Linux 5.14 and the unit that `node install` writes; or let an administrator set the repository"
        )
        raise UnconfinedError(f"this host cannot keep restic inside the data ({error.strerror}): {advice}") from None


def kept_suffix(uuid: str) -> str:
    """Return the name suffix under which the task or move with this uuid keeps the data that it replaces."""
    return f"{PRE_RESTORE_INFIX}{uuid[:8]}"


def kept_name(name: str, uuid: str) -> str:
    """Return the name of a volume or folder with `kept_suffix`."""
    return f"{name[:MAX_KEPT_NAME]}{kept_suffix(uuid)}"


@dataclass(slots=True, eq=False)
class RestoreRun:
    """One running restore. Its steps raise ResticError, EngineError or OSError with messages for users."""

    task: VolumeTask
    state: State
    open_repository: Callable[[], Awaitable[Restic]]
    engine: Engine
    quiescer: Quiescer
    offload: Offload
    report_progress: Callable[[str], Awaitable[None]]
    """Publishes a message, and returns once the cluster has accepted it, which proves that the task is not canceled."""
    status: str = ""
    """The message for the task's row."""
    _restic: Restic | None = None

    def give_way(self, waiting: VolumeTask) -> None:
        """Do nothing: no task is more urgent."""

    async def run(self) -> str:
        """Run the task, and return a summary."""
        volumes = self.task.volumes
        names = (each.name for each in volumes if not is_folder(each.name))
        await check_foreign_volumes(self.engine, self.state, self.task.environment_id, names)
        pooled = find_in_pools(self.state, self.task.environment_id, (each.snapshot for each in volumes))
        stagings, moves = list[Path](), list[tuple[Path, Path]]()
        try:
            for number, volume in enumerate(volumes):
                source = pooled.get(volume.snapshot)
                size = 0 if source else await self._size_in_repository(volume)
                self.status = f"{volume.title}: fetching snapshot {volume.snapshot[:8]}"
                live = await self.offload(partial(self.quiescer.files.locate, volume.name, create=True))
                stagings.append(await self.offload(make_staging, live, f"{self.task.uuid[:8]}.{number}", size))
                staged = await (self._copy_out(source, stagings[-1]) if source else self._fetch(volume, stagings[-1]))
                moves.append((await self.offload(restored_in, staged), live))
            self.status = REPLACING
            await self.report_progress(REPLACING)
            return await self._replace(moves)
        finally:
            with trio.CancelScope(shield=True):
                for staging in stagings:
                    await self.offload(remove_staging, staging)

    async def _repository(self) -> Restic:
        if self._restic is None:
            self.status = "opening the repository"
            self._restic = await self.open_repository()
            await self._restic.check()
        return self._restic

    async def _size_in_repository(self, volume: TaskVolume) -> int:
        restic = await self._repository()
        stats = await restic.run("--no-lock", "stats", "--json", volume.snapshot, timeout=STEP_TIMEOUT)
        return read_line(stats.strip().rpartition(b"\n")[2]).total_size  # Restic 0.19.0 prints its progress first.

    async def _fetch(self, volume: TaskVolume, staging: Path) -> Path:
        """Restore a snapshot below `staging`, and return the folder that has it."""
        restic = await self._repository()
        view = await self.offload(_open_staging, staging, restic.keys.is_by_member)
        try:
            # Restic would resolve a relative target to a path outside the view, and replace one that is a link.
            words = ("restore", "--verify", "--target", f"/proc/self/fd/{view}/files", volume.snapshot)
            # The lock may be a dead host's. A prune that deletes data meanwhile fails the restore, and harms nothing.
            await restic.run("--no-lock", *words, cwd=WorkFolder(staging, view), timeout=COPY_TIMEOUT)
        finally:
            os.close(view)
        return staging / "files"

    async def _copy_out(self, source: VolumeInSnapshot, staging: Path) -> Path:
        """Copy a volume from a snapshot of the pool into `staging`, and return that."""
        pool = self.engine.pool(self.state.hosts[self.task.host_id].pool)
        await pool.copy_out(source.view.stack.uuid, source.snapshot.taken_at, source.volume.name, staging)
        return staging

    async def _replace(self, moves: list[tuple[Path, Path]]) -> str:
        volumes, results = self.task.volumes, []
        names = [kept_name(each.name, self.task.uuid) for each in volumes]
        async with self.quiescer.holding([each.name for each in volumes], "stopped", "restore"):
            kept = [
                live.with_name(f"{live.name}{kept_suffix(self.task.uuid)}")
                if is_folder(name)
                else await self.offload(partial(self.quiescer.files.locate, name, create=True, beside=live))
                for name, (_, live) in zip(names, moves, strict=True)
            ]
            await self.offload(swap_all, [(*move, place) for move, place in zip(moves, kept, strict=True)])
            with suppress(EngineError):  # One that has started in the last moment has the old files.
                await self.quiescer.quiesce("stopped", readers=True)
        for volume, name, place in zip(volumes, names, kept, strict=True):
            has_none = await self._drop_if_empty(name, place)
            old = "" if has_none else f", and what it had is in {name}"
            results.append(f"{volume.title} is restored from {volume.snapshot[:8]}{old}")
        return "; ".join(results)

    async def _drop_if_empty(self, name: str, place: Path) -> bool:
        with suppress(EngineError, OSError):
            if await self.offload(is_empty, place):
                await (self.offload(place.rmdir) if is_folder(name) else self.engine.remove_volume(name))
                return True
        return False
