"""The check that the commands of volumes add no more to the state than the leader has reserved for them."""

from node.commands import AnyCommand, BindVolume, RecordVolumeSearch, RenameVolume, ReportVolumes
from node.model import State
from node.plan.leader.quotas.growth import growth_of
from node.plan.leader.quotas.usage import growth_of_row


def check_estimate(command: AnyCommand, before: State, after: State) -> None:
    if isinstance(command, RecordVolumeSearch | ReportVolumes | BindVolume | RenameVolume):
        grown, estimate = _stored(after) - _stored(before), growth_of(before, command).stored
        assert grown <= max(0, estimate), f"{command} adds {grown} bytes, not {estimate}"


def _stored(state: State) -> int:
    return sum(growth_of_row("volumes", row).stored for row in state.volumes.values())
