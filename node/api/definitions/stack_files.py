"""Makes a project of `dockerCompose` and `rancherCompose`, to create or upgrade a stack: see docs/reference/compose.md.

The files can use the stack's variables, but neither the files nor the environment variables of this host.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

import msgspec

from node.api.calls.call import Call
from node.api.definitions.definition import Input
from node.api.definitions.stack_changes import StackChange, plan_change, services_in
from node.api.definitions.stack_secrets import StackSecrets
from node.commands import (
    AnyCommand,
    CreateStack,
)
from node.compose.project import (
    DOCKER_FILE,
    RANCHER_FILE,
    Project,
    named_volumes,
    privileged_services,
)
from node.http.server.errors import ApiError
from node.model import NO_OPTIONS, Domain, Service, ServiceConfig, Stack, StackFiles, State
from node.runtime.checkpoints import off_loop
from node.state.protection import ProtectionCache
from node.state.rules.affinity import ON_LABEL
from node.state.rules.domains import route_of
from node.state.traffic.domain_edits import keep_manual_changes
from node.state.units import launches_of
from node.state.volumes.aliases import aliases_in
lazy from node.compose.aliases import with_docker_names
lazy from node.compose.document import ComposeError
lazy from node.compose.pinning import pick_common_host, pin_project, why_one_host
lazy from node.compose.plan import (
    DataLossError,
    PlanEntry,
    PlanError,
    PlanOptions,
)
lazy from node.compose.read import ComposeFile, ComposeInput, read_project
lazy from node.compose.sharing import with_shared_volumes

MAX_SERVICES = 200
"""Most services in a stack's compose files."""
MAX_VALUES = 20_000
"""Most YAML values in a stack's compose files."""

_CODES = {
    "no service": "MissingRequired",
    **dict.fromkeys(("no secret", "no link target", "no certificate"), "InvalidReference"),
    **dict.fromkeys(("busy", "removing"), "Conflict"),
}
"""The API's codes for the reasons of PlanError."""


def _read(name: str, files: StackFiles, rows: Sequence[Service]) -> Project:
    if not (files.docker_compose or "").strip():
        detail = f"expected the text of {DOCKER_FILE} with the services: `node stack export` writes one for a stack"
        raise ApiError("MissingRequired", detail, field="dockerCompose")
    given = ComposeInput(
        files=[ComposeFile(DOCKER_FILE, (files.docker_compose or "").encode())],
        rancher_file=ComposeFile(RANCHER_FILE, (files.rancher_compose or "").encode()),
        name=name,
        variables=files.variables,
        stack_volumes=lambda: named_volumes(rows),
        max_values=MAX_VALUES,
        max_services=MAX_SERVICES,
    )
    try:
        return read_project(given)
    except ComposeError as error:
        field = "rancherCompose" if error.file == RANCHER_FILE else "dockerCompose"
        raise ApiError("InvalidFormat", str(error), field=field) from None


def _on_one_host(project: Project, state: State, environment_id: int, rows: Sequence[Service]) -> Project:
    """Pin a new stack that needs one host, as `compose up` does; a stack with services (`rows`) keeps its pin."""
    host = max((each.launch.labels.get(ON_LABEL, "") for each in rows), default="")
    if not rows and (why := why_one_host(project)):
        load = Counter(each.host_id for each in state.containers.values() if each.removed is None)
        hosts = [each for each in state.hosts.values() if each.environment_id == environment_id and not each.removed]
        hosts.sort(key=lambda each: (each.state != "active" or not each.up, load[each.id]))
        held = {
            each.name.lower(): [one.name for one in state.volumes.values() if one.host_id == each.id] for each in hosts
        }
        if host := pick_common_host(project, held):
            project = replace(project, warnings=(*project.warnings, f"the stack is kept on host {host}, since {why}"))
    return pin_project(project, host, {ON_LABEL: host}) if host else project


