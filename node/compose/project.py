"""What compose files ask for, after reading: a stack's services and secrets."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

from node.model import Service, ServiceConfig, State
from node.state.rules.privileges import host_privileges
from node.state.units import launches_of

DOCKER_FILE, RANCHER_FILE = "docker-compose.yml", "rancher-compose.yml"
HASH = "io.rancher.service.hash"
"""The label, and the key in a service's metadata, by which rancher-compose knows what it has deployed."""
SIDEKICKS = "io.rancher.sidekicks"
"""The label of a service that names its sidekicks, which are services of their own in the file."""
ALIAS_IMAGE = "rancher/dns-service"
"""What stands for the image of an alias."""
ROUTING = ("has_vip", "domains", "selector_link", "selector_container", "balancer", "external")
"""The fields of a service that say how traffic reaches it or where it goes on; every `up` sets them."""


class NamedLink(NamedTuple):
    """A link to `SERVICE` of the same stack, or to `STACK/SERVICE`."""

    target: str
    alias: str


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


def described(state: State, service: Service) -> ComposeService:
    """Return a service of the cluster with its links by name."""
    links = []
    for link in service.links:
        target = state.services.get(link.service_id)
        if target is not None and target.removed is None:
            prefix = "" if target.stack_id == service.stack_id else f"{state.stacks[target.stack_id].name}/"
            links.append(NamedLink(prefix + target.name, link.name or target.name))
    return ComposeService(service, tuple(links))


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
