"""Planner for volume backups: how volumes are named in backups, when one is due, and which schedules fail. Pure.

node.state.rules.backups says which settings apply to a container. Times are in Unix milliseconds.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple, get_args
from zlib import crc32

import msgspec

from node.commands import CreateVolumeTask
from node.model import BackupMode, Container, Host, State, TaskVolume, VolumeTask
from node.model.cron import next_due
from node.model.volume_backups import CANCELED
from node.state.jobs import is_wanted
from node.state.rules.backups import (
    BACKUP_LABEL,
    DEFAULT_SETTINGS,
    BackupSchedule,
    check_backup_cron,
    container_settings,
    effective_settings,
    read_schedule,
)
from node.state.tables.backup_repositories import NO_REPOSITORY, repository_of
from node.state.tables.health import container_health
from node.state.tables.volume_backups import BackupKey, backup_key
from node.state.volumes.claims import blocking_claim
from node.state.volumes.databases import is_known_server
from node.state.volumes.inherited_mounts import InheritedMounts
from node.state.volumes.mounts import anonymous_data, may_lose_data, overlap, service_exists
from node.state.volumes.needs import data_sources, has_local_data, local_data
from node.state.volumes.single_writer import accepts_writers
from node.state.volumes.slots import slot_number
from node.steps import Steps

FALLBACK_MS = 24 * 3_600_000
"""The interval between backups whose cron expression has no further due time."""
FIRST_MS = 3_600_000
"""Longest delay from a container's creation to its first backup.

The backup is not made at once: the empty volume may be about to be restored, and must not become the latest snapshot
before that.
"""
RETRY_MS = 900_000
"""Longest time from the creation of a scheduled backup that has failed until the next attempt."""
LATE_MS = 3_600_000
"""A backup is overdue when the second due time after the last successful backup has passed by this much."""
SKEW_MS = 30_000
"""A backup counts for a due time of a cron expression even if the leader's clock dates it up to this much earlier."""
INHERITED_RANK = 2
"""The rank of a container without backup settings of its own; see `_candidates`."""
CHECK_INTERVAL_MS = 7 * 86_400_000
"""Time between two checks of a repository."""
CHECK_RETRY_MS = 86_400_000
"""Time until the first check of a repository, and until the next one after a check that has not passed."""
_NO_DATA = "it has a backup schedule, but no data on its host: see docs/concepts/volumes.md"
_LEFT_OUT = "the volume {} has options, and is left out: mount its folder by its path instead"


class Precedence(NamedTuple):
    """A key that is greatest for the *main writers* of a volume, and less for helpers such as a log archiver."""

    is_server: bool
    """Whether the container is a known database server."""
    is_exclusive: bool
    """Whether it lacks a label that permits other writers."""
    is_primary: bool


class HostVolume(msgspec.Struct, frozen=True):
    """A volume that can be backed up, where it is, and the containers that write to it."""

    volume: TaskVolume
    host: Host
    writers: list[Container]
    """Also the containers that mount a named volume read-only."""
    precedences: dict[str, Precedence] = {}
    """The precedence of each container that can write to it, by name."""

    @property
    def consistency_group(self) -> str:
        """A key that volumes with the same main writers share, such as a database's data and its log.

        Such volumes fit together only as they were at one instant, so they are restored together.
        """
        volume, highest = self.volume, max(self.precedences.values(), default=())
        if not (owner := ",".join(sorted(name for name, each in self.precedences.items() if each == highest))):
            owner = f"1s{volume.service_id}/{volume.number}" if volume.service_id else f":{volume.title}"
        return f"{self.host.id}-{crc32(owner.encode()):08x}"


def volumes_of_container(state: State, row: Container) -> tuple[TaskVolume, ...]:
    """Return the volumes and host folders that the container `row` writes to."""
    service = state.services.get(row.service_id or 0)
    found = [TaskVolume(title=name, name=name, service_id=row.service_id or 0) for name in local_data(row.launch)]
    for path, name in anonymous_data(row).items():
        if service is None:
            found.append(TaskVolume(title=f"{row.title}:{path}", name=name, path=path))
        else:
            found.append(_of_slot(state, service.id, slot_number(service.launch, row.number), row.sidekick, path, name))
    return tuple({each.title: each for each in found}.values())


