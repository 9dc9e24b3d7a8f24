"""Tracks who uses each copy of a volume or folder that several hosts have, or has left it. Pure.

A global service, or a container with `requestedHostId`, runs on its host wherever its data is, so Docker may create an
empty volume for it. The scheduler and the API tell such a copy from a service's data by its users.
"""

from collections.abc import Generator, Iterable, Sequence

from msgspec.structs import replace

from node.model import Container, Host, LaunchConfig, State
from node.state.resources.volumes import local_data, with_volumes_of
from node.state.rules.affinity import is_global

ROWS_PER_CHECKPOINT = 100
"""How many containers `find_copies` reads before it yields, so that other tasks can run."""
GLOBAL_SLOT = 0
"""The number in `Host.volume_slots` of data that only a global service has left; it outlasts that service's row."""
MAX_SHARERS = 16
"""Maximum ids in one entry of `Host.volume_sharers`. The oldest services are kept, so new ones cannot evict them."""

Copies = dict[str, dict[int, set[int]]]
"""Volume or folder → host id → the ids of the services that use that copy or have left it, including removed ones.

Id 0 stands for stand-alone containers and programs outside the cluster. Global services are left out, so the set is
empty for a copy that only these have.
"""


def requested_host(launches: Iterable[LaunchConfig]) -> int | None:
    """Return the id of the host that any container of a unit requests, or None."""
    return next((each.requested_host_id for each in launches if each.requested_host_id is not None), None)


def follows_data(launches: Sequence[LaunchConfig]) -> bool:
    """Whether a unit's data decides its host. A global service, or a unit that requests a host, has no choice."""
    return not is_global(launches[0].labels) and requested_host(launches) is None


def find_copies(state: State, environment_id: int) -> Generator[None, None, Copies]:
    """Return the copies of an environment's volumes and writable folders. Yields only so that other tasks can run."""
    found: Copies = {}
    for host in state.hosts.values():
        if host.environment_id == environment_id and host.removed is None:
            for name, owner in host.volumes:
                found.setdefault(name, {})[host.id] = left_by(state, host, name, owner)
            yield
    for place, row in enumerate(state.containers.values(), 1):
        if row.environment_id == environment_id and row.removed is None and row.host_id is not None:
            for name in local_data(row.launch) if row.launch.data_volumes else ():
                users = found.setdefault(name, {}).setdefault(row.host_id, set())
                if not _runs_globally(state, row):
                    users.add(row.service_id or 0)
        if place % ROWS_PER_CHECKPOINT == 0:
            yield
    return found


def left_by(state: State, host: Host, name: str, owner: int) -> set[int]:
    """Return who has left the entry (`name`, `owner`) of `host.volumes`, as a set of ids like those in `Copies`."""
    sharers = set(host.volume_sharers.get(name, ()))
    by_global = host.volume_slots.get(name) == GLOBAL_SLOT or is_global_service(state, owner)
    return sharers if by_global else sharers | {owner}


def record_copies(state: State, host: Host, row: Container, names: Sequence[str]) -> Host:
    """Return `host` with the volumes and folders `names` recorded as data of the container `row`.

    No service loses its claim by this: an earlier owner becomes a sharer, and neither a global service nor a
    stand-alone container replaces an owner.
    """

    def exists(service_id: int) -> bool:
        return service_id in state.services and state.services[service_id].removed is None

    wanted, is_everywhere = set(names), _runs_globally(state, row)
    earlier = {name: left_by(state, host, name, owner) for name, owner in host.volumes if name in wanted}
    if is_everywhere or row.service_id is None:
        names = [name for name in names if not earlier.get(name)]
    slots, sharers = dict(host.volume_slots), dict(host.volume_sharers)
    for name in names:
        others = (each for each in earlier.get(name, ()) if each != row.service_id and exists(each))
        sharers[name] = tuple(sorted(others)[:MAX_SHARERS])
        if is_everywhere:
            slots[name] = GLOBAL_SLOT
        elif slots.get(name) == GLOBAL_SLOT:
            del slots[name]
    host = replace(host, volume_slots=slots, volume_sharers={name: ids for name, ids in sharers.items() if ids})
    return with_volumes_of(host, row, names, exists)


def inherit_users(state: State, target: Host, source: Host, rows: Iterable[Container], names: Iterable[str]) -> Host:
    """Return `target` with all users of the data `names` that it has got from `source`, in a move or a rescue.

    `source` and its containers `rows` are as they were before that. Below feature level 5, nothing changes.
    """
    users = {name: set[int]() for name in names if state.feature_level >= 5}
    for name, owner in (each for each in source.volumes if each[0] in users):
        users[name] |= left_by(state, source, name, owner)
    for row in (each for each in rows if not _runs_globally(state, each)):
        for name in users.keys() & local_data(row.launch):
            users[name].add(row.service_id or 0)
    others = {name: sorted(users[name] - {owner}) for name, owner in target.volumes if name in users}
    sharers = {name: tuple(ids[:MAX_SHARERS]) for name, ids in others.items() if ids}
    return replace(target, volume_sharers=target.volume_sharers | sharers)


def _runs_globally(state: State, row: Container) -> bool:
    """A sidekick lacks its service's label, and a container from before an upgrade may still have it."""
    return row.service_id is not None and (is_global(row.launch.labels) or is_global_service(state, row.service_id))


def is_global_service(state: State, service_id: int) -> bool:
    """Whether a service is global; False for id 0, and once its row is purged."""
    return service_id in state.services and is_global(state.services[service_id].launch.labels)
