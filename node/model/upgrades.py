"""Upgrades and restarts of a service: what it remembers of them until they are over."""

import msgspec

from node.model.launch import LaunchConfig, Sidekick


class LaunchVersion(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A launch config that a service has or had, with its sidekicks."""

    number: int
    launch: LaunchConfig
    sidekicks: tuple[Sidekick, ...] = ()
    until: int | None = None
    """When another one replaced it; None: it is the present one."""


class UpgradePace(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """How fast an upgrade or a rollback replaces containers; the upgrade and its command have these fields."""

    batch_size: int = 1
    """Containers replaced at the same time."""
    interval_ms: int = 0
    """Pause after the containers of a batch have started."""
    start_first: bool = False
    """Start the new container before the old one stops: the service never has fewer containers than its scale."""


class Upgrade(UpgradePace, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The upgrade of a service that is in progress or not confirmed yet."""

    previous: LaunchConfig
    """The launch config that a rollback restores."""
    previous_sidekicks: tuple[Sidekick, ...] = ()
    after: int
    """The service's create_index when the upgrade began: the containers made since are the new ones."""
    until: int | None = None
    """The create_index when the rollback began; what is made later replaces lost old containers."""
    roll_back_after_ms: int | None = None
    """How long new containers may take to run and be healthy before the upgrade rolls back by itself; None: it waits
    for people."""
    is_complete: bool = False
    """Whether it was finished from `upgraded`: then no old container stays, as some do after a cancel."""

    def made(self, create_index: int) -> bool:
        """Whether a container is one of the new ones."""
        return create_index > self.after and (self.until is None or create_index <= self.until)


class ToServiceUpgrade(UpgradePace, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The upgrade of a service to another one, which takes over container by container."""

    service_id: int
    """The successor."""
    final_scale: int
    """That of the successor in the end; the service itself then has none."""
    previous_scale: int
    """That of the service when it began, for a rollback."""


class RollingRestart(UpgradePace, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A restart of a service in batches."""

    at: int
    """When it was asked for: containers that have started since are done."""
