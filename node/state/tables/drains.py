"""Command handlers and queries for draining hosts and moving containers between hosts.

The leader's planner moves the containers: node.plan.leader.services.migration.
"""

from collections.abc import Iterable, Mapping

import msgspec

from node.commands import AddContainer, DelayMove, DrainHost, MoveContainer, StopDrainedHost
from node.model import Container, Done, Drain, Host, RefusedError
from node.state.handlers import handles
from node.state.tables.hosts import live_host
from node.state.txn import Txn
from node.state.volumes.claims import why_held
from node.state.volumes.inherited_mounts import InheritedMounts

MAX_DEADLINE_MS = 30 * 24 * 3600 * 1000
"""Longest allowed time from the request of a drain to its deadline, at which remaining containers are stopped."""


def is_leaving(hosts: Mapping[int, Host], row: Container) -> bool:
    """Return whether a container should move: its host is being drained, or its move was requested.

    Corral's own system containers never move.
    """
    host = None if row.host_id is None else hosts.get(row.host_id)
    return host is not None and not row.launch.is_system and (host.drain is not None or row.moves_to is not None)


def is_past_drain_deadline(host: Host) -> bool:
    """Return whether the deadline of the host's drain is marked as passed, so that its containers must stop."""
    return host.drain is not None and host.drain.is_over


def with_effective_desired(host: Host, row: Container) -> Container:
    """Return the container with the desired state that its host enforces.

    That is `stopped` instead of `running` after a drain's deadline, or while the container's volumes are being moved or
    are outdated copies. Corral's own system containers are exempt.
    """
    if row.launch.is_system:
        return row
    if row.desired == "running" and (why_held(host, row) or is_past_drain_deadline(host)):
        return msgspec.structs.replace(row, desired="stopped")
    return row


def as_enforced(host: Host, row: Container, mounts: InheritedMounts) -> Container:
    """Return `with_effective_desired` for a container, which is also stopped if a volume that it inherits is held."""
    has_claims = host.holds or host.outdated_volumes
    desired = with_effective_desired(host, mounts.effective(row) if has_claims else row).desired
    return row if desired == row.desired else msgspec.structs.replace(row, desired=desired)


def may_share_slot(txn: Txn, command: AddContainer, holders: Iterable[Container]) -> bool:
    """Return whether the container that `command` adds may take a slot that `holders` still occupy.

    A slot is a container's position in its service. Sharing is allowed during a move to another host: `holders` must be
    only the container that is being replaced and its sidekicks.
    """
    replaced = txn.table(Container).get(command.replaces or 0)
    return replaced is not None and all(
        row.deployment_unit == replaced.deployment_unit
        and row.desired != "removed"
        and row.host_id != command.placement.host_id
        and is_leaving(txn.table(Host), row)
        for row in (replaced, *holders)
    )


@handles(DrainHost)
def drain_host(txn: Txn, command: DrainHost) -> Done:
    """Deactivate a host and mark it as draining, with an optional deadline at which its containers stop."""
    row = live_host(txn, command.id)
    drain = row.drain or Drain()
    if command.deadline_ms is not None:
        if not 0 <= command.deadline_ms <= MAX_DEADLINE_MS:
            message = f"expected a deadline of at most 30 days, got {command.deadline_ms} ms"
            raise RefusedError("InvalidOption", message, "deadlineMillis")
        drain = msgspec.structs.replace(drain, until=txn.at + command.deadline_ms)
    status = row.orchestrator
    if row.drain is None and status is not None and status.phase == "ready":
        # The drain is not done before the host has seen it, and says so.
        status = msgspec.structs.replace(status, phase="starting")
    txn.put(msgspec.structs.replace(row, state="inactive", drain=drain, orchestrator=status))
    return Done("host", row.id)


@handles(StopDrainedHost)
def stop_drained_host(txn: Txn, command: StopDrainedHost) -> Done:
    """Mark a drain's deadline as passed. The host stops its containers, and restarts them once it is activated."""
    row = live_host(txn, command.id)
    if row.drain is None or row.drain.until is None:
        raise RefusedError("Conflict", f"host {row.name} is not drained with a deadline")
    if row.drain.is_over:
        return Done("host", row.id)
    for each in list(txn.allocations.rows_on_host.get(row.id, {}).values()):
        if each.desired == "running" and each.seen.status == "running" and not each.launch.is_system:
            wanted = max(each.restarts_wanted, each.seen.starts)
            txn.put(msgspec.structs.replace(each, restarts_wanted=wanted))
    txn.put(msgspec.structs.replace(row, drain=msgspec.structs.replace(row.drain, is_over=True)))
    return Done("host", row.id)


@handles(DelayMove)
def delay_move(txn: Txn, command: DelayMove) -> Done:
    """Record that no other host fits a container that should move, and cancel any requested move.

    On a host that is being drained, the container keeps waiting and shows `command.why` as its message.
    """
    row = txn.table(Container).get(command.id)
    if row is None or row.removed is not None or not is_leaving(txn.table(Host), row):
        raise RefusedError("Conflict", f"container 1i{command.id} is not to leave its host")
    is_drained = row.host_id is not None and txn.table(Host)[row.host_id].drain is not None
    for each in txn.allocations.unit_of(row):
        message = command.why if each is row and is_drained else each.message
        txn.put(msgspec.structs.replace(each, message=message, moves_to=None))
    return Done("container", row.id)


@handles(MoveContainer)
def move_container(txn: Txn, command: MoveContainer) -> Done:
    """Request that a container and its sidekicks move to `command.host_id`; None cancels a pending request.

    The planner starts the replacement, or gives up if the target host is unsuitable.
    """
    row = txn.table(Container).get(command.id)
    if row is None or row.removed is not None or row.desired == "removed" or row.host_id is None:
        raise RefusedError("Not Found", f"there is no container 1i{command.id} to move: see `node container ls`")
    if row.service_id is None:
        message = f"{row.title} belongs to no service, which would start another one: remove it and create it again"
        raise RefusedError("InvalidOption", message)
    if command.host_id is not None:
        host = live_host(txn, command.host_id)
        if host.environment_id != row.environment_id or host.id == row.host_id:
            raise RefusedError("InvalidOption", f"{row.title} cannot move to {host.name}: name another host", "hostId")
    for each in txn.allocations.unit_of(row):
        txn.put(msgspec.structs.replace(each, moves_to=command.host_id))
    return Done("container", row.id)
