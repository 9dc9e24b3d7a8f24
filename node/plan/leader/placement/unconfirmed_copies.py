"""Keeps the scheduler from guessing among copies whose owner a migration could not determine.

Such a copy is *unconfirmed* for a service that may have left it, until the service has a container there: it may as
well be missing, or have the files of another service. Copies that the service is known to have used come first. A
service with data per host takes unconfirmed ones only if it needs all that its host rules allow: those rules are the
user's choice.
"""

from collections import defaultdict
from collections.abc import Iterable
from functools import cached_property

from node.model import Service, State
from node.plan.leader.placement.known_copies import KnownCopies
from node.state import Allocations
from node.state.rules.affinity import allows_host
from node.state.units import launches_of


class UnconfirmedCopies:
    """The `Host.unconfirmed_users` of one environment, during one plan. All sets hold host ids."""

    def __init__(self, state: State, allocations: Allocations, copies: KnownCopies, environment_id: int) -> None:
        self._state = state
        self._allocations = allocations
        self._copies = copies
        self._environment_id = environment_id

    def hosts(self, name: str, service_id: int | None) -> frozenset[int]:
        """Return the hosts whose copy of `name` is unconfirmed for a service, and not used by its containers."""
        marked = self._marked.get((name, service_id or 0), frozenset())
        in_use = self._allocations.volume_users.get((self._environment_id, name), {})
        return frozenset(host_id for host_id in marked if (host_id, service_id) not in in_use)

    def available(self, name: str, service_id: int | None) -> frozenset[int]:
        """Return those of the unconfirmed `hosts` that the service's rules allow."""
        hosts = self.hosts(name, service_id)
        return self._allowed(self._state.services[service_id], hosts) if service_id and hosts else frozenset()

    def confirmed_first(self, name: str, service_id: int | None, own: frozenset[int]) -> frozenset[int]:
        """Return those of a service's `own` copies that are confirmed and that its rules allow, or else all."""
        hosts = self.hosts(name, service_id)
        return (self._allowed(self._state.services[service_id], own - hosts) or own) if service_id and hosts else own

    def ambiguous(self, name: str, service: Service) -> frozenset[int]:
        """Return the `available` copies if there are several, and more than the replicas without a confirmed copy."""
        if len(hosts := self.available(name, service.id)) < 2:
            return frozenset()
        own = (host_id for host_id, users in self._copies.users(name).items() if service.id in users)
        return hosts if len(hosts | self._allowed(service, own)) > service.scale else frozenset()

    def _allowed(self, service: Service, host_ids: Iterable[int]) -> frozenset[int]:
        launches = launches_of(service.launch, service.sidekicks)
        hosts = filter(None, map(self._state.hosts.get, host_ids))
        return frozenset(row.id for row in hosts if all(allows_host(one.labels, row.rule_labels) for one in launches))

    @cached_property
    def _marked(self) -> dict[tuple[str, int], frozenset[int]]:
        """(volume or folder, service id) → hosts."""
        found = defaultdict[tuple[str, int], set[int]](set)
        hosts = self._state.hosts.values()
        for host in (each for each in hosts if each.environment_id == self._environment_id and each.removed is None):
            for name, users in host.unconfirmed_users.items():
                for user in users:
                    found[name, user].add(host.id)
        return {key: frozenset(ids) for key, ids in found.items()}