def _effective_volumes(
    state: State, row: Container, providers: Iterable[Container], written: Collection[str]
) -> tuple[TaskVolume, ...]:
    """Return `volumes_of_container`, and those of its `providers` whose names are among the `written` ones."""
    offered = (each for other in providers for each in volumes_of_container(state, other))
    inherited = () if may_lose_data(row.launch) else (each for each in offered if each.name in written)
    return tuple({each.name: each for each in (*inherited, *volumes_of_container(state, row))}.values())


def _written_names(row: Container) -> set[str]:
    return {*(name for name, writes in data_sources(row.launch).items() if writes), *row.anonymous_volumes.values()}


def _precedence(row: Container) -> Precedence:
    return Precedence(
        is_known_server(row.launch), is_exclusive=not accepts_writers(row.launch), is_primary=not row.sidekick
    )


def _of_slot(state: State, service_id: int, number: int, sidekick: str, path: str, name: str) -> TaskVolume:
    service = state.services[service_id]
    slot = "/".join(filter(None, (state.stacks[service.stack_id].name, service.name, sidekick, str(number))))
    return TaskVolume(
        title=f"{slot}:{path}", name=name, service_id=service_id, path=path, number=number, sidekick=sidekick
    )


def volumes_in(state: State, environment_id: int) -> Steps[list[HostVolume]]:
    """Return all volumes of an environment that can be backed up, including those that containers have left behind.

    This is a generator that yields only to let other tasks run; the list is its return value.
    """
    hosts = {key: row for key, row in state.hosts.items() if row.environment_id == environment_id and not row.removed}
    found: dict[tuple[int, str], HostVolume] = {}
    for bound in (each for each in state.volumes.values() if each.host_id in hosts and not each.is_disposable):
        user = next((each for each in bound.service_ids if service_exists(state, each)), 0)
        left = TaskVolume(title=bound.name, name=bound.name, service_id=user)
        if bound.kind == "anonymous" and user:
            left = _of_slot(state, user, bound.number, bound.sidekick, bound.path, bound.name)
        if bound.kind != "anonymous" or user:
            found[bound.host_id or 0, left.title] = HostVolume(left, hosts[bound.host_id or 0], [])
        yield
    mounts = InheritedMounts(state)
    for row in state.containers.values():
        if row.host_id is not None and row.host_id in hosts and row.removed is None:
            written = _written_names(mounts.effective(row))
            own = {row.title: _precedence(row)} if written else {}
            for each in _effective_volumes(state, row, mounts.providers(row), written):
                known = found.get((row.host_id, each.title))
                if known is None or known.volume.name != each.name:
                    known = HostVolume(each, hosts[row.host_id], [])
                precedences = known.precedences | own if each.name in written else known.precedences
                found[row.host_id, each.title] = HostVolume(each, known.host, [row, *known.writers], precedences)
            yield
    return list(found.values())


def last_backups(state: State) -> Steps[dict[tuple[int, str | None], int]]:
    """Return when the last successful backup of each volume ended, by host id and the volume's name."""
    found: dict[tuple[int, str | None], int] = {}
    for row in (row for row in state.volumes.values() if row.backed_up_at):
        hosts = state.hosts if row.host_id is None else (row.host_id,)
        found |= {(host_id, row.name): row.backed_up_at for host_id in hosts}
        yield
    return found


def uses_any(row: Container, names: Iterable[str]) -> bool:
    """Return whether a container mounts any of the volumes or folders `names`, or a parent or subfolder of them."""
    sources = (*data_sources(row.launch), *row.anonymous_volumes.values())
    return any(overlap(source, name) for name in names for source in sources)


def has_not_been_healthy(row: Container) -> bool:
    """Return whether a running container has a health check that it has not passed since its start."""
    is_waiting = row.seen.status == "running" and container_health(row) not in (None, "healthy")
    return is_waiting and row.healthy_run != row.seen.starts


class _Scheduled(msgspec.Struct, frozen=True):
    """A container with a backup schedule, and its last backups."""

    row: Container
    schedule: BackupSchedule | str
    """The schedule, or the error message for invalid or conflicting settings."""
    volumes: tuple[TaskVolume, ...]
    last: VolumeTask | None
    last_good: VolumeTask | None
    left_out: tuple[str, ...]


