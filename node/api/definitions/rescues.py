"""The action `planrescue` of a host that is down: from where its data would come back, and what would be lost.

It changes nothing. A client then runs the standbys' `failover`, and a `volumeTask` with `deadHostId`.
"""

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.backup_repositories import describe_backups, describe_volumes
from node.api.definitions.definition import Action, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, REQUIRED
from node.api.definitions.standbys import standby_values
from node.capabilities.volumes.plan.restores import RescuePlan, plan_rescue
from node.http.server.errors import ApiError
from node.model import Host
from node.runtime.checkpoints import off_loop
from node.state.volumes.standbys import all_standbys


def _usable_standbys(call: Call, dead: Host) -> list[Values]:
    views = (each for each in all_standbys(call.state) if each.primary is dead and each.holder and each.holder.up)
    return [
        standby_values(call, each.row) | {"id": format_id("standby", each.row.id), "copiedTS": each.copied_at}
        for each in views
    ]


async def _plan(call: Call, dead: Host, data: Input) -> RescuePlan:
    target, environment = call.state.hosts.get(data["hostId"]), call.state.environments[dead.environment_id]
    if target is None or target.removed is not None or target.environment_id != environment.id or not target.up:
        raise ApiError("InvalidReference", "name a host of the environment that is up", field="hostId")
    known, snapshots = await describe_volumes(call, environment.id), await describe_backups(call, environment.id)
    standbys = _usable_standbys(call, dead)
    dead_id, target_id = (format_id("host", each.id) or "" for each in (dead, target))
    return await off_loop(
        lambda: plan_rescue(
            known, snapshots, standbys, dead_id=dead_id, target_id=target_id, environment=environment.uuid
        )
    )


def _values(call: Call, plan: RescuePlan) -> Values:
    return {
        "lost": plan.lost,
        "snapshots": list(plan.restores.values()),
        "standbyIds": [each["id"] for each in plan.failovers],
        "warnings": plan.warnings,
    }


PLAN_RESCUE = Action(
    "planrescue",
    frozenset({"active", "inactive"}),
    input="rescueInput",
    output="rescuePlan",
    answer=_plan,
    status=200,
    when=lambda call, row: not row.up,
)
RESCUES = (
    Definition(
        id="rescueInput",
        plural="rescueInputs",
        fields={"hostId": define("reference[host]", CREATE | REQUIRED, description="the host that restores backups")},
        acl={"admin": "", "project": ""},
    ),
    Definition(
        id="rescuePlan",
        plural="rescuePlans",
        fields={
            "lost": define("array[string]", description="the volumes that do not come back, each with the reason"),
            "snapshots": define("array[json]", description="the backups to restore, as in a `snapshotList`"),
            "standbyIds": define("array[string]", description="the standbys whose copy is newer than the backups"),
            "warnings": define("array[string]", description="the volumes that come back from different times"),
        },
        acl={"admin": "", "project": ""},
        values=_values,
        is_ephemeral=True,
    ),
)
"""The request and response types of `planrescue`."""
