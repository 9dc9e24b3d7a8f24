"""Reads what containers have used from their cgroups, of version 1 or 2; Docker's `stats` costs it far more.

Blocks.  A container's cgroup has its id in its name, wherever Docker's driver or `cgroup_parent` has put it.
"""

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from node.engine.processes import PROC
from node.installation.container import on_host
from node.ports import UsageCounters
from node.runtime.untrusted_files import read_head

_ID = re.compile(r"[0-9a-f]{64}")


@dataclass(slots=True, eq=False)
class Cgroups:
    """Reads the resource usage of containers from this host's cgroups."""

    root: Path = field(default_factory=lambda: on_host("/sys/fs/cgroup"))
    proc: Path = PROC
    _paths: dict[str, str] = field(default_factory=dict)
    """The cgroup path relative to the root of its hierarchy, by container id."""

    def measure(self, external_ids: Sequence[str]) -> dict[str, UsageCounters]:
        """Return the usage counters of the running containers among `external_ids`, which are Docker's ids.

        The traffic of a shared network namespace is attributed to the first container that uses it. Containers on the
        host's network report no traffic.
        """
        is_unified = (self.root / "cgroup.controllers").exists()
        top = self.root if is_unified else self.root / "memory"
        if not self._paths.keys() >= {*external_ids}:
            self._paths = _find_cgroups(top)
        found, networks = {}, {(self.proc / "self/ns/net").stat().st_ino}
        for each in external_ids:
            with suppress(OSError, LookupError, ValueError):  # It has just ended.
                path = self._paths[each]
                seconds, memory, read, written = _read_v2(top / path) if is_unified else _read_v1(self.root, path)
                received, sent = self._traffic(top / path, networks)
                found[each] = UsageCounters(seconds, max(0, memory), received, sent, read, written)
        return found

    def _traffic(self, cgroup: Path, counted: set[int]) -> tuple[int, int]:
        for pid in read_head(cgroup, "cgroup.procs").split()[:3]:
            with suppress(OSError):
                if (network := (self.proc / pid / "ns/net").stat().st_ino) in counted:
                    break
                lines = (line.rpartition(":") for line in read_head(self.proc / pid, "net/dev").splitlines())
                rows = [rest.split() for name, _, rest in lines if name.strip() not in ("", "lo")]
                counted.add(network)
                return sum(int(row[0]) for row in rows), sum(int(row[8]) for row in rows)
        return 0, 0


def _find_cgroups(top: Path) -> dict[str, str]:
    found: dict[str, str] = {}
    for folder, inner, _ in os.walk(top):
        name = os.path.basename(folder)
        if match := _ID.search(name):
            found.setdefault(match[0], os.path.relpath(folder, top))
            inner.clear()  # A container can choose the names of cgroups below its own.
    return found


def _lines(cgroup: Path, name: str) -> list[list[str]]:
    """Return the words of each line; none if the kernel lacks the controller."""
    try:
        return [line.split() for line in read_head(cgroup, name).splitlines()]
    except FileNotFoundError:
        return []


def _value(cgroup: Path, name: str, *key: str) -> int:
    return sum(int(words[-1]) for words in _lines(cgroup, name) if tuple(words[:-1]) == key)


def _read_v2(cgroup: Path) -> tuple[float, int, int, int]:
    memory = _value(cgroup, "memory.current") - _value(cgroup, "memory.stat", "inactive_file")
    pairs = [word.partition("=") for words in _lines(cgroup, "io.stat") for word in words]
    read, written = (sum(int(value) for key, _, value in pairs if key == name) for name in ("rbytes", "wbytes"))
    return _value(cgroup, "cpu.stat", "usage_usec") / 1e6, memory, read, written


def _read_v1(root: Path, path: str) -> tuple[float, int, int, int]:
    own = root / "memory" / path
    memory = _value(own, "memory.usage_in_bytes") - _value(own, "memory.stat", "total_inactive_file")
    disks = _lines(root / "blkio" / path, "blkio.throttle.io_service_bytes_recursive")
    read, written = (sum(int(words[2]) for words in disks if words[1:2] == [name]) for name in ("Read", "Write"))
    return _value(root / "cpuacct" / path, "cpuacct.usage") / 1e9, memory, read, written
