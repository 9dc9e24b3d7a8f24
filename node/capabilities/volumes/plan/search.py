"""Rule 2 for volumes: which names the leader asks the hosts for, and what their answers mean. Pure."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Set

from node.commands import RecordVolumeSearch, SearchResult
from node.model import Container, Service, State
from node.plan.leader.placement.volumes import VolumePlanner
from node.ports import EngineVolume
from node.state.resources.allocations import Allocations
from node.state.tables.volumes import has_doubts, with_answers
from node.state.volumes.claims import blocking_claim
from node.state.volumes.mounts import comparable_name, is_folder
from node.state.volumes.needs import VolumeUnit, wants_containers
from node.steps import Steps

MAX_RESULTS = 256
"""Most names in one command."""
ROWS_PER_STEP = 500

type Replies = Mapping[int, Mapping[str, EngineVolume]]
"""The id of each host that has answered → what it has, by name."""


def wanted_names(state: State) -> Steps[dict[int, set[str]]]:
    """Return the names that containers wait for, by environment. One with only stale answers gets an empty set."""
    allocations, waiting = Allocations(()), list[Service | Container]()
    for number, row in enumerate(state.containers.values(), 1):
        if row.removed is None and row.volume_ids:
            allocations.add_holder(row)
        elif row.removed is None and row.launch.data_volumes and row.host_id is None and row.service_id is None:
            waiting.append(row)
        if number % ROWS_PER_STEP == 0:
            yield
    waiting += (row for row in state.services.values() if row.launch.data_volumes or row.sidekicks)
    planner, found = VolumePlanner(state, allocations), defaultdict[int, set[str]](set)
    for each in (each for each in waiting if isinstance(each, Container) or wants_containers(each)):
        if names := planner.names_to_search(VolumeUnit.of(state, each)):
            found[each.environment_id] |= names
        yield
    unbound = (row for row in state.volumes.values() if row.state == "unbound")
    return {row.environment_id: set() for row in unbound if not has_doubts(state.services, row)} | found


def search_commands(
    state: State, environment_id: int, wanted: Set[str], replies: Replies
) -> Iterator[RecordVolumeSearch]:
    """Yield the commands that record the `replies` about the names `wanted`, and end all other searches."""
    rows = (row for row in state.volumes.values() if row.state == "unbound" and row.environment_id == environment_id)
    known = {row.name: row for row in rows}
    results = [_result_of(state, environment_id, name, replies) for name in sorted(wanted)]
    news = [
        each for each in results if each.name not in known or with_answers(known[each.name], each) != known[each.name]
    ]
    ended = sorted(name for name in known.keys() - wanted if not has_doubts(state.services, known[name]))
    for start in range(0, max(len(news), len(ended)), MAX_RESULTS):
        part = slice(start, start + MAX_RESULTS)
        yield RecordVolumeSearch(environment_id=environment_id, results=tuple(news[part]), ended=tuple(ended[part]))


def _result_of(state: State, environment_id: int, name: str, replies: Replies) -> SearchResult:
    """What a move has left is no copy. Nor is an empty volume, unless a user has created it."""
    hosts = [row for row in state.hosts.values() if row.environment_id == environment_id and row.removed is None]
    awaited = (row.id for row in hosts if row.may_hide_data)
    usable = (
        row.id for row in hosts if name in replies.get(row.id, ()) and not blocking_claim(row, [name], "container")
    )
    sizes = {host_id: replies[host_id][name].size_bytes for host_id in usable}
    filled = tuple(host_id for host_id, size in sizes.items() if size != 0)
    found = filled or tuple(each for each in sizes if not replies[each][name].is_own)
    foreign = () if found or is_folder(name) else (one for each in replies.values() for one in each.values())
    alike = (one.name for one in foreign if not one.is_own and comparable_name(one.name) == comparable_name(name))
    return SearchResult(
        name=name,
        found=found,
        are_empty=bool(found) and not filled,
        silent=tuple(each for each in awaited if each not in replies),
        lookalike=min((each for each in alike if each != name and not is_folder(each)), default=""),
    )
