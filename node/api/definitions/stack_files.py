"""Builds the commands that create or upgrade a stack from `dockerCompose` and `rancherCompose`.

The format is in docs/reference/compose.md.

The files are parsed first, and all services go into one Raft command, so an error changes nothing.  Every node applies
that command without pausing, so the MAX_ constants bound the work per stack.  The files can use the stack's variables,
but neither the files nor the environment variables of this host.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from typing import Literal

import msgspec

from node.api.calls.call import Call
from node.api.definitions.common import REMOVAL_STATES
from node.api.definitions.definition import Input
from node.api.definitions.domain_options import check_certificates
from node.api.definitions.stack_secrets import StackSecrets
from node.commands import (
    CreateStack,
    StackLinks,
    StackRoutes,
    StackService,
    UpdateService,
    UpgradeService,
    UpgradeStack,
)
from node.compose.project import (
    DOCKER_FILE,
    RANCHER_FILE,
    ROUTING,
    ComposeService,
    Project,
    named_volumes,
    privileged_services,
    to_compose_service,
)
from node.http.server.errors import ApiError
from node.model import NO_OPTIONS, Container, Domain, Service, ServiceConfig, Stack, StackFiles, State
from node.runtime.checkpoints import off_loop
from node.state.launch_history import earlier_launches
from node.state.protection import ProtectionCache
from node.state.resources.slot_volumes import anonymous_paths
from node.state.resources.volume_aliases import aliases_in
from node.state.rules.affinity import ON_LABEL
from node.state.rules.bounds import MAX_DEPENDENCY_STEPS, MAX_PORT_SEARCHES, MAX_ROUTES, count_port_searches
from node.state.rules.domains import route_of
from node.state.rules.kept_data import unwritten_sources, volumes_in_use
from node.state.rules.published import own_ports_by_text
from node.state.service_states import STATE_TRAITS, is_rollback_progressing
from node.state.traffic.balancers import balancer_image, balancer_launch
from node.state.traffic.domain_edits import keep_manual_changes
from node.state.traffic.domains import DomainSource, is_built_in_balancer, published_domains
from node.state.units import launches_of
lazy from node.compose.aliases import with_docker_names
lazy from node.compose.document import ComposeError
lazy from node.compose.hosts import PlanHost
lazy from node.compose.pinning import pick_common_host, pin_project, why_one_host
lazy from node.compose.plan import (
    STOPPED,
    PlanEntry,
    PlanError,
    PlanOptions,
    RunningService,
    RunningStack,
    plan_project,
)
lazy from node.compose.read import ComposeFile, ComposeInput, read_project
lazy from node.compose.sharing import with_shared_volumes

type _Plan = tuple[Project, list[PlanEntry], tuple[str, ...]]

MAX_SERVICES = 200
"""Most services in a stack's compose files."""
MAX_VALUES = 20_000
"""Most YAML values in a stack's compose files."""

_UPDATED = {"update": ("description", "metadata", "depends_on"), "scale": ("scale",), "route": ROUTING}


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
        project = read_project(given)
    except ComposeError as error:
        field = "rancherCompose" if error.file == RANCHER_FILE else "dockerCompose"
        raise ApiError("InvalidFormat", str(error), field=field) from None
    if excess := _find_excess(project.services.values()):
        raise ApiError("MaxLimitExceeded", f"{excess}: use `node compose up`", field="dockerCompose")
    return project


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
    stack: Stack | CreateStack,
    files: StackFiles,
    secrets: StackSecrets,
    rows: Sequence[Service],
    start: bool,
    *,
    is_release: bool = False,
) -> _Plan:
    """Return the project, the plan and the warnings of the files; it runs in a thread."""
    state, project = secrets.call.state, secrets.extract_configs(_read(stack.name, files, rows))
    try:
        project = with_docker_names(project, aliases_in(state, stack.environment_id))
    except ValueError as error:
        raise ApiError("InvalidOption", str(error), field="dockerCompose") from None
    if isinstance(stack, CreateStack) and stack.is_isolated and project.is_isolated is None:
        project = replace(project, is_isolated=True)
    project = with_shared_volumes(_on_one_host(project, state, stack.environment_id, rows))
    if isinstance(stack, Stack):
        project = _with_manual_options(project, stack, rows)
    secrets.check_old_data(each.config for each in project.services.values())
    running = _running(state, rows)
    command: Literal["up", "create"] = "up" if start else "create"
    options = PlanOptions(
        command, upgrade=True, start_stopped=False, upgrade_unhashed=False, is_atomic=True, is_release=is_release
    )
    own = (each for each in state.certificates.values() if each.environment_id == stack.environment_id)
    certificates = {each.name: each.id for each in own if each.removed is None}
    try:
        is_isolated = stack.is_isolated if isinstance(stack, Stack) else None
        domains = _other_domains(state, stack.environment_id, {row.id for row in rows})
        hosts = _hosts(state, stack.environment_id)
        deployed = RunningStack(running, {}, (), certificates, is_isolated, domains, hosts)
        plan = plan_project(project, deployed, options)
        for planned in plan:
            planned.wanted = planned.wanted and _resolve_balancer(planned.wanted, state, certificates)
            check_certificates(state, stack.environment_id, planned.wanted.config.domains if planned.wanted else ())
        notes = (f"{each.name}: {note}" for each in plan for note in (each.note, *each.remarks) if note)
        return project, plan, (*project.warnings, *notes)
    except PlanError as error:
        raise _refusal(error) from None


