"""An index of the resources allocated to containers: names, addresses, host ports, slots and volumes.

The command handlers and the scheduler both use it, so they always agree. A container that is being removed keeps its
resources until it is *gone*, that is, until its host reports the removal.

A *slot* is a container's position in its service. A *unit* is a service's container together with its sidekicks, the
helper containers that run beside it.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager

from node.model import Container, PortBinding
from node.state.resources.addresses import address_number
from node.state.resources.neighbours import NeighbourIndex
from node.state.resources.ports import HostPorts


class Allocations:
    """A mutable index over the given containers; a planner adds what it intends to place."""

    def __init__(self, containers: Iterable[Container], *, with_neighbours: bool = False) -> None:
        """Index `containers`.

        With `with_neighbours`, the `neighbours` index is built as containers are added, instead of all at once on first
        use. Command handlers never need that index.
        """
        self._neighbours = NeighbourIndex() if with_neighbours else None
        self.uuids: set[str] = set()
        """The uuids of all containers, including those that are gone."""
        self.addresses: dict[int, dict[str, Container]] = defaultdict(dict)
        """Host id → overlay address → container.

        If containers share an address during an upgrade, the oldest is listed.
        """
        self._sharing: dict[tuple[int, str], dict[int, Container]] = {}
        """Host and address → id → the other containers with this address."""
        self.newest_address: dict[int, tuple[int, int]] = {}
        """Host id → (id, address as a number) of its newest container. The search for a free address starts there."""
        self.by_service: dict[int, dict[int, Container]] = defaultdict(dict)
        """Service → id → container."""
        self.sidekicks: dict[str, dict[int, Container]] = defaultdict(dict)
        """Deployment unit → id → sidekick."""
        self.on_host: dict[int, int] = defaultdict(int)
        """Host → number of its containers that are not being removed."""
        self.rows_on_host: dict[int, dict[int, Container]] = defaultdict(dict)
        """Host → id → containers that are not gone."""
        self.images: dict[int, dict[str, int]] = defaultdict(dict)
        """Host → image → number of containers created from it there; Docker keeps the image while they exist."""
        self.of_service_on_host: dict[tuple[int, int], int] = defaultdict(int)
        """(Service id, host id) → number of the service's containers on the host that are not being removed."""
        self.ports: dict[int, HostPorts] = defaultdict(HostPorts)
        """Host → its published ports."""
        self.holders: dict[int, dict[int, Container]] = {}
        """Volume id → id → the containers that have it and are not gone."""
        for container in containers:
            self.add(container)

    @property
    def neighbours(self) -> NeighbourIndex:
        """The labels and names of the containers on each host."""
        if self._neighbours is None:
            self._neighbours = NeighbourIndex(row for rows in self.rows_on_host.values() for row in rows.values())
        return self._neighbours

    def replace(self, old: Container | None, new: Container | None) -> None:
        """Update the index for a container that changed from `old` to `new`; None means that there is no row.

        Unchanged ports are not indexed again, since there may be hundreds.
        """
        keeps = old is not None and new is not None and _held_ports(old) == _held_ports(new)
        if old is not None:
            self.discard(old, with_ports=not keeps)
        if new is not None:
            self.add(new, with_ports=not keeps)

    def add(self, container: Container, *, with_ports: bool = True) -> None:
        """Index a container. If `with_ports` is False, `ports` is not updated.

        A container that is gone counts only for `uuids` and `newest_address`.
        """
        self.uuids.add(container.uuid)
        host_id = container.host_id
        if host_id is not None and container.address is not None:
            newest = (container.id, address_number(container.address))
            if newest > self.newest_address.get(host_id, (0, 0)):
                self.newest_address[host_id] = newest
        if container.removed is not None:
            return
        if container.service_id is not None:
            self.by_service[container.service_id][container.id] = container
        if container.sidekick:
            self.sidekicks[container.deployment_unit][container.id] = container
        if host_id is not None:
            self._add_placed(container, host_id)
            if with_ports and container.ports:
                self.ports[host_id].add_all(container.ports, container.id)

    def _add_placed(self, container: Container, host_id: int) -> None:
        self.rows_on_host[host_id][container.id] = container
        self.add_holder(container)
        if self._neighbours is not None:
            self._neighbours.count(container, 1)
        if container.seen.external_id is not None:
            self.count_image(host_id, container.launch.image_uuid, 1)
        if container.address is not None:
            self._hold_address(host_id, container.address, container)
        if container.desired != "removed":
            self.on_host[host_id] += 1
            if container.service_id is not None:
                self.of_service_on_host[container.service_id, host_id] += 1

    def discard(self, container: Container, *, with_ports: bool = True) -> None:
        """Undo `add` for the same row. `newest_address` is not reverted, since it is only a hint.

        If another container has taken over the address, that entry stays: changed rows are indexed in any order.
        """
        self.uuids.discard(container.uuid)
        if container.removed is not None:
            return
        if container.service_id is not None:
            self._discard_from_service(container, container.service_id)
        if container.host_id is not None:
            self._discard_placed(container, container.host_id)
            if with_ports and container.ports:
                self.ports[container.host_id].discard_all(container.ports, container.id)

    def _discard_placed(self, container: Container, host_id: int) -> None:
        self.rows_on_host[host_id].pop(container.id, None)
        for volume_id in container.volume_ids:
            del self.holders[volume_id][container.id]
            if not self.holders[volume_id]:
                del self.holders[volume_id]
        if self._neighbours is not None:
            self._neighbours.count(container, -1)
        if container.seen.external_id is not None:
            self.count_image(host_id, container.launch.image_uuid, -1)
        if container.address is not None:
            self._release_address(host_id, container.address, container)
        if container.desired != "removed":
            self.on_host[host_id] -= 1
            if container.service_id is not None:
                self.of_service_on_host[container.service_id, host_id] -= 1

    def add_holder(self, container: Container) -> None:
        """Index only the volumes of a placed container."""
        for volume_id in container.volume_ids:
            self.holders.setdefault(volume_id, {})[container.id] = container

    def count_image(self, host_id: int, image: str, change: int) -> None:
        """Add `change` (1 or -1) to the number of containers of `image` on the host."""
        images = self.images[host_id]
        images[image] = images.get(image, 0) + change
        if not images[image]:
            del images[image]

    def _hold_address(self, host_id: int, address: str, container: Container) -> None:
        held = self.addresses[host_id]
        holder = held.get(address)
        if holder is not None and holder.id != container.id:
            container, other = sorted((holder, container), key=lambda each: each.id)
            self._sharing.setdefault((host_id, address), {})[other.id] = other
        held[address] = container

    def _release_address(self, host_id: int, address: str, container: Container) -> None:
        held, others = self.addresses[host_id], self._sharing.get((host_id, address), {})
        if address in held and held[address].id == container.id:
            del held[address]
            if others:
                held[address] = others.pop(min(others))
        else:
            others.pop(container.id, None)
        if not others:
            self._sharing.pop((host_id, address), None)

    def shares_address(self, container: Container) -> bool:
        """Whether another container of the cluster has the same address, as during an upgrade that retains it."""
        return (container.host_id, container.address) in self._sharing

    def _discard_from_service(self, container: Container, service_id: int) -> None:
        self.by_service[service_id].pop(container.id, None)
        if not container.sidekick:
            return
        unit = self.sidekicks[container.deployment_unit]
        unit.pop(container.id, None)
        if not unit:
            del self.sidekicks[container.deployment_unit]

    @contextmanager
    def lending_ports(self, containers: Sequence[Container]) -> Iterator[None]:
        """Treat the ports of `containers` as free within the block.

        Use it to place a replacement that takes over the ports and never runs at the same time as `containers`.
        """
        held = [(self.ports[row.host_id], row) for row in containers if row.host_id is not None and row.ports]
        for ports, row in held:
            ports.discard_all(row.ports, row.id)
        try:
            yield
        finally:
            for ports, row in held:
                ports.add_all(row.ports, row.id)

    @contextmanager
    def lending_addresses(self, containers: Sequence[Container]) -> Iterator[None]:
        """Treat the addresses of `containers` as free within the block, as `lending_ports` does for ports."""
        held = [(row.host_id, row.address, row) for row in containers if row.host_id is not None and row.address]
        for each in held:
            self._release_address(*each)
        try:
            yield
        finally:
            for each in held:
                self._hold_address(*each)

    def port_holder(self, host_id: int, port: PortBinding) -> int | None:
        """Return the id of the first container on the host whose published port conflicts with `port`, or None."""
        held = self.ports.get(host_id)
        return None if held is None else held.holder(port.protocol, port.public, port.bind)

    def unit_of(self, container: Container) -> tuple[Container, ...]:
        """Return a container and the others of its unit that are not gone."""
        if not container.sidekick and container.deployment_unit not in self.sidekicks:
            return (container,)
        others = list(self.sidekicks.get(container.deployment_unit, {}).values())
        if container.sidekick:
            rows = self.by_service.get(container.service_id or 0, {}).values()
            others += [row for row in rows if row.uuid == container.deployment_unit]
        return container, *(row for row in others if row.id != container.id)

    def numbers(self, service_id: int) -> set[int]:
        """The slots of a service that are in use."""
        return {row.number for row in self.by_service.get(service_id, {}).values() if row.number is not None}


def _held_ports(container: Container) -> tuple[int | None, tuple[PortBinding, ...]]:
    """Which ports a container has, and on which host."""
    return container.host_id, container.ports if container.removed is None else ()
