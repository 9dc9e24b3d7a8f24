"""Commands for the upgrade of Corral itself on all hosts."""

from typing import Literal

from node.commands.command import Command
from node.model import Wheel
from protocol.ids import NodeId


class UpgradeCluster(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Bring all hosts to the release in a wheel, which the host of `source` has."""

    BY = "people"

    wheel: Wheel
    source: NodeId


class RollBackClusterUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Bring all hosts back to the releases that they had."""

    BY = "people"


class FinishClusterUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Confirm the upgrade: it can no longer be rolled back, and the feature level may rise."""

    BY = "people"


class ReportHostUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report a host's progress in the upgrade."""

    BY = "host"

    node: NodeId
    number: int
    status: Literal["ready", "done", "failed", "manual"]
    running: str = ""
    """The folder of the release that it runs."""
    message: str = ""


class GiveUpgradeTurn(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Select the host that restarts next."""

    BY = "leader"

    number: int
    host_id: int


class EndClusterUpgrade(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """End the rollout, because no host remains or because it cannot continue (`error`)."""

    BY = "leader"

    number: int
    error: str = ""
