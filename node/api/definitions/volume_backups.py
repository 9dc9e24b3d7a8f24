"""The API resource `volumeTask`: a backup, restore, repository check or move into a pool, which a host carries out."""

from collections.abc import Collection, Sequence
from typing import get_args

from msgspec.structs import replace

from node.api.calls.access import Access
from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.backup_repositories import find_volumes
from node.api.definitions.common import (
    account_of,
    common_fields,
    common_values,
    environment_for_new,
    find_in,
    may_see_owned,
    rows_of,
)
from node.api.definitions.definition import Action, Creation, Definition, Input, Relationship, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, FieldFlag
from node.api.definitions.standbys import pool_snapshots
from node.capabilities.volumes.plan.backups import HostVolume, safest_mode, schedule_of
from node.commands import AnyCommand, CancelVolumeTask, CreateVolumeTask
from node.http.server.errors import ApiError
from node.lists import abbreviate
from node.model import BackupMode, Container, State, TaskVolume, VolumeTask
from node.runtime.checkpoints import with_checkpoints
from node.runtime.slices import in_slices
from node.state.host_removal import MAX_NAMED
from node.state.rules.backups import MAX_COMMAND, BackupSchedule, container_settings, read_schedule
from node.state.tables.backup_repositories import required_repository
from node.state.tables.volume_backups import MAX_TASK_VOLUMES


def _values(call: Call, row: VolumeTask) -> Values:
    host = call.state.hosts.get(row.host_id)
    is_orphan = row.finished is None and (host is None or host.removed is not None)
    has_failed, message = row.has_failed or is_orphan, "its host was removed" if is_orphan else row.message
    if row.finished is None and host is not None and not host.up and not is_orphan:
        message = f"it waits for {host.name}, which is down"
    state = "error" if has_failed else "active" if row.finished else "activating" if row.started else "requested"
    return {
        **common_values(
            row, kind="volumeTask", owner=row.environment_id, state=state, message=message, failed=has_failed
        ),
        "command": None,
        "deadHostId": format_id("host", row.dead_host_id or None),
        "finished": row.finished,
        "hostId": format_id("host", row.host_id),
        "isPartial": None,
        "isScheduled": bool(row.keep),
        "loseData": None,
        "mode": row.mode,
        "operation": row.operation,
        "snapshots": {each.title: each.snapshot for each in row.volumes if each.snapshot},
        "volumeNames": [each.name for each in row.volumes],
        "volumes": [each.title for each in row.volumes],
    }


def _volume(known: Sequence[HostVolume], title: str, data: Input) -> TaskVolume:
    """Resolve a volume that a request names.

    A restore may create it, but not if another host has one of that name: containers could not tell which is theirs.
    """
    source, snapshot = data.get("deadHostId") or data["hostId"], (data.get("snapshots") or {}).get(title, "")
    same = [each for each in known if each.volume.title == title]
    for each in same:
        if each.host.id == source:
            return replace(each.volume, snapshot=snapshot)
    if same:
        hint = "name that host; if it is dead, see `node volume rescue --help`"
        raise ApiError("Conflict", f"{title} is on {same[0].host.name}: {hint}", field="hostId")
    if data["operation"] == "backup" or data.get("deadHostId") or ":" in title:
        raise ApiError(
            "InvalidReference", f"no container has had {title[:100]!a}: see `node volume ls`", field="volumes"
        )
    return TaskVolume(title=title, name=title, snapshot=snapshot)


def _valid_schedule(state: State, row: Container | None) -> BackupSchedule:
    """Return the backup settings of a container, or the defaults for None. Raises ApiError if they are invalid."""
    if isinstance(found := schedule_of(state, row) if row else read_schedule({}), str):
        raise ApiError("InvalidOption", f"{row and row.title}: {found}")
    return found


async def _with_consistency(
    state: State, command: CreateVolumeTask, known: Sequence[HostVolume], data: Input
) -> CreateVolumeTask:
    """Set a backup's mode and pre-backup command; defaults are those of a container that writes to the volumes.

    If their writers have different modes, the safest applies. Raises ApiError for invalid settings, except those of a
    stopped container beside a running one.
    """

    def rank(row: Container) -> tuple[bool, bool]:
        return row.desired == "running", bool(container_settings(row, state.services.get(row.service_id or 0)))

    users = [each.writers for each in known if each.host.id == command.host_id and each.writers]
    chosen = [max(rows, key=rank) for rows in users]
    running = {row.id: row for rows in users for row in rows if row.desired == "running"}
    async for writer in with_checkpoints((*chosen, *running.values())):
        _valid_schedule(state, writer)
    row = max(chosen, key=rank, default=None)
    wanted = _valid_schedule(state, row)
    pre_command = data.get("command")
    if pre_command is None:
        pre_command = wanted.command if row and row.desired == "running" else ""
    backup = replace(command, mode=wanted.mode, command=pre_command, container_id=row.id if row else 0)
    return replace(backup, mode=data.get("mode") or await in_slices(safest_mode(state, backup)))


