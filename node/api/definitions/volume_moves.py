"""Moving volumes between hosts: the source host's actions to plan, start and cancel a move, and its progress."""

from collections.abc import Iterator

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Action, Deferred, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED
from node.commands import CancelVolumeMove, MoveVolume
from node.http.server.errors import ApiError
from node.model import Host, RefusedError, State
from node.plan.leader.placement.arrival import check_arrival
from node.runtime.checkpoints import finish
from node.state.host_removal import data_on_host
from node.state.rules.affinity import is_global
from node.state.volumes.migration_groups import MAX_GROUP_VOLUMES, MigrationGroup, migration_groups_on
from node.state.volumes.standbys import all_standbys, carrying_stack

MAX_TRIED = 8
"""Most target hosts that a plan tries for each group of volumes that must move together."""


def move_values(row: Host) -> list[Values]:
    """Return the host's API field `volumeMoves`: the progress of the latest moves away from it."""
    return [
        {"uuid": each.uuid, "volumes": list(each.volumes), "toHostId": format_id("host", each.target_id)}
        | {"step": each.step, "sentBytes": each.sent_bytes, "error": each.error or None}
        | {"lostAfter": each.failover_from or None}
        for each in row.volume_moves
    ]


def _named_target(state: State, source: Host, host_id: int) -> Host:
    target = state.hosts.get(host_id)
    if target is None or target.removed is not None or target.environment_id != source.environment_id:
        raise ApiError("InvalidReference", "the environment has no such host", field="hostId")
    return target


def _targets(call: Call, source: Host, taken: list[int]) -> list[Host]:
    """Return the other hosts, those with fewest containers first; `taken` has a host id per planned container."""
    hosts = call.state.hosts.values()
    others = (each for each in hosts if each.environment_id == source.environment_id and each is not source)
    load = {
        each.id: sum(row.removed is None for row in call.index.containers_of_host.get(each.id, ()))
        for each in others
        if each.state == "active" and each.up
    }
    return [call.state.hosts[each] for each in sorted(load, key=lambda each: load[each] + taken.count(each))]


def _standby_first(state: State, source: Host, group: MigrationGroup, targets: list[Host]) -> list[Host]:
    """Put the host with a copy of the volumes first, and then the others where their standby would go on working."""
    holders = [each.holder for each in all_standbys(state) if each.primary is source and each.names == group.volumes]
    return sorted(targets, key=lambda host: (host not in holders, not host.pool)) if holders else targets


async def _plan_one(
    state: State, source: Host, group: MigrationGroup, targets: list[Host]
) -> tuple[Host | None, str | None]:
    """Return the first host that can have a group of volumes, or why the best one cannot."""
    why = None
    for target in targets[:MAX_TRIED]:
        try:
            await finish(check_arrival(state, source, target, group))
            return target, None
        except RefusedError as error:
            why = why or str(error)
    return None, why or "no other host is active"


async def _plan(call: Call, row: Host, data: Input) -> list[Values]:
    found, taken, wanted = [], list[int](), set(data.get("volumes") or ())
    named = [] if data.get("hostId") is None else [_named_target(call.state, row, data["hostId"])]
    for group in migration_groups_on(call.state, row):
        if not wanted or wanted.intersection(group.volumes):
            targets = named or _standby_first(call.state, row, group, _targets(call, row, taken))
            target, why = await _plan_one(call.state, row, group, targets)
            taken += [target.id] * len(group.rows) if target else []
            is_carried = bool(target and carrying_stack(call.state, row, target, group.volumes))
            found.append(_plan_values(call.state, group, target, why) | {"bySnapshots": is_carried})
    for group in () if wanted else _folder_groups(call.state, row):
        why = "it is a folder, which other programs may use too; put that data into a volume"
        found.append(_plan_values(call.state, group, None, why))
    return found


def _folder_groups(state: State, host: Host) -> Iterator[MigrationGroup]:
    """Yield each folder of a host that a service or container needs. Folders are never moved."""
    for each in data_on_host(state, host.id):
        if each.volume.kind == "folder" and (each.service_ids or each.container_ids):
            rows = tuple(state.containers[number] for number in each.container_ids)
            yield MigrationGroup((each.volume.name,), each.service_ids, rows)


