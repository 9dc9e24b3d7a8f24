"""Limits on the data that one host keeps track of.

A host's row lists the data that containers have left there, and commands process a whole row in one step. A forgotten
entry could let a service start empty elsewhere, so a host at its limit takes no further data instead.
"""

from collections import Counter
from collections.abc import Iterable, Set

from node.model import Host, RefusedError, State
from node.state.resources.allocations import Allocations
from node.state.resources.volumes import recorded_uses, service_exists

MAX_VOLUME_USES = 1024
"""Maximum named volumes and writable folders of a host, in use or left behind. Each counts once per service."""
MAX_LEFT_ANONYMOUS = 4096
"""A host takes no service's container once existing services have left this many anonymous volumes there."""
AT_LIMIT = f"at its limit of {MAX_VOLUME_USES} volumes and folders"
FREE_VOLUMES_ADVICE = "remove unused volumes with `node volume prune` or `node volume rm`"

VolumeUse = tuple[str, int]
"""A volume or folder, with the id of an existing service that has it; 0 for any other user."""


def left_uses(state: State, host: Host) -> set[VolumeUse]:
    """Return the uses of the data that was left on a host."""
    return {(name, user if service_exists(state, user) else 0) for name, user in recorded_uses(host)}


def has_room(allocations: Allocations, host: Host, left: Set[VolumeUse], uses: Set[VolumeUse]) -> bool:
    """Whether a host with the `left_uses` `left` has all `uses` already, or stays within its limit with them."""
    live = allocations.data_by_host.get(host.id, {}).keys()
    if len(left) + len(live) + len(uses) <= MAX_VOLUME_USES:
        return True
    known = live | left
    return _count(known | uses) <= max(MAX_VOLUME_USES, _count(known))


def _count(uses: Set[VolumeUse]) -> int:
    """Count each volume or folder once for each existing service that has it, and at least once."""
    of_services = [name for name, user in uses if user]
    return len(of_services) + len({name for name, _ in uses}.difference(of_services))


def check_room(state: State, allocations: Allocations, host: Host, names: Iterable[str], service_id: int = 0) -> None:
    """Raise RefusedError if a host has no room for the volumes or folders `names`."""
    uses = {(name, service_id) for name in names}
    if not has_room(allocations, host, left_uses(state, host), uses):
        raise RefusedError("MaxLimitExceeded", f"{host.name} is {AT_LIMIT}: {FREE_VOLUMES_ADVICE}")


def is_at_anonymous_limit(state: State, host: Host) -> bool:
    """Whether existing services have left MAX_LEFT_ANONYMOUS anonymous volumes on a host."""
    if len(host.anonymous_volumes) < MAX_LEFT_ANONYMOUS:
        return False
    counts = Counter(each.service_id for each in host.anonymous_volumes)
    return sum(count for user, count in counts.items() if service_exists(state, user)) >= MAX_LEFT_ANONYMOUS
