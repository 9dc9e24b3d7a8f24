"""Plans the steps that make a running stack match its compose files.

node.api.definitions.stack_changes describes the stack, and makes one command of the steps.  Planning again after that
yields no steps, unless the options force some.

The project is what the files describe, and the stack is its deployed group of services. An upgrade replaces a service's
containers, and keeps the old ones until it is confirmed or rolled back.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from graphlib import CycleError, TopologicalSorter
from typing import Literal, NamedTuple

import msgspec

from node.compose.diff import Difference, compare, merge_for_upgrade
from node.compose.hosts import PlanHost, find_reserved_port, pick_free_port, published_ports
from node.compose.kept_domains import describe_kept_domains
from node.compose.project import HASH, ComposeService, Project
from node.lists import abbreviate
from node.model import STEADY_MS, LaunchConfig, PortBinding, ServiceConfig
from node.state.clashes import can_start_first
from node.state.jobs import runs_once
from node.state.resources.published import PortSpec, mapping_text
from node.state.rules.domains import route_of
from node.state.rules.networks import is_internal_only
from node.state.service_kinds import runs_containers
from node.state.traffic.domains import HTTP_PORT, HTTPS_PORT, DomainSource, lifted_restrictions
from node.state.traffic.traefik import is_traefik
from node.state.units import launches_of
from node.state.volumes.databases import is_known_server
from node.state.volumes.kept_data import MAX_NAMED, abandoned_data, data_name, lacking_consent
from node.state.volumes.mounts import MOVE_LABEL, is_folder, mounts_with_targets
from node.state.volumes.postgres_versions import POSTGRES_ADVICE, why_data_is_unreadable
from node.state.volumes.single_writer import VOLUMES_LABEL, why_old_stops_first
from node.state.volumes.slots import inherits_volume

Step = Literal["create", "share", "update", "upgrade", "scale", "link", "route", "confirm", "start", "remove"]
"""One operation of a plan, on a service or a secret.

`create` adds a missing service or secret. `update` changes a secret's value, or service fields that need no new
containers. `upgrade` replaces a service's containers, and `confirm` then removes the old ones.
`scale` sets the number of containers, `start` starts a new or stopped service, and `remove` deletes a
service that the files no longer have.

`link` sets a service's links, and `route` its domains, selectors, networks, load balancer rules and backup settings.
`share` sets its shared volumes, and comes before `upgrade` and `scale`, which depend on those.
"""
STOPPED = ("inactive", "deactivating")
"""The states in which a service counts as stopped."""
_BY_EVERY_UP: Mapping[str, Step] = {"scale": "scale", "links": "link", "route": "route", "share": "share"}
"""The effects that need no --upgrade, each with its step."""


class RunningService(NamedTuple):
    """A deployed service, with its state."""

    service: ComposeService
    state: str
    may_upgrade: bool
    anonymous_volumes: Collection[str] = ()
    """Mount paths of the anonymous volumes in which its containers have data."""
    unwritten: Collection[str] = ()
    """The volumes and folders of its launch configs to which no container has written."""
    earlier: Sequence[LaunchConfig] = ()
    """The launch configs in its history; needed only if the major version of a PostgreSQL server changes."""

    def loses(self, new: ServiceConfig) -> list[str]:
        """List the data that an upgrade to `new` would leave behind."""
        return abandoned_data(self.service.config, new.launch, new.sidekicks, self.anonymous_volumes, self.unwritten)


@dataclass(frozen=True, slots=True)
class RunningStack:
    """The deployed state of a stack, as input for planning.  Service names are in lower case."""

    services: Mapping[str, RunningService] = field(default_factory=dict)
    secrets: Mapping[str, bool] = field(default_factory=dict)
    """Whether each existing secret is up to date, by name: false if the files give it another value."""
    link_targets: Collection[str] = ()
    """The services that links may point to, including those of other stacks, as `stack/service`."""
    certificates: Collection[str] = ()
    """The names of the environment's certificates."""
    is_isolated: bool | None = None
    """None if the stack does not exist yet."""
    standby_seconds: int = 0
    other_domains: Collection[DomainSource] | None = None
    """The sources of other stacks' domains; None if the built-in balancer is stopped, or its ports do not matter."""
    hosts: Sequence[PlanHost] = ()
    """The hosts of the environment; may be empty if the project publishes no ports."""


