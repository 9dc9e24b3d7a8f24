"""Scheduler rules for a service with untracked data, until a user has mended it (node.state.rules.untracked_data).

No host has a record of such data, so only the service's own containers tell where it is.
"""

from dataclasses import dataclass
from functools import cached_property

from node.model import Container, Host, Service, State
from node.plan.leader.placement.filters import Filter
from node.state import Allocations
from node.state.resources.inherited_mounts import effective_launches
from node.state.resources.volume_copies import follows_data, names_host
from node.state.resources.volumes import writable_sources
from node.state.rules.databases import untracked_data_directory
from node.state.rules.untracked_data import untracked_in


@dataclass(frozen=True)
class HasUntrackedData(Filter):
    """The host is among `hosts`, the ids of those on which a container with untracked data was just removed."""

    remedy = "change the service as `node problems` says"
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
        if not untracked_in(launches) or not follows_data(launches) or names_host(launches):
            return ()
        rows = filter(None, (self._latest.get((service.id, slot)) for slot in range(1, service.scale + 1)))
        return (HasUntrackedData(frozenset(row.host_id or 0 for row in rows if row.desired == "removed")),)

    @cached_property
    def _latest(self) -> dict[tuple[int | None, int | None], Container]:
        """(Service id, slot) → the last container that has run in that slot."""
        return {(row.service_id, row.number): row for row in self._state.containers.values() if row.seen.starts}


def data_being_mended(service: Service | None) -> set[str]:
    """Return the volumes and folders of the version that an upgrade replaces, if any of its data was untracked.

    They are on the hosts of the old containers, whatever other hosts have under those names.
    """
    if service is None or service.upgrade is None:
        return set()
    previous = effective_launches(service.upgrade.previous, service.upgrade.previous_sidekicks)
    if not untracked_in(previous):
        return set()
    return writable_sources(previous) | {each.on_host for each in map(untracked_data_directory, previous) if each}
