"""Dry runs of creating or upgrading a stack, which Corral adds to Rancher's API.

`dryRun=true` returns the plan; `ifPlan=DIGEST` makes the change only if the plan is still the same.  The command is
applied to a copy of this node's state, so a plan has the same refusals as the change itself.
"""

import hashlib
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import msgspec

from node.api.calls.call import Call
from node.api.definitions.definition import Definition, Values, define
from node.api.dry_run import dry_run
from node.commands import AnyCommand, CreateStack, DeployRelease, UpgradeStack
from node.compose.project import to_compose_service
from node.http.server.errors import ApiError
from node.model import Change, Service, Stack, State
from node.plan.leader.placement.explaining import allocations_of
from node.plan.leader.placement.scheduler import Scheduler, Unschedulable
from node.runtime.checkpoints import list_off_loop
from node.state.protection import Objection, ProtectionCache, launches_in
from node.state.resources.domain_claims import claimed_by
from node.state.rules.affinity import is_global
from node.state.service_kinds import runs_containers
from node.state.tables.secret_files import secrets_by_name
from node.state.traffic.domains import format_domain
from node.state.units import launches_of
lazy from node.compose.diff import compare
lazy from node.compose.write import routing_keys

DRY_RUN, IF_PLAN = "dryRun", "ifPlan"
"""The names of the query parameters that ask for a plan, and for a change only if its plan is unchanged."""


class StackPlan(msgspec.Struct, frozen=True):
    """What a command would do to the services of a stack."""

    services: list[Values]
    """One JSON object per service, with the kind of change and the fields that differ."""
    unplaced: list[Values]
    """The new services that currently fit on no host, as objects with `name` and `why`."""
    warnings: tuple[str, ...]

    @property
    def digest(self) -> str:
        """A hash of the changes.  It leaves out `unplaced`, since free capacity changes with every container."""
        return hashlib.sha256(msgspec.json.encode(self.services)).hexdigest()[:32]


def _values(call: Call, row: StackPlan) -> Values:
    return {"digest": row.digest, "services": row.services, "unplaced": row.unplaced, "warnings": list(row.warnings)}


_SERVICES = (
    "each service of the stack with `name`, `scale` (null: one on each host, or none), `change` (add, upgrade, "
    "update, none, or unnamed if the files do not have it), `differences` (`field`, `old`, `new`), and as lists of "
    "texts its `privileges` (what restricted members are refused, except backup settings, and the volumes and "
    "secrets of others), its `domains`, and all its `secrets`"
)
STACK_PLAN = Definition(
    id="stackPlan",
    plural="stackPlans",
    fields={
        "digest": define(
            "string",
            description="a hash of the plan; with `ifPlan=DIGEST`, the change is made only if the plan is the same",
        ),
        "services": define("array[json]", description=_SERVICES, is_private=True),
        "unplaced": define("array[json]", description="the new services that currently fit on no host: `name`, `why`"),
        "warnings": define(
            "array[string]",
            description="warnings about settings in the compose files that have no effect, or a different one",
            is_private=True,
        ),
    },
    acl={"admin": "", "project": ""},
    values=_values,
    is_ephemeral=True,
)


def asks_for_plan(call: Call) -> bool:
    """Return whether a request has the query parameter `dryRun` or `ifPlan`.

    Raises ApiError if `dryRun` has a value other than `true`.
    """
    if call.query.get(DRY_RUN, "true") != "true":
        raise ApiError("InvalidOption", f"{DRY_RUN} is `true`, or left out", field=DRY_RUN)
    return DRY_RUN in call.query or IF_PLAN in call.query


def plan_unsupported_error() -> ApiError:
    """Return the error for `dryRun` or `ifPlan` on a request that has no plan."""
    others = f"{DRY_RUN} also for rollbacks, removing stacks and services, and removing or deactivating environments"
    detail = f"{DRY_RUN} and {IF_PLAN} are only for making and upgrading stacks; {others}"
    return ApiError("InvalidOption", detail, field=DRY_RUN)


async def plan_stack(call: Call, command: AnyCommand) -> StackPlan:
    """Dry-run a `CreateStack` or `UpgradeStack` command, and return what it would change.

    Raises RefusedError if the command would be refused, and ApiError 412 if the request's `ifPlan` is not the plan's
    digest.
    """
    if isinstance(command, DeployRelease) and command.upgrade is not None:
        command = msgspec.structs.replace(
            command.upgrade, is_restricted=command.is_restricted, confinement=command.confinement
        )
    if not isinstance(command, CreateStack | UpgradeStack):
        raise plan_unsupported_error()
    after, done, changes = await dry_run(call.state, command, call.now)
    stack = after.stacks[done.id]
    rows = [row for row in after.services.values() if row.stack_id == stack.id and row.removed is None]
    plan = StackPlan([], [], stack.warnings)
    await list_off_loop(_fill(plan, call.state, after, rows, command, changes))
    if call.query.get(IF_PLAN, plan.digest) != plan.digest:
        detail = "the stack or the cluster has changed since this plan was made: look at the new plan, then try again"
        raise ApiError("PreconditionFailed", detail, status=412)
    return plan


