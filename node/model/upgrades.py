"""State of a service's rolling upgrades and restarts, and its launch config versions.

A launch config says how to run a container, and sidekicks are its sidecars. A container's `create_index` is its serial
number in its service. A stamp is the service's `version_stamp`, which changes with each upgrade. Times are in epoch
milliseconds.
"""

from bisect import bisect_left

import msgspec

from node.model.builds import ImageBuild
from node.model.launch import LaunchConfig, Sidekick

STEADY_MS = 2000
"""How long a new container must keep running before a release relies on it."""


class LaunchVersion(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A launch config that a service has or had, with its sidekicks."""

    number: int
    launch: LaunchConfig
    sidekicks: tuple[Sidekick, ...] = ()
    until: int | None = None
    """When another one replaced it; None: it is the present one."""
    builds: dict[str, ImageBuild] = {}
    """The exact build that each image name is pinned to."""
    never_ran: bool = False


class UpgradePace(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """How fast an upgrade or a rollback replaces containers; the upgrade and its command have these fields."""

    batch_size: int = 1
    """Containers replaced at the same time."""
    interval_ms: int = 0
    """Pause after the containers of a batch have started."""
    start_first: bool = False
    """Start the new container before the old one stops: the service never has fewer containers than its scale."""
    start_together: bool = False
    """Whether an upgrade that starts first makes one batch of all containers. Otherwise `batch_size` applies."""


class UsualPace(UpgradePace, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A service's default upgrade settings; the fields are as in `Upgrade`."""

    roll_back_after_ms: int | None = None
    monitor_ms: int = 0


class Superseded(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """An unfinished upgrade that a later upgrade has replaced; `after` and `interim` are as in `Upgrade`."""

    launch_number: int
    after: int
    interim: tuple[int, ...] = ()
    version_stamp: int = 0
    was_upgraded: bool = False
    """Whether it had replaced all containers."""


class Upgrade(UpgradePace, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The upgrade of a service that is in progress or not confirmed yet."""

    previous: LaunchConfig
    """The launch config that a rollback restores."""
    previous_sidekicks: tuple[Sidekick, ...] = ()
    previous_builds: dict[str, ImageBuild] = {}
    previous_stamp: int = 0
    after: int
    """The service's create_index when the upgrade began: the containers made since are the new ones."""
    until: int | None = None
    """The create_index when the rollback began; what is made later replaces lost old containers."""
    roll_back_after_ms: int | None = None
    """Milliseconds that new containers have to run and become healthy before the upgrade rolls back automatically.

    With None, the upgrade waits until a user intervenes.
    """
    monitor_ms: int = 0
    """How long the new containers of each batch must keep running before the next batch, or the end."""
    is_complete: bool = False
    """Whether the upgrade was confirmed after replacing all containers. After a cancel, some old containers stay."""
    interim: tuple[int, ...] = ()
    """The sorted create_indexes of containers made by an unfinished upgrade that this upgrade superseded.

    They do not have the launch config `previous`, so both this upgrade and its rollback replace them.
    """
    superseded: Superseded | None = None
    """The latest superseded upgrade that created containers.

    If `interim` is not empty and this upgrade fails before it begins, the superseded upgrade is reinstated.
    """
    only_sidekicks: tuple[str, ...] = ()
    """The names of the sidekicks to replace while the rest of each unit runs on; empty if whole units are replaced."""

    def made(self, create_index: int) -> bool:
        """Whether this upgrade created the container. During a rollback, containers in `interim` count too."""
        if self.until is None:
            return create_index > self.after
        return self.after < create_index <= self.until or self.is_interim(create_index)

    def is_interim(self, create_index: int) -> bool:
        """Whether a container is one of `interim`."""
        place = bisect_left(self.interim, create_index)
        return self.interim[place : place + 1] == (create_index,)


class ToServiceUpgrade(UpgradePace, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The upgrade of a service to another one, which takes over container by container."""

    service_id: int
    """The successor."""
    final_scale: int
    """The successor's scale when the upgrade completes; the old service then has no containers."""
    previous_scale: int
    """The old service's scale when the upgrade began, for a rollback."""


class RollingRestart(UpgradePace, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A restart of a service in batches."""

    at: int
    """When it was asked for: containers that have started since are done."""
