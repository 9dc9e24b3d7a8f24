"""Runs this host's volume tasks one at a time, and creates the scheduled backups.

A backup or restore that a restart of the daemon has interrupted is marked as failed and is never resumed, because
containers may have written to the data in the meantime. An interrupted check begins again.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from random import Random
from typing import Literal

import trio
from msgspec.structs import replace

from node.capabilities.volumes.backups.copying import VolumeTaskRun
from node.capabilities.volumes.backups.locations import check_folder
from node.capabilities.volumes.backups.pooling import MoveInRun
from node.capabilities.volumes.backups.quiescing import Quiescer
from node.capabilities.volumes.backups.restic import VERIFIED_PARTS, ResticError, open_repository
from node.capabilities.volumes.backups.restoring import RestoreRun, kept_suffix
from node.capabilities.volumes.plan.backups import due_check, next_backup
from node.commands import CreateVolumeTask, ReportVolumeTask
from node.config import Folders
from node.model import Host, RefusedError, VolumeTask, host_of_node
from node.model.volume_backups import CANCELED, LOCKED, REPLACING
from node.parts import Part
from node.ports import EngineError, Offload, StreamingEngine
from node.replica_ports import Replica, Unavailable
from node.runtime.slices import in_slices
from node.runtime.wakeup import Wakeup
from node.state.tables.backup_repositories import repository_of
from node.state.tables.volume_backups import MAX_MESSAGE_CHARS
from node.state.volumes.mounts import is_folder
from protocol.ids import NodeId

SCHEDULE_POLL_INTERVAL = 60.0
"""Seconds between two checks of the schedules, in an environment with a repository."""
IDLE = 3600.0
"""Seconds that the loop sleeps when there is neither a task nor a backup repository."""
RETRY = 2.0
"""Seconds until the next attempt after a temporary failure."""
PROGRESS_INTERVAL = 3.0
STALE_MS = 3_600_000
"""A restore that has not begun this long after it was requested is marked as failed."""

log = logging.getLogger("corral.backups")

type _TaskRun = VolumeTaskRun | RestoreRun | MoveInRun


@dataclass(slots=True, eq=False)
class VolumeBackups:
    """The loop that executes and schedules this host's volume tasks."""

    me: NodeId
    replica: Replica
    engine: StreamingEngine
    quiescer: Quiescer | None
    """Pauses or stops containers during a task. None if the host runs no Docker; all tasks then fail."""
    seal_private: bytes = field(repr=False)
    """This host's private key, needed to decrypt the repository's credentials."""
    folders: Folders
    """Corral's own folders, in which restic must not store or restore anything."""
    cache: Path
    """Restic's cache directory."""
    is_current: Callable[[], bool]
    """Returns whether `replica`, the local copy of the cluster state, has caught up since the daemon started.

    It returns False on a fenced host, which ends the running task and starts no other.
    """
    now_ms: Callable[[], int]
    rng: Random
    offload: Offload
    wakeup: Wakeup = field(default_factory=Wakeup)
    _outcome: ReportVolumeTask | None = None
    """The result of the last task; it is resubmitted until the cluster has it."""
    _refused: set[int] = field(default_factory=set)
    """The containers whose scheduled backup was refused. They are skipped until no other backup is due."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("volume backups", self.run, wakes_on=("volume_tasks", "backup_repositories"), wake=self.wakeup.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Work until cancelled."""
        task_status.started()
        while True:
            try:
                wait = await self._reconcile()
            except (EngineError, OSError, Unavailable) as error:
                log.debug("backups have to wait: %s", error)
                wait = RETRY
            except RefusedError as error:
                log.info("the cluster refuses a step of a backup: %s", error)
                wait = SCHEDULE_POLL_INTERVAL
            await self.wakeup.wait(at_most=wait)

    async def _reconcile(self) -> float:
        """Do the next thing; return how long to wait if nothing changes."""
        if self.quiescer is not None and self.quiescer.has_quiesced:
            await self.quiescer.release(may_start=self.is_current())
            if self.quiescer.has_quiesced:
                return RETRY
        state = self.replica.state
        host = host_of_node(state, self.me) if state.backup_repositories or state.volume_tasks else None
        if host is None:
            return IDLE
        if not self.is_current():
            return RETRY
        if (task := self._next_task(host.id)) is not None:
            if self._outcome is None or self._outcome.id != task.id:
                self._outcome = await (self._check(task) if task.operation == "check" else self._carry_out(task))
            if self._outcome is not None:
                await self.replica.submit(self._outcome)
            return 0.0
        return IDLE if repository_of(state, host.environment_id) is None else await self._follow_schedules(host)

    def _next_task(self, host_id: int) -> VolumeTask | None:
        """Return the task that has begun, else the oldest restore, else the oldest backup; a check comes last."""
        tasks = self._open_tasks(host_id)
        tasks = [row for row in tasks if row.operation != "check"] or tasks
        return min(tasks, key=lambda row: (row.started is None, row.operation != "restore", row.id), default=None)

    def _open_tasks(self, host_id: int) -> list[VolumeTask]:
        tasks = self.replica.state.volume_tasks.values()
        return [row for row in tasks if row.host_id == host_id and row.finished is None]

    async def _follow_schedules(self, host: Host) -> float:
        now = self.now_ms()
        due_at, command = await in_slices(next_backup(self.replica.state, host, now, self._refused)) or (0, None)
        if command is None or due_at > now:
            self._refused.clear()
            if (check := due_check(self.replica.state, host, now)) is not None:
                with suppress(RefusedError):  # As long as some hosts run a release without checks.
                    await self._create(check)
            return SCHEDULE_POLL_INTERVAL if command is None else min(SCHEDULE_POLL_INTERVAL, (due_at - now) / 1000)
        try:
            await self._create(command)
        except RefusedError as error:
            log.info("the cluster refuses a scheduled backup: %s", error)
            self._refused.add(command.container_id)
        return 0.0

    async def _create(self, command: CreateVolumeTask) -> None:
        await self.replica.submit(replace(command, uuid=f"{self.rng.getrandbits(128):032x}"))

    def _report(self, task: VolumeTask, state: Literal["running", "done", "failed"], message: str) -> ReportVolumeTask:
        return ReportVolumeTask(node=self.me, id=task.id, state=state, message=message[:MAX_MESSAGE_CHARS])

    async def _report_progress(self, task: VolumeTask, message: str) -> None:
        await self.replica.submit(self._report(task, "running", message))

    async def _check(self, task: VolumeTask) -> ReportVolumeTask | None:
        """Check the repository; return None as soon as the check is canceled or this host gets another task."""

        async def give_way() -> None:
            while (first := self._next_task(task.host_id)) is not None and first.id == task.id:
                await self.wakeup.wait(at_most=IDLE)
            nursery.cancel_scope.cancel()

        await self._report_progress(task, "checking the repository")
        outcome, row = None, repository_of(self.replica.state, task.environment_id)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(give_way)
            try:
                restic = await open_repository(
                    self.replica.state, task.environment_id, self.seal_private, self.folders, self.cache
                )
                part = 1 + (row.passed_checks if row else 0) % VERIFIED_PARTS
                outcome = self._report(task, "done", await restic.verify(part))
            except (ResticError, OSError) as error:
                outcome = self._report(task, "failed", str(error))
            nursery.cancel_scope.cancel()
        return outcome

    async def _carry_out(self, task: VolumeTask) -> ReportVolumeTask:
        if task.started is not None:
            either = f"; the data may be replaced, and then the old is in *{kept_suffix(task.uuid)}"
            message = f"it was interrupted{either if task.is_replacing else ''}: run it again"
            return self._report(task, "failed", message)
        if task.operation == "restore" and self.now_ms() - task.created > STALE_MS:
            return self._report(task, "failed", "it could not begin within an hour: run it again")
        if (quiescer := self.quiescer) is None:
            return self._report(task, "failed", "this host runs no Docker, so its volumes have no files")
        await self._report_progress(task, "beginning")
        outcome = self._report(task, "failed", CANCELED)
        async with trio.open_nursery() as nursery:
            try:
                copy = await self._prepare(task, quiescer)
                nursery.start_soon(self._watch, copy, nursery.cancel_scope)
                nursery.start_soon(self._schedule_while_locked, copy)
                outcome = self._report(task, "done", await copy.run())
            except (ResticError, EngineError, OSError, RefusedError, Unavailable) as error:
                outcome = self._report(task, "failed", str(error))
            nursery.cancel_scope.cancel()
        log.log(logging.INFO if outcome.state == "done" else logging.WARNING, "%s: %s", task.operation, outcome.message)
        return outcome

    async def _prepare(self, task: VolumeTask, quiescer: Quiescer) -> _TaskRun:
        state, report_progress = self.replica.state, partial(self._report_progress, task)
        repository = partial(open_repository, state, task.environment_id, self.seal_private, self.folders, self.cache)
        if task.operation == "pool":
            return MoveInRun(task, state, self.engine, quiescer)
        if task.operation == "backup":
            restic = await repository()
            return VolumeTaskRun(
                task, state, restic, self.engine, quiescer.files, quiescer, self.offload, report_progress
            )
        for volume in (each for each in task.volumes if is_folder(each.name)):
            await self.offload(check_folder, volume.name, self.folders)
        return RestoreRun(task, state, repository, self.engine, quiescer, self.offload, report_progress)

    async def _schedule_while_locked(self, copy: _TaskRun) -> None:
        """Create the next scheduled backup even while `copy` waits for a lock, so that its housekeeping gives way."""
        while True:
            await trio.sleep(SCHEDULE_POLL_INTERVAL)
            if copy.status == LOCKED and len(self._open_tasks(copy.task.host_id)) == 1:
                with suppress(Unavailable):
                    await self._follow_schedules(self.replica.state.hosts[copy.task.host_id])

    async def _watch(self, copy: _TaskRun, scope: trio.CancelScope) -> None:
        """Report the progress, end a task that was canceled, and keep a backup from delaying others needlessly."""
        while True:
            await trio.sleep(PROGRESS_INTERVAL)
            for each in self._open_tasks(copy.task.host_id):
                if each.id != copy.task.id:
                    copy.give_way(each)
            row = self.replica.state.volume_tasks.get(copy.task.id)
            if row is None or row.finished is not None or not self.is_current():
                scope.cancel()
            elif copy.status not in (row.message, REPLACING):
                with suppress(RefusedError, Unavailable):
                    await self._report_progress(row, copy.status)
