"""The actions `clone` and `planclone` of a stack: a copy in the same environment, made from the running services.

node.compose.cloning decides what the clone gets. It gets nothing of the stack's own row but its isolation: with the
files, webhooks or git source, a later deployment would bring back what was left out.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace as replace_fields

import msgspec
from msgspec.structs import asdict, replace

from node.api.calls.call import Call
from node.api.definitions.backup_repositories import describe_backups, describe_volumes, find_volumes
from node.api.definitions.common import LABEL_CHARS, REMOVAL_STATES, STACK_STATES
from node.api.definitions.definition import Action, Deferred, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED
from node.api.definitions.stack_changes import plan_change, services_in
from node.api.definitions.standbys import pool_snapshots
from node.capabilities.volumes.plan.backups import HostVolume
from node.capabilities.volumes.plan.restores import CloneDataPlan, plan_clone_data
from node.commands import CreateStack
from node.compose.project import Project, UpgradeStrategy, named_volumes, to_compose_service
from node.http.server.errors import ApiError
from node.model import Service, Stack, State
from node.runtime.checkpoints import off_loop
from node.state.rules.affinity import is_global
from node.state.traffic.domains import is_built_in_balancer
from node.state.volumes.aliases import aliases_in
lazy from node.compose.cloning import AnonymousVolume, ClonePlan, plan_clone
lazy from node.compose.plan import STOPPED, PlanError, PlanOptions

# A dataclass evaluates its annotations, which would load the planner with the daemon.
type _Plan = ClonePlan


@dataclass(frozen=True, slots=True)
class StackClone:
    """The command that creates a clone, and what to tell the user about it."""

    command: CreateStack
    plan: _Plan
    running: Sequence[str]
    """The services that are to run: those that run in the source, or all if that is stopped."""


def _project(state: State, stack: Stack, rows: Sequence[Service]) -> Project:
    services = {}
    for row in rows:
        service = to_compose_service(state, replace(row, domains=(*row.domains, *row.label_domains)))
        services[row.name] = replace_fields(service, strategy=UpgradeStrategy(**asdict(row.pace) if row.pace else {}))
    names = {row.name: row.name for row in rows} | {each.name: row.name for row in rows for each in row.sidekicks}
    aliases = aliases_in(state, stack.environment_id)
    return Project(stack.name, services, names, is_isolated=stack.is_isolated, aliases=aliases)


def _selectors(state: State, environment_id: int) -> Iterator[str]:
    for row in state.services.values():
        if row.environment_id == environment_id and row.removed is None:
            rules = row.balancer.port_rules if row.balancer else ()
            yield from filter(None, (row.selector_link, row.selector_container, *(each.selector for each in rules)))


def _has_replicas(row: Service) -> bool:
    return row.scale > 1 or is_global(row.launch.labels)


def _left_out_of_state(
    state: State, stack: Stack, rows: Sequence[Service], known: Sequence[HostVolume]
) -> Iterator[str]:
    """Yield what the clone lacks beyond the settings of services."""
    replicated = {row.id: row.name for row in rows if _has_replicas(row)}
    volumes = (each.volume for each in known if each.volume.path and each.volume.service_id in replicated)
    for service_id, path in sorted({(each.service_id, each.path) for each in volumes}):
        yield f"{replicated[service_id]}: the data in its replicas' anonymous volumes at {path}"
    if stack.webhooks:
        yield f"{stack.name}: its webhooks"
    if stack.id in state.standbys:
        yield f"{stack.name}: its standby"
    if stack.id in state.git_sources:
        yield f"{stack.name}: its git source"


def _anonymous_volumes(rows: Sequence[Service], known: Sequence[HostVolume]) -> Iterator[AnonymousVolume]:
    """Yield those of the services with one replica: several would share a named volume."""
    single = {row.id: row.name for row in rows if not _has_replicas(row)}
    volumes = [each for each in known if each.volume.path and each.volume.service_id in single]
    # After a scale-down, the volume of the remaining container comes first.
    volumes.sort(key=lambda each: (not each.writers, each.volume.number, each.volume.sidekick))
    titles, taken = dict[str, str](), defaultdict[int, set[tuple[str, str]]](set)
    for volume in (each.volume for each in volumes):
        if (place := (volume.sidekick, volume.path)) not in taken[volume.service_id]:
            taken[volume.service_id].add(place)
            yield AnonymousVolume(single[volume.service_id], *place, titles.setdefault(volume.name, volume.title))


def _check_new_volumes(state: State, environment_id: int, plan: ClonePlan) -> None:
    """Refuse names that exist: they may be the source's own, as after a rename of the stack."""
    rows = (row for row in state.volumes.values() if row.environment_id == environment_id)
    taken = {row.name for row in rows if row.state != "released" or row.content == "data"}
    services = (row for row in state.services.values() if row.environment_id == environment_id and not row.removed)
    in_use, wanted = named_volumes(services), set(plan.volumes.values())
    if both := sorted(wanted & in_use):
        raise ApiError("Conflict", f"another stack uses the volume {both[0]}: choose another name", field="name")
    if both := sorted(wanted & taken.union(*aliases_in(state, environment_id).items())):
        advice = f"choose another name or, if an earlier clone has left them, run `node volume rm {' '.join(both)}`"
        raise ApiError("Conflict", f"volumes of a stack {plan.project.name} exist already: {advice}", field="name")


