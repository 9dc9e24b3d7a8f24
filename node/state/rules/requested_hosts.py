"""Checks for upgrades that would place a service without regard to its data. Pure.

A service that is global or has `requestedHostId` does not follow its data to another host.
"""

from collections.abc import Iterable

from node.lists import abbreviate
from node.model import Container, RefusedError, Service, State
from node.state.resources.volume_copies import RecordIndex, own_copies, requested_host
from node.state.resources.volumes import is_within, local_data, shared_folders
from node.state.rules.affinity import is_global
from node.state.rules.kept_data import MAX_NAMED
from node.state.units import launches_of

MOVE_ADVICE = "to move the data, see docs/guides/hosts.md#moving-a-volume"


def check_requested_host(
    state: State, index: RecordIndex, old: Service, new: Service, rows: Iterable[Container]
) -> None:
    """Raise RefusedError if an upgrade requests a host without the data of a service, whose containers are `rows`."""
    wanted = _request_of(new)
    if wanted is None or (wanted == _request_of(old) and _data_of(new) <= _data_of(old)):
        return
    for name, homes in sorted(_own_homes(state, index, old, new, rows).items()):
        if wanted not in homes:
            message = f"{new.name} has {name} on {state.hosts[min(homes)].name}: request that host or none"
            raise RefusedError("InvalidOption", f"{message}; {MOVE_ADVICE}", "requestedHostId")


def mode_change_losses(
    state: State, index: RecordIndex, old: Service, new: Service, rows: Iterable[Container]
) -> list[str]:
    """Return what the user must confirm if a service with data becomes global or stops being so; at most one text."""
    becomes_global = is_global(new.launch.labels)
    if becomes_global == is_global(old.launch.labels) or not (homes := _own_homes(state, index, old, new, rows)):
        return []
    names = abbreviate(sorted(homes), MAX_NAMED)
    effect = "a separate copy on each host, which may be empty" if becomes_global else "any one host's copy, or none"
    return [f"{new.name} has data in {names}, and would use {effect}: keep its mode, or confirm this"]


def _own_homes(
    state: State, index: RecordIndex, old: Service, new: Service, rows: Iterable[Container]
) -> dict[str, set[int]]:
    """Map the data that a service has used, and that its `new` configs mount, to the ids of the hosts that have it."""
    shared, records = shared_folders(state.settings), index.of_environment(state, new.environment_id)
    names = {name for name in _data_of(new) if not is_within(name, shared)}
    homes = own_copies(new, names, (each for each in rows if each.seen.starts), records)
    # A migrated record may name only the last of the services that have used the copy, so any will do.
    unrecorded = (names & _data_of(old)) - homes.keys()
    wanted = _request_of(new)
    for record in sorted(records, key=lambda each: (each.host.id != wanted, each.host.id)) if old.create_index else ():
        found = record.owners.keys() & unrecorded
        homes |= {name: {record.host.id} for name in found}
        unrecorded -= found
    return homes


def _request_of(service: Service) -> int | None:
    return requested_host(launches_of(service.launch, service.sidekicks))


def _data_of(service: Service) -> set[str]:
    return {name for each in launches_of(service.launch, service.sidekicks) for name in local_data(each)}
