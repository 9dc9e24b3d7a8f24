"""Computes the samples for resource usage charts from the cumulative counters of a host and its containers. Pure."""

import struct
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Literal

import msgspec

from node.model import Container
from node.plan.host.stats import Row
from node.ports import UsageCounters

Period = Literal["hour", "day"]
STEPS: Mapping[Period, int] = {"hour": 60, "day": 300}
"""Seconds between two samples."""
LENGTHS: Mapping[Period, int] = {"hour": 60, "day": 288}
"""Number of samples in each period."""
MAX_MEASURED = 2000
"""Most containers that are measured on one host."""
HOST = "host"
"""The subject that is the host itself; the others are such as `container/7` and `service/3`."""

_PACKED = struct.Struct("<6f")


class UsageSample(msgspec.Struct, frozen=True, gc=False):
    """Resource usage in the step that ends at `time` (Unix seconds). All values but memory are per-second means."""

    time: int
    processors: float
    memory: float
    received: float
    sent: float
    read: float
    written: float


UsageSamples = Annotated[list[UsageSample], msgspec.Meta(max_length=max(LENGTHS.values()))]


class UsageReading(msgspec.Struct, frozen=True):
    """The counters of a host and of its running containers at one time, in milliseconds since the epoch."""

    at: int
    host: UsageCounters
    containers: Sequence[tuple[Container, UsageCounters]]


def counters_of_host(row: Row) -> UsageCounters:
    """Return the counters in what `host_sample` has made."""
    network, disks = row["network"], [each["stats"] for each in row["diskio"]["io_service_bytes"]]
    read, written = (sum(each[name] for each in disks) for name in ("Read", "Write"))
    seconds = row["cpu"]["usage"]["total"] / 1e9
    return UsageCounters(seconds, row["memory"]["working_set"], network["rx_bytes"], network["tx_bytes"], read, written)


def used_between(before: UsageReading, now: UsageReading) -> dict[str, bytes]:
    """Return the packed sample of each subject.  A service has its own, which outlasts its containers."""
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
    """Return the sums of what several hosts have for the same times, the oldest first."""
    same: dict[int, list[Sequence[float]]] = {}
    for history in histories:
        for each in history:
            same.setdefault(each.time, []).append(msgspec.structs.astuple(each)[1:])
    return [UsageSample(time, *_sums(rows)) for time, rows in sorted(same.items())]
