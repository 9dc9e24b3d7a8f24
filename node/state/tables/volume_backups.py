"""Command handlers for volume tasks: backups and restores of volumes.

A *rescue* restores the volumes of a dead host on another host. A single command assigns them to the new host and
removes the dead host, so a volume never belongs to two hosts.
"""

import re
from collections.abc import Iterable

from msgspec.structs import replace

from node.commands import CancelVolumeTask, CreateVolumeTask, RemoveHost, ReportVolumeTask
from node.lists import abbreviate
from node.model import (
    Done,
    Host,
    RefusedError,
    Service,
    TaskVolume,
    Volume,
    VolumeTask,
    VolumeTaskConfig,
    rescue_remedy,
)
from node.model.volume_backups import CANCELED
from node.state.handlers import handles
from node.state.host_removal import MAX_NAMED, data_on_host, describe_data
from node.state.rescued_pins import repinned_launch, repinned_services
from node.state.rules.affinity import allows_host
from node.state.rules.backups import MAX_COMMAND
from node.state.tables.backup_repositories import record_check, repository_of, required_repository
from node.state.tables.environments import live_environment
from node.state.tables.hosts import host_by_node, remove_host
from node.state.txn import Txn
from node.state.volumes.claims import check_unclaimed
from node.state.volumes.migration_groups import rehomed
from node.state.volumes.mounts import MAX_NAME, VOLUME_NAME, is_folder, is_within, read_mounts, shared_folders
from node.state.volumes.slots import MAX_PATH
from node.state.volumes.standbys import find_in_pools
from node.state.volumes.users import new_volume

MAX_TASKS = 1000
"""Maximum number of tasks stored per environment."""
MAX_OPEN = 16
"""Maximum number of unfinished tasks per host."""
MAX_TASK_VOLUMES = 256
MAX_MESSAGE_CHARS = 2000
"""Length at which a task's progress or error message is cut."""
_CONFIG_FIELDS = VolumeTaskConfig.__struct_fields__
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_SNAPSHOT = re.compile(r"[0-9a-f]{8,64}")

BackupKey = tuple[int, tuple[str, ...]]
"""(Host id, sorted names of the volumes as they appear in snapshots)."""


def backup_key(host_id: int, volumes: Iterable[TaskVolume]) -> BackupKey:
    """Return the key that all backups of one schedule share: the host and the sorted titles of the volumes."""
    return host_id, tuple(sorted(each.title for each in volumes))


@handles(CreateVolumeTask)
def create_volume_task(txn: Txn, command: CreateVolumeTask) -> Done:
    """Queue a backup or restore for a host. If an identical task is pending, return that task instead."""
    live_environment(txn, command.environment_id)
    host = _host_in(txn, command.environment_id, command.host_id)
    if _needs_repository(txn, command, host):
        required_repository(txn, command.environment_id)
    if not host.up:
        message = f"{host.name} is down: if that is for good, see `node volume rescue --help`"
        raise RefusedError("Conflict", message, remedies=[rescue_remedy(host.id, host.name)])
    counts = range(1) if command.operation == "check" else range(1, MAX_TASK_VOLUMES + 1)
    if len(command.volumes) not in counts or len(command.command) > MAX_COMMAND:
        limits = f"1 to {MAX_TASK_VOLUMES} volumes, and a command of at most {MAX_COMMAND} characters"
        raise RefusedError("MaxLimitExceeded", f"a backup or a restore has {limits}", "volumes")
    _check_volumes(txn, command, host)
    if command.dead_host_id:
        _check_rescue(txn, command, host)
    elif command.operation == "restore":
        _bind_for_restore(txn, command, host)
    for row in txn.table(VolumeTask).values():
        # Idempotent, so that an interrupted CLI call that is run again attaches to its existing task.
        if _is_pending(txn, row) and all(getattr(row, each) == getattr(command, each) for each in _CONFIG_FIELDS):
            return Done("volumeTask", row.id)
    _make_room(txn, command, host)
    row = txn.new_row(VolumeTask, command)
    txn.put(row)
    return Done("volumeTask", row.id)