def _with_manual_options(project: Project, stack: Stack, rows: Sequence[Service]) -> Project:
    """Give the project's domains what was set by hand, which is what differs from the stack's files."""
    if not any(each.options != NO_OPTIONS for row in rows for each in row.domains):
        return project
    earlier: dict[str, Sequence[Domain]] = {
        row.name.lower(): [each.with_options(NO_OPTIONS) for each in row.domains] for row in rows
    }
    with suppress(ApiError):  # Without valid files, only the options count as set by hand.
        earlier |= {name: each.config.domains for name, each in _read(stack.name, stack, rows).services.items()}
    taken = {route_of(domain) for each in project.services.values() for domain in each.config.domains}
    services = dict(project.services)
    for name, service in project.services.items():
        routes = set(map(route_of, service.config.domains))
        # A domain may move from one service to another.
        live = [each for row in rows for each in row.domains if row.name.lower() == name or route_of(each) in routes]
        declared = {
            route_of(each): each
            for owner, domains in earlier.items()
            for each in domains
            if owner == name or route_of(each) in routes
        }
        try:
            domains = keep_manual_changes(declared, live, service.config.domains, taken)
        except ValueError as error:
            raise ApiError("InvalidOption", str(error), field="dockerCompose") from None
        services[name] = replace(service, config=msgspec.structs.replace(service.config, domains=domains))
    return replace(project, services=services)


def _plan(
    stack: Stack | CreateStack, files: StackFiles, secrets: StackSecrets, rows: Sequence[Service], data: Input
) -> StackChange:
    """Return the plan for the files; it runs in a thread."""
    call, project = secrets.call, secrets.extract_configs(_read(stack.name, files, rows))
    try:
        project = with_docker_names(project, aliases_in(call.state, stack.environment_id))
    except ValueError as error:
        raise ApiError("InvalidOption", str(error), field="dockerCompose") from None
    if isinstance(stack, CreateStack):
        if stack.is_isolated and project.is_isolated is None:
            project = replace(project, is_isolated=True)
        if data.get("isolated") is None and project.isolates_new_stack is not None:
            stack = msgspec.structs.replace(stack, is_isolated=project.isolates_new_stack)
    project = with_shared_volumes(_on_one_host(project, call.state, stack.environment_id, rows))
    if isinstance(stack, Stack):
        project = _with_manual_options(project, stack, rows)
    secrets.check_old_data(each.config for each in project.services.values())
    options = PlanOptions(
        "up" if isinstance(stack, Stack) or data.get("startOnCreate") else "create",
        upgrade=True,
        abandon_data=data.get("abandonData") or (),
        start_stopped=False,
        upgrade_unhashed=False,
        is_release=bool(data.get("releaseKey")),
    )
    try:
        return plan_change(call, stack, rows, project, options)
    except DataLossError as error:
        raise ApiError("InvalidOption", str(error), field="abandonData", extra={"missing": error.names}) from None
    except PlanError as error:
        raise ApiError(_CODES.get(error.reason, "InvalidOption"), str(error), field="dockerCompose") from None


async def _command(change: StackChange, secrets: StackSecrets, files: StackFiles, data: Input) -> AnyCommand:
    """Return the command that also stores the files; a release, if the request has a key for one."""
    notes = (f"{each.name}: {note}" for each in change.plan for note in (each.note, *each.remarks) if note)
    warnings, sealed = (*change.project.warnings, *notes), await secrets.sealed()
    command = await off_loop(lambda: change.command(sealed, keeps_digests=False))
    if isinstance(command, CreateStack):
        command = msgspec.structs.replace(command, warnings=warnings)
    else:
        command = msgspec.structs.replace(command, files=msgspec.structs.replace(files, warnings=warnings))
    if not (key := data.get("releaseKey")) or change.options.command == "create":
        return command
    return msgspec.structs.replace(change.release(command, key), awaits_confirmation=bool(data.get("keepOld")))