@dataclass(frozen=True, slots=True)
class PlanOptions:
    """The command and its options, named as in `node compose`."""

    command: Literal["up", "create", "diff"] = "up"
    services: Sequence[str] = ()
    """The selected services; empty selects all.

    Unless `no_deps` is set, their dependencies are created and started too, but not upgraded.
    """
    no_deps: bool = False
    upgrade: bool = False
    """Whether to upgrade services that differ from the files, instead of warning about them."""
    force_upgrade: bool = False
    """Whether to upgrade unchanged services too."""
    new_builds: Collection[str] = ()
    """The services that count as changed because their image tag now has another digest."""
    abandon_data: Sequence[str] = ()
    """The names of the volumes and paths with data that upgrades may drop."""
    confirm_upgrade: bool = False
    prune: bool = False
    """Whether to remove the stack's services that are not in the files."""
    batch_size: int | None = None
    """Containers to upgrade at a time; None uses the files' value."""
    interval_ms: int | None = None
    """The pause between upgrade batches; None uses the files' value."""
    start_stopped: bool = True
    """Whether existing services that are stopped are started too, and not only new services."""
    upgrade_unhashed: bool = True
    """Whether a deployed service without a config hash counts as changed, as it does in rancher-compose.

    Only services that were created from compose files carry such a hash.
    """
    is_release: bool = False
    """Whether upgrades by default monitor new containers and start them first."""


@dataclass(slots=True)
class PlanEntry:
    """The planned steps for one service, one secret or the stack itself; `steps` maps each to its reason."""

    kind: Literal["service", "secret", "stack"]
    name: str
    steps: dict[Step, str] = field(default_factory=dict)
    differences: Sequence[Difference] = ()
    warning: str = ""
    """A warning that the service differs from the files and is not being upgraded; otherwise empty."""
    note: str = ""
    """A warning about effects that are not evident from the files, and that the user may not want."""
    remarks: list[str] = field(default_factory=list)
    """Explanations that ask for no action."""
    abandons_data: Sequence[str] = ()
    """The names of the volumes and paths with data that the upgrade may drop."""
    lifted_restrictions: str = ""
    """The restrictions that the whole plan takes from domains, in words."""
    wanted: ComposeService | None = None
    """The desired service, which the steps apply; None unless the files describe it. `create` includes its links."""
    after: Collection[str] = ()
    """Names of the services that start first because this one links to them."""

    @property
    def changes_networks(self) -> bool:
        """Whether the step `route` gives an existing service other networks."""
        return "route" in self.steps and any(each.field == "networks" for each in self.differences)


@dataclass(eq=False)
class PlanError(Exception):
    """A plan that cannot work because of the service, secret, certificate or link target `name`."""

    reason: Literal[
        "no service", "no secret", "no link target", "removing", "busy", "immutable", "data", "hyphens",
        "no certificate", "port", "version",
    ]  # fmt: skip
    """What is wrong.

    `no service`, `no secret`, `no link target` and `no certificate`: the resource `name` does not exist.
    `removing` and `busy`: the service's state forbids the change. `immutable`: no upgrade can change a differing field.
    `data`: the upgrade would abandon data. `hyphens`: a new name contains `--`.
    `port`: the service would wait forever for a port that Corral or its built-in balancer has.
    `version`: the new version of a database could not read its data.
    """
    name: str = ""
    why: str = ""
    """Details for the reasons `immutable`, `data`, `hyphens`, `port` and `version`; for `busy`, the state."""
    advice: str = ""
    """What to do about the reasons `hyphens`, `port` and `version`."""

    def __str__(self) -> str:
        return _WORDS.get(self.reason, "service {0}: {1}: {2}").format(self.name[:130], self.why, self.advice)


_WORDS = {
    "no service": "service {} needs an image",
    "no secret": "the environment has no secret {}: create it first",
    "no certificate": "the environment has no certificate {}: add it first",
    "no link target": "there is no service {} to link to: expected one of the stack, or STACK/SERVICE",
    "removing": "service {} is being removed: wait for that",
    "busy": "service {} is {}: finish its upgrade or roll it back, or wait",
    "immutable": "service {}: {}: give it another name in the files, or remove it first",
    "data": "service {} would start without its data in {}: keep that mount, or give that up",
}