def _needs_repository(txn: Txn, command: CreateVolumeTask, host: Host) -> bool:
    """Return whether a task uses restic. Raises RefusedError if it names a snapshot in another host's pool."""
    if command.operation != "restore":
        return command.operation != "pool"
    pooled = find_in_pools(txn, command.environment_id, (each.snapshot for each in command.volumes))
    for snapshot, found in pooled.items():
        if found.view.primary and found.view.primary.id != host.id:
            message = f"snapshot {snapshot[:8]} is in the pool of {found.view.primary.name}: restore it on that host"
            raise RefusedError("Conflict", message, "snapshots")
    return any(each.snapshot not in pooled for each in command.volumes)


def _is_pending(txn: Txn, row: VolumeTask) -> bool:
    """Whether a task can still fulfil a new request.  A backup that has begun may lack what was written since."""
    has_begun = row.operation == "backup" and row.started is not None
    return row.finished is None and not has_begun


def _host_in(txn: Txn, environment_id: int, host_id: int) -> Host:
    host = txn.table(Host).get(host_id)
    if host is None or host.removed is not None or host.environment_id != environment_id:
        raise RefusedError("InvalidReference", f"the environment has no host 1h{host_id}: see `node host ls`", "hostId")
    return host


def _check_volume(txn: Txn, command: CreateVolumeTask, volume: TaskVolume) -> None:
    name = volume.name
    is_name = (name, True) in read_mounts([f"{name}:/a"]) if is_folder(name) else re.fullmatch(VOLUME_NAME, name)
    if not is_name or _CONTROL.search(name) or len(name) > MAX_NAME or len(volume.title) > 2 * MAX_PATH:
        raise RefusedError("InvalidFormat", f"{name[:80]!a} is neither a volume nor a folder with data", "volumes")
    if command.operation == "restore" and not _SNAPSHOT.fullmatch(volume.snapshot):
        raise RefusedError(
            "InvalidFormat", f"{name} needs the id of a snapshot: see `node volume snapshots`", "snapshots"
        )
    if command.operation == "restore" and is_within(name, shared_folders(txn.settings)):
        raise RefusedError("Conflict", f"other hosts may use {name}: restore its snapshot into another folder")
    repository = repository_of(txn, command.environment_id)
    place = repository.location if repository and command.operation == "restore" else ""
    if is_folder(name) and is_folder(place) and (is_within(name, [place]) or is_within(place, [name])):
        raise RefusedError("Conflict", f"{name} has files of the repository: restore its snapshot into another folder")


def _check_volumes(txn: Txn, command: CreateVolumeTask, host: Host) -> None:
    for each in command.volumes:
        _check_volume(txn, command, each)
        check_unclaimed(host, [each.name], "restore" if command.operation == "restore" else "backup")


def _bind_for_restore(txn: Txn, command: CreateVolumeTask, host: Host) -> None:
    """Bind the names that a restore creates, so that containers come to them. Refused if another host has one.

    The request may stem from a state in which the volume had not moved yet.
    """
    for each in command.volumes:
        rows = txn.volumes.named(host.environment_id, each.name)
        hosts = {row.host_id for row in rows if row.state == "bound" and row.host_id and not row.is_disposable}
        if host.id not in hosts and (hosts or each.path):
            raise RefusedError("Conflict", f"{each.title} is on another host than {host.name}: see `node volume ls`")
        if host.id not in hosts:
            old = txn.volumes.at(host.environment_id, each.name, host.id)
            row = old or new_volume(txn, host.environment_id, each.name, host.id)
            txn.put(replace(row, state="bound", is_disposable=False, is_per_host=False))


