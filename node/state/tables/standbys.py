"""Command handlers for the settings of standbys, their snapshots and their copies.

A failover is a move of volumes: node.state.tables.volume_moves.
"""

from msgspec.structs import replace

from node.commands import ReportSnapshot, ReportStandbyCopy, ReportStandbyError
from node.model import Done, Host, PoolSnapshot, RefusedError, Stack, Standby, StandbyCopy, VolumeTask
from node.model.standbys import MAX_STANDBY_SECONDS, MIN_STANDBY_SECONDS
from node.state.handlers import handles
from node.state.tables.hosts import host_by_node
from node.state.txn import Txn
from node.state.volumes.standbys import StandbyView, standby_of, volumes_in_snapshots

RECENT_SNAPSHOTS = 5
"""How many of its latest snapshots a primary keeps."""
RELEASE_SNAPSHOTS = 3
"""How many snapshots from before releases it keeps besides."""
MAX_STANDBY_ERROR = 500


def set_standby(txn: Txn, stack: Stack, seconds: int | None, host_id: int | None = None) -> None:
    """Turn a stack's standby on, change it, or with 0 `seconds` end it. None leaves a setting as it is."""
    row = txn.table(Standby).get(stack.id)
    if seconds == 0 or (seconds is None and row is None):
        if host_id:
            raise RefusedError("InvalidOption", "a stack without a standby has no host for it", "standbyHostId")
        view = standby_of(txn, stack.id)
        if view is not None and view.holder and view.primary and not view.primary.up:
            advice = f"bring it back, or run `node stack failover {stack.name}` first"
            raise RefusedError(
                "Conflict", f"{view.primary.name} is down, so the copy may be all that is left: {advice}"
            )
        if row is not None:
            txn.drop(Standby, row.id)
        return
    if seconds is not None and not MIN_STANDBY_SECONDS <= seconds <= MAX_STANDBY_SECONDS:
        message = f"a standby is refreshed every {MIN_STANDBY_SECONDS} seconds to every 24 hours"
        raise RefusedError("InvalidOption", message, "standbySeconds")
    host = txn.table(Host).get(host_id or 0)
    if host_id and (host is None or host.removed is not None or host.environment_id != stack.environment_id):
        raise RefusedError("InvalidReference", "the environment has no such host: see `node host ls`", "standbyHostId")
    row = row or Standby(id=stack.id, uuid=stack.uuid, created=txn.at, environment_id=stack.environment_id, every_ms=0)
    wanted = row.wanted_host_id if host_id is None else host_id
    txn.put(replace(row, every_ms=1000 * seconds if seconds else row.every_ms, wanted_host_id=wanted))


def live_standby(txn: Txn, stack_id: int) -> tuple[StandbyView, Host]:
    """Return a stack's standby with its primary; raise RefusedError if it has none, or no data."""
    view = standby_of(txn, stack_id)
    if view is None or view.primary is None:
        raise RefusedError("Conflict", "the stack has no standby of any data: see `node stack standby --help`")
    return view, view.primary


def _reported_by_primary(txn: Txn, command: ReportSnapshot | ReportStandbyError) -> StandbyView:
    view, primary = live_standby(txn, command.id)
    if host_by_node(txn, command.node).id != primary.id:
        raise RefusedError("Conflict", f"the volumes of {view.stack.name} are on {primary.name}")
    return view


@handles(ReportSnapshot)
def report_snapshot(txn: Txn, command: ReportSnapshot) -> Done:
    """Add a snapshot, and forget the old ones. Refused unless it has exactly the members."""
    view, new = _reported_by_primary(txn, command), command.snapshot
    if new.volume_ids != view.volume_ids:
        raise RefusedError("Conflict", f"{view.stack.name} has other volumes by now")
    snapshots = [*(each for each in view.snapshots if each.taken_at != new.taken_at), new]
    kept = {*snapshots[-RECENT_SNAPSHOTS:], *[each for each in snapshots if each.release][-RELEASE_SNAPSHOTS:]}
    kept |= _being_restored(txn, view)
    row = replace(view.row, primary_id=host_by_node(txn, command.node).id, release=max(view.row.release, new.release))
    txn.put(replace(row, snapshots=tuple(each for each in snapshots if each in kept)))
    return Done("stack", row.id)


def _being_restored(txn: Txn, view: StandbyView) -> set[PoolSnapshot]:
    tasks = (row for row in txn.table(VolumeTask).values() if row.operation == "restore" and row.finished is None)
    ids = tuple(volume.snapshot for row in tasks for volume in row.volumes)
    return {each.snapshot for each in volumes_in_snapshots([view] if ids else ()) if each.id.startswith(ids)}


@handles(ReportStandbyError)
def report_standby_error(txn: Txn, command: ReportStandbyError) -> Done:
    """Store the error until the next copy arrives."""
    row = _reported_by_primary(txn, command).row
    txn.put(replace(row, error=command.error[:MAX_STANDBY_ERROR], release=max(row.release, command.release)))
    return Done("stack", row.id)


@handles(ReportStandbyCopy)
def report_standby_copy(txn: Txn, command: ReportStandbyCopy) -> Done:
    """Make a host's copy the one that counts. Refused for one that is older, or not of the present primary."""
    (view, primary), host = live_standby(txn, command.id), host_by_node(txn, command.node)
    times = [each.taken_at for each in view.snapshots]
    if command.taken_at not in times or host.id == primary.id or host.environment_id != primary.environment_id:
        raise RefusedError("Conflict", f"{primary.name} has sent no such snapshot of {view.stack.name}")
    if view.copied_at in times[times.index(command.taken_at) + 1 :]:
        raise RefusedError("Conflict", f"{view.stack.name} has a newer copy")
    if any(each.is_open and each.failover_from and each.stack_id == command.id for each in primary.volume_moves):
        raise RefusedError("Conflict", f"{view.stack.name} is failing over")
    snapshot = view.snapshots[times.index(command.taken_at)]
    took_ms = max(0, txn.at - snapshot.taken_at)
    copy = StandbyCopy(host_id=host.id, snapshot=snapshot, sent_bytes=command.sent_bytes, took_ms=took_ms)
    txn.put(replace(view.row, copy=copy, error=""))
    return Done("stack", command.id)


def swap_roles(txn: Txn, stack_id: int, source: Host, target: Host) -> None:
    """Note that a stack runs from the copy on `target` now. `source` still has that snapshot, so it is the standby."""
    row = txn.table(Standby).get(stack_id)
    if row is not None and row.copy is not None and row.copy.host_id == target.id:
        copy = replace(row.copy, host_id=source.id)
        txn.put(replace(row, primary_id=target.id, snapshots=(copy.snapshot,), copy=copy, error=""))
