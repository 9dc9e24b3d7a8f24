"""Scheduler filters for the limits on a host's data; see `node.state.resources.volume_limits`."""

from collections.abc import Callable, Iterator, Sequence, Set
from dataclasses import dataclass, field
from functools import cache

from node.model import Host, LaunchConfig, State
from node.plan.leader.placement.filters import Filter
from node.state import Allocations
from node.state.resources.volume_limits import (
    AT_LIMIT,
    FREE_VOLUMES_ADVICE,
    MAX_LEFT_ANONYMOUS,
    VolumeUse,
    has_room,
    is_at_anonymous_limit,
    left_uses,
)
from node.state.resources.volumes import local_data


@dataclass(frozen=True)
class BelowVolumeLimit(Filter):
    """The host has room for the unit's named volumes and folders, or its service has them there already."""

    remedy = FREE_VOLUMES_ADVICE
    remedy_is_safe = False
    uses: frozenset[VolumeUse]
    left_on: Callable[[int], Set[VolumeUse]] = field(compare=False)
    """Returns `left_uses` for a host id."""

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return None if has_room(allocations, host, self.left_on(host.id), self.uses) else AT_LIMIT


@dataclass(frozen=True)
class BelowAnonymousLimit(Filter):
    """The host is not among `full`, the ids of the hosts on which too many anonymous volumes were left."""

    remedy = "see `node volume ls`, and move some with `node volume move`, or remove services that you no longer need"
    remedy_is_safe = False
    full: frozenset[int]

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return f"at its limit of {MAX_LEFT_ANONYMOUS} unused anonymous volumes" if host.id in self.full else None


class VolumeLimits:
    """Builds the filters for one plan, reading each host's records at most once."""

    def __init__(self, state: State) -> None:
        self._left_on = cache(lambda host_id: left_uses(state, state.hosts[host_id]))
        self._full = frozenset(host.id for host in state.hosts.values() if is_at_anonymous_limit(state, host))

    def filters(self, launches: Sequence[LaunchConfig], service_id: int | None) -> Iterator[Filter]:
        """Yield the filters for a unit of the service `service_id`, or for a stand-alone container."""
        if uses := frozenset((name, service_id or 0) for each in launches for name in local_data(each)):
            yield BelowVolumeLimit(uses, self._left_on)
        if self._full and service_id is not None and not launches[0].is_system:
            yield BelowAnonymousLimit(self._full)
