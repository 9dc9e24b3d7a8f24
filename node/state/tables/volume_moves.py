"""Command handlers for moving volumes between hosts: waiting → copying → stopping → done, or failed at any step.

Until `done` the volumes belong to the source host, and a *hold* (a lock in the host's row) keeps containers from using
the target's copy. The report of `done` atomically removes the old containers, assigns the volumes to the target and
marks the source's copy as outdated. The leader then schedules replacements as usual. node.capabilities.volumes.mover
does the work between the steps.

A *failover* (node.state.tables.failovers) goes from `waiting` to `done`, and its target reports that.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from node.commands import CancelVolumeMove, MoveVolume, ReleaseVolumes, ReportVolumeMove
from node.model import Container, Done, Hold, Host, RefusedError, Service, Volume, VolumeMove, VolumeTask
from node.state.handlers import handles
from node.state.jobs import without_host
from node.state.rescued_pins import repinned_services
from node.state.tables.hosts import host_by_node, live_host
from node.state.tables.standbys import swap_roles
from node.state.txn import Txn
from node.state.volumes.claims import check_unclaimed
from node.state.volumes.migration_groups import (
    MigrationGroup,
    after_move,
    check_hosts,
    check_movable,
    failover_group,
    migration_groups_on,
    replaced_units,
)
from node.state.volumes.standbys import carrying_stack, needed_beside, standby_of
from node.state.volumes.users import detach_volumes

MAX_MOVES = 32
"""Maximum number of moves stored per source host, including finished ones, and of moves to one target."""
MAX_ERROR = 500
"""Length at which the error message of a failed move is cut, in characters."""
_PREVIOUS_STEP = {"copying": "waiting", "stopping": "copying", "done": "stopping"}


def open_moves(hosts: Mapping[int, Host]) -> dict[str, tuple[Host, VolumeMove]]:
    """Return the unfinished moves, as uuid → (source host, move)."""
    live = (host for host in hosts.values() if host.removed is None)
    return {move.uuid: (host, move) for host in live for move in host.volume_moves if move.is_open}


def _checked_group(txn: Txn, source: Host, target: Host, volumes: tuple[str, ...]) -> MigrationGroup:
    found = migration_groups_on(txn.view(), source)
    group = next((each for each in found if each.volumes == volumes), None)
    if group is None:
        raise RefusedError("Conflict", "its containers have other volumes by now: ask for the move again")
    check_movable(
        group, txn.table(Service), txn.settings, takes_pins=bool(carrying_stack(txn, source, target, volumes))
    )
    check_hosts(txn.view(), source, target, group)
    return group


@handles(MoveVolume)
def move_volume(txn: Txn, command: MoveVolume) -> Done:
    """Validate and queue a move of one or more volumes, and put a hold on them at the target."""
    source, target = live_host(txn, command.host_id), live_host(txn, command.target_id)
    names = set(_checked_group(txn, source, target, command.volumes).volumes)
    check_unclaimed(source, names, "move", txn.table(VolumeTask).values())
    check_unclaimed(target, names, "overwrite", txn.table(VolumeTask).values())
    stack_id = carrying_stack(txn, source, target, command.volumes)
    name = min(names.intersection(target.outdated_volumes), default=None)
    if name and not (command.overwrites or stack_id):
        raise RefusedError("Conflict", f"{target.name} has an outdated copy of {name}: --overwrite replaces it")
    move = VolumeMove(
        uuid=command.uuid,
        target_id=target.id,
        volumes=command.volumes,
        overwrites=command.overwrites,
        stack_id=stack_id,
    )
    add_move(txn, source, target, move)
    return Done("host", source.id)


def add_move(txn: Txn, source: Host, target: Host, move: VolumeMove) -> None:
    """Queue a move, and put a hold on its volumes at the target. Raises RefusedError."""
    waiting = [each for each in source.volume_moves if each.is_open]
    if any(each.uuid == move.uuid for host in txn.table(Host).values() for each in host.volume_moves):
        raise RefusedError("NotUnique", "a move has this uuid already: draw another", "uuid")
    if max(len(waiting), len(target.holds)) >= MAX_MOVES:
        raise RefusedError("MaxLimitExceeded", f"a host takes part in at most {MAX_MOVES} moves: wait for some to end")
    finished = [each for each in source.volume_moves if not each.is_open]
    txn.put(replace(source, volume_moves=(*finished, *waiting, move)[-MAX_MOVES:]))
    txn.put(replace(target, holds=(*target.holds, Hold(owner=move.uuid, volumes=move.volumes))))


def _open_move(source: Host, uuid: str) -> VolumeMove:
    move = next((each for each in source.volume_moves if each.uuid == uuid), None)
    if move is None or not move.is_open:
        raise RefusedError("Conflict", f"that move from {source.name} is over: see `node volume moves`")
    return move


def _store(txn: Txn, source: Host, move: VolumeMove) -> Done:
    """Write a move; one that is over lets the source's containers run."""
    moves = tuple(move if each.uuid == move.uuid else each for each in source.volume_moves)
    holds = tuple(each for each in source.holds if move.is_open or each.owner != move.uuid)
    txn.put(replace(source, volume_moves=moves, holds=holds))
    return Done("host", source.id)


@handles(CancelVolumeMove)
def cancel_volume_move(txn: Txn, command: CancelVolumeMove) -> Done:
    """Mark an unfinished move as failed, and lift its hold on the source so that the containers there run again."""
    source = live_host(txn, command.host_id)
    return _store(txn, source, replace(_open_move(source, command.uuid), step="failed", error="it was cancelled"))


