"""Executes one backup of volumes to a restic repository.

Volumes in a pool are read from a btrfs snapshot, and nothing is paused. Otherwise, unless its mode is `live`, a backup
has two passes. The *precopy* runs beside the containers, and its snapshot is only temporary. Then the containers are
paused or stopped while restic reads what has changed, so the snapshots are crash-consistent: they show all volumes as a
power failure would have left them. In every mode, the snapshots count only once the backup has added its commit marker
(node.capabilities.volumes.plan.snapshots).
"""

import os
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from hashlib import sha256
from math import inf
from pathlib import Path

import msgspec
import trio

from node.capabilities.volumes.backups.change_tracking import flush, mark_changed
from node.capabilities.volumes.backups.command import run_command
from node.capabilities.volumes.backups.confining import UnconfinedError, open_without_links
from node.capabilities.volumes.backups.quiescing import Quiescer
from node.capabilities.volumes.backups.restic import (
    COPY_TIMEOUT,
    STEP_TIMEOUT,
    RepositoryLockedError,
    Restic,
    ResticError,
    ResticLine,
    WorkFolder,
    read_line,
    read_listing,
)
from node.capabilities.volumes.contents import check_data
from node.capabilities.volumes.foreign import check_foreign_volumes
from node.capabilities.volumes.plan.backups import safest_mode, volumes_of_other_schedules
from node.capabilities.volumes.plan.snapshots import TAG, read_tags, tag_of, uncommitted_backups
from node.model import State, TaskVolume, VolumeTask
from node.model.volume_backups import LIVE_WARNING, LOCKED
from node.plan.host.missing_data import required_on_host
from node.ports import EngineError, Offload, StreamingEngine
from node.replica_ports import Unavailable
from node.runtime.slices import in_slices
from node.sizes import render_size
from node.state.volumes.mounts import is_folder
from node.volume_ports import VolumeFiles
lazy from node.engine.pools.links import share_generation
lazy from node.engine.pools.pool import frozen

HELD_TIMEOUT = 3600.0
"""Time limit for backing up a volume while its containers are paused or stopped, in seconds."""
STALL_TIMEOUT = 60.0
"""Seconds without progress after which paused or stopped containers go on, and the backup fails."""
LOCK_PRESUMED = 30.0
"""Seconds after the latest refusal for a lock from which restic is presumed to have got it, and to be working."""
CONFIRM_RETRY = 2.0
"""Seconds between two attempts to have a backup confirmed while no leader answers."""
MAX_QUIESCE_ATTEMPTS = 3
"""Most times that one backup pauses or stops its containers.

An attempt is given up, and the containers resume, if another host has locked the repository.
"""
FROZEN = "unpaused"
"""The mode in the tags of a backup that was read from a snapshot of a pool."""
PRECOPY = "corral-precopy"
"""The restic tag of precopies.  They lack the tags by which restores and retention find snapshots."""
FLUSHED = "flushed"
"""The restic tag of snapshots whose file times are reliable enough to skip files; see `change_tracking`."""
MAX_SNAPSHOT_IDS = 1000
"""Most snapshot ids in one call of restic."""
INCOMPLETE = 3
"""Restic's exit status if it has saved a snapshot without some files."""
SCHEDULED, PARTIAL, TORN = "scheduled", "incomplete", "torn"
"""The restic tags of scheduled snapshots that are complete, lack files, or lack their commit marker.

Retention applies to each tag separately, so that the others never push out complete ones. Torn snapshots are not simply
deleted, because they may be good ones whose markers a user has removed.
"""
NOT_LIVE = "use the mode paused or stopped; live needs Linux 5.14, root, and the unit that `node install` writes now"
"""Advice for when this host cannot safely back up a volume while its containers run."""


class _EarlierSnapshots(msgspec.Struct):
    """The ids of this host's snapshots that a new backup builds on or removes."""

    parents: dict[str, str] = {}
    """The latest FLUSHED snapshot, by volume title."""
    temporary: list[str] = []
    """Precopies, and commit markers whose snapshots are all gone."""
    torn: dict[tuple[str, str], list[str]] = {}
    """The torn snapshots of scheduled backups that lack the tag TORN, by volume title and series tag."""