def _check_rescue(txn: Txn, command: CreateVolumeTask, host: Host) -> None:
    dead, view = _host_in(txn, command.environment_id, command.dead_host_id), txn.view()
    if dead.up or command.operation != "restore":
        way = "see `node volume move`; if it has only just died, try again in a moment"
        raise RefusedError("Conflict", f"{dead.name} is up, and has newer data than a backup: {way}")
    if txn.cluster.is_paused and not dead.is_placeholder:
        advice = f"first run `node backup resume`, with `--without {dead.name}` if that host is off"
        raise RefusedError("Conflict", f"no host is removed while the restored cluster is paused: {advice}")
    if host.state != "active":
        raise RefusedError("Conflict", f"{host.name} takes no containers: activate it, or choose another host")
    names = {each.name for each in command.volumes}
    if both := names & {each.name for each in view.volumes.values() if each.host_id == host.id and _is_kept(each)}:
        raise RefusedError("Conflict", f"{host.name} has its own {min(both)}: choose another host")
    left = [each for each in data_on_host(view, dead.id) if each.volume.name not in names]
    if left and not command.lose_data:
        lost = ", ".join(describe_data(view, left)[:MAX_NAMED])
        raise RefusedError("Conflict", f"only {dead.name} has {lost}: to give that up, add loseData=true", "loseData")
    for service_id in sorted({each.service_id for each in command.volumes}):
        service = txn.table(Service).get(service_id)
        if service is None or service.removed is not None:
            continue
        labels = repinned_launch(service.launch, dead, host).labels
        if not allows_host(labels, host.rule_labels):
            advice = "choose another host, or label this one with `node host label`"
            raise RefusedError("Conflict", f"the scheduling rules of {service.name} exclude {host.name}: {advice}")


def _make_room(txn: Txn, command: CreateVolumeTask, host: Host) -> None:
    """Drop the earlier tasks for these volumes but the last good one, and those of hosts that are gone."""
    rows = [row for row in txn.table(VolumeTask).values() if row.environment_id == command.environment_id]
    waiting = [row for row in rows if row.host_id == host.id and row.finished is None]
    if len(waiting) >= MAX_OPEN or any(_is_like(row, command) and _is_pending(txn, row) for row in waiting):
        raise RefusedError("Conflict", f"{host.name} is busy with this already: see `node volume tasks`")
    same = [row for row in rows if _is_like(row, command) and row.finished is not None]
    good = max((row.id for row in same if not row.has_failed), default=0)
    hosts = {each.id for each in txn.table(Host).values() if each.removed is None}
    to_drop = {row.id for row in same if row.id != good} | {row.id for row in rows if row.host_id not in hosts}
    if len(rows) - len(to_drop) >= MAX_TASKS:
        finished_ids = [row.id for row in rows if row.finished is not None and row.id not in to_drop]
        if not finished_ids:
            raise RefusedError("MaxLimitExceeded", f"{MAX_TASKS} backups are under way: see `node volume tasks`")
        to_drop.add(min(finished_ids))
    for each in sorted(to_drop):
        txn.drop(VolumeTask, each)


def _is_like(row: VolumeTask, other: CreateVolumeTask) -> bool:
    if (row.host_id, row.operation, bool(row.keep)) != (other.host_id, other.operation, bool(other.keep)):
        return False
    return backup_key(row.host_id, row.volumes) == backup_key(other.host_id, other.volumes)


def _open_task(txn: Txn, task_id: int) -> VolumeTask:
    row = txn.table(VolumeTask).get(task_id)
    if row is None or row.finished is not None:
        raise RefusedError("Conflict", f"task 1vt{task_id} is over: see `node volume tasks`")
    return row


@handles(CancelVolumeTask)
def cancel_volume_task(txn: Txn, command: CancelVolumeTask) -> Done:
    """Mark an unfinished task as failed; refused once a restore has begun to replace the data."""
    row = _open_task(txn, command.id)
    if row.is_replacing:
        raise RefusedError("Conflict", "its host is replacing the data already; what it replaces is kept")
    txn.put(replace(row, finished=txn.at, has_failed=True, message=CANCELED))
    _release_unrestored(txn, row)
    return Done("volumeTask", row.id)


