"""Scheduler rules for a service with untracked data, until a user has mended it (node.state.rules.trackable_data).

No host has a record of such data, so only the service's own containers tell where it is.
"""

from dataclasses import dataclass
from functools import cached_property

from node.model import Container, Host, State
from node.plan.leader.placement.filters import Filter
from node.state import Allocations
from node.state.resources.inherited_mounts import effective_launches
from node.state.resources.volume_copies import names_host
from node.state.resources.volumes import may_lose_data
from node.state.rules.affinity import is_global
from node.state.rules.trackable_data import previous_launches, untracked_in


@dataclass(frozen=True)
class HasUntrackedData(Filter):
    """The host is among `hosts`, the ids of those on which a container with untracked data was just removed."""

    remedy = "change the service as `node problems` says, and pin it to a host"
    hosts: frozenset[int]

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return None if host.id in self.hosts else "not known to have its untracked data"


class UntrackedHomes:
    """Where services have untracked data, during one plan."""

    def __init__(self, state: State) -> None:
        self._state = state

    def filters(self, service_id: int | None) -> tuple[Filter, ...]:
        """Return the filters for a unit that replaces none in place.

        The row of a removed container is purged after some minutes, and the service then fits no host.
        """
        service = self._state.services.get(service_id or 0)
        if service is None or not service.create_index:
            return ()
        launches = effective_launches(service.launch, service.sidekicks)
        kept = (old for old, new in zip(previous_launches(service), launches, strict=False) if not may_lose_data(new))
        if not untracked_in((*launches, *kept)) or names_host(launches):
            return ()
        latest, is_everywhere = self._latest.get(service.id, {}), is_global(service.launch.labels)
        rows = (row for slot, row in latest.items() if is_everywhere or slot <= service.scale)
        return (HasUntrackedData(frozenset(row.host_id or 0 for row in rows if row.desired == "removed")),)

    @cached_property
    def _latest(self) -> dict[int | None, dict[int, Container]]:
        """Service id → slot → the last container that has run in that slot."""
        found: dict[int | None, dict[int, Container]] = {}
        for row in (each for each in self._state.containers.values() if each.seen.starts):
            found.setdefault(row.service_id, {})[row.number or 0] = row
        return found
