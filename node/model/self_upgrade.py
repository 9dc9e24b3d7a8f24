"""State of a rolling upgrade of Corral itself: the target release, and the progress of each host.

A release cannot run in a cluster of a later format (feature level). node.plan.barrier has the rules for a change of it.
"""

from typing import Literal

import msgspec

HostUpgradeStatus = Literal["waiting", "ready", "restarting", "done", "failed", "manual"]
"""How far one host has come in an upgrade. The normal order is `waiting`, `ready`, `restarting`, `done`.

- `waiting`: the host has not reported yet.
- `ready`: the new release is installed beside the running one.
- `restarting`: it is this host's turn to restart.
- `done`: the host runs the target release.
- `failed`: the upgrade has failed on this host, which makes the whole upgrade fail.
- `manual`: Corral was installed on this host in a way that only a person can upgrade.
"""
ClusterUpgradeState = Literal["upgrading", "upgraded", "finished", "rolling-back", "rolled-back", "failed"]
"""The state of the whole upgrade.

An upgrade goes from `upgrading` to `upgraded`, where it can still be rolled back, and then to `finished`, which is
final. A rollback goes from `rolling-back` to `rolled-back`. Both end in `failed` if an error stops them.
"""


class ReleaseArchive(
    msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True
):
    """A release as a file for one architecture; its bytes go from host to host, not through the log."""

    digest: str
    """SHA-256, in hex."""
    size: int
    """In bytes."""
    architecture: str = ""
    """As `uname -m` prints it. Empty for the file of an upgrade that 0.5.0 began, which all hosts were given."""


class CorralRelease(
    msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True
):
    """A release of Corral, with one archive for each architecture."""

    version: str
    feature_level: int
    archives: tuple[ReleaseArchive, ...]

    def archive_for(self, architecture: str) -> ReleaseArchive | None:
        """Return the archive for hosts of an architecture, if there is one."""
        return next((each for each in self.archives if each.architecture in (architecture, "")), None)


class HostUpgrade(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The upgrade progress of one host."""

    status: HostUpgradeStatus = "waiting"
    message: str = ""
    """Why it has failed; for `manual`, what has installed Corral there."""
    previous: str = ""
    """The folder of the release that a rollback returns to; empty until the host has reported."""


class ClusterUpgrade(
    msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True
):
    """The latest upgrade, or its rollback."""

    number: int
    """Grows with each upgrade and each rollback, so that late reports of an earlier one do not count."""
    release: CorralRelease
    source: int
    """The host that got the archives from the client."""
    from_level: int
    """The cluster's feature level before."""
    since: int
    """When the upgrade last made progress, in epoch milliseconds."""
    state: ClusterUpgradeState = "upgrading"
    is_rollback: bool = False
    hosts: dict[str, HostUpgrade] = {}
    """Progress by host id.  The ids are strings because the state's digest sorts only string keys."""
    turn: int | None = None
    """The host that may be away for a restart; it may have got its turn before a rollback began."""
    message: str = ""
    """Why it has failed."""

    @property
    def is_moving(self) -> bool:
        """Whether an upgrade or a rollback is in progress."""
        return self.state in ("upgrading", "rolling-back")

    @property
    def is_open(self) -> bool:
        """Whether a rollback is still possible.

        Meanwhile hosts keep their previous release.
        """
        return self.state not in ("finished", "rolled-back")

    @property
    def changes_format(self) -> bool:
        """Whether the new release has a later format, so that changes pause until all hosts run it."""
        return self.release.feature_level > self.from_level

    @property
    def may_finish(self) -> bool:
        """Whether all hosts have had their turn. An upgrade that has finished by itself may still be confirmed."""
        return self.state == "upgraded" or (self.state == "finished" and self.changes_format)

    def may_roll_back(self, feature_level: int) -> bool:
        """Whether the upgrade is not `finished`, and the previous releases can still run at `feature_level`."""
        return self.state != "finished" and feature_level <= self.from_level

    def of_host(self, host_id: int) -> HostUpgrade:
        """Return a host's progress; `waiting` for a host without an entry, such as one that joined meanwhile."""
        return self.hosts.get(str(host_id)) or HostUpgrade()
