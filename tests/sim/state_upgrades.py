"""What must hold of upgrades in the scene of the state, whoever leads and however late plans come in."""

from node.commands import ChangeStackUpgrade, RemoveHost, RollBackFailedUpgrade, SetContainerDesired, SingleCommand
from node.model import Container, Service, State
from node.state.service_states import STATE_TRAITS
from node.state.volumes.mounts import MOVE_LABEL

OWN_DATA = "data:/data"
"""A volume that is only on the container's host."""
_MAY_GIVE_UP = ("scale of", "a person", "exclude", "has moved to", "stays on")
"""Why an old container may go before its upgrade is finished, besides the loss of its host."""

_OPEN = ("upgrading", "upgraded", "canceling-upgrade", "canceled-upgrade")


def why_wrong_removal(command: SingleCommand, before: State, seen: State) -> str | None:
    """Return what is wrong with the removal of a container, as a leader in its right mind has planned it in `seen`."""
    if not isinstance(command, SetContainerDesired) or command.desired != "removed":
        return None
    row = before.containers[command.id]
    if row.service_id is None or row.desired == "removed":
        return None
    is_moved = "move to other hosts" in command.why
    if is_moved and OWN_DATA in row.launch.data_volumes and MOVE_LABEL not in row.launch.labels:
        return f"{row.title} moves without its data"
    if "has moved to" in command.why and not _has_successor(before, row):
        return f"{row.title} leaves its host before another one runs in its place"
    # An upgrade that has begun since does not save an unhealthy one: a rollback fills its slot again.
    service = (seen if command.why.startswith("unhealthy") else before).services[row.service_id]
    is_open = service.upgrade is not None and service.state in ("upgrading", "upgraded", "canceled-upgrade")
    is_old = service.upgrade is not None and not service.upgrade.made(row.create_index)
    if is_open and is_old and not is_moved and not any(each in command.why for each in _MAY_GIVE_UP):
        return f"{row.title} is lost for a rollback: {command.why}"
    return None


def why_data_is_lost(command: SingleCommand, before: State) -> str | None:
    """Return whose data went with its host although nobody had given it up."""
    if not isinstance(command, RemoveHost) or command.lose_data:
        return None
    rows = (row for row in before.containers.values() if row.host_id == command.id and row.removed is None)
    lost = (row for row in rows if OWN_DATA in row.launch.data_volumes and MOVE_LABEL not in row.launch.labels)
    return next((f"the data of {row.title} is lost with its host" for row in lost), None)


def why_wrong_rollback(command: SingleCommand, before: State, after: State) -> str | None:
    """Return which service went back without having been told to do so by itself."""
    if not isinstance(command, RollBackFailedUpgrade) or after is before:
        return None
    service = before.services[command.id]
    is_told = service.upgrade is not None and service.upgrade.roll_back_after_ms is not None
    is_told |= service.upgrade is not None and service.upgrade.after == service.create_index  # It has replaced nothing.
    return None if is_told and service.state == "upgrading" else f"{service.name} was rolled back while {service.state}"


def why_wrong_stack(command: SingleCommand, before: State, after: State) -> str | None:
    """Return which service of a stack was left behind when the stack was finished or rolled back."""
    if not isinstance(command, ChangeStackUpgrade) or after is before or command.move.startswith("c"):
        return None
    for service in after.services.values():
        if service.stack_id == command.id and service.state in _OPEN:
            return f"{service.name} is {service.state} after {command.move} of its stack"
    return None


def _has_successor(state: State, row: Container) -> bool:
    """Whether the container that takes the place of another one runs, or has done all that it was to do."""
    found = (each for each in state.containers.values() if each.replaces == row.id and each.removed is None)
    return any(each.seen.status in ("running", "exited") and each.host_id != row.host_id for each in found)


def why_wrong_end(before: State | None, state: State) -> str | None:
    """Return which service has been rolled back and is not as it was."""
    for service in state.services.values():
        old = None if before is None else before.services.get(service.id)
        if old is None or old.upgrade is None or (old.state, service.state) != ("rolling-back", "active"):
            continue
        if service.launch != old.upgrade.previous:
            return f"{service.name} was rolled back to another launch config"
    return None


def is_stuck(service: Service) -> bool:
    """Whether a service is still on its way somewhere without a reason that a person could see to."""
    is_resting = service.state in STATE_TRAITS[service.state].settles and service.state in (
        *("inactive", "active", "activating", "updating-active", "upgraded", "canceled-upgrade"),
    )
    # Only an upgrade needs a successor: its rollback does not.
    has_a_reason = service.message and (service.state == "upgrading" or "successor is gone" not in service.message)
    return service.removed is None and not is_resting and not has_a_reason