async def with_services(call: Call, stack: CreateStack, data: Input) -> AnyCommand:
    """Return the command that creates a stack with the services, links and secrets of its compose files.

    `data` is the request's body. Its field `isolated` takes precedence over the files.
    """
    secrets = StackSecrets(call, stack.environment_id, stack.name)
    stack = msgspec.structs.replace(stack, variables=await secrets.extract_passwords(stack, {}))
    return await _command(await off_loop(lambda: _plan(stack, stack, secrets, (), data)), secrets, stack, data)


async def upgrade_by_files(call: Call, row: Stack, data: Input) -> AnyCommand:
    """Return the command that upgrades a stack to its new compose files.

    Files and variables that the request omits keep their stored values.
    """
    files = StackFiles(
        docker_compose=data.get("dockerCompose", row.docker_compose),
        rancher_compose=data.get("rancherCompose", row.rancher_compose),
        variables=row.variables | (data.get("environment") or {}),
        external_id=data.get("externalId", row.external_id),
    )
    rows, secrets = services_in(call, row), StackSecrets(call, row.environment_id, row.name, row.id)
    files = msgspec.structs.replace(files, variables=await secrets.extract_passwords(files, row.variables))
    change = await off_loop(lambda: _plan(row, files, secrets, rows, data))
    await off_loop(lambda: _check_reused_inputs(call.state, row, data, rows, change.plan))
    return await _command(change, secrets, files, data)


def _check_reused_inputs(
    state: State, row: Stack, data: Input, rows: Sequence[Service], plan: Sequence[PlanEntry]
) -> None:
    """Refuse an upgrade that first grants host privileges or a protected volume if it reuses stored files or variables.

    Restricted members may have written these.  The same goes for each change of a load balancer, whose stack such
    members can write at any time.
    """
    privileged = privileged_services(each.wanted.config for each in plan if each.wanted)
    guarded = [f"{name} gets privileges on its host" for name in privileged]
    changed = (each.wanted.config for each in plan if each.wanted and each.steps)
    guarded += [f"{each.name} is a load balancer that changes" for each in changed if each.balancer is not None]
    guarded += _new_protected_volumes(state, row, rows, [each.wanted.config for each in plan if each.wanted])
    texts = {"dockerCompose": row.docker_compose, "rancherCompose": row.rancher_compose}
    reused = [(field, field) for field, text in texts.items() if text and field not in data]
    reused += [("environment", name) for name in sorted(row.variables.keys() - (data.get("environment") or {}).keys())]
    if guarded and reused and not _has_privileged_files(row, rows):
        names = ", ".join(name for _, name in reused)[:500]
        detail = f"service {guarded[0]}, and other members can have set {names}"
        detail += ": send these too, with the values that you want"
        raise ApiError("MissingRequired", detail, field=reused[0][0], extra={"reason": "UntrustedVariables"})


def _new_protected_volumes(
    state: State, row: Stack, rows: Sequence[Service], wanted: Sequence[ServiceConfig]
) -> Iterator[str]:
    """Yield a description of each volume of a privileged service that the stack would mount for the first time."""

    def volumes(service: Service | ServiceConfig) -> set[str]:
        return {name for launch in launches_of(service.launch, service.sidekicks) for name in launch.named_volumes}

    known = {name for each in rows for name in volumes(each)}
    if added := [(each.name, name) for each in wanted for name in sorted(volumes(each) - known)]:
        protection = ProtectionCache().protection_in(state)
        for service, name in added:
            if protection.has_volume(row.environment_id, name):
                yield f"{service} gets the protected volume {name}"


def _has_privileged_files(row: Stack, rows: Sequence[Service]) -> bool:
    """Whether the stored files give privileges: no restricted member can store such files, or their variables."""
    try:
        return bool(privileged_services(each.config for each in _read(row.name, row, rows).services.values()))
    except ApiError:
        return False
