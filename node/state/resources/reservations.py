"""Memory and CPU reservations: the containers of a host never reserve more than its capacity.

A container keeps its reservation until it is removed, as it keeps its ports, so that it can start again after a stop. A
container that an upgrade has stopped shares one reservation with its replacement, since only one of the two runs at a
time.
"""

from collections.abc import Iterable
from typing import NamedTuple

from node.model import Container, Host, LaunchConfig


class ResourceAmounts(NamedTuple):
    """An amount of memory and CPU."""

    memory: int
    """Bytes."""
    milli_cpu: int
    """Thousandths of a processor."""


NOTHING = ResourceAmounts(0, 0)


def reserved_by(launches: Iterable[LaunchConfig]) -> ResourceAmounts:
    """Return what these containers reserve together."""
    memory = milli_cpu = 0
    for launch in launches:
        memory += launch.memory_reservation or 0
        milli_cpu += launch.milli_cpu_reservation or 0
    return ResourceAmounts(memory, milli_cpu)


def capacity_of(host: Host) -> ResourceAmounts:
    """Return a host's memory and CPU; zero until it has reported them."""
    return ResourceAmounts(host.facts.memory_bytes, host.facts.cpus * 1000)


def reserved_on(rows: Iterable[Container]) -> ResourceAmounts:
    """Return what the containers of one host reserve."""
    slots: dict[tuple[object, ...], list[Container]] = {}
    for row in rows:
        if row.removed is None and reserved_by((row.launch,)) != NOTHING:
            slot = (row.id,) if row.number is None else (row.service_id, row.number, row.sidekick)
            slots.setdefault(slot, []).append(row)
    memory = milli_cpu = 0
    for held in slots.values():
        running = reserved_by(row.launch for row in held if row.desired != "stopped")
        stopped = [reserved_by((row.launch,)) for row in held if row.desired == "stopped"]
        memory += max(each.memory for each in (running, *stopped))
        milli_cpu += max(each.milli_cpu for each in (running, *stopped))
    return ResourceAmounts(memory, milli_cpu)