def _settings_of(state: State, row: Container) -> dict[str, str]:
    repository = repository_of(state, row.environment_id)
    return effective_settings(row, state.services.get(row.service_id or 0), repository.backup if repository else {})


def schedule_of(state: State, row: Container) -> BackupSchedule | str:
    """Return the backup schedule that applies to a container, or an error message if its labels are invalid."""
    try:
        check_backup_cron(settings := _settings_of(state, row))
        return read_schedule(settings)
    except ValueError as error:
        return f"a label {BACKUP_LABEL} is wrong: {error}"


def _due_after(schedule: BackupSchedule, last: int) -> int:
    """Return when the backup is due that follows one at the time `last`."""
    if schedule.cron is None:
        return last + schedule.every_ms
    try:
        return next_due(*schedule.cron, last + SKEW_MS)
    except ValueError:  # A change of a time zone's rules can leave a valid expression without further due times.
        return last + FALLBACK_MS


def _created(state: State, row: Container) -> int:
    """Return since when a container needs backups.  For a run of a scheduled job, the age of the job counts."""
    service = state.services.get(row.service_id or 0)
    return row.created if service is None or service.schedule is None else service.created


def _candidates(state: State, host_id: int | None) -> Steps[list[tuple[int, Container]]]:
    """Return the containers that may need backups: also stopped ones, but none that an upgrade has replaced.

    Each comes with its rank, lowest first: 0 if it sets its own interval, 1 with other settings of its own, else 2.
    """
    found, slots = [], set[object]()
    for row in reversed([row for row in state.containers.values() if row.host_id and host_id in (None, row.host_id)]):
        slot = row.service_id or -row.id, row.number or -(row.host_id or 0), row.sidekick
        if row.desired != "removed" and row.removed is None and slot not in slots:
            own = container_settings(row, service := state.services.get(row.service_id or 0))
            if own or row.seen.starts or service is None or service.schedule is None:
                slots.add(slot)  # A job's run that never started leaves the backups to the run before it.
            mounts = row.launch.data_volumes or row.anonymous_volumes or row.launch.data_volumes_from_launch_configs
            has_mounts = (own or row.seen.starts) and mounts
            if "every" in own or (has_mounts and not row.launch.is_system and not row.launch.is_balancer):
                found.append((0 if "every" in own else 1 if own else INHERITED_RANK, row))
        yield
    return sorted(found, key=lambda each: each[0])


class _BackupSet(NamedTuple):
    """The volumes that a container's schedule backs up at one instant."""

    rank: int
    """See `_candidates`."""
    row: Container
    precedence: Precedence
    settings: dict[str, str]
    volumes: tuple[TaskVolume, ...]
    written: set[str]
    """The names of those that the container can write to."""
    left_out: tuple[str, ...]
    """The names of its local volumes with options, such as a bind. Their files are not in Docker's folder."""

    @classmethod
    def of(cls, state: State, rank: int, row: Container, mounts: InheritedMounts) -> _BackupSet:
        """Return a container's set, with the volumes that it inherits from others than a database server.

        A sidekick that is no such server, and has no settings of its own, respects a provider's `never`. If it has all
        its data from one provider, it leaves the backups to that.
        """
        precedence, written = _precedence(row), _written_names(mounts.effective(row))
        providers = [each for each in mounts.providers(row) if precedence.is_server or not is_known_server(each.launch)]
        if row.sidekick and not precedence.is_server and rank == INHERITED_RANK:
            providers = [each for each in providers if _settings_of(state, each).get("every") != "never"]
            providers = providers if len(providers) > 1 or has_local_data(row) else []
        found = _effective_volumes(state, row, providers, written)
        special = {
            name for each in (row, *providers) for name, own in each.launch.volume_options.items() if own.options
        }
        volumes = tuple(each for each in found if each.name not in special)
        left_out = tuple(each.name for each in found if each.name in special)
        written &= {each.name for each in volumes}
        return cls(rank, row, precedence, _settings_of(state, row), volumes, written, left_out)

    def leaves_to(self, other: _BackupSet, name: str) -> bool:
        """Whether only `other` backs up a common volume: its rank is lower, and this reads or helps a database."""
        is_helper = name in other.written and other.precedence.is_server and not self.precedence.is_server
        return other.rank < self.rank and (name not in self.written or is_helper)

    def makes_needless(self, other: _BackupSet) -> bool:
        """Whether this set has all volumes of `other`, and either has the same settings or overrides inherited ones.

        The set of a helper or a reader does not override that of a main writer.
        """
        is_replica = self.row.service_id == (other.row.service_id or 0) and self.row.sidekick == other.row.sidekick
        is_same = self.settings == other.settings and (is_replica or not other.settings["command"])
        is_helper = self.precedence < other.precedence or not other.written <= self.written
        overrides = self.rank < other.rank == INHERITED_RANK and not is_helper
        return (is_same or overrides) and {each.name for each in other.volumes} <= {each.name for each in self.volumes}


