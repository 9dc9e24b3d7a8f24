"""An incremental index of the containers that an environment's running services adopt. Pure.

A service *adopts* containers that it did not create if their labels match its `selector_container`. The service's DNS
name then resolves to those containers too.
"""

from collections.abc import Iterable, Iterator

from node.model import Container, Service
from node.plan.host.aliases import Groups
from node.state.service_states import STATE_TRAITS
from node.state.traffic.selectors import adopts

MATCHED_AT_ONCE = 100
"""Number of containers that `note_service` checks between two yields."""


class AdoptionIndex:
    """Maps each service to the containers that its selector matches.

    A changed container is matched against all selectors, a changed selector against all containers.
    """

    def __init__(self) -> None:
        self.by_service: Groups[int] = Groups()
        """Service id → ids of the containers that the service adopts."""
        self.selecting: dict[int, Service] = {}
        """The running services that have a selector, by id."""

    def note_service(self, service_id: int, row: Service | None, containers: Iterable[Container]) -> Iterator[None]:
        """Update the index for a changed service, or remove the service if `row` is None.

        `containers` must be all containers indexed so far. The generator yields periodically to let other tasks run,
        and the caller must exhaust it.
        """
        old = self.selecting.pop(service_id, None)
        if row is None or not row.selector_container or not STATE_TRAITS[row.state].runs:
            self.by_service.pop(service_id, None)
            return
        self.selecting[service_id] = row
        if old is not None and old.selector_container == row.selector_container:
            return
        self.by_service.pop(service_id, None)
        for count, each in enumerate(containers, 1):
            if adopts(row, each):
                self.by_service.add(service_id, each.id)
            if count % MATCHED_AT_ONCE == 0:
                yield

    def note_container(self, row: Container) -> None:
        """Add a container to every service whose selector matches. For a changed one, call `forget_container` first."""
        for service in self.selecting.values():
            if adopts(service, row):
                self.by_service.add(service.id, row.id)

    def forget_container(self, row_id: int) -> None:
        for service_id in self.selecting:
            self.by_service.discard(service_id, row_id)

    def adopters_of(self, row_id: int) -> list[int]:
        """Return the ids of the services that adopt the container with the id `row_id`."""
        return [service_id for service_id, rows in self.by_service.items() if row_id in rows]
