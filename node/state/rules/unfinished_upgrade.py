"""Safeguards for data between `node upgrade` and `node upgrade --finish`, while the feature level is 4. Pure.

At that level the state must apply each command as Corral 0.4 does, since that release replays the log after a rollback.
So no handler may call these functions. They keep commands from reaching three ways in which handlers lose data:

- A replacement does not wait until its predecessor has stopped, although that may write its first data then.
- The first start of a container that requests a host erases the records of all other copies of its data.
- A host's lists of left-behind volumes are cut to MAX_REMEMBERED entries.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Set
from functools import cache

from msgspec.structs import replace

from node import commands as c
from node.model import Container, Host, Service, State
from node.model.casing import lowercase
from node.model.containers import UNWRITTEN_VOLUME_MARK
from node.state.resources.allocations import Allocations
from node.state.resources.slot_volumes import may_leave_data, may_overlap
from node.state.resources.volume_copies import follows_data
from node.state.resources.volumes import MAX_REMEMBERED, MOVE_LABEL, anonymous_data, local_data, service_exists

DATA_RULES_LEVEL = 5
"""The feature level from which the state itself enforces the rules for data."""
FINISH = "upgrade all hosts and run `node upgrade --finish` first"
"""Advice on how to reach DATA_RULES_LEVEL."""
LEFTOVER_ALARM = "it stops containers that were replaced while it was down; if this lasts, see `docker ps` there"
"""The alarm by which an inactive host delays its drain, since level 4 lacks the field `Host.may_run_leftovers`."""


def lacks_data_rules(state: State) -> bool:
    """Whether the cluster's feature level is below DATA_RULES_LEVEL."""
    return state.feature_level < DATA_RULES_LEVEL


def with_safeguards(state: State, command: c.AnyCommand) -> c.AnyCommand:
    """Return the command to propose in place of `command`; it is the same from DATA_RULES_LEVEL.

    A host's report marks the containers with unwritten anonymous volumes in a field that level 4 has. An upgrade stops
    the old containers first whenever it would do so at DATA_RULES_LEVEL.
    """
    if not lacks_data_rules(state):
        return command

    @cache
    def rows_by_service() -> dict[int | None, list[Container]]:
        found = defaultdict[int | None, list[Container]](list)
        for row in (each for each in state.containers.values() if each.removed is None):
            found[row.service_id].append(row)
        return found

    def with_safe_order(upgrade: c.UpgradeService) -> c.UpgradeService:
        if not upgrade.start_first or (service := state.services.get(upgrade.id)) is None:
            return upgrade
        rows, new = rows_by_service()[service.id], upgraded(service, upgrade)
        older, newer = (may_overlap(rows, new.launch, new.sidekicks, each) for each in (4, DATA_RULES_LEVEL))
        return replace(upgrade, start_first=False) if older and not newer else upgrade

    match command:
        case c.ReportContainers():
            return replace(command, observations=tuple(_with_marks(command.observations)))
        case c.UpgradeService():
            return with_safe_order(command)
        case c.UpgradeStack():
            changes = (with_safe_order(one) if isinstance(one, c.UpgradeService) else one for one in command.changes)
            return replace(command, changes=tuple(changes))
        case _:
            return command


def upgraded(service: Service, upgrade: c.UpgradeService) -> Service:
    """Return a service with the launch configs that an upgrade would give it."""
    by_name = {lowercase(each.name): each for each in (*service.sidekicks, *upgrade.sidekicks)}
    return replace(service, launch=upgrade.launch, sidekicks=tuple(by_name.values()))


def _with_marks(observations: Iterable[c.Observation]) -> Iterator[c.Observation]:
    """A real `host_volume` goes first, in an observation of its own: the container's row keeps it from then on."""
    for each in observations:
        if each.seen.host_volume or not each.seen.has_unwritten_volumes:
            yield each
        if each.seen.has_unwritten_volumes:
            yield replace(each, seen=replace(each.seen, host_volume=UNWRITTEN_VOLUME_MARK))


def why_stop_pins(service: Service, unit: Iterable[Container]) -> str | None:
    """Return why a unit cannot be replaced on another host because it may write data when it stops, or None.

    This ends when its host reports again, which it does as soon as the feature level has risen.
    """
    marked = (row for row in unit if row.seen.host_volume == UNWRITTEN_VOLUME_MARK and row.seen.status == "running")
    if may_leave_data(marked, service.launch, service.sidekicks):
        return f"it may write to an anonymous volume when it stops: {FINISH}, or give that up with {MOVE_LABEL}=always"
    return None


def find_endangered_copy(
    state: State, allocations: Allocations, environment_id: int, host_id: int, names: Set[str]
) -> tuple[str, str] | None:
    """Return one of the volumes or folders `names`, and the name of a host whose copy of it the state would forget.

    That happens when a container with this data starts on the host `host_id`, which it has requested. A copy is safe
    while a global or requested container uses it: such a container does not need the record, and renews it at the end.
    """
    for host in state.hosts.values() if names and lacks_data_rules(state) else ():
        if host.environment_id == environment_id and host.removed is None and host.id != host_id:
            rows = allocations.rows_on_host.get(host.id, {}).values()
            if endangered := names & _endangered_on(host, rows):
                return min(endangered), host.name
    return None


def _endangered_on(host: Host, rows: Iterable[Container]) -> set[str]:
    staying, needed = set[tuple[str, int]](), set[str]()
    for row in rows:
        if row.desired == "removed" or follows_data([row.launch]):
            needed.update(local_data(row.launch))
        else:
            staying.update((name, row.service_id or 0) for name in local_data(row.launch))
    return needed.union(name for name, user in host.volumes if (name, user) not in staying)


def why_removals_wait(state: State, host: Host, leaving: Collection[Container]) -> str | None:
    """Return why the containers `leaving` cannot be removed from a host now, or None.

    The records of removed services do not count: they are cut first, and a new service searches for their data.
    """
    if not lacks_data_rules(state):
        return None
    named = {name for name, user in host.volumes if service_exists(state, user)}
    anonymous = {each.name for each in host.anonymous_volumes if service_exists(state, each.service_id)}
    named.update(*(local_data(row.launch) for row in leaving))
    anonymous.update(*(anonymous_data(row).values() for row in leaving))
    if max(len(named), len(anonymous)) <= MAX_REMEMBERED:
        return None
    what = f"the cluster can remember only {MAX_REMEMBERED} volumes that containers have left on {host.name}"
    return f"{what}: remove services that have left some there, or {FINISH}"
