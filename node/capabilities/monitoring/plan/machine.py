"""Parses a machine's hardware facts and current load from the contents of files in /proc (proc(5)).

Pure: the caller reads the files. The hardware rarely changes and is stored in the cluster state; the load is only sent
to hosts that ask for it.
"""

import re
from typing import Annotated

import msgspec

from node.plan.host.stats import busy_time, parse_cpu_times, parse_meminfo

MAX_FILE_SYSTEMS = 64
MAX_NAME = 128
"""Maximum length of a device's or a processor's name."""
MAX_CORES = 4096
MAX_ADDRESSES = 64
MEMORY = (
    "MemTotal", "MemFree", "MemAvailable", "Buffers", "Cached", "SwapCached", "Active", "Inactive", "SwapTotal",
    "SwapFree",
)  # fmt: skip
"""The fields of /proc/meminfo that the API reports."""

_LOCAL_FILE_SYSTEMS = frozenset({"ext2", "ext3", "ext4", "xfs", "btrfs", "f2fs", "jfs", "reiserfs", "bcachefs"})
"""File systems on disks of this machine.  A query to a network file system could wait for a server that is down."""
_GIGAHERTZ = re.compile(r"(?<![0-9.])([0-9]{1,6}(?:\.[0-9]{1,6})?)\s?GHz")
_OCTAL = re.compile(r"\\([0-7]{3})")


class Space(msgspec.Struct, frozen=True, gc=False, array_like=True, forbid_unknown_fields=True):
    """Total and free bytes of one file system."""

    total: int
    free: int


class Usage(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The current load of a machine."""

    load: tuple[float, float, float]
    """Load averages over the last one, five and fifteen minutes."""
    cores: Annotated[tuple[float, ...], msgspec.Meta(max_length=MAX_CORES)]
    """Utilization of each CPU core, in per cent."""
    memory: Annotated[dict[str, int], msgspec.Meta(max_length=len(MEMORY))]
    """Bytes, by the names in MEMORY."""
    disks: Annotated[dict[str, Space], msgspec.Meta(max_length=MAX_FILE_SYSTEMS)]
    """The space of each local file system, by device path."""


class SeenUsage(msgspec.Struct, frozen=True):
    """The load of a host, and when it was reported."""

    at: int
    """When the report arrived, in milliseconds since the epoch by the clock of the host that asked."""
    usage: Usage


def read_processor(cpuinfo: str) -> tuple[str, int]:
    """Return the model name and the MHz of the first processor in /proc/cpuinfo; 0 MHz if unknown.

    A frequency in the model name is preferred to the field `cpu MHz`, which varies with the load.
    """
    lines = (line.partition(":") for line in cpuinfo.partition("\n\n")[0].splitlines())
    fields = {name.strip(): value.strip() for name, _, value in lines}
    model = fields.get("model name", "")[:MAX_NAME]
    if match := _GIGAHERTZ.search(model):
        return model, round(float(match[1]) * 1000)
    try:
        return model, round(float(fields.get("cpu MHz", "0")))
    except ValueError, OverflowError:
        return model, 0


def read_mount_points(mounts: str) -> dict[str, str]:
    """Return the mount point of each file system in /proc/mounts that is on a disk of this machine, by device.

    A file system that is mounted in several places counts once.
    """
    places: dict[str, str] = {}
    for words in (line.split(" ") for line in mounts.splitlines()):
        if len(words) < 3 or words[2] not in _LOCAL_FILE_SYSTEMS or not words[0].startswith("/dev/"):
            continue
        device, place = _unescape(words[0]), _unescape(words[1])
        if len(device) <= MAX_NAME and len(places) < MAX_FILE_SYSTEMS:
            places.setdefault(device, place)
    return places


def _unescape(text: str) -> str:
    """Decode spaces and similar characters, which are written as three octal digits."""
    return _OCTAL.sub(lambda match: chr(int(match[1], 8)), text)


def read_addresses(routes: str) -> tuple[str, ...]:
    """Return the machine's own IPv4 addresses from /proc/net/fib_trie, without those of loopback."""
    found, latest = set(), ""
    for line in routes.splitlines():
        words = line.split()
        if words[:1] == ["|--"]:
            latest = words[1]
        elif words == ["/32", "host", "LOCAL"] and not latest.startswith("127."):
            found.add(latest)
    return tuple(sorted(found)[:MAX_ADDRESSES])


def read_load(loadavg: str) -> tuple[float, float, float]:
    """Return the load averages over one, five and fifteen minutes from the contents of /proc/loadavg."""
    one, five, fifteen = (float(word) for word in loadavg.split()[:3])
    return one, five, fifteen


def busy_times(stat: str) -> tuple[int, ...]:
    """Return for each CPU core in /proc/stat how many nanoseconds it has been busy since boot."""
    return tuple(busy_time(times) for name, times in parse_cpu_times(stat).items() if name != "cpu")


def core_shares(before: tuple[int, ...], after: tuple[int, ...], seconds: float) -> tuple[float, ...]:
    """Return each core's utilization in per cent, from two results of `busy_times` taken `seconds` apart.

    The result is empty if the number of cores has changed.
    """
    if len(before) != len(after) or seconds <= 0:
        return ()  # Virtual machines can gain and lose processors.
    spent = (now - then for then, now in zip(before, after, strict=True))
    return tuple(round(min(max(each / (seconds * 1e7), 0.0), 100.0), 1) for each in spent)


def known_memory(meminfo: str) -> dict[str, int]:
    """Return the MEMORY fields of /proc/meminfo, in bytes."""
    memory = parse_meminfo(meminfo)
    return {name: memory[name] for name in MEMORY if name in memory}