@dataclass(eq=False)
class DataLossError(PlanError):
    """A PlanError with the reason `data`."""

    names: Sequence[str] = ()
    """What `abandon_data` lacks."""
    renames: Mapping[str, str] = field(default_factory=dict)
    """The volumes among `names` that the files replace by others, each with its replacement."""


def plan_project(project: Project, stack: RunningStack, options: PlanOptions) -> list[PlanEntry]:
    """Return the plan: one entry for each used secret, each selected service and each service to remove.

    An entry that needs no change has no steps. Raises PlanError.
    """
    names = chosen_services(project, options)
    if options.command in ("up", "create"):
        _check_references(list(_described(project, names)), names, stack)
    secrets = [_plan_secret(name, project, stack, options) for name in secrets_of(project, options)]
    named = set(options.services or names)
    for_needed = PlanOptions(options.command, start_stopped=options.start_stopped)
    services = [_plan_service(name, project, stack, options if name in named else for_needed) for name in names]
    _check_database_versions(services, stack)
    _check_keeps_data(services, stack, project.aliases)
    order = _order(project)
    known = {name.lower() for name in project.names.values()}
    orphans = [
        each.service.config.name
        for key, each in stack.services.items()
        if options.prune and key not in known and each.state != "removing"
    ]
    removals = [PlanEntry("service", name, {"remove": "the files have it in no profile"}) for name in orphans]
    services = [replace(each, after=order.get(each.name, ())) for each in services]
    if options.command == "up" and _needs_built_in_balancer([*services, *removals], stack):
        _check_web_ports(services, project, stack)
    if options.command == "up":
        _check_reserved_ports(services, project, stack)
    _note_lifted_restrictions([*services, *removals], stack)
    return [
        *secrets,
        *services,
        *removals,
        *_plan_isolation(project, stack, options),
        *_plan_standby(project, stack, options),
    ]


def _check_database_versions(plan: Sequence[PlanEntry], stack: RunningStack) -> None:
    for each in plan:
        if each.wanted and "upgrade" in each.steps and (running := stack.services.get(each.name.lower())):
            old, new, anonymous = running.service.config, each.wanted.config, running.anonymous_volumes
            why = why_data_is_unreadable(
                old, new, anonymous=anonymous, unwritten=running.unwritten, earlier=running.earlier
            )
            if why:
                raise PlanError("version", each.name, why, POSTGRES_ADVICE)


def _check_keeps_data(plan: Sequence[PlanEntry], stack: RunningStack, aliases: Mapping[str, str]) -> None:
    """Raise DataLossError if an upgrade abandons data that the user has not named. The error names all such data."""
    losses, renames = dict[str, list[str]](), dict[str, str]()
    for each in plan:
        if each.wanted and "upgrade" in each.steps and (running := stack.services.get(each.name.lower())):
            if lost := lacking_consent(running.loses(each.wanted.config), each.abandons_data, aliases):
                losses[each.name] = lost
            replaced = _replaced_volumes(running.service.config, each.wanted.config)
            renames |= {aliases.get(old, old): new for old, new in replaced if old in lost and new not in aliases}
    if losses:
        shown = {name: abbreviate([aliases.get(one, one) for one in lost], MAX_NAMED) for name, lost in losses.items()}
        first, *others = shown
        why = "; ".join((shown[first], *(f"{name} would start without {shown[name]}" for name in others)))
        names = dict.fromkeys(data_name(one, aliases) for lost in losses.values() for one in lost)
        raise DataLossError("data", first, why, names=tuple(names), renames=renames)


def _replaced_volumes(old: ServiceConfig, new: ServiceConfig) -> Iterator[tuple[str, str]]:
    """Yield the old and the new name for each path at which a service gets a named volume in place of another."""
    before, after = (
        {
            path: name
            for one in launches_of(each.launch, each.sidekicks)
            for name, path, _ in mounts_with_targets(one.data_volumes)
            if not is_folder(name)
        }
        for each in (old, new)
    )
    return (
        (name, after[path]) for path, name in before.items() if path in after and after[path] not in before.values()
    )


