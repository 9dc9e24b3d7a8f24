"""Plans a project against its stack, and builds the one command that carries the plan out.

Every deployment comes through here, whether its project arrives as a spec (stack_specs) or as compose files
(stack_files). Every node applies the command without pausing, so `_find_excess` bounds its work.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace as replace_fields
from typing import Any

from msgspec.structs import asdict as fields_of, replace

from node import commands as c
from node.api.calls.call import Call
from node.api.definitions.common import REMOVAL_STATES
from node.api.definitions.domain_options import check_certificates
from node.compose.project import ROUTING, ComposeService, Project, to_compose_service
from node.http.server.errors import ApiError
from node.model import Container, Service, Stack, State
from node.state.launch_history import earlier_launches
from node.state.resources.published import own_ports_by_text
from node.state.rules.bounds import MAX_DEPENDENCY_STEPS, MAX_HOST_SEARCHES, MAX_ROUTES, count_port_searches
from node.state.rules.domains import route_of
from node.state.rules.privileges import PULL_LABEL
from node.state.service_states import may_upgrade
from node.state.tables.secret_files import secrets_by_name
from node.state.traffic.balancers import balancer_image, balancer_launch
from node.state.traffic.domains import DomainSource, is_built_in_balancer, published_domains
from node.state.units import launches_of
from node.state.volumes.kept_data import unwritten_sources, volumes_in_use
from node.state.volumes.slots import anonymous_paths
from node.state.volumes.standbys import standby_seconds
lazy from node.compose.hosts import PlanHost
lazy from node.compose.plan import STOPPED, PlanEntry, PlanOptions, RunningService, RunningStack, plan_project

# A dataclass evaluates its annotations, which would load the planner with the daemon.
type _Options = PlanOptions
type _Plan = Sequence[PlanEntry]

MAX_CHANGE_BYTES = c.MAX_COMMAND_BYTES - 64 * 1024
"""The size of a deployment that leaves room for the release around it."""
_UPDATED = {"update": ("description", "metadata", "depends_on"), "scale": ("scale",), "route": ROUTING}
"""The fields of a service that each step of a plan sets."""


@dataclass(frozen=True, slots=True)
class StackChange:
    """The plan for a stack, which may be a new one."""

    call: Call
    stack: Stack | c.CreateStack
    rows: Mapping[str, Service]
    """The stack's services, by their names in lower case."""
    project: Project
    options: _Options
    plan: _Plan

    def command(self, secrets: Sequence[c.StackSecret], *, keeps_digests: bool) -> c.CreateStack | c.UpgradeStack:
        """Return the command for all steps but `confirm` and the removal of `retired` services; raises ApiError."""
        if not (excess := self._find_excess()):
            command = self._build(secrets, keeps_digests)
            if len(c.encode_command(command)) <= MAX_CHANGE_BYTES:
                return command
        what = excess or f"the changes have more than {MAX_CHANGE_BYTES // 1024} KiB"
        advice = "deploy some services first, as with `node compose up SERVICE…`"
        detail = f"{what}, which is too much for one request: {advice}"
        raise ApiError("MaxLimitExceeded", detail, extra={"reason": "TooMuchAtOnce"})

    def _build(self, secrets: Sequence[c.StackSecret], keeps_digests: bool) -> c.CreateStack | c.UpgradeStack:
        linked = [(each, each.wanted) for each in self.plan if each.wanted and each.steps.keys() & _LINKING]
        common: dict[str, Any] = {
            "services": tuple(self._created()),
            "links": {each.name: tuple((one.alias, one.target) for one in own.links) for each, own in linked},
            "routes": {each.name: _routes(each, own) for each, own in linked if own.config.balancer is not None},
            "secrets": tuple(secrets),
        }
        if isinstance(self.stack, c.CreateStack):
            return replace(self.stack, standby_seconds=self.project.standby_seconds, **common)
        changed = {one.field for each in self.plan if each.kind == "stack" and each.steps for one in each.differences}
        return c.UpgradeStack(
            id=self.stack.id,
            changes=(*self._loosen(), *(each for entry in self.plan for each in self._changes(entry, keeps_digests))),
            is_isolated=self.project.is_isolated if "isolated" in changed else None,
            standby_seconds=self.project.standby_seconds if "standby" in changed else None,
            named=tuple(self.project.services),
            **common,
        )

    def release(self, command: c.CreateStack | c.UpgradeStack, key: str) -> c.DeployRelease:
        """Return the release that consists of `command`."""
        starting = {each.name for each in self.plan if each.wanted and each.steps and not each.wanted.config.schedule}
        order = {each.name: tuple(sorted(starting.intersection(each.after))) for each in self.plan if each.steps}
        return c.DeployRelease(
            id=self.stack.id if isinstance(self.stack, Stack) else 0,
            key=key,
            upgrade=command,
            retired=tuple(row.id for row in self._removed() if not _has_ports(row)),
            order={name: first for name, first in order.items() if first},
            awaits_confirmation=not self.options.confirm_upgrade,
        )

    def _removed(self) -> Iterator[Service]:
        return (self.rows[each.name.lower()] for each in self.plan if "remove" in each.steps)

    def _skipped(self, wanted: ComposeService | None) -> tuple[str, ...]:
        """Return the dependencies for which a service does not wait, because of `no_deps`."""
        if wanted is None or not self.options.no_deps:
            return ()
        chosen = {each.name for each in self.plan if each.kind == "service"}
        return tuple(name for name in wanted.config.depends_on if self.project.names.get(name) not in chosen)

    def _created(self) -> Iterator[c.StackService]:
        for each in self.plan:
            if each.wanted and "create" in each.steps:
                yield c.StackService(
                    uuid=self.call.new_uuid(),
                    pace=each.wanted.strategy.default_pace,
                    skip_dependencies=self._skipped(each.wanted),
                    **fields_of(replace(each.wanted.config, start_on_create="start" in each.steps)),
                )

    def _loosen(self) -> Iterator[c.UpdateService]:
        """Drop the dependencies that the files no longer have: one that is reversed would close a cycle on the way."""
        for each in (each for each in self.plan if "update" in each.steps):
            if each.wanted and (row := self.rows.get(each.name.lower())):
                kept = {name: until for name, until in row.depends_on.items() if name in each.wanted.config.depends_on}
                yield from [c.UpdateService(id=row.id, depends_on=kept)] if kept != row.depends_on else ()

    def _changes(self, entry: PlanEntry, keeps_digests: bool) -> Iterator[c.ServiceCommand]:
        if entry.kind != "service" or (row := self.rows.get(entry.name.lower())) is None:
            return
        steps, fields = entry.steps, {}
        if "remove" in steps:
            yield from self._retire(row)
        if wanted := entry.wanted:
            config = wanted.config
            if "share" in steps:
                yield c.UpdateService(id=row.id, shared_volumes=config.shared_volumes)
            if "upgrade" in steps:
                upgrade = c.UpgradeService(
                    id=row.id,
                    launch=config.launch,
                    sidekicks=config.sidekicks,
                    abandon_data=tuple(entry.abandons_data),
                    **asdict(wanted.strategy),
                )
                yield _with_running_digests(upgrade, row) if keeps_digests else upgrade
            fields = {name: getattr(config, name) for step in steps for name in _UPDATED.get(step, ())}
            fields |= {"networks": config.networks} if entry.changes_networks else {}
        if "start" in steps:
            yield c.ActivateService(id=row.id)
        skipped = self._skipped(wanted) if steps or row.state in ("activating", "upgrading") else ()
        if fields or skipped or "confirm" in steps:  # A release waits for each service that has a command.
            yield c.UpdateService(id=row.id, skip_dependencies=skipped or None, **fields)

    def _retire(self, row: Service) -> Iterator[c.ServiceCommand]:
        """Free what a renamed service needs: a stopped one keeps its ports and domains until the release succeeds."""
        taken = {route_of(one) for each in self.plan if each.wanted for one in each.wanted.config.domains}
        if (kept := tuple(each for each in row.domains if route_of(each) not in taken)) != row.domains:
            yield c.UpdateService(id=row.id, domains=kept)
        if _has_ports(row):
            yield c.RemoveService(id=row.id)

    def _find_excess(self) -> str | None:
        changing = [(each.steps.keys(), each.wanted) for each in self.plan if each.wanted and each.steps]
        searches = sum(count_port_searches(each.config) for steps, each in changing if steps & {"create", "upgrade"})
        if searches * len(self.call.state.hosts) > MAX_HOST_SEARCHES:
            return f"{searches} services have ports with an address or without a public side"
        linked = (each for steps, each in changing if steps & _LINKING)
        if sum(len(each.routes.rules) + sum(len(one.ports) for one in each.links) for each in linked) > MAX_ROUTES:
            return f"the load balancers have more than {MAX_ROUTES} rules"
        graph = defaultdict[str, set[str]](set)
        for config in (*self.rows.values(), *(each.config for _, each in changing)):
            for name in (config.name, *(each.name for each in config.sidekicks)):
                graph[name.lower()].update(map(str.lower, config.depends_on))
        checked = [each.config.name.lower() for steps, each in changing if steps & {"create", "update"}]
        if _follows_too_many(graph, checked):
            return f"{len(checked)} services have over {MAX_DEPENDENCY_STEPS} dependencies, with the indirect ones"
        return None


