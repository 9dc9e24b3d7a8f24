"""Orders hosts by how well they suit the next container.  Each score matters only if those before it are equal.

The containers of a service are spread over the zones first, then over the hosts.  So a zone that fails takes no more
than its share of them, however few hosts it has.  A host without the label `zone` is a zone of its own.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from heapq import heapify, heappop, heapreplace
from typing import NamedTuple

from node.model import Host
from node.plan.leader.placement.filters import Filter
from node.state.resources.allocations import Allocations


class HostScore(NamedTuple):
    """A host's scores in order of priority; lower is better, and the host's id breaks ties."""

    unmet: int
    """Number of preferences (soft rules) that the host does not meet."""
    in_zone: int
    """Containers of the service in the host's zone."""
    of_service: int
    """Containers of the service on the host."""
    containers: int
    """All containers on the host."""
    to_pull: int
    """Number of required images that no container on the host uses, and that the host may therefore have to pull."""
    host_id: int

    @property
    def shares(self) -> tuple[int, int, int]:
        """The scores that say how evenly containers are spread."""
        return self.in_zone, self.of_service, self.containers


_Scores = tuple[int, int, int, int, int, int]
"""A HostScore as a plain tuple, which is twice as fast to create: each search creates one per host."""


@dataclass(slots=True)
class _Zone:
    hosts: tuple[int, ...]
    """Empty for the hosts that are a zone each: they are kept together, since there may be many."""
    queue: list[_Scores]
    """Heap of the candidate hosts' scores; `in_zone` is 0, since it is the same for all of them."""
    in_zone: int = 0


class Ranking:
    """A priority queue of hosts, the best first.  Hosts only get fuller, so only the top ones are rescored."""

    def __init__(
        self,
        allocations: Allocations,
        hosts: Iterable[Host],
        service_id: int | None,
        preferences: Sequence[Filter],
        images: Collection[str],
        replaced: Mapping[int | None, int],
    ) -> None:
        """Rank `hosts` for a container of `service_id` (None if standalone) that needs `images`.

        `allocations` tells what is on each host, and `preferences` are the soft rules. `replaced` maps a host id to the
        number of the service's containers there that an upgrade will replace; these are not counted.
        """
        self._replaced = replaced
        self.hosts = {host.id: host for host in hosts}
        self._allocations = allocations
        self._service_id = service_id
        self._preferences = preferences
        self._images = frozenset(images)
        named: dict[str, list[int]] = {}
        for host in self.hosts.values():
            named.setdefault(host.zone, []).append(host.id)
        self._zones = {name: self._zone(hosts, is_shared=bool(name)) for name, hosts in named.items()}
        self._queue = [(self._add_zone(zone.queue[0], zone), name) for name, zone in self._zones.items()]
        heapify(self._queue)

    def _zone(self, hosts: list[int], *, is_shared: bool) -> _Zone:
        queue = list(map(self._score, hosts))
        heapify(queue)
        return _Zone(tuple(hosts) if is_shared else (), queue, sum(of_service for _, _, of_service, *_ in queue))

    def best(self) -> Host | None:
        """Return the host that suits best; None if all were excluded."""
        while self._queue:
            load, name = self._queue[0]
            zone = self._zones[name]
            if not zone.queue:
                heappop(self._queue)
            elif (first := self._score(zone.queue[0][-1])) != zone.queue[0]:
                heapreplace(zone.queue, first)
            elif (first := self._add_zone(first, zone)) != load:
                heapreplace(self._queue, (first, name))
            else:
                return self.hosts[load[-1]]
        return None

    def exclude_best(self) -> None:
        """Leave out the host that `best` has returned."""
        heappop(self._zones[self._queue[0][1]].queue)

    def recount_zone(self, host: Host) -> None:
        """Refresh the `in_zone` score of the host's zone. Call this after placing a container on `host`."""
        zone = self._zones[host.zone]
        zone.in_zone = sum(map(self._of_service, zone.hosts))

    def score_of(self, host: Host) -> HostScore:
        """Return the scores of a host."""
        return HostScore(*self._add_zone(self._score(host.id), self._zones[host.zone]))

    def _add_zone(self, load: _Scores, zone: _Zone) -> _Scores:
        unmet, _, of_service, containers, to_pull, host_id = load
        return (unmet, zone.in_zone if zone.hosts else of_service, of_service, containers, to_pull, host_id)

    def _score(self, host_id: int) -> _Scores:
        preferences, host = self._preferences, self.hosts[host_id]
        unmet = sum(each.excludes(self._allocations, host) is not None for each in preferences) if preferences else 0
        to_pull = len(self._images.difference(self._allocations.images.get(host_id, ())))
        return (unmet, 0, self._of_service(host_id), self._allocations.on_host.get(host_id, 0), to_pull, host_id)

    def _of_service(self, host_id: int) -> int:
        service_id = self._service_id
        if service_id is None:
            return 0
        return self._allocations.of_service_on_host.get((service_id, host_id), 0) - self._replaced.get(host_id, 0)