def _running(state: State, rows: Sequence[Service]) -> dict[str, RunningService]:
    containers: dict[int | None, list[Container]] = {row.id: [] for row in rows}
    for each in state.containers.values():
        if each.service_id in containers and each.removed is None:
            containers[each.service_id].append(each)
    found = {}
    for row in rows:
        actions, own = () if is_rollback_progressing(row) else STATE_TRAITS[row.state].moves, containers[row.id]
        unwritten = unwritten_sources(state, row, volumes_in_use(state, row, own))
        service = to_compose_service(state, row)
        earlier = [*earlier_launches(row)]
        found[row.name.lower()] = RunningService(service, row.state, actions, anonymous_paths(own), unwritten, earlier)
    return found


def _hosts(state: State, environment_id: int) -> list[PlanHost]:
    published = defaultdict[int | None, set[int]](set)
    for row in state.containers.values():
        published[row.host_id].update(port.public for port in row.ports if row.removed is None)
    own = (row for row in state.hosts.values() if row.environment_id == environment_id and row.removed is None)
    return [PlanHost(row.id, row.rule_labels, own_ports_by_text(row), published[row.id]) for row in own]


def _other_domains(state: State, environment_id: int, own: Collection[int]) -> set[DomainSource] | None:
    """Return `RunningStack.other_domains` for the stack whose services have the ids `own`."""
    others = {
        key: row for key, row in state.services.items() if row.environment_id == environment_id and key not in own
    }
    if any(is_built_in_balancer(row) and row.state in STOPPED for row in others.values()):
        return None
    return {source for _, row, source in published_domains(state) if row.id in others}


def _refusal(error: PlanError) -> ApiError:
    if error.reason == "no service":
        detail = f"{DOCKER_FILE}: service {error.name[:63]} needs an image"
        return ApiError("MissingRequired", detail, field="dockerCompose")
    if error.reason == "no certificate":
        detail = f"the environment has no certificate {error.name[:80]}: add it first"
        return ApiError("InvalidReference", detail, field="rancherCompose")
    advice = error.advice or "give it another name in the files, or remove it first"
    detail = f"service {error.name}: {error.why}: {advice}"
    return ApiError("InvalidOption", detail, field="dockerCompose")


def _resolve_balancer(service: ComposeService, state: State, certificates: Mapping[str, int]) -> ComposeService:
    """Return a balancer with its image and the ids of its certificates."""
    config, routes = service.config, service.routes
    if config.balancer is None:
        return service
    balancer = msgspec.structs.replace(
        config.balancer,
        certificate_ids=tuple(certificates[name] for name in routes.certificates),
        default_certificate_id=certificates.get(routes.default_certificate),
    )
    launch = balancer_launch(balancer_image(state), config.launch)
    return replace(service, config=msgspec.structs.replace(config, launch=launch, balancer=balancer))


def _find_excess(services: Collection[ComposeService]) -> str | None:
    if sum(count_port_searches(each.config) for each in services) > MAX_PORT_SEARCHES:
        return f"more than {MAX_PORT_SEARCHES} services have ports with an address or without a public side"
    if sum(len(each.routes.rules) + sum(len(one.ports) for one in each.links) for each in services) > MAX_ROUTES:
        return f"the load balancers have more than {MAX_ROUTES} rules"
    dependencies = sum(len(each.config.depends_on) for each in services)
    if dependencies * len(services) > MAX_DEPENDENCY_STEPS:
        return f"{len(services)} services with {dependencies} dependencies are too many for one request"
    return None


