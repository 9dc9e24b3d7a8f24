"""Commands for the upgrade of Corral itself on all hosts.

`number` identifies a rollout. It grows with each upgrade and each rollback, so that late commands from an earlier
rollout do not count.
"""

from typing import Literal

from node.commands.command import Command
from node.model import CorralRelease
from protocol.ids import NodeId


class UpgradeCluster(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Start a rolling upgrade of all hosts to `release`, whose archives are on the host `source`."""

    SUBMITTED_BY = "user"

    release: CorralRelease
    source: NodeId


class RollBackClusterUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Bring all hosts back to the releases that they had."""

    SUBMITTED_BY = "user"


class FinishClusterUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Confirm the upgrade. It can then no longer be rolled back, and the new release's features may be enabled."""

    SUBMITTED_BY = "user"


class ReportHostUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report a host's progress in the upgrade."""

    SUBMITTED_BY = "host"

    node: NodeId
    number: int
    status: Literal["ready", "done", "failed", "manual"]
    """The host's progress, which normally goes from `ready` to `done`.

    `ready` means that the new release is installed beside the running one, and the host awaits its turn to restart.
    `done` means that the host has completed its upgrade, and `failed` that it could not.
    `manual` means that Corral was installed on the host in a way that only a person can upgrade.
    """
    running: str = ""
    """The installation folder of the release that the host runs now."""
    message: str = ""
    """Why the upgrade failed; for `manual`, how Corral was installed."""


class GiveUpgradeTurn(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Select the host that restarts next."""

    SUBMITTED_BY = "leader"

    number: int
    host_id: int
    others: tuple[int, ...] = ()
    """Learners that restart at the same time. Only a leader of the log's own format names any."""


class EndClusterUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """End the rollout, because no host remains or because it cannot continue (`error`)."""

    SUBMITTED_BY = "leader"

    number: int
    error: str = ""