@handles(ReportVolumeTask)
def report_volume_task(txn: Txn, command: ReportVolumeTask) -> Done:
    """Record the progress or the outcome that a task's host reports.

    A completed restore assigns the volumes to that host. A completed rescue also removes the dead host, but fails if
    the dead host has come back or was removed in the meantime.
    """
    row, host = _open_task(txn, command.id), host_by_node(txn, command.node)
    if row.host_id != host.id:
        raise RefusedError("Conflict", f"task 1vt{row.id} is for another host than {host.name}")
    state, message = command.state, command.message[:MAX_MESSAGE_CHARS]
    dead = txn.table(Host).get(row.dead_host_id)
    if state == "running" and row.is_replacing:
        message = row.message  # An earlier report has come late.
    if state == "done" and (why := why_rescue_fails(row, host, dead)):
        state, message = "failed", why[:MAX_MESSAGE_CHARS]
    elif state == "done" and row.operation in ("restore", "pool"):
        _finish_restore(txn, row, host, dead)
    elif state == "done":
        for volume in _rows_of(txn, row, host.id):
            txn.put(replace(volume, backed_up_at=txn.at))
    if state == "failed":
        _release_unrestored(txn, row)
    if row.operation == "check" and state != "running":
        record_check(txn, row, (message or "no reason is known") if state == "failed" else "")
    finished = None if state == "running" else txn.at
    txn.put(
        replace(row, started=row.started or txn.at, finished=finished, has_failed=state == "failed", message=message)
    )
    return Done("volumeTask", row.id)


def why_rescue_fails(task: VolumeTask, host: Host, dead: Host | None) -> str | None:
    """Return an error message if `task` is a rescue to `host`, and the `dead` host has not stayed down meanwhile.

    A host that was back for a while may have newer data, or have moved its volumes to a third host.
    """
    is_down = dead is not None and not dead.up and dead.removed is None
    was_back = dead is not None and (dead.since or 0) > task.created
    if not task.dead_host_id or (is_down and not was_back):
        return None
    unused = f"{host.name} keeps unused copies of {abbreviate([each.title for each in task.volumes], MAX_NAMED)}"
    if dead is None or dead.removed is not None:
        advice = (
            "its services may start empty, so see `node volume ls`, and run `node volume restore VOLUME --host HOST`"
        )
        return f"the host was removed meanwhile, and {unused}: {advice}"
    again = f"only if it is lost for good, run `node volume rescue {dead.name} --to {host.name}` again"
    return f"{dead.name} came back meanwhile, so its data stays in use, and {unused}: {again}"


def _rows_of(txn: Txn, task: VolumeTask, host_id: int) -> list[Volume]:
    """Return the rows of a task's volumes on a host, or on shared storage."""
    places = ((each.name, place) for each in task.volumes for place in (host_id, None))
    return [row for name, place in places if (row := txn.volumes.at(task.environment_id, name, place))]


def _is_kept(row: Volume) -> bool:
    return row.state == "bound" and not row.is_disposable


def _finish_restore(txn: Txn, task: VolumeTask, host: Host, dead: Host | None) -> None:
    """Bind the restored volumes to `host`. A rescue takes them from the `dead` host, and removes that."""
    outdated = {*host.outdated_volumes} - {each.name for each in task.volumes}
    txn.put(replace(host, outdated_volumes=tuple(sorted(outdated))))
    for row in (row for row in _rows_of(txn, task, (dead or host).id) if row.host_id is not None):
        if dead is not None and (unkept := txn.volumes.at(task.environment_id, row.name, host.id)):
            txn.drop(Volume, unkept.id)
        txn.put(rehomed(row, host.id))
    if dead is not None:
        remove_host(txn, RemoveHost(id=dead.id, lose_data=True))
        for service in list(repinned_services(txn, dead, host)):
            txn.put(service)


def _release_unrestored(txn: Txn, task: VolumeTask) -> None:
    """Undo `_bind_for_restore` for the volumes that nothing has used or filled."""
    for row in _rows_of(txn, task, task.host_id) if task.operation == "restore" else ():
        is_unused = not row.service_ids and row.id not in txn.allocations.holders and row.content != "data"
        if is_unused and row.created >= task.created:
            txn.put(replace(row, state="released"))
