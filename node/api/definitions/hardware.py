"""A host's `info` in the format of Rancher's clients: sizes in whole megabytes, disks by device.

The hardware comes from the state, the load from the host itself; `corral.usageAt` is the time of its measurement.
"""

from node.api.calls.call import Call
from node.api.calls.times import format_time
from node.api.definitions.definition import Values
from node.api.derived.reach import is_reachable
from node.capabilities.monitoring.plan.machine import SeenUsage, Space
from node.model import Host, HostFacts

MIB = 1024 * 1024
_MEMORY = {
    "Active": "active",
    "Buffers": "buffers",
    "Cached": "cached",
    "Inactive": "inactive",
    "MemAvailable": "memAvailable",
    "MemFree": "memFree",
    "MemTotal": "memTotal",
    "SwapCached": "swapCached",
    "SwapFree": "swapfree",
    "SwapTotal": "swaptotal",
}
"""The kernel's names of memory values, with those of the API."""


def info_of(call: Call, row: Host) -> Values:
    """Return the API field `info` of the host `row`: OS, CPU, memory and disks, without unknown values."""
    facts = row.facts
    sample = call.node.usages.latest(row.id)
    parts: Values = {
        "osInfo": {
            "dockerVersion": _docker(facts),
            "kernelVersion": facts.kernel,
            "operatingSystem": facts.os,
        },
        "cpuInfo": _processors(facts, sample),
        "memoryInfo": _memory(facts, sample),
        "diskInfo": _disks(facts, sample),
        "corral": {
            "dockerApi": facts.docker_api,
            "gpus": facts.gpus or None,
            "mtu": facts.mtu or None,
            "overlay": facts.overlay_kind,
            "reachable": is_reachable(call, row),
            "usageAt": None if sample is None else format_time(sample.at),
            "version": facts.node_version,
        },
    }
    known = {
        name: {key: value for key, value in part.items() if value not in (None, "")} for name, part in parts.items()
    }
    return {name: part for name, part in known.items() if part}


def _docker(facts: HostFacts) -> str | None:
    """Return the text of `docker --version`, from which clients read the number."""
    if not facts.docker_version:
        return None
    build = f", build {facts.docker_build}" if facts.docker_build else ""
    return f"Docker version {facts.docker_version}{build}"


def _processors(facts: HostFacts, sample: SeenUsage | None) -> Values:
    return {
        "count": facts.cpus or None,
        "cpuCoresPercentages": [] if sample is None else sample.usage.cores,
        "loadAvg": None if sample is None else sample.usage.load,
        "mhz": facts.cpu_mhz or None,
        "modelName": facts.cpu_model or None,
    }


def _memory(facts: HostFacts, sample: SeenUsage | None) -> Values:
    reported = {} if sample is None else sample.usage.memory
    amounts = {_MEMORY[name]: size // MIB for name, size in reported.items() if name in _MEMORY}
    return {"memTotal": facts.memory_bytes // MIB or None, **amounts}


def _disks(facts: HostFacts, sample: SeenUsage | None) -> Values:
    spaces = {} if sample is None else sample.usage.disks
    return {
        "dockerStorageDriver": facts.storage_driver or None,
        "fileSystems": {device: {"capacity": size // MIB} for device, size in facts.file_systems.items()},
        "mountPoints": {device: _space(space) for device, space in spaces.items()},
    }


def _space(space: Space) -> Values:
    used = space.total - space.free
    return {
        "free": space.free // MIB,
        "percentage": round(100 * used / space.total, 2) if space.total else 0.0,
        "total": space.total // MIB,
        "used": used // MIB,
    }
