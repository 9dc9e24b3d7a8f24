"""Brings containers to their named volumes: on any other host Docker would silently create an empty one.

A volume's homes are the hosts where a container has it, also one of this plan, or has left it.  A volume without a home
goes to those that some service needs together with it, or that service would fit nowhere.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import islice

from node.model import Host, LaunchConfig, Service, State
from node.plan.leader.placement.filters import Filter, RequestedHost, brief
from node.plan.leader.placement.rules import HostLabels, affinity_rules
from node.state import Allocations
from node.state.resources.volumes import local_volumes
from node.state.rules.affinity import is_global
from node.state.units import launches_of

VOLUMES_LABEL = "corral.volumes"
"""`per-host`: the containers of a service may spread, and each host has its own volumes."""
MAX_LINKED = 64
"""Services that are followed from one volume to the next."""


@dataclass(frozen=True)
class HasVolume(Filter):
    """The host has a volume that the container needs."""

    remedy = f"see Volumes in docs/services.md, for NFS and the label {VOLUMES_LABEL}=per-host"
    name: str
    hosts: frozenset[int]

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return None if host.id in self.hosts else f"without the volume {brief(self.name)}"


class VolumeHomes:
    """Where the volumes of one environment are, during one plan."""

    def __init__(self, state: State, allocations: Allocations, environment_id: int) -> None:
        self._state = state
        self._allocations = allocations
        self._environment_id = environment_id

    def filters(
        self, launches: Sequence[LaunchConfig], service_id: int | None, *, in_place: bool = False
    ) -> tuple[Filter, ...]:
        """Return where the next unit must be; `in_place`: it replaces another one on its host."""
        names = _volumes_of(launches)
        if not names or any(each.requested_host_id is not None for each in launches):
            return ()
        spreads = any(each.labels.get(VOLUMES_LABEL) == "per-host" for each in launches)
        known = {name: homes for name in names if (homes := self._homes(name))}
        if not known and not spreads:
            linked = (name for service in self._linked(names) for name in _volumes_of(_launches(service)))
            return tuple(islice((HasVolume(name, homes) for name in linked if (homes := self._homes(name))), 1))
        found = []
        for name, homes in known.items():
            if not in_place and (vacant := self._vacant(name, homes, service_id)):
                found.append(HasVolume(name, vacant))
            elif not spreads and len(homes) == 1:  # What is on several hosts already goes on like that.
                found.append(HasVolume(name, homes))
        return tuple(found)

    def preferences(self, launches: Sequence[LaunchConfig]) -> tuple[Filter, ...]:
        """Return what the services that will have to follow new volumes need of their host."""
        names = _volumes_of(launches)
        if any(map(self._homes, names)):
            return ()
        found: list[Filter] = []
        for service in self._linked(names):
            for launch in _launches(service):
                hard, _ = affinity_rules(self._state, launch.labels, service.id)
                found += [each for each in hard if isinstance(each, HostLabels)]
                found += [] if launch.requested_host_id is None else [RequestedHost(launch.requested_host_id)]
        return tuple(dict.fromkeys(found))

    def _homes(self, name: str) -> frozenset[int]:
        in_use = self._allocations.volumes.get((self._environment_id, name), ())
        return frozenset(in_use).union(self._left.get(name, ()))

    def _vacant(self, name: str, homes: frozenset[int], service_id: int | None) -> frozenset[int]:
        """Return the homes without a container of the service; only those that it has left itself, if there are any."""
        vacant = homes.difference(self._allocations.volumes_of_service.get((service_id or 0, name), ()))
        return frozenset(each for each in vacant if self._left.get(name, {}).get(each) == (service_id or 0)) or vacant

    def _linked(self, names: Iterable[str]) -> Iterable[Service]:
        """Return the services with these volumes, then those with their other volumes, and so on."""
        found: dict[int, Service] = {}
        queue = list(names)
        for name in queue:
            for service in self._users.get(name, ()):
                if service.id not in found:
                    found[service.id] = service
                    queue += _volumes_of(_launches(service))
                if len(found) >= MAX_LINKED:
                    return found.values()
        return found.values()

    @cached_property
    def _left(self) -> dict[str, dict[int, int]]:
        """Volume → host → the service that has left it there."""
        found: dict[str, dict[int, int]] = {}
        for host in self._state.hosts.values():
            if host.environment_id == self._environment_id and host.removed is None:
                for name, service_id in host.volumes:
                    found.setdefault(name, {})[host.id] = service_id
        return found

    @cached_property
    def _users(self) -> dict[str, list[Service]]:
        found: dict[str, list[Service]] = {}
        for service in self._state.services.values():
            may_have_some = service.launch.data_volumes or service.sidekicks
            if may_have_some and service.environment_id == self._environment_id and service.removed is None:
                for name in _volumes_of(_launches(service)):
                    found.setdefault(name, []).append(service)
        return found


def _launches(service: Service) -> tuple[LaunchConfig, ...]:
    return launches_of(service.launch, service.sidekicks)


def _volumes_of(launches: Sequence[LaunchConfig]) -> list[str]:
    """Return the volumes that decide the host of a unit; a global service has its own on each."""
    names = dict.fromkeys(name for each in launches for name in local_volumes(each))
    return [] if is_global(launches[0].labels) else list(names)
