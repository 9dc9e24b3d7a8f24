"""Delays a container's stop until its address has expired from the DNS caches of its clients."""

from dataclasses import replace
from functools import cached_property

from node.model import Container, State
from node.plan.host.agent_steps import DNS_DRAIN_DELAY, Restart, Stop
from node.plan.host.names import is_preferred

STOP_OVERDUE_MS = 5_000
"""A stop normally waits for DNS caches to expire, but not if it was requested longer ago than this.

Clients have forgotten the address by then. The value exceeds the clock skew between hosts.
"""


class StopDelays:
    """Delays stops in services that keep other containers running.  Lazy, because it scans all containers."""

    def __init__(self, state: State) -> None:
        self._state = state

    @cached_property
    def services(self) -> frozenset[int | None]:
        """The services with containers that run and are to run on."""
        rows = self._state.containers.values()
        return frozenset(row.service_id for row in rows if row.service_id is not None and is_preferred(row))

    def delay[Step](self, step: Step, row: Container, now: int) -> Step:
        """Delay a stop or restart until clients have forgotten the address, if the service has other containers."""
        left_long_ago = row.since is not None and now - row.since > STOP_OVERDUE_MS
        if isinstance(step, Stop | Restart) and not left_long_ago and row.service_id in self.services:
            return replace(step, after=DNS_DRAIN_DELAY)
        return step
