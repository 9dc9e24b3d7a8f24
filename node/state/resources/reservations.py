"""Memory and processors that containers reserve: a host never gets containers that together reserve more than it has.

Like ports, reservations are held until the container is gone, so that a stopped one can start again.  But of the
containers in one slot of a service only one runs: what an upgrade has stopped shares with the one in its place.
"""

from collections.abc import Iterable
from typing import NamedTuple

from node.model import Container, Host, LaunchConfig


class Amounts(NamedTuple):
    """An amount of each thing that can be reserved."""

    memory: int
    """Bytes."""
    milli_cpu: int
    """Thousandths of a processor."""


NOTHING = Amounts(0, 0)


def reserved_by(launches: Iterable[LaunchConfig]) -> Amounts:
    """Return what these containers reserve together."""
    memory = milli_cpu = 0
    for launch in launches:
        memory += launch.memory_reservation or 0
        milli_cpu += launch.milli_cpu_reservation or 0
    return Amounts(memory, milli_cpu)


def amounts_of(host: Host) -> Amounts:
    """Return what a host has; nothing before it has told."""
    return Amounts(host.facts.memory_bytes, host.facts.cpus * 1000)


def reserved_on(rows: Iterable[Container]) -> Amounts:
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
    return Amounts(memory, milli_cpu)
