"""How the users of all scenes agree to give data up."""

from msgspec.structs import replace

from node.commands import UpgradeService
from node.model import State


def with_consent(upgrade: UpgradeService, state: State) -> UpgradeService:
    """Return an upgrade that gives up whatever data it would leave behind in `state`."""
    return replace(upgrade, abandon_data=True)
