"""The command handler that begins a failover: a move of volumes that the target carries out alone, from its copy.

The old host is not removed, since it may have the data of other stacks. It keeps the common snapshot, so only changes
travel back.
"""

from collections.abc import Collection

from msgspec.structs import replace

from node.commands import CancelVolumeMove, FailOverStack
from node.model import Done, Host, RefusedError, Remedy, VolumeMove, VolumeTask
from node.state.handlers import handles
from node.state.tables.standbys import live_standby
from node.state.tables.volume_moves import add_move, cancel_volume_move
from node.state.txn import Txn
from node.state.volumes.standbys import StandbyView, is_sole_copy


@handles(FailOverStack)
def fail_over_stack(txn: Txn, command: FailOverStack) -> Done:
    """Queue the failover, and end the primary's moves and tasks with these volumes."""
    view, source = live_standby(txn, command.id)
    target = check_standby(view)
    if source.up and not command.is_forced:
        raise RefusedError("Conflict", f"{source.name} is up, so nothing need be lost: ask for the failover again")
    if view.copied_at < command.lose_after:
        raise RefusedError("Conflict", f"the copy on {target.name} is older than that: ask for the failover again")
    names = tuple(sorted(each.name for each in view.copied))
    for own in filter(None, (txn.volumes.at(target.environment_id, name, target.id) for name in names)):
        if is_sole_copy(own) or own.id in txn.allocations.holders or own.service_ids:
            raise RefusedError("Conflict", f"{target.name} has a volume {own.name} of its own: remove that first")
    for other in source.volume_moves:
        if other.is_open and not set(names).isdisjoint(other.volumes):
            cancel_volume_move(txn, CancelVolumeMove(uuid=other.uuid, host_id=source.id))
    _end_tasks(txn, source, names)
    move = VolumeMove(
        uuid=command.uuid,
        target_id=target.id,
        volumes=names,
        stack_id=command.id,
        failover_from=view.copied_at,
        is_forced=command.is_forced,
    )
    add_move(txn, txn.table(Host)[source.id], target, move)
    return Done("stack", command.id)


def check_standby(view: StandbyView) -> Host:
    """Return the host with a stack's copy; raise RefusedError unless the stack can start there."""
    name, host = view.stack.name, view.holder
    if host is None:
        raise RefusedError("Conflict", f"{name} has no standby copy yet: see `node stack standby {name}`")
    if not host.up:
        raise RefusedError("Conflict", f"{host.name}, which has the copy of {name}, is down: bring it back")
    if host.state != "active":
        remedy = Remedy("activate-host", "host", host.id, host.name)
        raise RefusedError("Conflict", f"{host.name} takes no containers: run `{remedy.command}`", remedies=[remedy])
    if not host.pool:
        raise RefusedError("Conflict", f"{host.name} cannot use its pool: see `node problems`")
    return host


def _end_tasks(txn: Txn, host: Host, names: Collection[str]) -> None:
    """A host that comes back must not save its outdated data as the latest backup."""
    for row in list(txn.table(VolumeTask).values()):
        if row.host_id == host.id and row.finished is None and any(each.name in names for each in row.volumes):
            txn.put(replace(row, finished=txn.at, has_failed=True, message="its stack has failed over"))
