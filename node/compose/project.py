"""The data model of a parsed compose project: the services and secrets of one stack.

A stack is a project's deployed group of services. A launch config holds a container's settings. Sidekicks are sidecar
containers of a service. A balancer is a load balancer service, whose port rules forward traffic to other services. A
selector chooses services or containers by their labels.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import asdict, dataclass, field, replace
from typing import NamedTuple

import msgspec

from node.model import (
    LaunchConfig,
    PortRule,
    Service,
    ServiceConfig,
    ServiceKind,
    ServiceLink,
    Sidekick,
    State,
    UsualPace,
)
from node.model.launch import HASH_LABEL
from node.model.local_images import BuildOptions
from node.state.jobs import runs_once
from node.state.rules.privileges import host_privileges
from node.state.service_kinds import runs_containers
from node.state.units import launches_of

DOCKER_FILE, RANCHER_FILE = "docker-compose.yml", "rancher-compose.yml"
HASH = HASH_LABEL
"""The label and metadata key for the config hash with which rancher-compose detects changed services."""
SIDEKICKS = "io.rancher.sidekicks"
"""The label of a service that names its sidekicks, which are services of their own in the file."""
IMAGES: Mapping[ServiceKind, str] = {
    "dnsService": "rancher/dns-service",
    "externalService": "rancher/external-service",
    "loadBalancerService": "rancher/load-balancer-service",
}
"""The placeholder image that marks each kind of service without an image of its own."""
SELECTORS = {
    "io.rancher.service.selector.link": "selector_link",
    "io.rancher.service.selector.container": "selector_container",
}
"""Maps each label that sets a selector in compose files to the ServiceConfig field that stores it."""
TARGET_LABEL = "io.rancher.loadbalancer.target."
"""Prefix of the label that holds the `ports` of a balancer's link; the target's name follows it."""
ROUTING = ("has_vip", "domains", "selector_link", "selector_container", "balancer", "external", "backup", "schedule")
"""The ServiceConfig fields that `up` applies without --upgrade: a service's traffic, backup settings and schedule."""
STRATEGY_FIELDS = {
    "batchSize": "batch_size",
    "intervalMillis": "interval_ms",
    "monitorMillis": "monitor_ms",
    "rollbackAfterMillis": "roll_back_after_ms",
    "startFirst": "start_first",
}
"""The fields of UpgradeStrategy that files can set, by their names in a stack spec."""

NameLookup = Callable[[int], str | None]
"""Returns the name of the resource with a given id, or None if it is gone."""


class NamedLink(NamedTuple):
    """A link to `SERVICE` of the same stack, or to `STACK/SERVICE`."""

    target: str
    alias: str
    ports: tuple[str, ...] = ()
    """For a balancer's link, the rules for forwarding to `target`, in Rancher 1.0's syntax."""


class NamedRule(NamedTuple):
    """A port rule whose service is given by name, as in NamedLink. `target` is empty if the rule has a selector."""

    target: str
    rule: PortRule


class NamedRoutes(NamedTuple):
    """The port rules and certificates of a balancer, with names instead of ids."""

    rules: tuple[NamedRule, ...] = ()
    certificates: tuple[str, ...] = ()
    default_certificate: str = ""

    @property
    def all_certificates(self) -> set[str]:
        return {*self.certificates, self.default_certificate} - {""}


class ComposeFiles(msgspec.Struct, frozen=True):
    """The text of docker-compose.yml and rancher-compose.yml, or a chunk of each."""

    docker: str = ""
    rancher: str = ""


@dataclass(frozen=True, slots=True)
class UpgradeStrategy:
    """How a service is upgraded."""

    batch_size: int = 1
    interval_ms: int = 1000
    start_first: bool = False
    """Whether each new container starts before the old one stops."""
    roll_back_after_ms: int | None = None
    """How long new containers may take to run and be healthy before an automatic rollback; None disables it."""
    monitor_ms: int = 0
    """How long each batch of new containers must keep running before the upgrade continues."""
    start_together: bool = False
    """As in `UpgradePace`."""

    @property
    def default_pace(self) -> UsualPace | None:
        """This strategy as the default upgrade settings to store with a new service; None if nothing is customised."""
        return None if self == UpgradeStrategy() else UsualPace(**asdict(self))


