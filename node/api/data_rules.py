"""Applies the state's rules for data to requests while the cluster is below the feature level of those rules.

Until then the state must accept whatever Corral 0.4 accepts, since that release replays the log after a rollback.
"""

from msgspec.structs import replace

from node import commands as c
from node.api.calls.call import Call
from node.api.dry_run import dry_run
from node.http.server.errors import ApiError
from node.model import Host, State
from node.state.resources.volumes import START_FIRST_LABEL, partly_allows_overlap
from node.state.tables.volume_backups import backup_key
from node.state.units import launches_of

DATA_RULES_LEVEL = 5
"""The feature level from which the state records the homes of existing data, and allows it only one writer."""
FINISH = "upgrade all hosts and run `node upgrade --finish` first"
"""Advice on how to reach DATA_RULES_LEVEL."""


def with_data_rules(state: State) -> State:
    """Return `state` at DATA_RULES_LEVEL or above."""
    return replace(state, feature_level=max(state.feature_level, DATA_RULES_LEVEL))


def runs_older_release(call: Call, host: Host) -> bool:
    """Whether a host is known to run a release that cannot search for folders."""
    member = call.members.get(host.node) if call.state.feature_level < DATA_RULES_LEVEL else None
    return member is not None and member.feature_level < DATA_RULES_LEVEL


async def check_data_rules(call: Call, command: c.AnyCommand) -> None:
    """Raise RefusedError if DATA_RULES_LEVEL would refuse a command, and ApiError if it would apply it more safely."""
    if not _concerns_data(command):
        return
    after, _, _ = await dry_run(with_data_rules(call.state), command, call.now)
    for each in command.changes if isinstance(command, c.UpgradeStack) else (command,):
        if isinstance(each, c.UpgradeService) and each.start_first:
            _check_no_overlap(after, each.id)
    if isinstance(command, c.CreateVolumeTask) and command.operation == "backup":
        _check_not_running(call.state, command)


def _concerns_data(command: c.AnyCommand) -> bool:
    if isinstance(command, c.UpdateService):
        return command.scale is not None
    deployments = c.CreateStack, c.UpgradeStack, c.CreateService, c.UpgradeService, c.UpgradeToService
    return isinstance(command, (*deployments, c.CreateVolumeTask, c.MoveVolume))


def _check_no_overlap(after: State, service_id: int) -> None:
    """Refuse an upgrade that stops first in the state `after`, but that one label lets start first at level 4."""
    row = after.services[service_id]
    if row.upgrade and not row.upgrade.start_first and partly_allows_overlap(launches_of(row.launch, row.sidekicks)):
        advice = f"give the label {START_FIRST_LABEL}=always to all its containers or to none, or {FINISH}"
        raise ApiError("Conflict", f"two versions of {row.name} would write to its data at once: {advice}")


def _check_not_running(state: State, backup: c.CreateVolumeTask) -> None:
    """Refuse a backup that level 4 would merge with a running one, which may lack the latest writes."""
    key = backup_key(backup.host_id, backup.volumes)
    for row in state.volume_tasks.values():
        is_running = row.operation == "backup" and not row.keep and row.started and not row.finished
        if is_running and backup_key(row.host_id, row.volumes) == key:
            raise ApiError("Conflict", f"task 1vt{row.id} is backing up these volumes: try again when it has ended")