def _fill(
    plan: StackPlan,
    before: State,
    after: State,
    rows: list[Service],
    command: CreateStack | UpgradeStack,
    changes: tuple[Change, ...],
) -> Iterator[None]:
    foreign = _find_foreign(before, after.stacks[rows[0].stack_id]) if rows else set()
    protection = ProtectionCache().protection_in(before)
    own = {Change("services", row.id) for row in rows}
    others = (_versions(before, after, each) for each in changes if each not in own)
    # Objections to other rows, such as the stack and its secrets, concern all services of the files.
    shared = list(dict.fromkeys(protection.objections(after, others)))
    named = {each.lower() for each in command.named} if isinstance(command, UpgradeStack) else None
    for row in rows:
        is_named = named is None or row.name.lower() in named
        objections = [
            *protection.objections(after, [(before.services.get(row.id), row)]),
            *(shared if is_named else ()),
        ]
        change, differences = _change(before, after, row, objections) if is_named else ("unnamed", [])
        has_scale = runs_containers(row) and not is_global(row.launch.labels) and row.schedule is None
        scale = row.scale if has_scale else None
        plan.services.append(
            {"name": row.name, "scale": scale, "change": change, "differences": differences}
            | _requested_access(row, objections, foreign)
        )
        yield
    added = [row for row in rows if row.id not in before.services and row.scale]
    if added:
        scheduler = Scheduler(after, (yield from allocations_of(after, added[0].environment_id)))
        for row in added:
            if not _has_container_affinity(row) and isinstance(
                found := scheduler.search_for(row).place(), Unschedulable
            ):
                plan.unplaced.append({"name": row.name, "why": found.why})
            yield


def _versions(before: State, after: State, change: Change) -> tuple[Any, Any]:
    return getattr(before, change.table).get(change.id), getattr(after, change.table).get(change.id)


def _domains(row: Service) -> list[str]:
    return [format_domain(each) for each in claimed_by(row)]


def _find_foreign(state: State, stack: Stack) -> set[tuple[str, str]]:
    """Return the existing volumes and secrets that are not the stack's own, as (field, name) pairs."""
    own, others = set[str](), set[str]()
    for row in state.services.values():
        if row.environment_id == stack.environment_id and row.removed is None:
            for launch in launches_in(row):
                (own if row.stack_id == stack.id else others).update(launch.named_volumes)
    volumes = (row for row in state.volumes.values() if row.environment_id == stack.environment_id)
    others.update(row.name for row in volumes if row.name not in own and row.state != "unbound")
    secrets = (name for name, row in secrets_by_name(state, stack.environment_id).items() if row.owner != stack.id)
    return {*(("dataVolumes", name) for name in others), *(("secrets", name) for name in secrets)}


def _requested_access(row: Service, objections: list[Objection], foreign: set[tuple[str, str]]) -> Values:
    """Return the privileges, domains and secrets of a service and its sidekicks, for review before it runs."""
    launches = launches_of(row.launch, row.sidekicks)
    privileges = [each.summary for each in objections if not each.is_backup]
    used = [("dataVolumes", name) for each in launches for name in each.named_volumes]
    used += [("secrets", name) for each in launches for name in each.secret_names]
    privileges += (f"{field} {name}, which is not this stack's" for field, name in used if (field, name) in foreign)
    return {
        "privileges": list(dict.fromkeys(privileges)),
        "domains": _domains(row),
        "secrets": sorted({name for each in launches for name in each.secret_names}),
    }


def _has_container_affinity(row: Service) -> bool:
    """Return whether placement depends on containers, which may be of the same files and not exist yet."""
    return any(name.startswith("io.rancher.scheduler.affinity:container") for name in row.launch.labels)


def _change(before: State, after: State, row: Service, objections: list[Objection]) -> tuple[str, list[Values]]:
    new = to_compose_service(after, row)
    if row.id not in before.services:
        image = row.launch.image if runs_containers(row) else None
        fields = {"image": image, "ports": list(row.launch.ports), "links": [each.target for each in new.links]}
        fields |= {"domains": _domains(row), **routing_keys(new)}
        fields |= {f"sidekicks.{each.name}.image": each.launch.image for each in row.sidekicks}
        fields |= {f"sidekicks.{each.name}.ports": list(each.launch.ports) for each in row.sidekicks}
        fields |= {"backup": [each.summary for each in objections if each.is_backup]}
        return "add", [_difference(name, None, value) for name, value in fields.items() if value]
    found = compare(to_compose_service(before, before.services[row.id]), replace(new, sets_scale=True))
    change = "upgrade" if any(each.effect == "upgrade" for each in found) else "update" if found else "none"
    return change, [_difference(each.field, each.old, each.new) for each in found]


def _difference(field: str, old: Any, new: Any) -> Values:
    return {"field": field, "old": old, "new": new}