def _backup_sets(state: State, host_id: int | None) -> Steps[list[_BackupSet]]:
    """Return the backup sets of one host, or of all, by rank.

    A main writer's set has all the volumes that it writes to, even if other sets have some of them.
    """
    mounts, wanted = InheritedMounts(state), []
    for rank, row in (yield from _candidates(state, host_id)):
        if _settings_of(state, row).get("every", "never") != "never":
            wanted.append(_BackupSet.of(state, rank, row, mounts))
        yield
    wanted.sort(key=lambda each: (-each.rank, len(each.volumes), len(each.written), each.precedence), reverse=True)
    found, first_by_host = [], defaultdict[int | None, dict[str, _BackupSet]](dict)
    for each in wanted:
        first = first_by_host[each.row.host_id]
        volumes = (one for one in each.volumes if not each.leaves_to(first.get(one.name, each), one.name))
        own = each._replace(volumes=tuple(volumes))
        earlier = {first[one.name].row.id: first[one.name] for one in own.volumes if one.name in first}
        if (own.volumes or own.rank == 0) and not any(other.makes_needless(own) for other in earlier.values()):
            found.append(own)
            first |= {one.name: own for one in own.volumes if one.name not in first}
        elif own.left_out:
            found.append(own._replace(volumes=()))
        yield
    return found


def volumes_of_other_schedules(state: State, task: VolumeTask) -> Steps[set[str]]:
    """Return the names of the volumes that the host of `task` has in other backup sets, or with other settings."""
    own, names, settings = backup_key(task.host_id, task.volumes), set[str](), None
    for each in (yield from _backup_sets(state, task.host_id)):
        if backup_key(task.host_id, each.volumes) == own and settings in (None, each.settings):
            settings = each.settings
        else:
            names.update(volume.name for volume in each.volumes)
        yield
    return names


def _scheduled(state: State, host_id: int | None = None) -> Steps[list[_Scheduled]]:
    """Return the backup schedules of one host, or of all.

    The same volumes can have only one schedule. The first applies, and another container's own settings are an error.
    """
    tasks: dict[BackupKey, list[VolumeTask]] = {}
    for task in state.volume_tasks.values():
        if task.keep:
            tasks.setdefault(backup_key(task.host_id, task.volumes), []).append(task)
    found, first_by_key = [], dict[BackupKey, _BackupSet]()
    for wanted in (yield from _backup_sets(state, host_id)):
        yield
        key, schedule = backup_key(wanted.row.host_id or 0, wanted.volumes), schedule_of(state, wanted.row)
        if wanted.volumes and (first := first_by_key.setdefault(key, wanted)) is not wanted:
            if wanted.rank == INHERITED_RANK or first.makes_needless(wanted):
                found += [_Scheduled(wanted.row, schedule, (), None, None, wanted.left_out)] if wanted.left_out else []
                continue
            schedule = f"its settings are ignored, as {first.row.title} has others for the same volumes: keep only one"
        own = sorted(tasks.get(key, ()), key=lambda each: -each.id)
        good = next((each for each in own if each.finished is not None and not each.has_failed), None)
        found.append(_Scheduled(wanted.row, schedule, wanted.volumes, next(iter(own), None), good, wanted.left_out))
    return found


def _wait_for_next(state: State, each: _Scheduled, schedule: BackupSchedule) -> tuple[int, int]:
    """Return the time from which a schedule waits for its next backup, and for how many milliseconds."""
    since = _created(state, each.row) if each.last is None else each.last.created
    wait = _due_after(schedule, since) - since
    if each.last is None or each.last.has_failed:
        wait = min(wait, FIRST_MS if each.last is None else RETRY_MS)
    return since, wait


