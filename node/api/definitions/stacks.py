"""The API resource for stacks (named groups of services), which Rancher's API calls `environment`.

In Python names, "environment" means something else: the isolated set of hosts that owns the stack (the API's
`project`).
"""

from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import replace

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.common import (
    LABEL_CHARS,
    REMOVAL_STATES,
    STACK_STATES,
    account_of,
    common_fields,
    common_values,
    environment_for_new,
    find_in,
    may_see_owned,
    rows_of,
    text_or_keep,
)
from node.api.definitions.composing import COMPOSE_ARCHIVE, EXPORT_CONFIG
from node.api.definitions.definition import Action, Creation, Deferred, Definition, Input, Relationship, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UPDATE
from node.api.definitions.logs import LOG_FILE, STACK_LOG_ACTION
from node.api.definitions.releases import RELEASE_KEY, ReleaseRow, release_summary, restore
from node.api.definitions.services import health_of
from node.api.definitions.stack_clones import CLONE_ACTIONS
from node.api.definitions.stack_files import upgrade_by_files, with_services
from node.api.definitions.stack_specs import APPLY, PLAN
from node.api.derived.conditions import CONDITION, Condition, describe_troubles, service_condition, stack_condition
from node.api.derived.processes import NO_WAY_BACK, start_states
from node.commands import (
    ActivateService,
    Batch,
    ChangeStackUpgrade,
    CreateStack,
    DeactivateService,
    RedeployStack,
    RemoveStack,
    UpdateStack,
    UpgradeMove,
)
from node.compose.kept_domains import without_removed_domains
from node.http.server.errors import ApiError
from node.model import Service, ServiceState, Stack
from node.model.standbys import MAX_STANDBY_SECONDS, MIN_STANDBY_SECONDS
from node.state.rules.networks import ISOLATION_SETTING
from node.state.service_states import OPEN_UPGRADE_STATES, states_allowing, upgrade_state
from node.state.tables.redeploys import next_number
from node.state.volumes.standbys import standby_seconds

_OUTPUTS = "outputs of a stack are not built"


def _services(call: Call, row: Stack) -> Sequence[Service]:
    return call.index.services_of_stack.get(row.id, ())


def _values(call: Call, row: Stack) -> Values:
    services = _services(call, row)
    unfinished: tuple[ServiceState, ...] = () if row.previous is None else ("upgraded",)
    state = upgrade_state([*unfinished, *(each.state for each in services)]) if row.state == "active" else None
    conditions = {each.name: service_condition(call, each) for each in services if each.removed is None}
    troubles, standby = describe_troubles(conditions), call.state.standbys.get(row.id)
    values = common_values(
        row, kind="environment", owner=row.environment_id, state=state or row.state, message=troubles
    )
    return {
        **values,
        "condition": stack_condition(row, conditions),
        "dockerCompose": row.docker_compose,
        "environment": row.variables or None,
        "externalId": row.external_id,
        "gitSourceId": format_id("gitSource", row.id) if row.id in call.state.git_sources else None,
        "healthState": _health_of(services, conditions),
        "isolated": row.is_isolated,
        "previousEnvironment": row.previous and (row.previous.variables or None),
        "previousExternalId": row.previous and row.previous.external_id,
        "rancherCompose": row.rancher_compose,
        "redeploy": redeploy_values(row),
        "release": release_summary(row.releases[-1]) if row.releases else None,
        "standbyHostId": format_id("host", (standby and standby.wanted_host_id) or None),
        "standbySeconds": standby_seconds(call.state, row),
        "warnings": list(without_removed_domains(row.warnings, services)),
    }


def redeploy_values(stack: Stack, number: int | None = None) -> Values | None:
    """Return the progress of the stack's latest redeploy, or None if there has been none.

    A redeploy resolves the image tags again and upgrades the services whose image has changed.  Redeploys are numbered
    consecutively, and a client may pass `number` to follow a particular one.  If that redeploy has not begun, the
    result has the state `requested`.  Otherwise the result describes the latest redeploy that has begun, which may have
    a higher number, because older ones are not kept.
    """
    redeploy = stack.redeploy
    is_waiting = stack.redeploy_request is not None if number is None else number >= next_number(stack)
    if is_waiting:
        return {"number": next_number(stack), "state": "requested", "services": []}
    if redeploy is None:
        return None
    steps = redeploy.steps.values()
    ending = "failed" if any(each.status == "failed" for each in steps) else "done"
    services = [{"name": each.name, "state": each.status, "message": each.message or None} for each in steps]
    return {"number": redeploy.number, "state": "running" if redeploy.ended is None else ending, "services": services}


