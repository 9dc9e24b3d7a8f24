"""Mutual exclusion of the containers in one slot (position in a service) on a host. It only delays starts. Pure."""

from collections.abc import Iterable

from node.model import Container, State
from node.plan.host.agent_steps import AnyAction, Launch


class Slots:
    """Keeps the old and the new container of a slot from running at once: they may share an address, ports and data."""

    def __init__(self, state: State, rows: Iterable[Container]) -> None:
        """`rows` run, or may start with a step that is under way."""
        self._state = state
        self._units: dict[tuple[int | None, int | None, bool], set[str]] = {}
        for row in rows:
            self._give(row)

    def note(self, row: Container, taken: AnyAction | None) -> None:
        """A step of this plan may start a container as well."""
        if isinstance(taken, Launch):
            self._give(row)

    def _give(self, row: Container) -> None:
        self._units.setdefault(self._slot_of(row), set()).add(row.deployment_unit)

    def _slot_of(self, row: Container) -> tuple[int | None, int | None, bool]:
        """Sidekicks that are upgraded alone have a slot of their own, since either version runs beside the primary."""
        service = self._state.services.get(row.service_id or 0)
        renewed = service.upgrade.only_sidekicks if service and service.upgrade else ()
        return row.service_id, row.number, row.sidekick in renewed

    def holds_back(self, row: Container) -> bool:
        """Whether a container must not start yet, because another unit has its slot."""
        if row.service_id is None or self._units.get(self._slot_of(row), set()) <= {row.deployment_unit}:
            return False
        upgrade = self._state.services[row.service_id].upgrade
        return upgrade is None or not upgrade.start_first