@dataclass(frozen=True, slots=True)
class ComposeService:
    """A service with its sidekicks, as files describe it."""

    config: ServiceConfig
    links: tuple[NamedLink, ...] = ()
    strategy: UpgradeStrategy = field(default_factory=UpgradeStrategy)
    sets_scale: bool = False
    """Whether `up` also sets the scale of an existing service, and not only that of a new one."""
    sets_restart: bool = field(default=True, compare=False)
    """Whether the files specify a restart policy."""
    routes: NamedRoutes = field(default_factory=NamedRoutes)
    """The rules and certificates of `config.balancer`, by name."""
    keeps_domains: bool = field(default=False, compare=False)
    """Whether the files omit domains, so that an existing service keeps its own."""
    keeps_vip: bool = field(default=False, compare=False)
    """Whether an existing service keeps its virtual IP setting (`has_vip`), because the files do not specify it."""
    sets_batches: bool = field(default=False, compare=False)
    """Whether the files say how many containers are replaced at a time, or how far apart."""
    sets_order: bool = field(default=False, compare=False)
    """Whether the files say if new containers start before the old ones stop."""

    @property
    def restarts_by_default(self) -> bool:
        """Whether a container that completes is restarted only because the files say nothing, unlike in Compose."""
        return not (self.sets_restart or runs_once(self.config.launch) or self.config.schedule)

    @property
    def targets(self) -> set[str]:
        """The services that its links and rules name."""
        return {each.target for each in self.links} | {each.target for each in self.routes.rules if each.target}


@dataclass(frozen=True, slots=True)
class ComposeBuild:
    """How the local image `name` is built."""

    name: str
    options: BuildOptions
    folder: str
    """The folder of the build context; empty if the context is a URL."""
    inline: str | None = None
    """The text of the Dockerfile, if the compose file has it."""
    is_always: bool = False
    """Whether every `up` rebuilds the image (`pull_policy: build`)."""
    secrets: Mapping[str, Callable[[], bytes | None]] = field(default_factory=dict, repr=False, compare=False)
    """The reader of each secret by its id: only a build needs the value. It returns None for a variable that is not
    set, and raises ComposeError."""


@dataclass(frozen=True, slots=True)
class Project:
    """A parsed compose project, which describes one stack."""

    name: str
    services: Mapping[str, ComposeService]
    """The services of the active profiles, by their name in the stack."""
    names: Mapping[str, str]
    """Maps each service name, as spelled in the files or in the stack, to its name in the stack.

    A sidekick maps to its primary service. Services of inactive profiles are included.
    """
    placeholders: tuple[str, ...] = ()
    """The services that the files list without any settings, and that must therefore already exist in the stack."""
    secrets: Mapping[str, bytes | None] = field(default_factory=dict, repr=False)
    """The content of each secret and config in use, by its name in the cluster; None if it must already exist."""
    warnings: tuple[str, ...] = ()
    from_stack: tuple[str, ...] = ()
    """The names of the interpolation variables whose values were taken from the deployed stack."""
    folder: str = "/"
    is_named_after_folder: bool = False
    """Whether `name` comes from the folder, because no option, variable or file gives one."""
    relative_mounts: Mapping[str, str] = field(default_factory=dict)
    """Maps the source path of each relative bind mount to how the files declare it, or to "" if they do not.

    `copy` is an uploaded read-only copy, and `data` is a volume that is filled only once.
    """
    host: str = ""
    """The host to which the files pin the stack, if any."""
    builds: Mapping[str, ComposeBuild] = field(default_factory=dict, repr=False)
    """The image builds, by the image reference that the services use for the result."""
    is_isolated: bool | None = None
    """The value of `x-corral.isolated`; None if the files do not set it."""
    standby_seconds: int | None = None
    """The value of `x-corral.standby`, with 0 for `off`; None if the files do not set it."""
    declares_networks: bool = False
    own_volumes: frozenset[str] = frozenset()
    """The names in the cluster of the mounted volumes that belong to the project, which external volumes do not."""
    aliases: Mapping[str, str] = field(default_factory=dict)
    """The names that files use for the environment's renamed volumes, by Docker's name, which launch configs have."""
    with_profiles: frozenset[str] = frozenset()
    """The services that are only active with a profile."""
    is_legacy: bool = False
    """Whether a service comes from a file of version 1."""

    @property
    def isolates_new_stack(self) -> bool | None:
        """Whether a stack that is created from the files is isolated; None if they leave that to the cluster."""
        return (self.declares_networks or None) if self.is_isolated is None else self.is_isolated

    def docker_name(self, volume: str) -> str:
        """Return Docker's name for the volume that the files call `volume`."""
        return next((name for name, alias in self.aliases.items() if alias == volume), volume)