def _health_of(services: Iterable[Service], conditions: Mapping[str, Condition]) -> str:
    """Return the health of a stack, from that of the services that are to run."""
    found = {health_of(each, conditions[each.name]) for each in services if each.removed is None} - {None}
    if len(found) == 1:
        return str(*found)
    if found & {"unhealthy", "degraded"}:
        return "degraded"
    return "initializing" if "initializing" in found else "healthy"


def _create(call: Call, data: Input) -> Creation:
    if ":swarm*" in (data.get("externalId") or ""):
        detail = "this template is for Swarm: launch it as a composeProject, in an environment with Swarm"
        raise ApiError("InvalidOption", detail, field="externalId")
    command = CreateStack(
        uuid=call.new_uuid(),
        environment_id=environment_for_new(call),
        name=data["name"],
        description=data.get("description"),
        external_id=data.get("externalId"),
        variables=data.get("environment") or {},
        docker_compose=data.get("dockerCompose") or None,
        rancher_compose=data.get("rancherCompose") or None,
        is_isolated=_is_isolated_by_default(call, data) if data.get("isolated") is None else data["isolated"],
    )
    if not (data.get("dockerCompose", "") + data.get("rancherCompose", "")).strip():
        return Creation(command)
    return Creation(lambda access: with_services(call, command, data))


def _is_isolated_by_default(call: Call, data: Input) -> bool:
    is_from_catalog = (data.get("externalId") or "").startswith("catalog://")
    return is_from_catalog or call.state.settings.get(ISOLATION_SETTING) == "true"


def _upgrade(call: Call, row: Stack, data: Input) -> Deferred:
    return lambda access: upgrade_by_files(call, row, data)


def _update(call: Call, row: Stack, data: Input) -> UpdateStack:
    # Clients send back what they have read, also to a cluster that lacks this feature.
    is_isolated = None if data.get("isolated") == row.is_isolated else data.get("isolated")
    seconds = data.get("standbySeconds")
    return UpdateStack(
        id=row.id,
        name=data.get("name"),
        description=text_or_keep(data, "description"),
        is_isolated=is_isolated,
        standby_seconds=seconds,
        standby_host_id=(data["standbyHostId"] or 0) if "standbyHostId" in data and seconds != 0 else None,
    )


def _remove(call: Call, row: Stack, data: Input | None = None) -> RemoveStack:
    return RemoveStack(id=row.id)


def _activate_services(call: Call, row: Stack, data: Input) -> Batch:
    chosen = [service for service in _services(call, row) if service.state in states_allowing("activate")]
    return Batch(commands=tuple(ActivateService(id=service.id) for service in chosen))


def _deactivate_services(call: Call, row: Stack, data: Input) -> Batch:
    chosen = [service for service in _services(call, row) if service.state in states_allowing("deactivate")]
    return Batch(commands=tuple(DeactivateService(id=service.id) for service in chosen))