def _note_lifted_restrictions(plan: Sequence[PlanEntry], stack: RunningStack) -> None:
    """Add a note if the plan removes restrictions of domains. One entry gets it, as domains move between services."""
    before = {name: (each.service.config.launch, each.service.config.domains) for name, each in stack.services.items()}
    after = dict(before)
    changing = [each for each in plan if each.steps.keys() & {"create", "upgrade", "route", "remove"}]
    for each in changing:
        old = after.pop(name := each.name.lower(), None)
        if new := each.wanted and each.wanted.config:
            after[name] = (old[0] if old and "upgrade" not in each.steps else new.launch), new.domains
    if lifted := ", ".join(lifted_restrictions(before.values(), after.values())):
        entry = next((each for each in changing if "route" in each.steps), changing[0])
        entry.lifted_restrictions = lifted
        entry.note = "; ".join(filter(None, (entry.note, f"the files remove the restriction {lifted}")))


def web_ports(config: ServiceConfig) -> list[PortSpec]:
    """Return the ports of a service that the built-in balancer publishes too."""
    return [
        port for port in published_ports(config) if port.protocol == "tcp" and port.public in (HTTP_PORT, HTTPS_PORT)
    ]


def _needs_built_in_balancer(plan: Sequence[PlanEntry], stack: RunningStack) -> bool:
    """Whether the built-in balancer runs after the plan. A Traefik in the stack takes over the domains of labels."""
    if stack.other_domains is None:
        return False
    changed = {each.name.lower() for each in plan if each.wanted or "remove" in each.steps}
    configs = [each.service.config for name, each in stack.services.items() if name not in changed]
    configs += [each.wanted.config for each in plan if each.wanted]
    serves_labels = "label" in stack.other_domains and not any(is_traefik(each.launch) for each in configs)
    return serves_labels or "field" in stack.other_domains or any(each.domains for each in configs)


def _check_web_ports(plan: Sequence[PlanEntry], project: Project, stack: RunningStack) -> None:
    """Raise PlanError if a service gains port 80 or 443. A service that had its port before the balancer keeps it."""
    held = {port.public for each in stack.services.values() for port in web_ports(each.service.config)}
    for each in plan:
        for port in web_ports(each.wanted.config) if each.wanted and each.steps.keys() & {"create", "upgrade"} else ():
            if port.public not in held:
                why = f"the built-in balancer needs port {port.public} on every host, for the environment's domains"
                raise PlanError("port", each.name, why, _advice_on_port(each.name, port, project, stack))


def _check_reserved_ports(plan: Sequence[PlanEntry], project: Project, stack: RunningStack) -> None:
    """Raise PlanError if no host could ever take a new container, because Corral itself has one of its ports."""
    for each in plan:
        is_placed = each.wanted and each.wanted.config.scale and each.steps.keys() & {"create", "upgrade"}
        if each.wanted and is_placed and (found := find_reserved_port(each.wanted.config, stack.hosts)):
            raise PlanError("port", each.name, found[1], _advice_on_port(each.name, found[0], project, stack))


def _advice_on_port(name: str, port: PortSpec, project: Project, stack: RunningStack) -> str:
    services = (*project.services.values(), *(each.service for each in stack.services.values()))
    free = pick_free_port(port.public or 0, stack.hosts, (each.config for each in services))
    mapping = mapping_text(PortBinding(public=free, private=port.private, protocol=port.protocol, bind=port.bind))
    advice = f'publish a free port, such as "{mapping.removesuffix("/tcp")}"'
    # The balancer ends TLS itself, so a container's port for HTTPS is no target.
    target = "HTTP_PORT" if HTTPS_PORT in (port.public, port.private) else port.private
    domain = f"`x-corral: {{domains: [{name.lower()}.example.com:{target}]}}`"
    return f"replace the port with {domain}, or {advice}" if port.protocol == "tcp" else advice


def _plan_isolation(project: Project, stack: RunningStack, options: PlanOptions) -> Iterator[PlanEntry]:
    """Yield an entry if the files change the isolation of the stack, or if that will not hold as they suggest."""
    wanted = project.isolates_new_stack if stack.is_isolated is None else project.is_isolated
    entry, is_isolated = PlanEntry("stack", project.name), stack.is_isolated if wanted is None else wanted
    if stack.is_isolated not in (None, is_isolated):
        entry.differences = [Difference("isolated", stack.is_isolated, is_isolated, "update")]
        entry.steps = {"update": "the files change isolated"} if options.command == "up" else {}
    if is_isolated and (outside := ", ".join(_outside_overlay(project))):
        entry.note = f"isolation does not cover {outside}: leave out `network_mode`"
    elif entry.differences:
        entry.note = f"the files turn isolation {'on' if is_isolated else 'off'}"
        entry.note += "" if options.is_release else ", which a rollback does not undo"
    elif project.isolates_new_stack and not is_isolated:
        entry.note = "the stack is not isolated, so its networks keep nothing apart: set `x-corral: {isolated: true}`"
    if entry.note and (options.command in ("up", "diff") or stack.is_isolated is None):
        yield entry