async def with_services(call: Call, command: CreateStack, data: Input) -> CreateStack:
    """Parse the compose files in `command`, and return it with their services, links and secrets filled in.

    `data` is the request's body. Its field `isolated` takes precedence over the files.
    """
    secrets = StackSecrets(call, command.environment_id, command.name)
    command = msgspec.structs.replace(command, variables=await secrets.extract_passwords(command, {}))
    project, plan, warnings = await off_loop(
        lambda: _plan(command, command, secrets, (), bool(data.get("startOnCreate")))
    )
    if data.get("isolated") is None and project.isolates_new_stack is not None:
        command = msgspec.structs.replace(command, is_isolated=project.isolates_new_stack)
    command = msgspec.structs.replace(command, secrets=await secrets.sealed())
    services, routes = tuple(_created(call, plan)), _routes(plan)
    links = {name: own for name, own in _links(plan).items() if own or name in routes}
    return msgspec.structs.replace(command, services=services, links=links, routes=routes, warnings=warnings)


async def upgrade_by_files(call: Call, row: Stack, data: Input, *, is_release: bool) -> UpgradeStack:
    """Return the command that upgrades a stack to its new compose files.

    Files and variables that the request omits keep their stored values. `is_release` selects the default upgrade
    strategy of releases.
    """
    files = StackFiles(
        docker_compose=data.get("dockerCompose", row.docker_compose),
        rancher_compose=data.get("rancherCompose", row.rancher_compose),
        variables=row.variables | (data.get("environment") or {}),
        external_id=data.get("externalId", row.external_id),
    )
    rows = [each for each in call.index.services_of_stack.get(row.id, ()) if each.state not in REMOVAL_STATES]
    secrets = StackSecrets(call, row.environment_id, row.name, row.id)
    files = msgspec.structs.replace(files, variables=await secrets.extract_passwords(files, row.variables))
    project, plan, warnings = await off_loop(lambda: _plan(row, files, secrets, rows, True, is_release=is_release))
    await off_loop(lambda: _check_reused_inputs(call.state, row, data, rows, plan))
    return UpgradeStack(
        id=row.id,
        files=msgspec.structs.replace(files, warnings=warnings),
        services=tuple(_created(call, plan)),
        changes=tuple(_changes(plan, {each.name.lower(): each.id for each in rows}, data.get("abandonData") or ())),
        links=_links(plan),
        routes=_routes(plan),
        secrets=await secrets.sealed(),
        is_isolated=None if project.is_isolated == row.is_isolated else project.is_isolated,
    )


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


def _created(call: Call, plan: Sequence[PlanEntry]) -> Iterator[StackService]:
    for each in plan:
        if each.wanted and "create" in each.steps:
            fields = msgspec.structs.asdict(each.wanted.config)
            fields["start_on_create"] = "start" in each.steps
            pace = each.wanted.strategy.default_pace
            yield StackService(uuid=call.new_uuid(), pace=pace, **fields)


def _changes(
    plan: Sequence[PlanEntry], ids: dict[str, int], abandon: Sequence[str]
) -> Iterator[UpdateService | UpgradeService]:
    for each in plan:
        if each.wanted and "create" not in each.steps:
            id_, config, pace = ids[each.name.lower()], each.wanted.config, asdict(each.wanted.strategy)
            pace["abandon_data"] = tuple(abandon)
            if "share" in each.steps:
                yield UpdateService(id=id_, shared_volumes=config.shared_volumes)
            if "upgrade" in each.steps:
                yield UpgradeService(id=id_, launch=config.launch, sidekicks=config.sidekicks, **pace)
            fields = {name: getattr(config, name) for step in each.steps for name in _UPDATED.get(step, ())}
            if each.changes_networks:
                fields["networks"] = config.networks
            if fields:
                yield UpdateService(id=id_, **fields)


def _links(plan: Sequence[PlanEntry]) -> StackLinks:
    """Return the links of all services, unchanged ones too: the keys tell a dry run which services the files have."""
    return {each.name: tuple((one.alias, one.target) for one in each.wanted.links) for each in plan if each.wanted}


def _routes(plan: Sequence[PlanEntry]) -> dict[str, StackRoutes]:
    """Return each balancer's routes.  Port rules follow the steps that set its configuration, which has none."""
    return {
        each.name: StackRoutes(
            link_ports={one.target: one.ports for one in each.wanted.links if one.ports},
            port_rules=each.wanted.routes.rules if each.steps.keys() & {"create", "route"} else None,
        )
        for each in plan
        if each.wanted and each.wanted.config.balancer is not None
    }
