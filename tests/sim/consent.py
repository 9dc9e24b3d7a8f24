"""How the users of all scenes agree to give data up."""

from msgspec.structs import replace

from node.commands import UpgradeService
from node.model import State
from node.state.units import launches_of


def with_consent(upgrade: UpgradeService, state: State) -> UpgradeService:
    """Return an upgrade that gives up whatever data it would leave behind in `state`."""
    service = state.services[upgrade.id]
    mounts = (each for launch in launches_of(service.launch, service.sidekicks) for each in launch.data_volumes)
    return replace(upgrade, abandon_data=tuple(each.partition(":")[0] for each in mounts))