def _plan_values(state: State, group: MigrationGroup, target: Host | None, why: str | None) -> Values:
    launches = [state.services[each].launch for each in group.service_ids]
    launches += [row.launch for row in group.rows if row.service_id is None]
    return {
        "volumes": list(group.volumes),
        "containers": [each.title for each in group.rows],
        "serviceIds": [format_id("service", each) for each in group.service_ids],
        "isGlobal": bool(launches) and all(is_global(each.labels) for each in launches),
        "toHostId": None if target is None else format_id("host", target.id),
        "why": why,
    }


def _move(call: Call, row: Host, data: Input) -> Deferred:
    if data.get("hostId") is None or not data.get("volumes"):
        raise ApiError("MissingRequired", "name `hostId` and all `volumes` of a move that planvolumemoves has shown")
    target, volumes = _named_target(call.state, row, data["hostId"]), tuple(sorted(data["volumes"]))

    async def checked(access: object) -> MoveVolume:
        group = next((each for each in migration_groups_on(call.state, row) if each.volumes == volumes), None)
        if group is None:
            raise ApiError("Conflict", "these are not the volumes that move together: see planvolumemoves")
        await finish(check_arrival(call.state, row, target, group))
        overwrites = bool(data.get("overwrite"))
        return MoveVolume(
            uuid=call.new_uuid(), host_id=row.id, target_id=target.id, volumes=volumes, overwrites=overwrites
        )

    return checked


def _cancel(call: Call, row: Host, data: Input) -> CancelVolumeMove:
    return CancelVolumeMove(host_id=row.id, uuid=data["uuid"])


def _has_others(call: Call, row: Host) -> bool:
    others = (each for each in call.state.hosts.values() if each.id != row.id)
    return any(each.environment_id == row.environment_id and each.state == "active" for each in others)


def _has_moves(call: Call, row: Host) -> bool:
    return any(each.is_open for each in row.volume_moves)


_LIVE = frozenset({"active", "inactive"})
MOVE_ACTIONS = (
    Action("planvolumemoves", _LIVE, input="volumeMoveInput", output="volumeMovePlan", answer=_plan, status=200),
    Action("movevolumes", _LIVE, input="volumeMoveInput", output="host", command=_move, when=_has_others),
    Action("cancelvolumemove", _LIVE, input="volumeMoveCancel", output="host", command=_cancel, when=_has_moves),
)
"""The actions of the source host that plan, start and cancel a move of its volumes to another host."""
_MOVES = (
    "groups of volumes that move together: `volumes`, the `containers` that stop, their `serviceIds`, `isGlobal` if "
    "only global services use them, and `toHostId` or `why` they cannot move; a plan for all also lists folders; "
    "with `bySnapshots`, the target keeps its volumes of the same names under other names"
)
VOLUME_MOVES = (
    Definition(
        id="volumeMoveInput",
        plural="volumeMoveInputs",
        fields={
            "hostId": define(
                "reference[host]",
                CREATE | NULLABLE,
                description="the target host; without it, `planvolumemoves` chooses one",
            ),
            "overwrite": define(
                "boolean", CREATE, description="whether to delete volumes of the same names on the target host"
            ),
            "volumes": define(
                "array[string]",
                CREATE,
                max_items=MAX_GROUP_VOLUMES,
                description="the volumes to move; without any, `planvolumemoves` plans for all",
            ),
        },
        acl={"admin": "", "project": ""},
    ),
    Definition(
        id="volumeMoveCancel",
        plural="volumeMoveCancels",
        fields={
            "uuid": define(
                "string",
                CREATE | REQUIRED,
                max_length=64,
                description="the `uuid` of a move in the host's `volumeMoves`",
            )
        },
        acl={"admin": "", "project": ""},
    ),
    Definition(
        id="volumeMovePlan",
        plural="volumeMovePlans",
        fields={"moves": define("array[json]", description=_MOVES)},
        acl={"admin": "", "project": ""},
        values=lambda call, row: {"moves": row},
        is_ephemeral=True,
    ),
)
"""The request and response types of MOVE_ACTIONS."""