def _plan_standby(project: Project, stack: RunningStack, options: PlanOptions) -> Iterator[PlanEntry]:
    """Yield an entry if the files change the standby of a stack that exists."""
    old, new = stack.standby_seconds, project.standby_seconds
    if stack.is_isolated is not None and new not in (None, old) and options.command != "create":
        difference = Difference("standby", f"{old}s" if old else "off", f"{new}s" if new else "off", "update")
        entry = PlanEntry("stack", project.name, differences=[difference])
        entry.steps = {"update": "the files change standby"} if options.command == "up" else {}
        if not old:
            entry.note = "volumes that are not in their host's pool yet move there, so their containers restart once"
        yield entry


def _outside_overlay(project: Project) -> Iterator[str]:
    for name, each in project.services.items():
        if any(
            one.network_mode in ("bridge", "host") for one in launches_of(each.config.launch, each.config.sidekicks)
        ):
            yield name


def _check_references(services: Sequence[ComposeService], names: Sequence[str], stack: RunningStack) -> None:
    for target in sorted({one for each in services for one in each.targets} - {*names}):
        if target.lower() not in stack.services and target.lower() not in stack.link_targets:
            raise PlanError("no link target", target)
    for name in sorted({name for each in services for name in each.routes.all_certificates}):
        if name not in stack.certificates:
            raise PlanError("no certificate", name)


def secrets_of(project: Project, options: PlanOptions) -> list[str]:
    """Return the names of the secrets that the chosen services use."""
    configs = (each.config for each in _described(project, chosen_services(project, options)))
    launches = (launch for config in configs for launch in launches_of(config.launch, config.sidekicks))
    return sorted({name for launch in launches for name in launch.secret_names})


def chosen_services(project: Project, options: PlanOptions) -> list[str]:
    """Return the services that `options` select, followed by all that these need, unless `no_deps` is set."""
    found = list(options.services or [*project.services, *project.placeholders])
    known = set(found)
    for name in () if options.no_deps else found:
        found += (more := sorted(needed_by(project, name) - known))
        known.update(more)
    return found


def _described(project: Project, names: Sequence[str]) -> Iterator[ComposeService]:
    return (project.services[name] for name in names if name in project.services)


def _plan_secret(name: str, project: Project, stack: RunningStack, options: PlanOptions) -> PlanEntry:
    if name in stack.secrets:
        stays = stack.secrets[name] or options.command == "create"
        return PlanEntry("secret", name, {} if stays else {"update": "its value differs"})
    if project.secrets.get(name) is None:
        raise PlanError("no secret", name)
    return PlanEntry("secret", name, {"create": "the environment lacks it"})


def _plan_service(name: str, project: Project, stack: RunningStack, options: PlanOptions) -> PlanEntry:
    running = stack.services.get(name.lower())
    planned = PlanEntry("service", name, wanted=project.services.get(name))
    if running is None:
        if planned.wanted is None:
            raise PlanError("no service", name)
        for part in (name, *(each.name for each in planned.wanted.config.sidekicks)):
            if "--" in part:
                why = "it has two hyphens in a row; `_` and `.` become hyphens"
                raise PlanError("hyphens", part, why, "rename it in the files")
        planned.steps["create"] = "the stack lacks it"
    elif running.state == "removing" and options.command in ("up", "create"):
        raise PlanError("removing", name)
    elif planned.wanted is not None:
        declared = planned.wanted
        _plan_changes(planned, running, _keep_unspecified(declared, running.service.config, project), options)
        kept = describe_kept_domains(planned.wanted.config.domains if declared.keeps_domains else ())
        planned.note = "; ".join(filter(None, (planned.note, kept)))
    if options.is_release and planned.wanted is not None:
        planned.wanted = _with_release_strategy(planned.wanted, running, options)
        planned.remarks += _differences_from_compose(planned, planned.wanted.config, running)
    state = "new" if running is None else running.state
    is_upgraded = state in ("upgrading", "upgraded") or ("upgrade" in planned.steps and state != "inactive")
    if options.confirm_upgrade and is_upgraded:
        planned.steps["confirm"] = "its upgrade keeps the old containers"
    if options.command == "up" and (running is None or (options.start_stopped and state in STOPPED)):
        planned.steps["start"] = f"it is {state}"
    return planned