_LINKING = frozenset({"create", "link", "route"})
"""The steps that set a service's links and rules."""


def _follows_too_many(graph: defaultdict[str, set[str]], starts: Sequence[str]) -> bool:
    followed = 0
    for start in starts:
        reached, waiting = {start}, [start]
        while waiting and followed <= MAX_DEPENDENCY_STEPS:
            needed = graph[waiting.pop()]
            followed += len(needed)
            waiting += needed - reached
            reached |= needed
    return followed > MAX_DEPENDENCY_STEPS


def _has_ports(row: Service) -> bool:
    return any(each.ports for each in launches_of(row.launch, row.sidekicks))


def _routes(entry: PlanEntry, wanted: ComposeService) -> c.StackRoutes:
    """Return a balancer's routes.  Port rules follow the steps that set its configuration, which has none."""
    return c.StackRoutes(
        link_ports={each.target: each.ports for each in wanted.links if each.ports},
        port_rules=wanted.routes.rules if entry.steps.keys() & {"create", "route"} else None,
    )


def _with_running_digests(command: c.UpgradeService, row: Service) -> c.UpgradeService:
    """Keep the digests that a service has for its tags: the registry's latest may be one that was rolled back."""
    launches = launches_of(command.launch, command.sidekicks)
    pulled = {each.image for each in launches if each.labels.get(PULL_LABEL) == "always"}
    return replace(command, builds={name: own for name, own in row.builds.items() if own.digest and name not in pulled})


