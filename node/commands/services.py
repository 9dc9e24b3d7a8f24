"""Commands for stacks, their services, and links between services."""

import msgspec

from node.commands.command import Command
from node.model import (
    LaunchConfig,
    PortRule,
    SealedSecret,
    ServiceChange,
    ServiceConfig,
    ServiceHealth,
    ServiceState,
    StackConfig,
    UsualPace,
    WantedLink,
)

StackLinks = dict[str, tuple[tuple[str, str], ...]]
"""All links of services, by their names: alias and target as in StackService, but an alias may have several targets."""


class StackService(ServiceConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A service that is created together with its stack."""

    uuid: str
    links: dict[str, str] = {}
    """Alias → service: `db` in the same stack, or `other/db`."""
    pace: UsualPace | None = None


class StackRoutes(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The rules of a load balancer, whose targets may be made by the same command; they are named as in links."""

    link_ports: dict[str, tuple[str, ...]] = {}
    port_rules: tuple[tuple[str, PortRule], ...] | None = None
    """Pairs of target name and rule; the name is empty for a rule with a selector.  None keeps the current rules."""


class StackSecret(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A password or a config that is created together with the services that use it."""

    uuid: str
    name: str
    description: str
    secret: SealedSecret


class CreateStack(Command, StackConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Create a stack with all its services, or nothing; the name must be unique in the environment, without regard to
    case."""

    BY = "people"
    MAKES = "stacks"

    uuid: str
    services: tuple[StackService, ...] = ()
    links: StackLinks = {}
    routes: dict[str, StackRoutes] = {}
    secrets: tuple[StackSecret, ...] = ()


class UpdateStack(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change a stack; None leaves a field as it is."""

    BY = "people"
    CHANGES = "stacks"

    id: int
    name: str | None = None
    description: str | None = None
    variables: dict[str, str] | None = None


class RemoveStack(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Remove a stack and, with it, its services and their containers."""

    BY = "people"

    id: int


class FinishStackRemoval(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Complete the removal of a stack, once nothing of it is left."""

    BY = "leader"

    id: int


class CreateService(Command, ServiceConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Create a service; it stays inactive unless `start_on_create`."""

    BY = "people"

    uuid: str
    stack_id: int
    pace: UsualPace | None = None


class AddBuiltInBalancer(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Planner: make the balancer that serves the domains of an environment, and its stack if that is missing."""

    BY = "leader"

    environment_id: int
    stack_uuid: str
    uuid: str
    description: str
    launch: LaunchConfig


class UpdateService(Command, ServiceChange, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change a service without replacing its containers."""

    BY = "people"

    id: int
    skip_dependencies: tuple[str, ...] | None = None
    """Names in `depends_on` that the start or upgrade in progress does not wait for."""


class SetServiceLinks(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace all links of a service."""

    BY = "people"

    id: int
    links: tuple[WantedLink, ...] = ()


class AddServiceLink(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add one link to a service."""

    BY = "people"

    id: int
    link: WantedLink


class RemoveServiceLink(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Remove a link; without a name, all links to that service."""

    BY = "people"

    id: int
    link: WantedLink


class ActivateService(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Start the service's containers (inactive → activating)."""

    BY = "people"

    id: int


class DeactivateService(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Stop and keep the service's containers (active → deactivating)."""

    BY = "people"

    id: int


class RemoveService(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Remove the service and its containers."""

    BY = "people"

    id: int


class SetServiceState(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Planner: set the service's state, or the reason why it has not changed."""

    BY = "leader"

    id: int
    state: ServiceState
    message: str | None = None
    health: ServiceHealth = ""
    is_stuck: bool = False