def _read_earlier_snapshots(listing: bytes) -> _EarlierSnapshots:
    """Classify the output of `restic snapshots`, which has the oldest first."""
    snapshots, found = {each.id: read_tags(each.tags) for each in read_listing(listing)}, _EarlierSnapshots()
    uncommitted, backups = uncommitted_backups(snapshots.values()), {each.get("backup") for each in snapshots.values()}
    for snapshot, tags in snapshots.items():
        if FLUSHED in tags:
            found.parents[tags.get("volume", "")] = snapshot
        if PRECOPY in tags or ("commits" in tags and tags["commits"] not in backups):
            found.temporary.append(snapshot)
        for series in tags.keys() & {SCHEDULED, PARTIAL} if tags.get("backup") in uncommitted else ():
            tag = tag_of(series, tags[series]) if tags[series] else series
            found.torn.setdefault((tags.get("volume", ""), tag), []).append(snapshot)
    return found


def _based_on(parent: str | None) -> tuple[str, ...]:
    """Return the options that let restic skip unchanged files by this snapshot, and never by one of its own choice."""
    return ("--parent", parent) if parent else ("--force",)


def _open(folder: Path, is_quiesced: bool) -> int:
    """Open a folder so that restic follows no symlink; if the host cannot enforce that, no container may be running."""
    try:
        return open_without_links(folder)
    except OSError as error:
        if is_quiesced:
            return os.open(folder, os.O_PATH)
        raise UnconfinedError(f"this host cannot keep restic inside the data ({error.strerror}): {NOT_LIVE}") from None


