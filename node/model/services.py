"""Rows of services, and links between services.

A launch config says how to run a container. A slot is a container's position in its service, and a sidekick is a
sidecar. A redeploy upgrades the services whose image tags have moved. Times are in epoch milliseconds.
"""

from typing import Any, ClassVar, Literal

import msgspec

from node.model.builds import ImageBuild
from node.model.health import ServiceHealth
from node.model.launch import LaunchConfig, Sidekick
from node.model.row import StatefulRow
from node.model.schedules import JobRun, Schedule
from node.model.traffic import BalancerConfig, Domain, ExternalTarget
from node.model.upgrades import LaunchVersion, RollingRestart, ToServiceUpgrade, Upgrade, UsualPace

ServiceState = Literal[
    "inactive",
    "activating",
    "active",
    "updating-active",
    "updating-inactive",
    "deactivating",
    "removing",
    "removed",
    "upgrading",
    "upgraded",
    "canceling-upgrade",
    "canceled-upgrade",
    "rolling-back",
    "finishing-upgrade",
    "restarting",
]


class ServiceLink(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A link: a service's containers find another service under an alias (the API's serviceConsumeMap)."""

    COUNTER: ClassVar[str] = "service_links"
    id: int
    service_id: int
    """The service that the link leads to."""
    name: str = ""
    """The alias; empty: the name of the other service."""
    created: int = 0
    is_selected: bool = False
    """Whether the service's `selector_link` has made it, and will drop it."""
    ports: tuple[str, ...] = ()
    """Of a load balancer: its rules for this target, as they were sent (node.state.traffic.listeners)."""