def due_backups(state: State) -> Steps[dict[tuple[int | None, str | None], int]]:
    """Return when the next scheduled backup of each volume is due, by host id and the volume's name."""
    found: dict[tuple[int | None, str | None], int] = {}
    for each in (yield from _scheduled(state)) if state.backup_repositories else ():
        yield
        if not isinstance(each.schedule, str) and repository_of(state, each.row.environment_id):
            due = sum(_wait_for_next(state, each, each.schedule))
            for key in ((each.row.host_id, volume.name) for volume in each.volumes):
                found[key] = min(due, found.get(key, due))
    return found


def next_backup(
    state: State, host: Host, now: int, skipped: Collection[int] = ()
) -> Steps[tuple[int, CreateVolumeTask] | None]:
    """Return (due time, command) for a host's next scheduled backup, or None if there is none.

    The containers with the ids `skipped` are left out. The caller must fill in the command's `uuid`. Its mode is final
    only once the backup is due.
    """
    found = []
    for each in () if state.cluster.is_paused else (yield from _scheduled(state, host.id)):
        yield
        if isinstance(schedule := each.schedule, str) or not each.volumes or each.row.id in skipped:
            continue
        if blocking_claim(host, (volume.name for volume in each.volumes), "backup"):
            continue  # It would be refused, and keep the others waiting.
        if _is_on_trial(state, each.row) or (schedule.mode == "stopped" and has_not_been_healthy(each.row)):
            continue
        since, wait = _wait_for_next(state, each, schedule)
        command = CreateVolumeTask(
            uuid="",
            environment_id=host.environment_id,
            host_id=host.id,
            operation="backup",
            volumes=each.volumes,
            mode=schedule.mode,
            command=schedule.command if each.row.desired == "running" else "",
            container_id=each.row.id,
            keep=schedule.keep,
        )
        found.append((now if since > now + wait else since + wait, command))  # The clock may have been set back.
    if not found:
        return None
    due, command = min(found, key=lambda each: each[0])
    mode = (yield from safest_mode(state, command)) if due <= now else command.mode
    return due, msgspec.structs.replace(command, mode=mode)


def safest_mode(state: State, backup: CreateVolumeTask | VolumeTask, *, since: int | None = None) -> Steps[BackupMode]:
    """Return the safest of a backup's own mode and those of all containers that can write to its volumes.

    Otherwise a helper's mode `live` could make an inconsistent snapshot the latest one of a database's volume. Stopped
    containers count too, since they may be started during the backup. With `since`, only the containers
    created from then on count, including removed ones that the state has not purged yet.
    """
    modes: tuple[BackupMode, ...] = get_args(BackupMode)
    mounts, safest = InheritedMounts(state), modes.index(backup.mode)
    here = (row for row in state.containers.values() if row.host_id == backup.host_id)
    for row in [row for row in here if (row.removed is None if since is None else row.created >= since)]:
        yield
        wanted = _settings_of(state, row).get("mode")
        needed = modes.index(wanted if wanted in modes else DEFAULT_SETTINGS["mode"])
        if not _may_run(state, row):
            needed = min(needed, modes.index("paused"))  # It must not cause an outage of the running writers.
        if needed <= safest or row.launch.is_system:
            continue
        for name in _written_names(mounts.effective(row)):
            yield
            if any(overlap(name, each.name) for each in backup.volumes):
                safest = needed
    return modes[safest]


def _may_run(state: State, row: Container) -> bool:
    """Whether a container runs, is about to, or belongs to a scheduled job, whose next run may start at any time."""
    service = state.services.get(row.service_id or 0)
    is_scheduled = service is not None and service.schedule is not None
    return row.seen.status == "running" or is_wanted(row) or is_scheduled


def check_command(state: State, environment_id: int) -> CreateVolumeTask | None:
    """Return the command, without `uuid`, that checks an environment's repository; None if no host is up.

    It goes to the host with the latest successful task, which is known to have restic and to reach the repository.
    """
    succeeded = {row.host_id: row.id for row in state.volume_tasks.values() if row.finished and not row.has_failed}
    hosts = (
        row.id for row in state.hosts.values() if row.environment_id == environment_id and row.up and not row.removed
    )
    if (host_id := max(hosts, key=lambda each: (succeeded.get(each, 0), -each), default=None)) is None:
        return None
    return CreateVolumeTask(uuid="", environment_id=environment_id, host_id=host_id, operation="check", volumes=())


