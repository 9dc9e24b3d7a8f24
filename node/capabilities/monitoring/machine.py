"""Reads the hardware and the load of this machine: from /proc, and the file systems on local disks.

Reads in a thread, since a failing disk may block.
"""

import os
import time
from dataclasses import dataclass, field
from pathlib import Path

import msgspec
import trio

from node.capabilities.monitoring.plan.machine import (
    Space,
    Usage,
    busy_times,
    core_shares,
    known_memory,
    read_addresses,
    read_load,
    read_mount_points,
    read_processor,
)
from node.capabilities.monitoring.plan.usage_history import counters_of_host
from node.installation.container import IS_IMAGE, on_host
from node.plan.host.stats import host_sample
from node.ports import UsageCounters

SAMPLE_SECONDS = 0.2
"""How long to measure CPU usage, unless there was a measurement shortly before."""
SAMPLE_AGE = 60.0
"""Maximum age, in seconds, of the previous CPU sample for it to serve as the start of a new measurement."""


class Hardware(msgspec.Struct, frozen=True):
    """Hardware facts, reported once and after each change."""

    cpu_model: str
    cpu_mhz: int
    has_kvm: bool
    file_systems: dict[str, int]
    """The total size in bytes of each local file system, by device."""
    addresses: tuple[str, ...] = ()
    """The machine's IPv4 addresses, without loopback; empty if they cannot be read."""
    gpus: dict[str, int] = {}
    """The number of GPUs by vendor: `nvidia` or `amd`."""


@dataclass(slots=True, eq=False)
class Machine:
    """Reads the local machine's hardware facts and resource usage."""

    proc: Path = Path("/proc")
    dev: Path = field(default_factory=lambda: on_host("/dev"))
    _processor: tuple[str, int] | None = None
    """Read once: some kernels report the current clock rate, which changes all the time."""
    _sample: tuple[float, tuple[int, ...]] | None = None
    _one_at_a_time: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(1))

    async def hardware(self) -> Hardware:
        """Return the hardware facts."""
        return await trio.to_thread.run_sync(self._read_hardware, limiter=self._one_at_a_time, abandon_on_cancel=True)

    async def usage(self) -> Usage:
        """Return the current load averages, and the usage of CPU cores, memory and disks."""
        return await trio.to_thread.run_sync(self._read_usage, limiter=self._one_at_a_time, abandon_on_cancel=True)

    def read_counters(self) -> UsageCounters:
        """Return the raw CPU, network and disk counters since boot, and the memory in use.

        Blocks the calling thread.
        """
        stat, memory, net, disks = (self._read(name) for name in ("stat", "meminfo", "net/dev", "diskstats"))
        return counters_of_host(host_sample(stat, memory, net, disks, ""))

    def _read_hardware(self) -> Hardware:
        if self._processor is None:
            self._processor = read_processor(self._read("cpuinfo"))
        spaces = self._spaces()
        sizes = {device: space.total for device, space in spaces.items()}
        try:
            addresses = read_addresses(self._read("net/fib_trie"))
        except OSError:
            addresses = ()  # A kernel without it: then any address may be this machine's.
        has_kvm = (self.dev / "kvm").exists()
        return Hardware(*self._processor, has_kvm=has_kvm, file_systems=sizes, addresses=addresses, gpus=self._gpus())

    def _gpus(self) -> dict[str, int]:
        """Count the cards that have a driver for computing; NVIDIA's files in /dev appear only with their first use."""
        amd = self.dev.glob("dri/renderD*") if (self.dev / "kfd").exists() else ()
        counts = {"nvidia": len(list(self.proc.glob("driver/nvidia/gpus/*"))), "amd": len(list(amd))}
        return {driver: count for driver, count in counts.items() if count}

    def _read_usage(self) -> Usage:
        before = self._sample
        if before is None or not SAMPLE_SECONDS <= time.monotonic() - before[0] <= SAMPLE_AGE:
            before = self._sample_cores()
            time.sleep(SAMPLE_SECONDS)
        now = self._sample = self._sample_cores()
        return Usage(
            load=read_load(self._read("loadavg")),
            cores=core_shares(before[1], now[1], now[0] - before[0]),
            memory=known_memory(self._read("meminfo")),
            disks=self._spaces(),
        )

    def _sample_cores(self) -> tuple[float, tuple[int, ...]]:
        return time.monotonic(), busy_times(self._read("stat"))

    def _spaces(self) -> dict[str, Space]:
        spaces: dict[str, Space] = {}
        for device, mount_point in read_mount_points(self._read("1/mounts" if IS_IMAGE else "mounts")).items():
            try:
                found = os.statvfs(on_host(mount_point))
            except OSError:
                continue  # Unmounted meanwhile, or hidden under another mount.
            spaces[device] = Space(found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize)
        return spaces

    def _read(self, name: str) -> str:
        return (self.proc / name).read_text()