@handles(ReportVolumeMove)
def report_volume_move(txn: Txn, command: ReportVolumeMove) -> Done:
    """Record the progress, failure or next step that the source host reports.

    The step `stopping` stops the containers that use the volumes, and `done` hands the volumes to the target.
    """
    source, move = _reported_move(txn, host_by_node(txn, command.node), command.uuid)
    move = replace(move, sent_bytes=max(move.sent_bytes, command.sent_bytes))
    if command.step == "progress":
        return _store(txn, source, move)
    if command.step == "failed":
        return _store(txn, source, replace(move, step="failed", error=command.error[:MAX_ERROR]))
    if move.failover_from:
        return _finish_failover(txn, source, move, command.step)
    if move.step != _PREVIOUS_STEP[command.step]:
        raise RefusedError(
            "Conflict", f"expected a move that is {_PREVIOUS_STEP[command.step]}, got one that is {move.step}"
        )
    target = live_host(txn, move.target_id)
    group = _checked_group(txn, source, target, move.volumes)
    if command.step == "stopping":
        source = _hold(txn, source, move, group)
    elif command.step == "done":
        if running := next((row for row in group.rows if row.seen.status == "running"), None):
            raise RefusedError("Conflict", f"{running.title} still runs")
        source = _hand_over(txn, source, target, group)
        swap_roles(txn, move.stack_id, source, target)
        for service in [each for each in repinned_services(txn, source, target) if each.id in group.service_ids]:
            txn.put(service)
    return _store(txn, source, replace(move, step=command.step))


def _reported_move(txn: Txn, reporter: Host, uuid: str) -> tuple[Host, VolumeMove]:
    """Return an open move with its source; raise RefusedError unless `reporter` is the host that carries it out."""
    source, move = open_moves(txn.table(Host)).get(uuid) or (reporter, _open_move(reporter, uuid))
    if reporter.id != (move.target_id if move.failover_from else source.id):
        raise RefusedError("Conflict", f"{reporter.name} does not carry out that move")
    return source, move


def _finish_failover(txn: Txn, source: Host, move: VolumeMove, step: str) -> Done:
    """Hand the volumes to the target, with the services that are pinned to the source, unless that has come back."""
    if step != "done":
        raise RefusedError("Conflict", f"a failover has no step {step}")
    if source.up and not move.is_forced:
        return _store(txn, source, replace(move, step="failed", error=f"{source.name} is back, so nothing is lost"))
    target, group = live_host(txn, move.target_id), failover_group(txn.view(), source, move)
    for name in move.volumes:
        if unused := txn.volumes.at(target.environment_id, name, target.id):
            txn.drop(Volume, unused.id)
    given_up = _given_up(txn, source, move, group)
    emptied = _hand_over(txn, source, target, group)
    for row in given_up:
        txn.drop(Volume, row.id)
    outdated = {*emptied.outdated_volumes, *(row.name for row in given_up if row.kind == "named")}
    emptied = replace(emptied, outdated_volumes=tuple(sorted(outdated)))
    swap_roles(txn, move.stack_id, source, target)
    for service in list(repinned_services(txn, source, target)):
        if service.stack_id == move.stack_id or service.id in group.service_ids:
            txn.put(service)
    return _store(txn, emptied, replace(move, step="done"))


def _given_up(txn: Txn, source: Host, move: VolumeMove, group: MigrationGroup) -> list[Volume]:
    """Return the data that the services of a failover start without, and that stays on the source's disk.

    That is what was first written after the copy and, if forced, all else that only they use and the copy lacks.
    """
    view, leaving = standby_of(txn, move.stack_id), {row.id for row in group.rows}
    if view is None:
        return []
    younger = [each for each in view.members if each.created > move.failover_from and each.name not in move.volumes]
    staying = (row for row in txn.table(Container).values() if row.removed is None and row.id not in leaving)
    in_use = {each for row in staying if row.host_id == source.id for each in row.volume_ids}
    return [each for each in (*younger, *(needed_beside(txn, view) if move.is_forced else ())) if each.id not in in_use]


def _hold(txn: Txn, source: Host, move: VolumeMove, group: MigrationGroup) -> Host:
    """Return the source with a hold that stops the group's containers. Running ones restart if the move fails."""
    for row in group.rows:
        if row.desired == "running" and row.seen.status == "running":
            txn.put(replace(row, restarts_wanted=max(row.restarts_wanted, row.seen.starts)))
    hold = Hold(owner=move.uuid, volumes=move.volumes, service_ids=group.service_ids)
    return replace(source, holds=(*source.holds, hold))


def _hand_over(txn: Txn, source: Host, target: Host, group: MigrationGroup) -> Host:
    """Assign the volumes to the target, and return the updated source.

    The containers count as removed at once, as if their host were down; it removes them when it sees this state.
    """
    replaced = {row.id for unit in replaced_units(group) for row in unit}
    for row in group.rows:
        txn.put(_moved(row, target, txn.at) if row.id in replaced else without_host(row))
        detach_volumes(txn, row)
    emptied, filled, volumes = after_move(txn.view(), source, target, group)
    txn.put(filled)
    for volume in volumes:
        txn.put(volume)
    return emptied


def _moved(row: Container, target: Host, at: int) -> Container:
    return replace(row, desired="removed", removed=at, message=f"its volumes have moved to {target.name}")


@handles(ReleaseVolumes)
def release_volumes(txn: Txn, command: ReleaseVolumes) -> Done:
    """Remove the hold that a failed move has left on its target host.

    The target sends this command after it has deleted the data that it received. Refused while the move is unfinished.
    """
    host = host_by_node(txn, command.node)
    if command.uuid in open_moves(txn.table(Host)):
        raise RefusedError("Conflict", "that move is not over")
    txn.put(replace(host, holds=tuple(each for each in host.holds if each.owner != command.uuid)))
    return Done("host", host.id)