def _differences_from_compose(planned: PlanEntry, new: ServiceConfig, running: RunningService | None) -> Iterator[str]:
    """Yield a remark for each difference in the table of docs/reference/compose.md that these steps bring about."""
    if new.has_vip and new.scale > 1 and (running is None or running.service.config.scale <= 1):
        yield f"unlike in Docker Compose, its name has one address for all replicas: tasks.{new.name} lists them"
    if planned.changes_networks and "upgrade" not in planned.steps:
        yield "unlike in Docker Compose, it keeps its containers when its networks change"


def _with_release_strategy(
    wanted: ComposeService, running: RunningService | None, options: PlanOptions
) -> ComposeService:
    old, pace = (running.service if running else wanted).config, wanted.strategy
    if not wanted.sets_order:
        pace = replace(pace, start_first=can_start_first(wanted.config, launches_of(old.launch, old.sidekicks)))
    pace = replace(pace, start_together=not (wanted.sets_batches or options.batch_size or options.interval_ms))
    return replace(wanted, strategy=replace(pace, monitor_ms=pace.monitor_ms or STEADY_MS, roll_back_after_ms=None))


def _keep_unspecified(wanted: ComposeService, old: ServiceConfig, project: Project) -> ComposeService:
    """Keep the domains and stable address if the files omit them, except domains that they give to another service."""
    config = wanted.config
    if wanted.keeps_domains and old.domains:
        given = {route_of(domain) for each in project.services.values() for domain in each.config.domains}
        kept = tuple(domain for domain in old.domains if route_of(domain) not in given)
        config = msgspec.structs.replace(config, domains=kept)
    return replace(wanted, config=msgspec.structs.replace(config, has_vip=old.has_vip) if wanted.keeps_vip else config)


def _plan_changes(planned: PlanEntry, running: RunningService, wanted: ComposeService, options: PlanOptions) -> None:
    old, pace = running.service.config, wanted.strategy
    planned.differences = found = compare(running.service, wanted)
    interval_ms = pace.interval_ms if options.interval_ms is None else options.interval_ms
    pace = replace(pace, batch_size=options.batch_size or pace.batch_size, interval_ms=interval_ms)
    planned.wanted = replace(wanted, config=merge_for_upgrade(old, wanted.config), strategy=pace)
    # Rancher's UI gave every service a terminal, so its files set these keys for services created by hand.
    ignored = () if HASH in old.metadata else ("tty", "stdin_open")
    unapplied = [each for each in found if each.effect not in _BY_EVERY_UP and each.field not in ignored]
    if options.upgrade or options.force_upgrade:
        _plan_upgrade(planned, running, wanted, options)
    elif unapplied and options.command != "diff":
        planned.warning = f"Service {planned.name} is out of sync with local configuration file"
    planned.wanted = _plan_sharing(planned, old, planned.wanted)
    if "upgrade" in planned.steps:
        planned.note = _note_on_data(planned.name, running, planned.wanted, options)
        planned.remarks += filter(None, [_why_stops_first(running, planned.wanted, options)])
    for effect, step in _BY_EVERY_UP.items() if options.command == "up" else ():
        if why := _changed(planned.differences, effect):
            planned.steps[step] = why


def _plan_sharing(planned: PlanEntry, old: ServiceConfig, wanted: ComposeService) -> ComposeService:
    """Return `wanted` with the volumes that stay shared: only the upgrade of a single container takes any away."""
    kept = () if old.scale <= 1 and "upgrade" in planned.steps else old.shared_volumes
    before, after = sorted(set(old.shared_volumes)), sorted({*wanted.config.shared_volumes, *kept})
    if before != after:
        difference = Difference("shared_volumes", before or None, after or None, "share")
        planned.differences = [*planned.differences, difference]
    return replace(wanted, config=msgspec.structs.replace(wanted.config, shared_volumes=tuple(after)))