def due_check(state: State, host: Host, now: int) -> CreateVolumeTask | None:
    """Return the command for the regular check of the repository, if that is due and is this host's duty."""
    if (row := repository_of(state, host.environment_id)) is None or state.cluster.is_paused:
        return None
    tasks = (each for each in state.volume_tasks.values() if each.environment_id == row.environment_id)
    tried_at = max([row.created, *(each.created for each in tasks if each.operation == "check")])
    has_passed = row.checked_at and not row.check_failure
    if now < tried_at + CHECK_RETRY_MS or (has_passed and now < row.checked_at + CHECK_INTERVAL_MS):
        return None
    command = check_command(state, host.environment_id)
    return command if command is not None and command.host_id == host.id else None


def _is_on_trial(state: State, row: Container) -> bool:
    """Whether an upgrade is judging how steadily the container's service runs, which a backup's pause would disturb."""
    service = state.services.get(row.service_id or 0)
    upgrade = service.upgrade if service is not None and service.state == "upgrading" else None
    return upgrade is not None and bool(upgrade.roll_back_after_ms or upgrade.monitor_ms)


def unscheduled_data(state: State) -> Iterator[Container | None]:
    """Yield the containers of services with data that no schedule covers, unless a user has chosen `never`.

    None lets the caller run other tasks.
    """
    covered = {(each.row.host_id, one.name) for each in (yield from _scheduled(state)) for one in each.volumes}
    for _, row in (yield from _candidates(state, None)):
        volumes = volumes_of_container(state, row) if row.service_id and "every" not in _settings_of(state, row) else ()
        yield row if any((row.host_id, each.name) not in covered for each in volumes) else None


def failing_backups(state: State, now: int) -> Iterator[tuple[Container, str, int] | None]:
    """Yield `(container, message, due)` for each container whose scheduled backups are failing.

    `message` says what is wrong, and `due` is the time since which a backup has been missing. Each healthy schedule
    yields None instead, so that the caller can let other tasks run.
    """
    for each in (yield from _scheduled(state)):
        due = each.row.created
        if each.last_good is not None and not isinstance(each.schedule, str):
            due = _due_after(each.schedule, each.last_good.created)
        problem = "; ".join(filter(None, (_problem_of(state, each, now), *map(_LEFT_OUT.format, each.left_out[:1]))))
        yield (each.row, problem, min(due, now)) if problem else None


def failed_manual_backups(state: State) -> Iterator[VolumeTask | None]:
    """Yield the failed backups without a schedule, while some of their data exists and has had no good one since.

    None lets the caller run other tasks.
    """
    tasks = (row for row in state.volume_tasks.values() if row.operation == "backup" and not row.keep)
    if not (failed := [row for row in tasks if row.has_failed and row.message != CANCELED]):
        return
    saved_at, existing = (yield from last_backups(state)), set[tuple[int, str]]()
    for environment_id in {row.environment_id for row in failed}:
        existing |= {(each.host.id, each.volume.name) for each in (yield from volumes_in(state, environment_id))}
    for row in failed:
        keys = existing & {(row.host_id, each.name) for each in row.volumes}
        yield row if any(saved_at.get(key, 0) < (row.finished or 0) for key in keys) else None


def _problem_of(state: State, each: _Scheduled, now: int) -> str:
    if isinstance(each.schedule, str):
        return each.schedule
    if (repository := repository_of(state, each.row.environment_id)) is None:
        return NO_REPOSITORY
    if each.last is not None and each.last.has_failed:
        return f"the last one has failed: {each.last.message[:400]}"
    since = _created(state, each.row) if each.last_good is None else each.last_good.created
    service = state.services.get(each.row.service_id or 0)
    is_new = now - max(repository.backup_changed_at, service.backup_changed_at if service else 0) <= LATE_MS
    if is_new or now <= _due_after(each.schedule, _due_after(each.schedule, since)) + LATE_MS:
        return ""
    if not each.volumes:
        return "" if each.left_out else _NO_DATA
    return f"overdue, there was none for {(now - since) // 3_600_000} h"
