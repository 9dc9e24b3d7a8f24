"""Commands for rolling upgrades, restarts and rollbacks of services and stacks.

A stack is a group of services. A launch config holds a container's settings. Sidekicks are a service's sidecar
containers. Arrows show the states that the service goes through.
"""

from typing import Literal

from node.commands.command import Command
from node.commands.services import (
    ActivateService,
    DeactivateService,
    RemoveService,
    SetServiceLinks,
    StackLinks,
    StackRoutes,
    StackSecret,
    StackService,
    UpdateService,
)
from node.model import ImageBuild, LaunchConfig, Sidekick, StackFiles
from node.model.upgrades import UpgradePace

UpgradeMove = Literal["finishupgrade", "rollback", "cancelupgrade", "continueupgrade"]
"""What can be done with an upgrade, named as the API's actions."""


class UpgradeService(Command, UpgradePace, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace a service's containers batch by batch; the old ones are kept, stopped (active → upgrading → upgraded).

    If the service is stopped, its launch config is replaced at once, and no old containers are kept for a rollback.
    """

    SUBMITTED_BY = "user"

    id: int
    launch: LaunchConfig
    sidekicks: tuple[Sidekick, ...] = ()
    """The sidekicks that change; the others stay as they are."""
    roll_back_after_ms: int | None = None
    """How long new containers may take to run and be healthy before an automatic rollback; None disables it."""
    builds: dict[str, ImageBuild] = {}
    """The exact digests to use, by image name. The tags of all other images are resolved again."""
    monitor_ms: int = 0
    """How long the new containers of each batch must keep running before the upgrade continues."""
    abandon_data: tuple[str, ...] = ()
    """The data that the user gives up, by name: new containers may lack only this (node.state.volumes.kept_data)."""
    skip_dependencies: tuple[str, ...] = ()
    """Names in `depends_on` that this upgrade does not wait for."""
    keeps_primary: bool = False
    """Whether to replace only `sidekicks` and the containers that use their volumes or network."""
    if_launch_number: int | None = None
    """The version from which the request was made; it is refused if the service's launch configs differ from that."""


class UpgradeToService(Command, UpgradePace, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace the service `id` by the service `to_id` (active → upgrading → upgraded).

    Batch by batch, the old service is scaled down and its successor is scaled up to `final_scale`.
    """

    SUBMITTED_BY = "user"

    id: int
    to_id: int
    final_scale: int
    update_links: bool = False
    """Whether each service that links to the old service also gets a link to the successor."""


class RestartService(Command, UpgradePace, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Restart a service's containers batch by batch (active → restarting → active)."""

    SUBMITTED_BY = "user"

    id: int


class FinishUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Remove the old containers (upgraded → finishing-upgrade → active)."""

    SUBMITTED_BY = "user"

    id: int


class RollBackUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Start the old containers again and remove the new ones (upgraded → rolling-back → active)."""

    SUBMITTED_BY = "user"

    id: int


class RollBackFailedUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Roll back a failed upgrade on the leader's initiative (upgrading → rolling-back).

    This happens if automatic rollback is enabled, or if the upgrade has created no container. In the latter case, an
    earlier upgrade that it superseded is reinstated, provided that the earlier upgrade has containers.
    """

    SUBMITTED_BY = "leader"

    id: int
    why: str


class CancelUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace no more containers for now (upgrading → canceling-upgrade → canceled-upgrade)."""

    SUBMITTED_BY = "user"

    id: int


class ContinueUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Go on with a canceled upgrade (canceled-upgrade → upgrading)."""

    SUBMITTED_BY = "user"

    id: int


ServiceCommand = (
    ActivateService
    | DeactivateService
    | FinishUpgrade
    | RemoveService
    | RollBackUpgrade
    | SetServiceLinks
    | UpdateService
    | UpgradeService
)
"""A change to one service that can be part of a release."""


class UpgradeStack(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Atomically change a stack's services and secrets to match a project."""

    SUBMITTED_BY = "user"

    id: int
    files: StackFiles | None = None
    """The project's compose files. With them, the stack is confirmed and rolled back as a whole, as in Rancher."""
    named: tuple[str, ...] = ()
    """The names of the project's services, for dry runs."""
    services: tuple[StackService, ...] = ()
    """The services to create."""
    changes: tuple[ServiceCommand, ...] = ()
    links: StackLinks = {}
    routes: dict[str, StackRoutes] = {}
    """The routing rules of each load balancer, by service name."""
    secrets: tuple[StackSecret, ...] = ()
    is_isolated: bool | None = None
    """None leaves the isolation of the stack as it is."""
    standby_seconds: int | None = None
    """As in `UpdateStack`."""


class ChangeStackUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Atomically finish, roll back, cancel or continue the upgrades of all services of a stack."""

    SUBMITTED_BY = "user"

    id: int
    move: UpgradeMove
