"""Explains the placement of a service's containers, and where one more would go, by a dry run of the scheduler.

Earlier decisions are not recorded: each container is scheduled again as if it did not exist. So the explanation
reflects the present, for instance that another host has become the better one. Runs on any host.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import islice

import msgspec

from node.model import Container, Host, Service, Sidekick, State
from node.plan.leader.placement.ranking import HostScore
from node.plan.leader.placement.scheduler import PlacementSearch, Scheduler, Unschedulable
from node.state.resources.allocations import Allocations
from node.steps import Steps

MAX_EXPLAINED = 100
"""Maximum number of containers explained per service; the reasons repeat."""
ITEMS_PER_STEP = 100
"""Containers, ports, volumes and labels read between two yields; one container may have hundreds."""


@dataclass(frozen=True, slots=True)
class Candidate:
    """A host, and how it suits the next container."""

    host: Host
    load: HostScore
    """The scores by which the scheduler ranks the host; lower is better."""
    against: tuple[str, ...]
    """The reasons that exclude the host; empty if it fits."""


class Placed(msgspec.Struct, frozen=True):
    """A container with a host, and why it is there."""

    container: Container
    why: str


class Explanation(msgspec.Struct, frozen=True):
    """Where the containers of a service are, and where one more would go."""

    placed: tuple[Placed, ...]
    """The first MAX_EXPLAINED containers that have a host."""
    count: int
    """The total number of containers that have a host."""
    candidates: tuple[Candidate, ...]
    """All hosts of the environment, the best first, then those that are excluded."""
    next_host: Host | None
    why: str
    """Why the next container would go to `next_host`, or why no host fits."""


def allocations_of(state: State, environment_id: int) -> Steps[Allocations]:
    """Build the index of the addresses, ports and other resources that an environment's containers occupy."""
    allocations, since_pause = Allocations((), with_neighbours=True), 0
    for row in state.containers.values():
        since_pause += 1
        if row.environment_id == environment_id:
            allocations.add(row)
            since_pause += len(row.ports) + len(row.launch.data_volumes) + len(row.launch.labels)
        if since_pause >= ITEMS_PER_STEP:
            since_pause = 0
            yield
    return allocations


def explain(state: State, service: Service) -> Steps[Explanation]:
    """Explain the placement of a service's containers."""
    allocations = yield from allocations_of(state, service.environment_id)
    scheduler = Scheduler(state, allocations)
    search = scheduler.search_for(service)
    fitting = []
    for host in search.fitting():
        fitting.append(Candidate(host, search.score_of(host), ()))
        yield
    fits, excluded = {each.host.id for each in fitting}, []
    for host in scheduler.members(service.environment_id):
        if host.id not in fits:
            excluded.append(Candidate(host, search.score_of(host), search.against(host)))
            yield
    next_host, why = _explain_next(service, allocations, scheduler)
    rows = allocations.by_service.get(service.id, {}).values()
    members = {host.id: host for host in scheduler.members(service.environment_id)}
    staying = sorted(
        (row for row in rows if row.host_id in members and row.desired != "removed"),
        key=lambda row: (row.number or 0, row.create_index, row.sidekick),
    )
    placed = []
    for row in staying[:MAX_EXPLAINED]:
        placed.append(Placed(row, _why_there(allocations, scheduler, row, members[row.host_id or 0])))
        yield
    return Explanation(tuple(placed), len(staying), (*fitting, *excluded), next_host, why)


def _explain_next(service: Service, allocations: Allocations, scheduler: Scheduler) -> tuple[Host | None, str]:
    number = next(scheduler.free_slots(service))
    retained = service.retained.get(str(number))
    search = scheduler.search_for(service)
    placement = search.place_in(service, number)
    if isinstance(placement, Unschedulable):
        return None, placement.why
    host = next(each for each in scheduler.members(service.environment_id) if each.id == placement.host_id)
    if retained is not None and placement.address == retained:
        return host, f"slot {number} retains the address {retained}, which is there"
    return host, compare(search, host, next((each for each in search.fitting() if each is not host), None))


def _why_there(allocations: Allocations, scheduler: Scheduler, row: Container, own: Host) -> str:
    """Say why a container is on its host, or where it would go now."""
    parts = allocations.unit_of(row)
    primary = next((each for each in parts if not each.sidekick), row)
    sidekicks = [Sidekick(name=each.sidekick, launch=each.launch) for each in parts if each is not primary]
    with without_containers(allocations, parts):
        search = scheduler.search(row.environment_id, primary.launch, row.service_id, sidekicks)
        if against := search.against(own):
            return f"would not go there now: {'; '.join(against)}"
        first, *others = islice(search.fitting(), 2)
        if first is own:
            return compare(search, own, others[0] if others else None, "other ")
        return f"{first.name} suits better now: {compare(search, first, own, 'other ')}"


@contextmanager
def without_containers(allocations: Allocations, rows: Sequence[Container]) -> Iterator[None]:
    """Remove the containers `rows` from `allocations` for the duration of the `with` block.

    Their images still count as present on their hosts.
    """
    images = [(row.host_id, row.launch.image_uuid) for row in rows if row.host_id is not None and row.seen.external_id]
    for row in rows:
        allocations.discard(row)
    for host_id, image in images:
        allocations.count_image(host_id, image, 1)
    try:
        yield
    finally:
        for host_id, image in images:
            allocations.count_image(host_id, image, -1)
        for row in rows:
            allocations.add(row)


def compare(search: PlacementSearch, better: Host, other: Host | None, which: str = "") -> str:
    """Return a phrase that says why `better` ranks above `other`, naming the first score in which they differ.

    `other` is None if no other host fits. `which` is inserted before the word "containers": pass "other " if the counts
    leave out the container being explained.
    """
    if other is None:
        return "no other host fits"
    mine, its = search.score_of(better), search.score_of(other)
    name, has, had = next(each for each in zip(HostScore._fields, mine, its, strict=True) if each[1] != each[2])
    what = {
        "unmet": "unmet wishes",
        "in_zone": f"{which}containers of the service{' in its zone' if better.zone or other.zone else ''}",
        "of_service": f"{which}containers of the service",
        "containers": f"{which}containers",
        "to_pull": "images to pull",
    }
    if name not in what:
        return f"as good as {other.name}, which joined later"
    return f"fewer {what[name]} ({has}) than {other.name} ({had})"