def to_compose_service(state: State, service: Service) -> ComposeService:
    """Convert a deployed service to a ComposeService, looking up the names of its targets and certificates."""

    def target_name(service_id: int) -> str | None:
        target = state.services.get(service_id)
        if target is None or target.removed is not None:
            return None
        return ("" if target.stack_id == service.stack_id else f"{state.stacks[target.stack_id].name}/") + target.name

    def certificate_name(certificate_id: int) -> str | None:
        row = state.certificates.get(certificate_id)
        return None if row is None or row.removed is not None else row.name

    return with_names(service, service.links, target_name, certificate_name)


def with_names(
    config: ServiceConfig, links: Iterable[ServiceLink], target: NameLookup, certificate: NameLookup
) -> ComposeService:
    """Build a ComposeService in which link targets, rule targets and certificates are names instead of ids.

    `target` looks up service names, and `certificate` certificate names. References to removed resources are omitted.
    So are links created by a selector, since compose files do not set them.
    """
    named = tuple(
        NamedLink(name, (config.balancer is None and link.name) or name.rpartition("/")[2], link.ports)
        for link in links
        if not link.is_selected and (name := target(link.service_id))
    )
    if (balancer := config.balancer) is None:
        return ComposeService(config, named)
    rules = tuple(
        NamedRule(name, msgspec.structs.replace(rule, service_id=None))
        for rule in balancer.port_rules
        if (name := "" if rule.service_id is None else target(rule.service_id)) is not None
    )
    default = balancer.default_certificate_id and certificate(balancer.default_certificate_id)
    routes = NamedRoutes(rules, tuple(filter(None, map(certificate, balancer.certificate_ids))), default or "")
    return ComposeService(config, named, routes=routes)


def with_launches(project: Project, change: Callable[[ServiceConfig, LaunchConfig], LaunchConfig]) -> Project:
    """Return the project with each launch config, including sidekicks', replaced by `change(service, launch)`.

    Services without containers are skipped. The HASH labels are not recomputed.
    """
    services = dict(project.services)
    for name, each in project.services.items():
        if runs_containers(config := each.config):
            sidekicks = tuple(Sidekick(name=one.name, launch=change(config, one.launch)) for one in config.sidekicks)
            config = msgspec.structs.replace(config, launch=change(config, config.launch), sidekicks=sidekicks)
            services[name] = replace(each, config=config)
    return replace(project, services=services)


def with_secret_names(launch: LaunchConfig, names: Mapping[str, str]) -> LaunchConfig:
    """Return a launch config that mounts other secrets; `names` maps old names to new ones."""
    mounts = (msgspec.structs.replace(each, name=names.get(each.name, each.name)) for each in launch.secrets)
    return msgspec.structs.replace(launch, secrets=tuple(mounts))


def selector_labels(config: ServiceConfig) -> dict[str, str]:
    """Return a service's selectors in the form that compose files use: as labels with the keys in SELECTORS."""
    return {label: text for label, name in SELECTORS.items() if (text := getattr(config, name))}


def named_volumes(services: Iterable[ServiceConfig]) -> set[str]:
    """Return the named volumes of services and their sidekicks."""
    launches = (launch for each in services for launch in launches_of(each.launch, each.sidekicks))
    return {name for launch in launches for name in launch.named_volumes}


def privileged_services(services: Iterable[ServiceConfig]) -> list[str]:
    """Return the names of the services that have privileges on their hosts, also through a sidekick."""
    return [
        each.name
        for each in services
        if any(any(host_privileges(one)) for one in launches_of(each.launch, each.sidekicks))
    ]


def service_name(name: str) -> str:
    """Convert a service's name in a compose file to a DNS label."""
    return re.sub(r"[^a-zA-Z0-9-]", "-", name).strip("-")


def stack_name(name: str) -> str:
    """Convert the name of a project or its folder to a stack name."""
    name = re.sub(r"[^a-z0-9-]", "-", name.lower())
    return (f"x{name}" if name.startswith("-") else name).rstrip("-")
