"""Keeps the order of `depends_on` when a host starts its containers again, as after a power loss. Pure.

The leader keeps that order only for first starts and upgrades. This delays starts, and only for a limited time: an
application may well be useful without its database.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from node.model import Container, DependencyCondition, State
from node.ports import EngineContainer
from node.state.jobs import has_ended
from node.state.tables.health import container_health

MAX_WAIT_MS = 120_000
"""Time after the host's return from which no container waits for another."""
SETTLE_MS = 10_000
"""Time after which the state is believed about other hosts. They may have lost power too, and not have said so yet."""
POLL_MS = 1_000
"""How often a waiting container is planned again: changes on other hosts do not wake the agent."""


@dataclass(frozen=True)
class StartOrder:
    """Tells which of a host's containers wait for a dependency."""

    state: State
    known: Mapping[str, EngineContainer]
    """The host's containers in Docker, by uuid."""
    returned_at: int | None
    """When the host's agent was first allowed to start containers; None if it does not keep the order."""
    now: int

    def awaited_by(self, row: Container) -> str | None:
        """Return the name of a service that must be up before a container that ran before the outage starts again."""
        there, service = self.known.get(row.uuid), self.state.services.get(row.service_id or 0)
        if self.returned_at is None or not 0 <= self.now - self.returned_at < MAX_WAIT_MS or service is None:
            return None
        if there is None or there.status != "exited" or (there.started or 0) >= self.returned_at:
            return None
        for name, condition in sorted(service.depends_on.items()) if row.desired == "running" else ():
            others = self._wanted.get((service.stack_id, name.lower()), ())
            if condition != "completed" and others and not any(self._is_up(each, condition) for each in others):
                return name
        return None

    def _is_up(self, row: Container, condition: DependencyCondition) -> bool:
        if there := self.known.get(row.uuid):
            is_checked = row.launch.health_check is None or row.seen.started == there.started
            is_healthy = there.health in ("", "healthy") and is_checked and _passes_checks(row)
            return there.status == "running" and (condition == "started" or is_healthy)
        returned_at = self.returned_at or 0
        is_believed = self.now - returned_at >= SETTLE_MS or (row.seen.started or 0) >= returned_at
        is_healthy = container_health(row) in (None, "healthy")
        runs = row.seen.status == "running" and self.state.hosts[row.host_id or 0].up
        return is_believed and runs and (condition == "started" or is_healthy)

    @cached_property
    def _wanted(self) -> Mapping[tuple[int, str], Sequence[Container]]:
        """(Stack id, lower-case name of a service) → its placed primary containers that are kept running."""
        found: dict[tuple[int, str], list[Container]] = {}
        for row in self.state.containers.values():
            service = self.state.services.get(row.service_id or 0)
            if service and row.desired == "running" and row.host_id and not row.sidekick and not has_ended(row):
                found.setdefault((service.stack_id, service.name.lower()), []).append(row)
        return found


def _passes_checks(row: Container) -> bool:
    """Whether the hosts that check a container, if any, find it healthy."""
    return row.launch.health_check is None or container_health(row) == "healthy"