def _plan(call: Call, stack: Stack, data: Input, known: Sequence[HostVolume]) -> StackClone:
    """Plan a clone; it runs in a thread."""
    state, environment_id = call.state, stack.environment_id
    rows = [row for row in services_in(call, stack) if row.state not in REMOVAL_STATES]
    if any(row.launch.is_system or is_built_in_balancer(row) for row in rows):
        raise ApiError("Conflict", f"stack {stack.name} belongs to Corral: clone one of your applications")
    plan = plan_clone(
        _project(state, stack, rows),
        data["name"],
        selectors=set(_selectors(state, environment_id)),
        anonymous=list(_anonymous_volumes(rows, known)),
    )
    _check_new_volumes(state, environment_id, plan)
    plan.left_out += _left_out_of_state(state, stack, rows, known)
    empty = CreateStack(
        uuid=call.new_uuid(),
        environment_id=environment_id,
        name=data["name"],
        description=f"a clone of {stack.name}",
        is_isolated=stack.is_isolated,
        warnings=(*(f"left out of {each}" for each in plan.left_out), *plan.warnings),
    )
    try:
        command = plan_change(call, empty, (), plan.project, PlanOptions("create")).command((), keeps_digests=False)
    except PlanError as error:
        raise ApiError("InvalidOption", str(error)) from None
    assert isinstance(command, CreateStack)
    running = [row.name for row in rows if row.state not in STOPPED] or [row.name for row in rows]
    starting = set() if data["forRestore"] else set(running)
    services = tuple(replace(each, start_on_create=each.name in starting) for each in command.services)
    return StackClone(replace(command, services=services), plan, running)


async def _plan_clone(call: Call, row: Stack, data: Input) -> StackClone:
    own = call.index.owned("stacks", row.environment_id)
    if any(each.removed is None and each.name.lower() == data["name"].lower() for each in own):
        raise ApiError("NotUnique", f"there is a stack {data['name']} already: choose another name", field="name")
    if data["forRestore"]:
        call.require_host_privileges(row.environment_id, "restoring another stack's snapshots", "forRestore")
        if call.role == "restricted":
            raise ApiError("Forbidden", "your role cannot restore volumes: clone without data", field="forRestore")
    known = await find_volumes(call, row.environment_id)
    return await off_loop(lambda: _plan(call, row, data, known))


def _clone(call: Call, row: Stack, data: Input) -> Deferred:
    async def build(access: object) -> CreateStack:
        return (await _plan_clone(call, row, data)).command

    return build


async def _plan_data(call: Call, owner: int, names: Mapping[str, str]) -> CloneDataPlan:
    known, snapshots = await describe_volumes(call, owner), msgspec.to_builtins(await pool_snapshots(call, owner))
    if not names.keys() <= {each["volume"] for each in snapshots}:
        snapshots += await describe_backups(call, owner)
    try:
        return await off_loop(lambda: plan_clone_data(known, snapshots, names, call.state.environments[owner].uuid))
    except ValueError as error:
        raise ApiError("Conflict", f"{error}, and a clone takes the data of one: clone without data") from None


async def _describe(call: Call, row: Stack, data: Input) -> Values:
    clone = await _plan_clone(call, row, data | {"forRestore": data["forRestore"] or data["planData"]})
    plan = clone.plan
    restores = _data_values(await _plan_data(call, row.environment_id, plan.volumes)) if data["planData"] else None
    values = {"leftOut": plan.left_out, "services": clone.running, "volumes": plan.volumes, "warnings": plan.warnings}
    return values | {"restores": restores}


def _data_values(plan: CloneDataPlan) -> Values:
    tasks = [{"host": host, "snapshots": ids} for host, ids in plan.restores.items()]
    return {"tasks": tasks, "snapshots": list(plan.snapshots.values()), "warnings": plan.warnings}


_STATES = frozenset(STACK_STATES) - REMOVAL_STATES
CLONE_ACTIONS = (
    Action("clone", _STATES, input="cloneInput", output="environment", command=_clone, status=201, creates=True),
    Action("planclone", _STATES, input="cloneInput", output="clonePlan", answer=_describe, status=200),
)
STACK_CLONES = (
    Definition(
        id="cloneInput",
        plural="cloneInputs",
        fields={
            "name": define("string", CREATE | REQUIRED, min_length=1, max_length=63, valid_chars=LABEL_CHARS),
            "forRestore": define(
                "boolean",
                CREATE,
                default=False,
                description="whether the clone stays stopped, so that its volumes can be restored first",
            ),
            "planData": define(
                "boolean", CREATE, default=False, description="whether `planclone` also plans these `restores`"
            ),
        },
        acl={"admin": "c", "project": "c"},
    ),
    Definition(
        id="clonePlan",
        plural="clonePlans",
        fields={
            "leftOut": define("array[string]", description="the settings that the clone does not get"),
            "restores": define("cloneDataPlan", NULLABLE, description="with `planData`, how its volumes are filled"),
            "services": define("array[string]", description="the services that are to run"),
            "volumes": define("map[string]", description="the clone's volumes, by their source's name in snapshots"),
            "warnings": define("array[string]", description="what may still lead the clone to its source"),
        },
        acl={"admin": "", "project": ""},
        values=lambda call, row: row,
        is_ephemeral=True,
    ),
    Definition(
        id="cloneDataPlan",
        plural="cloneDataPlans",
        fields={
            "tasks": define(
                "array[json]", description="the `volumeTask`s to run: the name of the `host`, and its `snapshots`"
            ),
            "snapshots": define("array[json]", description="the source's newest snapshots, as in a `snapshotList`"),
            "warnings": define("array[string]", description="the volumes that get data of different times"),
        },
        acl={"admin": "", "project": ""},
    ),
)
"""The request and response types of `clone` and `planclone`."""
