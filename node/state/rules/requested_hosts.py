"""Checks for upgrades that would place a service without regard to its data. Pure.

The scheduler ignores the homes of volumes for a service that is global or has `requestedHostId`.
"""

from collections import defaultdict
from collections.abc import Iterable

from node.lists import abbreviate
from node.model import Container, RefusedError, Service, State
from node.state.resources.inherited_mounts import unit_by_name
from node.state.resources.slot_volumes import inherits_volume, may_leave_data
from node.state.resources.volume_copies import left_by, requested_host
from node.state.resources.volumes import is_within, local_data, shared_folders
from node.state.rules.affinity import is_global
from node.state.rules.kept_data import MAX_NAMED
from node.state.units import launches_of

MOVE_ADVICE = "to move the data, see docs/guides/hosts.md#moving-a-volume"
_ANONYMOUS = "anonymous volumes"


def check_requested_host(state: State, old: Service, new: Service, rows: Iterable[Container]) -> None:
    """Raise RefusedError if an upgrade requests a host without the data of a service, whose containers are `rows`."""
    wanted = _request_of(new)
    if wanted is None or (wanted == _request_of(old) and _data_of(new) <= _data_of(old)):
        return
    for name, homes in sorted(_own_homes(state, old, new, rows).items()):
        if wanted not in homes:
            message = f"{new.name} has {name} on {state.hosts[min(homes)].name}: request that host or none"
            raise RefusedError("InvalidOption", f"{message}; {MOVE_ADVICE}", "requestedHostId")


def mode_change_losses(state: State, old: Service, new: Service, rows: Iterable[Container]) -> list[str]:
    """Return what the user must confirm if a service with data becomes global or stops being so; at most one text."""
    becomes_global = is_global(new.launch.labels)
    if becomes_global == is_global(old.launch.labels) or not (homes := _own_homes(state, old, new, rows)):
        return []
    names = abbreviate(sorted(homes), MAX_NAMED)
    effect = "a separate copy on each host, which may be empty" if becomes_global else "any one host's copy, or none"
    return [f"{new.name} has data in {names}, and would use {effect}: keep its mode, or confirm this"]


def _own_homes(state: State, old: Service, new: Service, rows: Iterable[Container]) -> dict[str, set[int]]:
    """Map the data that a service has used, and that its `new` configs mount, to the ids of the hosts that have it."""
    shared, unit = shared_folders(state.settings), unit_by_name(new.launch, new.sidekicks)
    names = {name for name in _data_of(new) if not is_within(name, shared)}
    homes, recorded = defaultdict[str, set[int]](set), defaultdict[str, set[int]](set)
    for row in (each for each in rows if each.seen.starts):
        anonymous = [_ANONYMOUS] if may_leave_data([row], new.launch, new.sidekicks) else []
        for name in (*names.intersection(local_data(row.launch)), *anonymous):
            homes[name].add(row.host_id or 0)
    for host in state.hosts.values():
        if host.environment_id == new.environment_id and host.removed is None:
            for name, owner in (each for each in host.volumes if each[0] in names):
                is_own = new.id == owner or new.id in left_by(state, host, name, owner)
                (homes if is_own else recorded)[name].add(host.id)
            slots = (each for each in host.anonymous_volumes if each.service_id == new.id)
            if any(inherits_volume(unit.get(each.sidekick, new.launch), each.path) for each in slots):
                homes[_ANONYMOUS].add(host.id)
    # A record from feature level 4, a move or a rescue names only one of the services that have used the copy.
    return {name: recorded[name] for name in _data_of(old) & recorded.keys() if old.create_index} | homes


def _request_of(service: Service) -> int | None:
    return requested_host(launches_of(service.launch, service.sidekicks))


def _data_of(service: Service) -> set[str]:
    return {name for each in launches_of(service.launch, service.sidekicks) for name in local_data(each)}