async def _check_whole_groups(volumes: Sequence[HostVolume], titles: Collection[str]) -> None:
    """Raise ApiError if a restore of `titles` would leave out any data of their consistency groups or writers."""
    ties = {each.volume.title: {each.consistency_group, *each.precedences} async for each in with_checkpoints(volumes)}
    restored = {each for title in titles for each in ties.get(title, ())}
    others = [title for title, own in ties.items() if title not in titles and not restored.isdisjoint(own)]
    if left := abbreviate(others, MAX_NAMED):
        danger = f"the same containers write to {left}, and volumes of different times corrupt a database"
        raise ApiError("Conflict", f"{danger}: restore them together, or confirm this", field="isPartial")


async def _check_own_snapshots(call: Call, command: CreateVolumeTask) -> None:
    """Require host privileges unless each volume gets a snapshot of itself.

    The repository may also hold folders of hosts, and the data of other environments.
    """
    environment = call.state.environments[command.environment_id]
    listed = await pool_snapshots(call, environment.id)
    if not all(any(each.id.startswith(volume.snapshot) for each in listed) for volume in command.volumes):
        row = required_repository(call.state, command.environment_id)
        only = command.volumes[0].title if len(command.volumes) == 1 else ""
        listed += await call.node.repositories.list_snapshots(row.location, row.secret, volume=only)
    for volume in command.volumes:
        sources = {(each.environment, each.volume) for each in listed if each.id.startswith(volume.snapshot)}
        if sources != {(environment.uuid, volume.title)}:
            what = f"restoring {volume.title[:60]!a} from anything but its own snapshots"
            call.require_host_privileges(environment.id, what, "snapshots")


def _create(call: Call, data: Input) -> Creation:
    environment_id = environment_for_new(call)

    async def look_up(access: Access) -> AnyCommand:
        titles = dict.fromkeys(data["volumes"])
        everything = await find_volumes(call, environment_id)
        known = [each for each in everything if each.volume.title in titles]
        if data["operation"] == "restore" and not (data.get("deadHostId") or data.get("isPartial")):
            await _check_whole_groups([each for each in everything if each.host.id == data["hostId"]], titles)
        command = CreateVolumeTask(
            uuid=call.new_uuid(),
            environment_id=environment_id,
            host_id=data["hostId"],
            operation=data["operation"],
            volumes=tuple(_volume(known, title, data) for title in titles),
            dead_host_id=data.get("deadHostId") or 0,
            lose_data=bool(data.get("loseData")),
        )
        if command.operation == "restore" and call.confinement is not None:
            await _check_own_snapshots(call, command)
        return await _with_consistency(call.state, command, known, data) if command.operation == "backup" else command

    return Creation(look_up)


VOLUME_TASK = Definition(
    id="volumeTask",
    prefix="1vt",
    plural="volumeTasks",
    fields={
        **common_fields(("activating", "active", "error", "requested"), writable=FieldFlag.READ_ONLY),
        "command": define(
            "string",
            CREATE | NULLABLE,
            max_length=MAX_COMMAND,
            is_private=True,
            is_filter=False,
            description="a shell command that runs before a backup, in a container that writes to the volumes",
        ),
        "deadHostId": define(
            "reference[host]",
            CREATE | NULLABLE,
            description="the lost host that had the volumes; it is removed once they are restored",
        ),
        "finished": define("date", NULLABLE),
        "hostId": define("reference[host]", CREATE | REQUIRED),
        "isPartial": define(
            "boolean",
            CREATE | NULLABLE,
            description="whether a restore may leave out other volumes to which the same containers write",
        ),
        "isScheduled": define("boolean", description="whether a backup schedule, and not a user, created the task"),
        "loseData": define(
            "boolean",
            CREATE | NULLABLE,
            description="whether to go on if the dead host has data that is not restored; otherwise that is refused",
        ),
        "mode": define(
            "enum",
            CREATE | NULLABLE,
            options=get_args(BackupMode),
            description="the state in which the containers that write to the volumes are kept during a backup",
        ),
        "operation": define("enum", CREATE | REQUIRED, options=("backup", "restore", "check", "pool")),
        "snapshots": define(
            "map[string]",
            CREATE | NULLABLE,
            description="the id of each volume's snapshot, by volume; for a restore, the snapshots to restore",
        ),
        "volumeNames": define("array[string]", description="the names of `volumes` in Docker, or their paths"),
        "volumes": define("array[string]", CREATE | REQUIRED, max_items=MAX_TASK_VOLUMES),
    },
    links=(Relationship("account", "project", account_of),),
    actions=(
        Action(
            "cancel",
            frozenset({"activating", "requested"}),
            output="volumeTask",
            command=lambda call, row, data: CancelVolumeTask(id=row.id),
        ),
    ),
    acl={"admin": "cr", "project": "cr"},
    rows=rows_of("volume_tasks"),
    find=find_in("volume_tasks"),
    may_see=may_see_owned,
    values=_values,
    create=_create,
)
