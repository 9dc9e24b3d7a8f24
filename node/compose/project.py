"""What compose files ask for, after reading: a stack's services and secrets."""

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
from node.model.local_images import BuildOptions
from node.state.rules.privileges import host_privileges
from node.state.service_kinds import runs_containers
from node.state.units import launches_of

DOCKER_FILE, RANCHER_FILE = "docker-compose.yml", "rancher-compose.yml"
HASH = "io.rancher.service.hash"
"""The label, and the key in a service's metadata, by which rancher-compose knows what it has deployed."""
SIDEKICKS = "io.rancher.sidekicks"
"""The label of a service that names its sidekicks, which are services of their own in the file."""
IMAGES: Mapping[ServiceKind, str] = {
    "dnsService": "rancher/dns-service",
    "externalService": "rancher/external-service",
    "loadBalancerService": "rancher/load-balancer-service",
}
"""What stands for the image of the kinds that have none of their own."""
SELECTORS = {
    "io.rancher.service.selector.link": "selector_link",
    "io.rancher.service.selector.container": "selector_container",
}
"""Labels that are fields of the service."""
TARGET_LABEL = "io.rancher.loadbalancer.target."
"""With the name of a balancer's target behind it: the label that has the `ports` of that link."""
ROUTING = ("has_vip", "domains", "selector_link", "selector_container", "balancer", "external")
"""The fields of a service that say how traffic reaches it or where it goes on; every `up` sets them."""

Namer = Callable[[int], str | None]


class NamedLink(NamedTuple):
    """A link to `SERVICE` of the same stack, or to `STACK/SERVICE`."""

    target: str
    alias: str
    ports: tuple[str, ...] = ()
    """Of a balancer: its rules for the target, as in Rancher 1.0."""


class NamedRule(NamedTuple):
    """A port rule without the id of its service; the target is as in a link, or empty if the rule has a selector."""

    target: str
    rule: PortRule


class NamedRoutes(NamedTuple):
    """What a balancer refers to by ids, by names."""

    rules: tuple[NamedRule, ...] = ()
    certificates: tuple[str, ...] = ()
    default_certificate: str = ""

    @property
    def all_certificates(self) -> set[str]:
        return {*self.certificates, self.default_certificate} - {""}


class ComposeFiles(msgspec.Struct, frozen=True):
    """The text of both files, or a piece of it."""

    docker: str = ""
    rancher: str = ""


@dataclass(frozen=True, slots=True)
class UpgradeStrategy:
    """How a service is upgraded."""

    batch_size: int = 1
    interval_ms: int = 1000
    start_first: bool = False
    roll_back_after_ms: int | None = None
    monitor_ms: int = 0

    @property
    def as_usual(self) -> UsualPace | None:
        """What a new service keeps of it; None if that is the default."""
        return None if self == UpgradeStrategy() else UsualPace(**asdict(self))


@dataclass(frozen=True, slots=True)
class ComposeService:
    """A service with its sidekicks, as files describe it."""

    config: ServiceConfig
    links: tuple[NamedLink, ...] = ()
    strategy: UpgradeStrategy = field(default_factory=UpgradeStrategy)
    sets_scale: bool = False
    """Whether its scale also applies if it exists already."""
    says_restart: bool = field(default=True, compare=False)
    """Whether the files say what happens when its container ends."""
    routes: NamedRoutes = field(default_factory=NamedRoutes)
    """They stand for the rules and certificates in `config.balancer`."""
    keeps_domains: bool = field(default=False, compare=False)
    """Whether the files say nothing of its domains, so that those stay which it has."""
    keeps_vip: bool = field(default=False, compare=False)
    """The same for its stable address."""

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
    """The context; empty if that is a URL."""
    inline: str | None = None
    """The text of the Dockerfile, if the compose file has it."""
    is_always: bool = False


@dataclass(frozen=True, slots=True)
class Project:
    """One stack."""

    name: str
    services: Mapping[str, ComposeService]
    """Those of the active profiles, by their name in the stack."""
    names: Mapping[str, str]
    """The service in the stack for each name in the files or in the stack: also for sidekicks, and other profiles."""
    placeholders: tuple[str, ...] = ()
    """Services of which the files have only the name: they must exist."""
    secrets: Mapping[str, bytes | None] = field(default_factory=dict, repr=False)
    """The secrets and configs that the services use, by their name in the environment; None: it must exist."""
    warnings: tuple[str, ...] = ()
    from_stack: tuple[str, ...] = ()
    """The names of the variables that came from the stack in the cluster."""
    folder: str = "/"
    beside: Mapping[str, str] = field(default_factory=dict)
    """The mounted paths that the files give as relative ones, each with `copy` or `data` if they say which it is."""
    host: str = ""
    """The host on which the files keep the stack."""
    builds: Mapping[str, ComposeBuild] = field(default_factory=dict, repr=False)
    """By the image that stands for the result in the services."""


def described(state: State, service: Service) -> ComposeService:
    """Return a service of the cluster with names for what it refers to."""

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
    config: ServiceConfig, links: Iterable[ServiceLink], target: Namer, certificate: Namer
) -> ComposeService:
    """Return a service with names in place of ids; what has no name is gone, and left out.

    So are the links that its selector has made: they are not for files to set.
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
    """Return the project with a change to each launch config that runs containers; hashes stay those of the files."""
    services = dict(project.services)
    for name, each in project.services.items():
        if runs_containers(config := each.config):
            sidekicks = tuple(Sidekick(name=one.name, launch=change(config, one.launch)) for one in config.sidekicks)
            config = msgspec.structs.replace(config, launch=change(config, config.launch), sidekicks=sidekicks)
            services[name] = replace(each, config=config)
    return replace(project, services=services)


def selector_labels(config: ServiceConfig) -> dict[str, str]:
    """Return the selectors of a service as the labels that files have for them."""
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
    """Return a name of the files as a DNS label."""
    return re.sub(r"[^a-zA-Z0-9-]", "-", name).strip("-")


def stack_name(name: str) -> str:
    """Return the name of a project or its folder as that of a stack."""
    name = re.sub(r"[^a-z0-9-]", "-", name.lower())
    return (f"x{name}" if name.startswith("-") else name).rstrip("-")
