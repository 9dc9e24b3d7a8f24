"""Executes one volume task: a backup of volumes to a restic repository, or a restore from it."""

import os
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import msgspec
import trio

from node.capabilities.volumes.backups.confining import open_without_links
from node.capabilities.volumes.backups.quiescing import Quiescer
from node.capabilities.volumes.backups.restic import Restic, ResticError, WorkFolder
from node.capabilities.volumes.backups.swapping import is_empty, make_staging, remove_staging, restored_in, swap_all
from node.capabilities.volumes.plan.snapshots import TAG, tag_of
from node.model import State, TaskVolume, VolumeTask
from node.model.volume_backups import REPLACING
from node.ports import EngineError, ExecSpec, Offload, StreamingEngine, VolumeFiles
from node.state.resources.volumes import is_folder
from node.state.rules.backups import MAX_KEPT_NAME, PRE_RESTORE_INFIX

COPY_TIMEOUT = 24 * 3600.0
HELD_TIMEOUT = 3600.0
"""Time limit for backing up a volume while its containers are paused or stopped, in seconds."""
STEP_TIMEOUT = 3600.0
"""Time limit in seconds for the pre-backup command, for pruning, and for waiting on another host's lock."""
INCOMPLETE = 3
"""Restic's exit status if it has saved a snapshot without some files."""
SCHEDULED, PARTIAL = "scheduled", "incomplete"
"""The restic tags of scheduled snapshots that are complete (SCHEDULED) or lack files (PARTIAL).

Retention applies to each tag separately, so that partial snapshots never push out complete ones.
"""
MAX_OUTPUT_TAIL_BYTES = 300
"""How much of the end of the pre-backup command's output is kept for an error message."""
NOT_LIVE = "use the mode paused or stopped; live needs Linux 5.14, root, and the unit that `node install` writes now"
"""Advice for when this host cannot safely back up a volume while its containers run."""


class _ResticLine(msgspec.Struct):
    """What we need of any line of restic's JSON."""

    percent_done: float = 0.0
    snapshot_id: str = ""
    total_bytes_processed: int = 0
    total_size: int = 0


def _read_line(line: bytes) -> _ResticLine:
    with suppress(msgspec.DecodeError):
        return msgspec.json.decode(line, type=_ResticLine)
    return _ResticLine()