def services_in(call: Call, stack: Stack | c.CreateStack) -> list[Service]:
    """Return the services of a stack that are not removed yet."""
    own = call.index.services_of_stack.get(stack.id, ()) if isinstance(stack, Stack) else ()
    return [row for row in own if row.state != "removed"]


def plan_change(
    call: Call, stack: Stack | c.CreateStack, rows: Sequence[Service], project: Project, options: PlanOptions
) -> StackChange:
    """Compare a project with its stack, whose services are `rows`; run it in a thread. Raises PlanError and ApiError.

    The project's secrets that have a value count as new or changed.
    """
    state, environment_id = call.state, stack.environment_id
    own = (each for each in state.certificates.values() if each.environment_id == environment_id)
    certificates = {each.name: each.id for each in own if each.removed is None}
    others = [row for row in state.services.values() if row.environment_id == environment_id]
    running = RunningStack(
        services=_running(state, rows),
        secrets={name: project.secrets.get(name) is None for name in secrets_by_name(state, environment_id)},
        link_targets={
            f"{state.stacks[row.stack_id].name}/{row.name}".lower() for row in others if row.state not in REMOVAL_STATES
        },
        certificates=certificates,
        is_isolated=stack.is_isolated if isinstance(stack, Stack) else None,
        standby_seconds=standby_seconds(state, stack) if isinstance(stack, Stack) else 0,
        other_domains=_other_domains(state, others, {row.id for row in rows}),
        hosts=_hosts(state, environment_id),
    )
    plan = plan_project(project, running, options)
    for entry in plan:
        if entry.wanted and entry.steps:
            entry.wanted = _resolve_balancer(entry.wanted, state, certificates)
            check_certificates(state, environment_id, entry.wanted.config.domains)
    return StackChange(call, stack, {row.name.lower(): row for row in rows}, project, options, plan)


def _running(state: State, rows: Sequence[Service]) -> dict[str, RunningService]:
    containers: dict[int | None, list[Container]] = {row.id: [] for row in rows}
    for each in state.containers.values():
        if each.service_id in containers and each.removed is None:
            containers[each.service_id].append(each)
    return {
        row.name.lower(): RunningService(
            to_compose_service(state, row),
            row.state,
            may_upgrade(row),
            anonymous_paths(containers[row.id]),
            unwritten_sources(state, row, volumes_in_use(state, row, containers[row.id])),
            [*earlier_launches(row)],
        )
        for row in rows
    }


def _hosts(state: State, environment_id: int) -> list[PlanHost]:
    published = defaultdict[int | None, set[int]](set)
    for row in state.containers.values():
        published[row.host_id].update(port.public for port in row.ports if row.removed is None)
    own = (row for row in state.hosts.values() if row.environment_id == environment_id and row.removed is None)
    return [PlanHost(row.id, row.rule_labels, own_ports_by_text(row), published[row.id]) for row in own]


def _other_domains(state: State, environment: Sequence[Service], own: Collection[int]) -> set[DomainSource] | None:
    """Return `RunningStack.other_domains` for the stack whose services have the ids `own`."""
    others = {row.id: row for row in environment if row.id not in own}
    if any(is_built_in_balancer(row) and row.state in STOPPED for row in others.values()):
        return None
    return {source for _, row, source in published_domains(state) if row.id in others}


def _resolve_balancer(service: ComposeService, state: State, certificates: Mapping[str, int]) -> ComposeService:
    """Return a balancer with its image and the ids of its certificates."""
    config, routes = service.config, service.routes
    if config.balancer is None:
        return service
    balancer = replace(
        config.balancer,
        certificate_ids=tuple(certificates[name] for name in routes.certificates),
        default_certificate_id=certificates.get(routes.default_certificate),
    )
    launch = balancer_launch(balancer_image(state), config.launch)
    return replace_fields(service, config=replace(config, launch=launch, balancer=balancer))
