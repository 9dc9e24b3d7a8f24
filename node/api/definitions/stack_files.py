"""Stacks that are made or upgraded from compose files: `dockerCompose` and `rancherCompose` (docs/compose.md).

The files are read before anything is proposed, and one command has all services: an error changes nothing.  They see
the stack's variables, and neither the files nor the variables of this host.
"""

from collections.abc import Collection, Mapping
from dataclasses import asdict

import msgspec
import trio

from node.api.calls.call import Call
from node.api.definitions.common import LEAVING
from node.api.definitions.definition import Input
from node.api.http_server.errors import ApiError
from node.api.http_server.turns import with_checkpoints
from node.commands import CreateStack, StackService, UpdateService, UpgradeService, UpgradeStack
from node.compose.project import DOCKER_FILE, RANCHER_FILE, ComposeService, Project, described
from node.model import Service, Stack, StackFiles
from node.state.rules.published import wanted_ports
from node.state.units import launches_of

MAX_SERVICES = 200
MAX_VALUES = 20_000
MAX_PORT_SEARCHES = 20
MAX_FOLLOWED = 40_000
"""These four bound the one step in which each replica applies the command.  All hosts are searched for each service
that leaves a public port open, and for each address that it binds.  Each service may follow all dependencies, to
find a cycle."""

_READERS = trio.CapacityLimiter(1)


async def _read(name: str, files: StackFiles) -> Project:
    if not (files.docker_compose or "").strip():
        detail = f"expected the text of {DOCKER_FILE} with the services: `node stack export` writes one for a stack"
        raise ApiError("MissingRequired", detail, field="dockerCompose")
    return await trio.to_thread.run_sync(_read_in_thread, name, files, limiter=_READERS)


def _read_in_thread(name: str, files: StackFiles) -> Project:
    # Imported late: most daemons never read a file, and need not keep the reader in memory.
    from node.compose.document import ComposeError
    from node.compose.read import ComposeFile, ComposeInput, read_project

    given = ComposeInput(
        files=[ComposeFile(DOCKER_FILE, (files.docker_compose or "").encode())],
        rancher_file=ComposeFile(RANCHER_FILE, (files.rancher_compose or "").encode()),
        name=name,
        variables=files.variables,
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


def _find_excess(services: Collection[ComposeService]) -> str | None:
    if sum(map(_port_searches, services)) > MAX_PORT_SEARCHES:
        return f"more than {MAX_PORT_SEARCHES} services have ports with an address or without a public side"
    dependencies = sum(len(each.config.depends_on) for each in services)
    if dependencies * len(services) > MAX_FOLLOWED:
        return f"{len(services)} services with {dependencies} dependencies are too many for one request"
    return None


def _port_searches(service: ComposeService) -> int:
    ports = [wanted_ports(each) for each in launches_of(service.config.launch, service.config.sidekicks)]
    return sum(len({port.bind for port in own if port.bind or port.public is None}) for own in ports)


async def with_services(call: Call, command: CreateStack, *, start: bool) -> CreateStack:
    """Return the command for a new stack with the services of its files."""
    project = await _read(command.name, command)
    _check_placeholders(project, {})
    services = tuple(_new(call, each, start=start) for each in project.services.values())
    links = {name: _links(each) for name, each in project.services.items() if each.links}
    return msgspec.structs.replace(command, services=services, links=links, warnings=project.warnings)


def _new(call: Call, service: ComposeService, *, start: bool) -> StackService:
    return StackService(uuid=call.draw_uuid(), **msgspec.structs.asdict(service.config) | {"start_on_create": start})


def _links(service: ComposeService) -> tuple[tuple[str, str], ...]:
    return tuple((each.alias, each.target) for each in service.links)


def _check_placeholders(project: Project, existing: Mapping[str, Service]) -> None:
    for name in project.placeholders:
        if name.lower() not in existing:
            raise ApiError(
                "MissingRequired", f"{DOCKER_FILE}: service {name[:63]} needs an image", field="dockerCompose"
            )


async def upgrade_by_files(call: Call, row: Stack, data: Input) -> UpgradeStack:
    """Return the command that makes a stack what its new files say; what the request lacks stays as it is."""
    files = StackFiles(
        docker_compose=data.get("dockerCompose", row.docker_compose),
        rancher_compose=data.get("rancherCompose", row.rancher_compose),
        variables=data.get("environment", row.variables),
        external_id=data.get("externalId", row.external_id),
    )
    project = await _read(row.name, files)
    services = call.index.services_of_stack.get(row.id, ())
    existing = {each.name.lower(): each for each in services if each.state not in LEAVING}
    _check_placeholders(project, existing)
    added, changes = [], []
    async for each in with_checkpoints(list(project.services.values()), 1):
        if (current := existing.get(each.config.name.lower())) is None:
            added.append(_new(call, each, start=True))
        else:
            changes += _changes(call, current, each)
    return UpgradeStack(
        id=row.id,
        files=msgspec.structs.replace(files, warnings=project.warnings),
        services=tuple(added),
        changes=tuple(changes),
        links={name: _links(each) for name, each in project.services.items()},
    )


def _changes(call: Call, row: Service, wanted: ComposeService) -> list[UpdateService | UpgradeService]:
    from node.compose.diff import compare, upgraded, why_not_upgradable

    differences = compare(described(call.state, row), wanted)
    if why := why_not_upgradable(differences):
        detail = f"service {row.name}: {why}: give it another name in the files, or remove it first"
        raise ApiError("InvalidOption", detail, field="dockerCompose")
    effects, config, strategy = {each.effect for each in differences}, upgraded(row, wanted.config), wanted.strategy
    found: list[UpdateService | UpgradeService] = []
    if "upgrade" in effects:
        found.append(UpgradeService(id=row.id, launch=config.launch, sidekicks=config.sidekicks, **asdict(strategy)))
    if effects - {"links"}:
        said = {name: getattr(config, name) for name in ("description", "metadata", "depends_on")}
        found.append(UpdateService(id=row.id, scale=config.scale if "scale" in effects else None, **said))
    return found
