"""Finds the containers and services that use a volume or host directory; only unused ones may be removed. Pure.

A container is a user until it is removed, even one that is only retained for an upgrade. A service is a user on every
host of its environment, whatever its scale and state, and also through each version that a rollback can restore.
"""

from collections.abc import Generator, Iterator
from itertools import chain
from typing import Literal

import msgspec

from node.api.derived.index import Index
from node.api.derived.rows import ListedVolume
from node.model import Container, Service
from node.state.launch_history import earlier_launches
from node.state.units import launches_of
from node.state.volumes.mounts import sources_of

ROWS_PER_CHECKPOINT = 100
"""How many services and containers `users_by_name` reads before it yields, so that other tasks can run."""


class VolumeUser(msgspec.Struct, frozen=True, gc=False):
    """A container or a service that needs a volume."""

    row: Container | Service
    is_for_rollback: bool = False
    """Whether only earlier versions of the service use the volume."""


def prepare_users(index: Index) -> Iterator[None]:
    """Compute what `users_of` and `copy_status` need, with pauses, and cache it in `index`."""
    yield from index.precompute(users_by_name)
    yield from index.precompute(homes_by_name)


def users_of(index: Index, volume: ListedVolume) -> Iterator[VolumeUser]:
    """Yield the users of a volume, services first.

    Services do not count as users of an outdated copy, which a move to another host has left behind. Containers
    with the same name, as those of a scheduled job's runs, count as one.
    """
    named = index.found(users_by_name).get((volume.environment_id, volume.name or ""), ())
    holders = {row.title if isinstance(row, Container) else row.id: row for row in volume.holders}.values()
    return chain(() if copy_status(index, volume) == "outdated" else named, map(VolumeUser, holders))


def copy_status(index: Index, volume: ListedVolume) -> Literal["incomplete", "outdated"] | None:
    """Return whether `volume` is a by-product of moving a volume between hosts, and which.

    `incomplete` is the copy still being written on the target, `outdated` the copy left on the source, and None an
    ordinary volume. A volume whose home is another host is outdated too, as on a host that rejoins after its rescue.
    """
    host = index.state.hosts.get(volume.host_id)
    if host is None or volume.holders:
        return None
    sent = {each.uuid for each in host.volume_moves}
    if any(volume.engine_name in hold.volumes for hold in host.holds if hold.owner not in sent):
        return "incomplete"
    homes = index.found(homes_by_name).get((volume.environment_id, volume.engine_name or ""))
    return "outdated" if volume.engine_name in host.outdated_volumes or (homes and host.id not in homes) else None


def homes_by_name(index: Index) -> Generator[None, None, dict[tuple[int, str], set[int]]]:
    """Map (environment id, name of a volume) to the hosts to which it is bound.

    The map is the generator's return value; it yields only so that other tasks can run.
    """
    found: dict[tuple[int, str], set[int]] = {}
    for place, row in enumerate(index.state.volumes.values(), 1):
        if row.state == "bound" and row.host_id is not None and not row.is_disposable:
            found.setdefault((row.environment_id, row.name), set()).add(row.host_id)
        if place % ROWS_PER_CHECKPOINT == 0:
            yield
    return found


def users_by_name(index: Index) -> Generator[None, None, dict[tuple[int, str], list[VolumeUser]]]:
    """Map (environment id, volume name or path) to the services, and containers without a host, that use it.

    The map is the generator's return value; it yields only so that other tasks can run.
    """
    found: dict[tuple[int, str], list[VolumeUser]] = {}
    for place, row in enumerate(chain(index.rows("services"), index.rows("containers")), 1):
        if row.removed is None and (isinstance(row, Service) or row.host_id is None):
            for name, is_for_rollback in _named_by(row).items():
                found.setdefault((row.environment_id, name), []).append(VolumeUser(row, is_for_rollback))
        if place % ROWS_PER_CHECKPOINT == 0:
            yield
    return found


def _named_by(row: Container | Service) -> dict[str, bool]:
    """Map each volume source of a row to whether only its earlier versions use it."""
    if isinstance(row, Container):
        return dict.fromkeys(sources_of(row.launch), False)
    present = {name: False for each in launches_of(row.launch, row.sidekicks) for name in sources_of(each)}
    return {name: True for each in earlier_launches(row) for name in sources_of(each)} | present
