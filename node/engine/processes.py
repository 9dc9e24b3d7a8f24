"""Finds running containers by their processes, without Docker: the kernel knows them by the id in their cgroup's path.

Containers outlive a Docker that hangs or was killed, and with its option live-restore one that was stopped.
"""

import os
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from node.runtime.untrusted_files import read_head

PROC = Path("/proc")
_ID = re.compile(r"[0-9a-f]{64}")
_ZOMBIE_STATES = frozenset("ZX")
"""States in proc(5) of processes that have ended and whose parent does not know yet."""


class ContainerProcess(NamedTuple):
    """A process in a container."""

    external_id: str
    program: str
    working_directory: str
    """The path in the container."""


def find_processes(programs: Collection[str], proc: Path = PROC) -> set[ContainerProcess]:
    """Return the processes of all containers that run one of `programs`, whose names have at most 15 characters."""
    found: set[ContainerProcess] = set()
    for process in _processes(proc):
        with suppress(OSError):  # It has just ended.
            if (program := read_head(process, "comm").strip()) in programs:
                ids = _ID.findall(read_head(process, "cgroup"))
                found.update(ContainerProcess(each, program, os.readlink(process / "cwd")) for each in set(ids))
    return found


def find_containers(external_ids: Collection[str], proc: Path = PROC) -> frozenset[str]:
    """Return those of the Docker container ids `external_ids` that have a living process."""
    found: set[str] = set()
    for process in _processes(proc) if external_ids else ():
        try:
            ids = set(_ID.findall(read_head(process, "cgroup"))).intersection(external_ids) - found
            if ids and _is_alive(process):
                found |= ids
        except OSError:
            continue  # It has just ended.
    return frozenset(found)


def _processes(proc: Path) -> Iterator[Path]:
    return (each for each in proc.iterdir() if each.name.isdigit())


def _is_alive(process: Path) -> bool:
    # The name, in brackets, may contain anything.
    return read_head(process, "stat").rpartition(")")[2].split()[0] not in _ZOMBIE_STATES