_FIELDS = {
    **common_fields(STACK_STATES),
    "condition": CONDITION,
    "dockerCompose": define("string", CREATE, is_filter=False, is_private=True),
    "environment": define("map[string]", CREATE),
    "externalId": define("string", CREATE | NULLABLE, max_length=128),
    "gitSourceId": define("reference[gitSource]", NULLABLE, description="the branch that the stack follows, if any"),
    "healthState": define("string", NULLABLE, max_length=128),
    "isolated": define(
        "boolean",
        CREATE | UPDATE | NULLABLE,
        description=(
            "whether only shared networks, links, load balancers and published ports lead to the stack's containers; "
            f"by default true for catalog templates, for files that declare networks, and with `{ISOLATION_SETTING}`"
        ),
    ),
    "name": define(
        "string", CREATE | UPDATE | NULLABLE | REQUIRED, min_length=1, max_length=63, valid_chars=LABEL_CHARS
    ),
    "outputs": define("map[string]", CREATE | UPDATE | NULLABLE, later=_OUTPUTS),
    "previousEnvironment": define("map[string]", NULLABLE),
    "previousExternalId": define("string", NULLABLE, is_filter=False),
    "rancherCompose": define("string", CREATE, is_filter=False, is_private=True),
    "redeploy": define("redeploy", NULLABLE, description="the progress of the latest redeploy; null if there was none"),
    "release": define("releaseSummary", NULLABLE, description="the latest release; null if there was none"),
    "releaseKey": replace(RELEASE_KEY, is_filter=False, description="with it, starting the files is a release"),
    "standbyHostId": define(
        "reference[host]", UPDATE | NULLABLE, description="the host for the standby copy; null lets the cluster choose"
    ),
    "standbySeconds": define(
        "int",
        UPDATE | NULLABLE,
        max=MAX_STANDBY_SECONDS,
        description=f"the time between two refreshes of the standby copy, at least {MIN_STANDBY_SECONDS}; 0 for none",
    ),
    "startOnCreate": define("boolean", CREATE | NULLABLE, is_filter=False),
    "warnings": define(
        "array[string]",
        description="warnings about settings in the compose files that have no effect, or a different one",
        is_private=True,
    ),
}
_LIVE_STATES = start_states("environment", "update")


def _upgrade_action(name: UpgradeMove, *states: str) -> Action:
    """Define an action on the upgrades of all services: the stack has their state."""
    return Action(
        name,
        frozenset(states),
        output="environment",
        command=lambda call, row, data: ChangeStackUpgrade(id=row.id, move=name),
    )


STACK = Definition(
    id="environment",
    prefix="1e",
    plural="environments",
    fields=_FIELDS,
    links=(
        Relationship("account", "project", account_of),
        Relationship(
            "releases", "release", lambda call, row: [ReleaseRow(row, each) for each in row.releases], many=True
        ),
        Relationship("services", "service", _services, many=True, reference="environmentId"),
    ),
    files=(COMPOSE_ARCHIVE, LOG_FILE),
    actions=(
        STACK_LOG_ACTION,
        Action("update", _LIVE_STATES, output="environment", command=_update),
        Action("remove", _LIVE_STATES, output="environment", command=_remove),
        Action("activateservices", _LIVE_STATES, output="environment", command=_activate_services),
        Action("deactivateservices", _LIVE_STATES, output="environment", command=_deactivate_services),
        Action(
            "upgrade",
            OPEN_UPGRADE_STATES | {"active"},
            input="environmentUpgrade",
            output="environment",
            command=_upgrade,
        ),
        Action(
            "redeploy",
            OPEN_UPGRADE_STATES | {"active", "rolling-back", "finishing-upgrade"},
            output="environment",
            command=lambda call, row, data: RedeployStack(id=row.id, is_forced=row.id in call.state.git_sources),
        ),
        Action(
            "restorerelease",
            _LIVE_STATES,
            input="restoreReleaseInput",
            output="environment",
            command=restore,
            when=lambda call, row: bool(row.releases),
        ),
        _upgrade_action("finishupgrade", "upgraded", "canceled-upgrade"),
        _upgrade_action("cancelupgrade", "upgrading"),
        _upgrade_action("continueupgrade", "canceled-upgrade"),
        _upgrade_action("rollback", "upgrading", "canceling-upgrade", "canceled-upgrade", "upgraded"),
        Action("cancelrollback", output="environment", later=NO_WAY_BACK),
        Action("addoutputs", input="addOutputsInput", output="environment", later=_OUTPUTS),
        EXPORT_CONFIG,
        *CLONE_ACTIONS,
    ),
    collection_actions=(APPLY, PLAN),
    acl={"admin": "crud", "project": "crud"},
    rows=rows_of("stacks"),
    find=find_in("stacks"),
    may_see=may_see_owned,
    values=_values,
    create=_create,
    update=_update,
    delete=_remove,
    delete_states=frozenset(STACK_STATES) - REMOVAL_STATES,
)