def _plan_upgrade(planned: PlanEntry, running: RunningService, wanted: ComposeService, options: PlanOptions) -> None:
    old, new, found = running.service.config, wanted.config, planned.differences
    if fixed := [each for each in found if each.effect == "recreate"]:
        why = "; ".join(f"an upgrade cannot change {each.field} from {each.old} to {each.new}" for each in fixed)
        raise PlanError("immutable", planned.name, why)
    forced = "the upgrade is forced" if options.force_upgrade else ""
    is_unhashed = options.upgrade_unhashed and HASH not in old.launch.labels and running.may_upgrade
    rebuilt = "its image has a new digest" if planned.name in options.new_builds else ""
    confined = "it becomes internal, and loses NET_RAW" if is_internal_only(new) and not is_internal_only(old) else ""
    renewed = rebuilt or forced or confined or ("it has no hash" if is_unhashed else "")
    upgrade = _changed(found, "upgrade") or (renewed if runs_containers(new) else "")
    if upgrade and not running.may_upgrade and options.command != "diff":
        raise PlanError("busy", planned.name, running.state)
    rehash = "its hash changes with the upgrade" if upgrade and old.metadata != new.metadata else ""
    if why := _changed(found, "update") or forced or rehash:
        planned.steps["update"] = why
    if upgrade:
        planned.steps["upgrade"] = upgrade
        planned.abandons_data = options.abandon_data


def _why_stops_first(running: RunningService, wanted: ComposeService, options: PlanOptions) -> str | None:
    """Return why an upgrade has a gap for the sake of data; None if it has none, or would have one anyway."""
    old, new = running.service.config, wanted.config
    is_server = not (runs_once(new.launch) or new.schedule or running.state in STOPPED)
    if not (wanted.strategy.start_first or (options.is_release and is_server and not wanted.sets_order)):
        return None
    why = why_old_stops_first(launches_of(old.launch, old.sidekicks), new, running.anonymous_volumes)
    if why and VOLUMES_LABEL in why and any(map(is_known_server, launches_of(new.launch, new.sidekicks))):
        return "the old container stops first, as two database servers would corrupt its data"
    return why


def _note_on_data(name: str, running: RunningService, wanted: ComposeService, options: PlanOptions) -> str:
    lost = abbreviate(running.loses(wanted.config), MAX_NAMED)
    before, after = (launches_of(each.launch, each.sidekicks) for each in (running.service.config, wanted.config))
    has_new_image = name in options.new_builds or [each.image for each in before] != [each.image for each in after]
    stale = _note_on_old_files(after, running.anonymous_volumes) if has_new_image else ""
    return "; ".join(filter(None, (lost and f"its data in {lost} is left behind", stale)))


def _note_on_old_files(launches: Sequence[LaunchConfig], anonymous: Collection[str]) -> str:
    paths = ", ".join(path for path in anonymous if any(inherits_volume(each, path) for each in launches))
    advice = f"if it holds code and no data, set the label {MOVE_LABEL}=always"
    return paths and f"VOLUME {paths} counts as data, so it keeps its files and gets none of the new image: {advice}"


def _changed(differences: Sequence[Difference], effect: str) -> str:
    fields = ", ".join(each.field for each in differences if each.effect == effect)
    return fields and f"the files change {fields}"


def needed_by(project: Project, name: str, *, links: bool = True) -> set[str]:
    """Return the project's services that the service `name` directly needs.

    These are those of its `depends_on` and, with `links`, the targets of its links and port rules.
    """
    service = project.services.get(name)
    if service is None:
        return set()
    found = service.targets if links else set()
    found |= {project.names.get(each, each) for each in service.config.depends_on}
    return {each for each in found if each in project.services and each != name}


def _order(project: Project) -> dict[str, set[str]]:
    """Return for each service the targets of its links that come first; the cluster keeps the order of depends_on.

    Where links close a cycle they give way: the service that came first would wait for one that is not begun.
    """
    graph = {name: needed_by(project, name) for name in project.services}
    try:
        TopologicalSorter(graph).prepare()
    except CycleError:
        graph = {
            name: {each for each in needed if name not in _reached(graph, each)} | needed_by(project, name, links=False)
            for name, needed in graph.items()
        }
    return {name: each - needed_by(project, name, links=False) for name, each in graph.items()}


def _reached(graph: Mapping[str, set[str]], start: str) -> set[str]:
    found, waiting = {start}, [start]
    while waiting:
        more = graph[waiting.pop()] - found
        found |= more
        waiting += more
    return found