@dataclass(slots=True, eq=False)
class VolumeTaskRun:
    """One running backup or restore. Its steps raise ResticError, EngineError or OSError with user-facing messages."""

    task: VolumeTask
    state: State
    restic: Restic
    engine: StreamingEngine
    files: VolumeFiles
    quiescer: Quiescer
    """Pauses or stops the containers that use the volumes."""
    offload: Offload
    report_progress: Callable[[str], Awaitable[None]]
    """Publishes a progress message.

    It returns once the cluster has accepted it, which proves the task is not canceled.
    """
    progress: str = ""
    """A description of the current step, for the caller to poll."""
    _results: list[str] = field(default_factory=list)

    async def run(self) -> str:
        """Run the task and return a summary of what was done."""
        self.progress = "opening the repository"
        # This takes a lock: containers are not stopped for a repository that is away, or that another host prunes.
        await self.restic.check()
        await self.restic.run("list", "keys", timeout=STEP_TIMEOUT)
        await (self._back_up() if self.task.operation == "backup" else self._restore())
        return "; ".join(self._results)

    async def _back_up(self) -> None:
        volumes = self.task.volumes
        places = [await self.offload(self.files.locate, each.name) for each in volumes]
        if self.task.command:
            await self._run_command()
        names, mode = [each.name for each in volumes], self.task.mode
        async with nullcontext() if mode == "live" else self.quiescer.holding(names, mode):
            series = [await self._save(volume, place) for volume, place in zip(volumes, places, strict=True)]
        for volume, tag in zip(volumes, series, strict=True) if self.task.keep else ():
            await self._forget_old(volume, tag)

    async def _run_command(self) -> None:
        self.progress, row, output_tail = "running the command", self.state.containers.get(self.task.container_id), b""
        if row is None or row.host_id != self.task.host_id or row.seen.status != "running" or not row.seen.external_id:
            raise EngineError("failed", "no container runs in which the command could run")
        with trio.move_on_after(STEP_TIMEOUT):
            async with self.engine.exec(row.seen.external_id, ExecSpec(command=("sh", "-c", self.task.command))) as run:
                while (output := await run.receive()) is not None:
                    output_tail = (output_tail + output[1])[-MAX_OUTPUT_TAIL_BYTES:]
                code = await run.exit_code()
            if code == 0:
                return
            last = output_tail.decode(errors="replace").strip().rpartition("\n")[2]
            raise EngineError("failed", f"the command has ended with {code} in {row.title}: {last}")
        raise EngineError("failed", f"the command has not ended in {STEP_TIMEOUT:.0f} s")

    def _selection(self, volume: TaskVolume, series: str = SCHEDULED) -> tuple[str, ...]:
        """Return the options that mark the snapshots of a volume, and that find them again."""
        environment = self.state.environments[self.task.environment_id].uuid
        tags = [TAG, tag_of("volume", volume.title), tag_of("environment", environment)]
        tags += [series] if self.task.keep else []
        return "--host", self.state.hosts[self.task.host_id].name, "--tag", ",".join(tags)

    async def _save(self, volume: TaskVolume, place: Path) -> str:
        """Back up one volume and return the snapshot's series tag."""
        saved, is_live, warning = _ResticLine(), self.task.mode == "live", ""

        def note(text: bytes) -> None:
            nonlocal saved
            line = _read_line(text)
            saved, self.progress = line if line.snapshot_id else saved, f"{volume.title}: {line.percent_done:.0%}"

        # From the folder above, so that the snapshot has the owner and the mode of the volume itself.
        marks = (*self._selection(volume), "--tag", tag_of("mode", self.task.mode))
        words = ("backup", "--json", *marks, "--", place.name)
        try:
            timeout = COPY_TIMEOUT if is_live else HELD_TIMEOUT
            with ExitStack() as stack:
                stack.callback(os.close, above := await self.offload(self._open, place.parent))
                await self.restic.run(*words, cwd=WorkFolder(place.parent, above), on_line=note, timeout=timeout)
        except ResticError as error:
            if error.status != INCOMPLETE or not saved.snapshot_id:
                raise
            if not is_live:
                await self.restic.run("forget", saved.snapshot_id, timeout=60.0)
                raise
            warning = ", without files that went away or could not be read"
        # Restic gives a snapshot with other tags another id.
        is_kept_separately = bool(warning and self.task.keep)
        name = "a snapshot" if is_kept_separately else f"snapshot {saved.snapshot_id[:8]}"
        self._results.append(f"{volume.title}: {name}, {saved.total_bytes_processed} bytes{warning}")
        if is_kept_separately:
            with suppress(ResticError):  # A repository that refuses this refuses to forget, too.
                words = ("tag", "--remove", SCHEDULED, "--add", PARTIAL, saved.snapshot_id)
                await self.restic.run(*words, timeout=STEP_TIMEOUT)
        return PARTIAL if is_kept_separately else SCHEDULED

    def _open(self, folder: Path) -> int:
        """Open a folder so that restic follows no symlink; if the host cannot enforce that, refuse live backups."""
        try:
            return open_without_links(folder)
        except OSError as error:
            if self.task.mode != "live":
                return os.open(folder, os.O_PATH)
            raise OSError(f"this host cannot keep restic inside the data ({error.strerror}): {NOT_LIVE}") from None

    async def _forget_old(self, volume: TaskVolume, series: str) -> None:
        self.progress = f"{volume.title}: removing old snapshots"
        keep = (f"--keep-{name}={count}" for name, count in self.task.keep.items())
        words = ("forget", "--quiet", "--prune", "--group-by", "host", *self._selection(volume, series), *keep)
        try:
            await self.restic.run(*words, timeout=STEP_TIMEOUT)
        except ResticError as error:  # As in a repository that allows no deletions.
            self._results.append(f"old snapshots stay: {error}")

    async def _restore(self) -> None:
        stagings, moves = list[Path](), list[tuple[Path, Path]]()
        try:
            for number, volume in enumerate(self.task.volumes):
                self.progress = f"{volume.title}: fetching snapshot {volume.snapshot[:8]}"
                size = _read_line(await self.restic.run("stats", "--json", volume.snapshot, timeout=STEP_TIMEOUT))
                live = await self.offload(partial(self.files.locate, volume.name, create=True))
                staging = await self.offload(make_staging, live, f"{self.task.uuid[:8]}.{number}", size.total_size)
                stagings.append(staging)
                words = ("restore", "--verify", "--target", str(staging), volume.snapshot)
                await self.restic.run(*words, timeout=COPY_TIMEOUT)
                moves.append((await self.offload(restored_in, staging), live))
            self.progress = REPLACING
            await self.report_progress(REPLACING)
            await self._replace(moves)
        finally:
            with trio.CancelScope(shield=True):
                for staging in stagings:
                    await self.offload(remove_staging, staging)

    async def _replace(self, moves: list[tuple[Path, Path]]) -> None:
        volumes = self.task.volumes
        names = [f"{each.name[:MAX_KEPT_NAME]}{kept_suffix(self.task)}" for each in volumes]
        async with self.quiescer.holding([each.name for each in volumes], "stopped", "restore"):
            kept = [
                live.with_name(f"{live.name}{kept_suffix(self.task)}")
                if is_folder(name)
                else await self.offload(partial(self.files.locate, name, create=True))
                for name, (_, live) in zip(names, moves, strict=True)
            ]
            await self.offload(swap_all, [(*move, place) for move, place in zip(moves, kept, strict=True)])
            with suppress(EngineError):  # One that has started in the last moment has the old files.
                await self.quiescer.quiesce("stopped", readers=True)
        for volume, name, place in zip(volumes, names, kept, strict=True):
            has_none = await self._drop_if_empty(name, place)
            old = "" if has_none else f", and what it had is in {name}"
            self._results.append(f"{volume.title} is restored from {volume.snapshot[:8]}{old}")

    async def _drop_if_empty(self, name: str, place: Path) -> bool:
        with suppress(EngineError, OSError):
            if await self.offload(is_empty, place):
                await (self.offload(place.rmdir) if is_folder(name) else self.engine.remove_volume(name))
                return True
        return False


def kept_suffix(task: VolumeTask) -> str:
    """Return the name suffix under which a restore keeps the previous data of a volume or folder."""
    return f"{PRE_RESTORE_INFIX}{task.uuid[:8]}"
