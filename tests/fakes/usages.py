"""Hosts that say how busy they are, for the API's tests: each says the same, and who was asked is noted."""

from collections.abc import Collection
from dataclasses import dataclass, field

from node.capabilities.monitoring.plan.machine import SeenUsage, Space, Usage
from node.model import Host
from tests.fakes.replica import START

GIB = 1 << 30
BUSY = Usage(
    load=(0.5, 0.25, 0.1),
    cores=(12.5, 0.0),
    memory={"MemTotal": 4 * GIB, "MemFree": GIB, "MemAvailable": 3 * GIB, "SwapFree": 0},
    disks={"/dev/vda1": Space(total=100 * GIB, free=25 * GIB)},
)


@dataclass(slots=True)
class FakeUsages:
    """Stands in for node.capabilities.monitoring.usage.HostUsageCache."""

    asked: list[int] = field(default_factory=list)
    _known: dict[int, SeenUsage] = field(default_factory=dict)

    def latest(self, host_id: int) -> SeenUsage | None:
        return self._known.get(host_id)

    async def refresh(self, hosts: Collection[Host]) -> None:
        for host in hosts:
            self.asked.append(host.id)
            self._known[host.id] = SeenUsage(START, BUSY)