@dataclass(slots=True, eq=False)
class VolumeTaskRun:
    """One running backup. Its steps raise ResticError, EngineError or OSError with user-facing messages."""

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
    """A description of the current step."""
    _locked_until: float = -inf
    """The time on trio's clock until which the current step counts as waiting for a lock."""
    _results: list[str] = field(default_factory=list)
    _earlier: _EarlierSnapshots = field(default_factory=_EarlierSnapshots)
    _in_other_schedules: set[str] = field(default_factory=set)
    """The names of the volumes that other schedules of this host back up."""
    _is_frozen: bool = False
    """Whether restic reads a snapshot of a pool."""
    _attempt: int = 0
    """How often the containers were paused or stopped in vain."""
    _lock_wait: trio.CancelScope = field(default_factory=trio.CancelScope)
    """The scope of the latest wait for the repository's lock before a copy."""
    _housekeeping: trio.CancelScope = field(default_factory=trio.CancelScope)
    """The scope in which old snapshots are removed, after the backup is complete."""

    @property
    def status(self) -> str:
        """The message for the task's row: `progress`, or LOCKED while restic keeps finding the repository locked."""
        return LOCKED if trio.current_time() < self._locked_until else self.progress

    async def run(self) -> str:
        """Run the task and return a summary of what was done."""
        names = (each.name for each in self.task.volumes if not is_folder(each.name))
        await check_foreign_volumes(self.engine, self.state, self.task.environment_id, names)
        self.progress = "opening the repository"
        await self.restic.check()
        await self._back_up()
        return "; ".join(self._results)

    def give_way(self, waiting: VolumeTask) -> None:
        """Cut this backup short where that is harmless, so that the `waiting` task can start sooner.

        For a restore, a backup that still waits for the repository's lock fails, and one that is removing old snapshots
        leaves that to the next backup and succeeds. For any other task it does the latter only if it has met a lock,
        which may be a failed host's. Copying data is never interrupted.
        """
        if waiting.operation == "restore":
            self._lock_wait.cancel()
        if waiting.operation == "restore" or self.status == LOCKED:
            self._housekeeping.cancel()

    async def _run_with_lock(self, *words: str) -> bytes:
        """Run a restic command, and show in `status` if it has to wait for a lock."""

        def show() -> None:
            self._locked_until = trio.current_time() + LOCK_PRESUMED

        try:
            return await self.restic.run(*words, timeout=STEP_TIMEOUT, on_locked=show)
        finally:
            self._locked_until = -inf

    async def _back_up(self) -> None:
        names = {each.name for each in self.task.volumes}
        await check_data(self.engine, required_on_host(self.state, self.task.host_id, names))
        places = {each: await self.offload(self.files.locate, each.name) for each in self.task.volumes}
        self._in_other_schedules = await in_slices(volumes_of_other_schedules(self.state, self.task))
        await self._find_earlier_snapshots()
        output = await self._run_command() if self.task.command else ""
        if self.task.mode != "stopped" and share_generation(places.values()):
            await self._save_frozen(places)
            series = dict.fromkeys(places, SCHEDULED)
        elif self.task.mode == "live":
            series = {volume: await self._save(volume, place) for volume, place in places.items()}
            await self._check_new_writers()
        else:
            since, parents = await self.offload(flush, places.values()), self._earlier.parents
            for volume, place in places.items():
                if snapshot := await self._precopy(volume, place, parents.get(volume.title)):
                    parents[volume.title] = snapshot
                    self._earlier.temporary.append(snapshot)
            await self._save_quiesced(places, parents, since)
            series = dict.fromkeys(places, SCHEDULED)
        await self._commit()
        self._results += [f"output of the command: {output}"] if output else []
        with trio.CancelScope() as self._housekeeping:
            await self._forget_temporary()
            for volume, tag in series.items() if self.task.keep else ():
                await self._forget_old(volume, tag)

    async def _save_frozen(self, places: Mapping[TaskVolume, Path]) -> None:
        """Save pooled volumes from a snapshot, in which nothing changes while restic reads."""
        self._is_frozen, since = True, await self.offload(flush, places.values())
        dated = ("--time", time.strftime("%Y-%m-%d %H:%M:%S"))  # Restic would give it the time at which it reads.
        async with frozen(list(places.values())) as copies:
            for volume, place in zip(places, copies, strict=True):
                parent = self._earlier.parents.get(volume.title)
                is_marked = await self.offload(mark_changed, place, since, STEP_TIMEOUT)
                basis = ("--tag", FLUSHED, *_based_on(parent)) if is_marked else ("--force",)
                await self._save(volume, place, *dated, *basis)

    async def _check_new_writers(self) -> None:
        """Fail the backup if a writer that needs a safer mode has been deployed since the mode was chosen."""
        needed = await in_slices(safest_mode(self.quiescer.state(), self.task, since=self.task.created))
        if needed != self.task.mode:
            why = f"a container that needs the mode {needed} has begun to use the data since this backup was requested"
            raise EngineError("invalid", f"{why}: back up again")

    async def _commit(self) -> None:
        """Add the commit marker, once the cluster has confirmed that this host still has the task.

        A host that was cut off may have been replaced meanwhile, and its abandoned data must not become the latest
        backup. The marker's file name is unique, so that a user's own `restic forget` keeps it by default.
        """
        self.progress = "committing the backup"
        while True:
            with suppress(Unavailable):
                await self.report_progress(self.progress)
                break
            await trio.sleep(CONFIRM_RETRY)
        tags = f"{TAG},{self._environment_tag},{tag_of('commits', self._backup_id)}"
        words = ("backup", "--stdin", "--stdin-filename", self._backup_id, "--host", self._host, "--tag", tags)
        run = partial(self.restic.run, *words, stdin=b"\n", timeout=STEP_TIMEOUT, waits_for_lock=False)
        await self._when_unlocked(run)

    async def _when_unlocked(self, step: Callable[[], Awaitable[bytes]]) -> bytes:
        """Run a restic command, and again if the repository was locked.  `give_way` ends the wait in between."""
        while True:
            with suppress(RepositoryLockedError):
                return await step()
            await self._find_earlier_snapshots()

    async def _find_earlier_snapshots(self) -> None:
        """List this host's snapshots into `_earlier`.

        This waits until no other host has locked the repository, so that containers are not paused in vain.
        """
        self.progress = "opening the repository"
        tags = (word for each in (TAG, PRECOPY) for word in ("--tag", f"{each},{self._environment_tag}"))
        with trio.CancelScope() as self._lock_wait:
            listing = await self._run_with_lock("snapshots", "--json", "--host", self._host, *tags)
            self._earlier = await self.offload(_read_earlier_snapshots, listing)
            return
        raise ResticError("it was still waiting for the repository, and a restore had to go first: run it again")

    async def _precopy(self, volume: TaskVolume, place: Path, parent: str | None) -> str:
        """Copy a volume while its containers run, and return the snapshot's id; empty if this host cannot do that."""
        options = ("--host", self._host, "--tag", f"{PRECOPY},{self._environment_tag}", *_based_on(parent))
        with suppress(UnconfinedError):
            return (await self._run_backup(volume, place, options, is_quiesced=False))[0].snapshot_id
        return ""

    async def _save_quiesced(self, places: Mapping[TaskVolume, Path], parents: Mapping[str, str], since: int) -> None:
        """Save all volumes as they are at one instant, reading only what has changed since their `parents`.

        If another host has locked the repository by then, the containers go on, and are paused again later.
        """
        while True:
            await self.offload(flush, places.values())  # So that little is left to flush during the pause.
            self._results.clear()
            try:
                async with self.quiescer.holding([each.name for each in places], self.task.mode):
                    for volume, place in places.items():
                        is_marked = await self.offload(mark_changed, place, since, STALL_TIMEOUT)
                        basis = ("--tag", FLUSHED, *_based_on(parents.get(volume.title))) if is_marked else ("--force",)
                        await self._save(volume, place, *basis)
                return
            except RepositoryLockedError:
                self._attempt += 1
                if self._attempt == MAX_QUIESCE_ATTEMPTS:
                    raise
            await self._find_earlier_snapshots()

    async def _run_command(self) -> str:
        self.progress, row = "running the command", self.state.containers.get(self.task.container_id)
        if row is None or row.host_id != self.task.host_id or row.seen.status != "running" or not row.seen.external_id:
            raise EngineError("failed", "no container runs in which the command could run")
        return await run_command(self.engine, row, self.task.command, STEP_TIMEOUT)

    @property
    def _backup_id(self) -> str:
        return f"{self.task.uuid[:12]}.{self.task.id}.{self._attempt}"

    @property
    def _host(self) -> str:
        return self.state.hosts[self.task.host_id].name

    @property
    def _environment_tag(self) -> str:
        return tag_of("environment", self.state.environments[self.task.environment_id].uuid)

    def _series_tag(self, volume: TaskVolume, series: str) -> str:
        """Return the tag for SCHEDULED, PARTIAL or TORN; it names this task's set if others have the volume too.

        Otherwise one schedule's retention would delete another's snapshots, and leave only a part of its backups.
        """
        if volume.name not in self._in_other_schedules:
            return series
        titles = ",".join(sorted(each.title for each in self.task.volumes))
        return tag_of(series, sha256(titles.encode()).hexdigest()[:16])

    def _selection(self, volume: TaskVolume, series: str = SCHEDULED) -> tuple[str, ...]:
        """Return the options that mark the snapshots of a volume, and that find them again."""
        tags = [TAG, tag_of("volume", volume.title), self._environment_tag]
        tags += [self._series_tag(volume, series)] if self.task.keep else []
        return "--host", self._host, "--tag", ",".join(tags)

    async def _save(self, volume: TaskVolume, place: Path, *options: str) -> str:
        """Make the snapshot of one volume that users see, and return its series tag; `options` are restic's."""
        mode = FROZEN if self._is_frozen else self.task.mode
        is_live = mode == "live"
        tags = f"{tag_of('mode', mode)},{tag_of('backup', self._backup_id)}"
        options = (*self._selection(volume), "--tag", tags, *options)
        saved, omission = await self._run_backup(volume, place, options, is_quiesced=mode in ("paused", "stopped"))
        if omission and not is_live:
            raise omission
        # Restic gives a snapshot with other tags another id.
        is_kept_separately = bool(omission and self.task.keep)
        name = "a snapshot" if is_kept_separately else f"snapshot {saved.snapshot_id[:8]}"
        warning = ", without files that went away or could not be read" if omission else ""
        warning += f" ({LIVE_WARNING})" if is_live else ""
        self._results.append(f"{volume.title}: {name}, {render_size(saved.total_bytes_processed)}{warning}")
        if is_kept_separately:
            with suppress(ResticError):  # A repository that refuses this refuses to forget, too.
                tag = partial(self._series_tag, volume)
                words = ("tag", "--remove", tag(SCHEDULED), "--add", tag(PARTIAL), saved.snapshot_id)
                await self.restic.run(*words, timeout=STEP_TIMEOUT)
        return PARTIAL if is_kept_separately else SCHEDULED

    async def _run_backup(
        self, volume: TaskVolume, place: Path, options: Sequence[str], *, is_quiesced: bool
    ) -> tuple[ResticLine, ResticError | None]:
        """Run `restic backup`, and return its summary, with its error if the snapshot lacks files.

        While containers wait (`is_quiesced`), it fails after STALL_TIMEOUT without progress, and waits for no lock.
        """
        last, patience = ResticLine(), STALL_TIMEOUT if is_quiesced else inf
        stall, step = trio.move_on_after(patience), " (changes)" if is_quiesced else ""

        def note(text: bytes) -> None:
            nonlocal last
            if (line := read_line(text)) != last and not last.snapshot_id:
                last, stall.deadline = line, trio.current_time() + patience
                self.progress = f"{volume.title}{step}: {1 if line.snapshot_id else line.percent_done:.0%}"

        # From the folder above, so that the snapshot has the owner and the mode of the volume itself.
        words, timeout = ("backup", "--json", *options, "--", place.name), HELD_TIMEOUT if is_quiesced else COPY_TIMEOUT
        with ExitStack() as stack, stall:
            stack.callback(os.close, above := await self.offload(_open, place.parent, is_quiesced or self._is_frozen))
            try:
                cwd = WorkFolder(place.parent, above)
                run = partial(self.restic.run, *words, cwd=cwd, on_line=note, timeout=timeout, waits_for_lock=False)
                await (run() if is_quiesced else self._when_unlocked(run))
            except ResticError as error:
                if error.status != INCOMPLETE or not last.snapshot_id:
                    raise
                return last, error
            return last, None
        advice = f"is {self.restic.location} reachable?"
        raise ResticError(f"restic has made no progress for {patience:.0f} s, so the containers go on: {advice}")

    async def _forget_temporary(self) -> None:
        """Remove temporary snapshots if the repository allows that now; otherwise the next backup tries again."""
        if snapshots := self._earlier.temporary:
            self.progress = "removing temporary snapshots"
            with suppress(ResticError):
                words = ("forget", "--quiet", *snapshots[-MAX_SNAPSHOT_IDS:])
                await self.restic.run(*words, timeout=STALL_TIMEOUT, waits_for_lock=False)

    async def _forget_old(self, volume: TaskVolume, series: str) -> None:
        self.progress = f"{volume.title}: removing old snapshots"
        keep = (f"--keep-{name}={count}" for name, count in self.task.keep.items())
        words = ("forget", "--quiet", "--prune", "--group-by", "host", *keep)
        try:
            tag = partial(self._series_tag, volume)
            torn = [
                one for each in (SCHEDULED, PARTIAL) for one in self._earlier.torn.get((volume.title, tag(each)), ())
            ]
            retag = ("tag", "--remove", f"{tag(SCHEDULED)},{tag(PARTIAL)}", "--add", tag(TORN))
            for start in range(0, len(torn), MAX_SNAPSHOT_IDS):
                await self._run_with_lock(*retag, *torn[start : start + MAX_SNAPSHOT_IDS])
            for each in (series, TORN) if torn else (series,):
                await self._run_with_lock(*words, *self._selection(volume, each))
        except ResticError as error:  # As in a repository that allows no deletions.
            self._results.append(f"old snapshots stay: {error}")