class WantedLink(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A requested link to a service; without a name, the other service's name is the alias."""

    service_id: int
    name: str = ""
    ports: tuple[str, ...] = ()


class ServiceNetwork(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A service's membership in a network, as under `networks` in a compose file."""

    name: str
    """The network's name within the stack."""
    shared_name: str = ""
    """The network's name in the whole environment, by which several stacks share it; empty means `STACK_NAME`."""
    is_internal: bool = False
    """Whether the network gives no access to anything but its members."""


ServiceKind = Literal["service", "dnsService", "externalService", "loadBalancerService"]
"""The type of a service.

- `service`: an ordinary service, which runs containers.
- `dnsService`: a DNS alias for the services that it is linked to.
- `externalService`: a DNS name for addresses or a host name outside the cluster.
- `loadBalancerService`: a load balancer, whose containers run HAProxy.
"""

DependencyCondition = Literal["started", "healthy", "completed"]
"""What an activating service waits for in a service that it depends on."""


class ServiceChange(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The fields of a service that can be changed later; None leaves a field as it is."""

    name: str | None = None
    description: str | None = None
    scale: int | None = None
    metadata: dict[str, Any] | None = None
    depends_on: dict[str, DependencyCondition] | None = None
    has_vip: bool | None = None
    domains: tuple[Domain, ...] | None = None
    selector_link: str | None = None
    selector_container: str | None = None
    balancer: BalancerConfig | None = None
    """Only a `loadBalancerService` has one."""
    external: ExternalTarget | None = None
    """Only an `externalService` has one."""
    backup: dict[str, str] | None = None
    """The backup settings that override the environment's (node.state.rules.backups).

    While a service has None here, its `corral.backup` labels apply instead.
    """
    networks: tuple[ServiceNetwork, ...] | None = None
    shared_volumes: tuple[str, ...] | None = None
    schedule: Schedule | None = None
    """Makes the service a scheduled job (node.state.tables.job_runs).  It can be changed, but not added or removed."""


class ServiceConfig(ServiceChange, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The client-set fields that a Service row shares with the commands that create it."""

    kind: ServiceKind = "service"
    """Chosen when it is made; node.state.service_kinds says what follows."""
    name: str
    scale: int = 1
    launch: LaunchConfig
    sidekicks: tuple[Sidekick, ...] = ()
    metadata: dict[str, Any] = {}
    external_id: str | None = None
    start_on_create: bool = False
    retain_ip: bool = False
    depends_on: dict[str, DependencyCondition] = {}
    """By the name of a service in the same stack, which need not exist yet."""
    has_vip: bool = False
    """Whether it is to have a stable address: the API's assignServiceIpAddress."""
    domains: tuple[Domain, ...] = ()
    selector_link: str = ""
    """A label selector. This service is linked to each service whose launch config matches."""
    selector_container: str = ""
    """A label selector. This service's DNS name also resolves to the containers that match."""
    networks: tuple[ServiceNetwork, ...] = ()
    """The networks of the service and its sidekicks; empty means the stack's network `default`."""
    shared_volumes: tuple[str, ...] = ()
    """The volumes and folders on which its image has run more than once, or does in its compose files."""


class Service(StatefulRow, ServiceConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A service: a desired number of identical containers under one name."""

    environment_id: int
    stack_id: int
    state: ServiceState = "inactive"
    message: str | None = None
    """Why it is not ready, for users."""
    health: ServiceHealth = ""
    is_stuck: bool = False
    """Whether it may wait for ever: no host has room, a dependency has failed, or its rollback fails."""
    failing_since: int | None = None
    """When the service began to fail or got stuck. A new failure soon after `mended_at` does not reset this."""
    mended_at: int | None = None
    """When it was ready again after that; None until then."""
    create_index: int = 0
    """How many containers it has ever created."""
    retained: dict[str, str] = {}
    """Slot → the address of its last container, for the next one; only with `retain_ip`."""
    links: tuple[ServiceLink, ...] = ()
    vip: str = ""
    """Its stable address, while it `has_vip` and can use one: node.state.traffic.vips."""
    label_domains: tuple[Domain, ...] = ()
    """Domains requested by Traefik labels, except those that another stack already had."""
    refused_names: tuple[str, ...] = ()
    """The names requested by Traefik labels that another stack already had."""
    launch_number: int = 1
    """Which version of its launch config the service has now."""
    version_stamp: int = 0
    """A marker that changes with each upgrade, even to an equal launch config.

    It starts at 0; a rollback restores it.
    """
    builds: dict[str, ImageBuild] = {}
    """The exact build that each image name of the current version is pinned to, once a host has resolved it."""
    never_ran: bool = False
    """Whether no container of the current launch version has started yet; False in rows of older Corral releases."""
    launch_history: tuple[LaunchVersion, ...] = ()
    """Earlier launch versions, the most recently replaced last; node.state.launch_history limits their number."""
    skip_dependencies: tuple[str, ...] = ()
    """Names in `depends_on` that it does not wait for, until its state changes."""
    upgrade: Upgrade | None = None
    """The upgrade that is neither finished nor rolled back."""
    pace: UsualPace | None = None
    """The settings of its last upgrade, or else those of its compose file.  Redeploys use them."""
    upgrade_failure: str = ""
    """Why the last upgrade was rolled back automatically, for display; cleared by a later request of a user."""
    succession: ToServiceUpgrade | None = None
    """The unfinished upgrade to another service, if any."""
    restart: RollingRestart | None = None
    """The restart in progress."""
    is_confined: bool = False
    """Whether a user with the role `restricted` wrote one of the service's launch configs.

    If so, the service gets no volume that may expose the host's files, unless it is in `launch.volume_options`.
    """
    trusted_volumes: tuple[str, ...] | None = None
    """The named volumes from before a user without host privileges first wrote a launch config; None until then."""
    host_volume: str = ""
    """The name of a volume that a host has found to expose its files, by a driver or options; empty if none."""
    backup_changed_at: int = 0
    """When `backup` last changed.  A new schedule is not overdue for the time before."""
    runs: tuple[JobRun, ...] = ()
    """The last runs of a scheduled job, oldest first.  Only the last can be open."""
    due_after: int = 0
    """The time up to which the due times of `schedule` have had their run, or need none."""

    @property
    def open_run(self) -> JobRun | None:
        """The run of a scheduled job that has not ended, if any."""
        return self.runs[-1] if self.runs and self.runs[-1].ended is None else None

    @property
    def failed_run(self) -> JobRun | None:
        """The last run of a scheduled job that has ended, if it has failed."""
        last = next((each for each in reversed(self.runs) if each.ended is not None), None)
        return last if last is not None and last.message else None
