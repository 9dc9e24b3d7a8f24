"""The API resource `standby`: the copy of a stack's volumes on a second host. The stack's fields turn it on and off."""

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.backup_repositories import SnapshotList, find_volumes, list_volumes
from node.api.definitions.common import account_of, common_fields, common_values, find_in, may_see_owned, rows_of
from node.api.definitions.definition import Action, Definition, Input, Relationship, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, FieldFlag
from node.capabilities.volumes.plan.snapshots import VolumeSnapshot, newest_first
from node.capabilities.volumes.plan.standbys import (
    choose_standby,
    last_move_in,
    obstacle_on,
    uncovered_data,
    why_unprotected,
)
from node.commands import FailOverStack
from node.model import Host, Standby, State
from node.state.volumes.standbys import StandbyView, all_standbys, needed_beside, standby_of, volumes_in_snapshots

_ACTIVE = frozenset({"active"})


def standby_values(call: Call, row: Standby) -> Values:
    """Return the fields of a standby."""
    state, view = call.state, standby_of(call.state, row.id)
    assert view is not None
    why, target, copy = why_unprotected(state, view, call.node.now_ms()), choose_standby(state, view), row.copy
    lacking = [
        *(each for each in view.members if each not in view.copied),
        *(each for each, _ in uncovered_data(state, view)),
    ]
    obstacle = view.holder and obstacle_on(state, view, view.holder)
    return {
        **common_values(row, kind="standby", owner=row.environment_id, state="active", message=_progress(state, view)),
        "copied": view.copied_at or None,
        "copiedVolumes": sorted(each.name for each in view.copied),
        "copyHostId": _host_id(view.holder),
        "environmentId": format_id("environment", row.id),
        "everySeconds": row.every_ms // 1000,
        "hostId": _host_id(view.primary),
        "isHostDown": view.primary is not None and not view.primary.up,
        "lacking": sorted(each.path or each.alias or each.name for each in lacking),
        "name": view.stack.name,
        "needed": sorted(each.path or each.alias or each.name for each in needed_beside(state, view)),
        "nextHostId": _host_id(target),
        "obstacle": f"{obstacle[0]}: {obstacle[1]}" if obstacle else None,
        "problem": why and f"{why[0]}: {why[1]}",
        "sentBytes": copy.sent_bytes if copy and view.holder else None,
        "tookMillis": copy.took_ms if copy and view.holder else None,
        "volumes": list(view.names),
    }


def _host_id(host: Host | None) -> str | None:
    return format_id("host", host.id if host else None)


def _progress(state: State, view: StandbyView) -> str | None:
    if (task := last_move_in(state, view)) is not None and task.finished is None:
        return f"moving the volumes into the pool: {task.message or 'waiting for the host'}"
    if view.members and view.copied != view.members:
        return "making the first copy" if view.snapshots else "waiting until the containers may restart"
    return None


async def pool_snapshots(call: Call, environment_id: int, stack_id: int | None = None) -> list[VolumeSnapshot]:
    """Return each volume of each snapshot in the pools of an environment, as if it were one of restic's."""
    own = (each for each in all_standbys(call.state) if each.row.environment_id == environment_id)
    found = list(volumes_in_snapshots(each for each in own if stack_id in (None, each.row.id)))
    known = await find_volumes(call, environment_id) if found else ()
    titles = {(each.host.id, each.volume.name): each.volume.title for each in known}
    return newest_first(
        VolumeSnapshot(
            id=each.id,
            time=each.snapshot.taken_at,
            volume=titles.get((each.volume.host_id or 0, each.volume.name), each.volume.name),
            host=call.state.hosts[each.volume.host_id or 0].name,
            environment=call.state.environments[environment_id].uuid,
            mode="snapshot",
            backup=f"{each.view.row.id}.{each.snapshot.taken_at}",
            release=each.snapshot.release,
        )
        for each in found
    )


async def _snapshots(call: Call, row: Standby, data: Input) -> SnapshotList:
    return SnapshotList(await pool_snapshots(call, row.environment_id, row.id))


def _fail_over(call: Call, row: Standby, data: Input) -> FailOverStack:
    return FailOverStack(uuid=call.new_uuid(), id=row.id, lose_after=data["loseAfter"], is_forced=data["force"])


STANDBY = Definition(
    id="standby",
    prefix="1sb",
    plural="standbys",
    fields={
        **common_fields(("active",), writable=FieldFlag.READ_ONLY),
        "copied": define("date", NULLABLE, description="the copy has every write that was acknowledged before this"),
        "copiedVolumes": define("array[string]", description="those of `volumes` that are in the copy"),
        "copyHostId": define("reference[host]", NULLABLE, description="the host that has the copy"),
        "environmentId": define("reference[environment]", description="the stack"),
        "everySeconds": define("int", description="the time between two refreshes"),
        "hostId": define("reference[host]", NULLABLE, description="the primary, which has the volumes"),
        "isHostDown": define("boolean", description="whether the leader has marked the primary as down"),
        "lacking": define("array[string]", description="the stack's data that is not in the copy"),
        "needed": define("array[string]", description="those of `lacking` that services with copied data wait for"),
        "nextHostId": define("reference[host]", NULLABLE, description="the host that gets the next copy"),
        "obstacle": define("string", NULLABLE, is_filter=False, description="why it would not start from the copy"),
        "problem": define("string", NULLABLE, is_filter=False, description="why the copy is not fresh"),
        "sentBytes": define("int", NULLABLE, description="the size of the last refresh"),
        "tookMillis": define("int", NULLABLE, description="the time from its snapshot until the copy was complete"),
        "volumes": define("array[string]", description="the volumes that are copied, by their names in Docker"),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("environment", "environment", lambda call, row: call.state.stacks.get(row.id)),
    ),
    actions=(
        Action("failover", _ACTIVE, input="failoverInput", output="standby", command=_fail_over),
        Action("snapshots", _ACTIVE, output="snapshotList", answer=_snapshots, status=200),
        Action("volumes", _ACTIVE, output="backupVolumeList", answer=list_volumes, status=200),
    ),
    acl={"admin": "r", "project": "r"},
    rows=rows_of("standbys"),
    find=find_in("standbys"),
    may_see=may_see_owned,
    values=standby_values,
)
FAILOVER_INPUT = Definition(
    id="failoverInput",
    plural="failoverInputs",
    fields={
        "force": define(
            "boolean",
            CREATE,
            default=False,
            description="whether to use the copy although the primary is up, and to start without what is `needed`",
        ),
        "loseAfter": define(
            "int",
            CREATE | REQUIRED,
            description="the standby's `copiedTS`: the writes after it are given up",
        ),
    },
    acl={"admin": "c", "project": "c"},
)
