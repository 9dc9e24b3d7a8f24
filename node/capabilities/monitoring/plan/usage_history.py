"""Computes the samples for resource usage charts from the cumulative counters of a host and its containers. Pure.

A subject is the string that names what was measured: `host`, `container/<id>` or `service/<id>`.
"""

import struct
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Literal

import msgspec

from node.model import Container
from node.plan.host.stats import Row
from node.ports import UsageCounters

Period = Literal["hour", "day"]
"""The time span that a chart covers."""
STEPS: Mapping[Period, int] = {"hour": 60, "day": 300}
"""Seconds between two samples."""
LENGTHS: Mapping[Period, int] = {"hour": 60, "day": 288}
"""Number of samples in each period."""
MAX_MEASURED = 2000
"""Most containers that are measured on one host."""
HOST = "host"
"""The subject for the host as a whole."""

_PACKED = struct.Struct("<6f")


class UsageSample(msgspec.Struct, frozen=True, gc=False):
    """Resource usage in the sampling interval that ends at `time` (Unix seconds).

    `processors` is the mean number of busy CPU cores, and `memory` the bytes in use at the end. `received` and `sent`
    (network) and `read` and `written` (disk) are mean bytes per second.
    """

    time: int
    processors: float
    memory: float
    received: float
    sent: float
    read: float
    written: float


UsageSamples = Annotated[list[UsageSample], msgspec.Meta(max_length=max(LENGTHS.values()))]


class UsageReading(msgspec.Struct, frozen=True):
    """The cumulative counters of a host and of its running containers, read at `at` (Unix milliseconds)."""

    at: int
    host: UsageCounters
    containers: Sequence[tuple[Container, UsageCounters]]


def counters_of_host(row: Row) -> UsageCounters:
    """Extract the CPU, memory, network and disk counters from a host's statistics as `host_sample` returns them."""
    network, disks = row["network"], [each["stats"] for each in row["diskio"]["io_service_bytes"]]
    read, written = (sum(each[name] for each in disks) for name in ("Read", "Write"))
    seconds = row["cpu"]["usage"]["total"] / 1e9
    return UsageCounters(seconds, row["memory"]["working_set"], network["rx_bytes"], network["tx_bytes"], read, written)


def used_between(before: UsageReading, now: UsageReading) -> dict[str, bytes]:
    """Return the usage between two readings, by subject, packed for `unpack_sample`.

    Each service gets the sum of its containers as a sample of its own, so that its history outlasts them.
    """
    seconds, known = (now.at - before.at) / 1000, {row.id: counters for row, counters in before.containers}
    found = {HOST: [_rates(before.host, now.host, seconds)]}
    for row, counters in now.containers:
        # Counters begin again with each start.
        old = UsageCounters() if (row.seen.started or 0) > before.at else known.get(row.id)
        if old is not None:
            rates = _rates(old, counters, seconds)
            found[f"container/{row.id}"] = [rates]
            if row.service_id is not None:
                found.setdefault(f"service/{row.service_id}", []).append(rates)
    return {subject: _PACKED.pack(*_sums(rows)) for subject, rows in found.items()}


def _rates(old: UsageCounters, new: UsageCounters, seconds: float) -> Sequence[float]:
    rates = UsageCounters(*(max(0, after - before) / seconds for before, after in zip(old, new, strict=True)))
    return rates._replace(memory=new.memory)


def _sums(rows: Iterable[Sequence[float]]) -> list[float]:
    return [sum(column) for column in zip(*rows, strict=True)]


def unpack_sample(time: int, packed: bytes) -> UsageSample:
    """Decode and round a sample that `used_between` has packed; raises struct.error."""
    processors, *amounts = _PACKED.unpack(packed)
    return UsageSample(time, round(processors, 4), *(round(each, 0) for each in amounts))


def add_up(histories: Iterable[Sequence[UsageSample]]) -> list[UsageSample]:
    """Merge the histories of several hosts by summing the samples with equal times; the oldest comes first."""
    same: dict[int, list[Sequence[float]]] = {}
    for history in histories:
        for each in history:
            same.setdefault(each.time, []).append(msgspec.structs.astuple(each)[1:])
    return [UsageSample(time, *_sums(rows)) for time, rows in sorted(same.items())]
