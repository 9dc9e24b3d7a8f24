"""Finds running containers by their processes, without Docker: the kernel knows them by the id in their cgroup's path.

Containers outlive a Docker that hangs or was killed, and with its option live-restore one that was stopped.
"""

import os
import re
import signal
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from node.runtime.untrusted_files import open_regular, read_head
from node.state.volumes.mounts import is_within

PROC = Path("/proc")
MAX_MOUNTINFO_BYTES = 2**20
MAX_PROCESSES = 16
"""The most processes that `find_processes` returns for one container."""
_OCTAL_ESCAPE = re.compile(r"\\([0-7]{3})")
_ID = re.compile(r"[0-9a-f]{64}")
_ZOMBIE_STATES = frozenset("ZX")
"""States in proc(5) of processes that have ended and whose parent does not know yet."""


class ContainerProcess(NamedTuple):
    """A process in a container."""

    external_id: str
    program: str
    working_directory: str
    """The path in the container."""
    pid: int


class MountTable(NamedTuple):
    """The mounts of one process, from `mountinfo` in proc(5). Reading that touches none of the file systems."""

    roots: Mapping[str, str]
    """The location of each mount point."""
    writable: Collection[str]
    """The mount points that are not read-only."""

    @classmethod
    def of_process(cls, pid: int, proc: Path = PROC) -> MountTable:
        """Read the table of a process; it is empty if the process has ended."""
        roots, writable = {}, set()
        with suppress(OSError), open_regular(proc / str(pid), "mountinfo") as file:
            for line in file.readlines(MAX_MOUNTINFO_BYTES):
                device, root, mount_point, options = map(_unescape, line.split(b" ")[2:6])
                roots[mount_point] = device + root
                if options.startswith("rw"):
                    writable.add(mount_point)
        return cls(roots, writable)

    def locate(self, path: str) -> str | None:
        """Return the *location* of a path without symlinks, which is the same in all mount namespaces.

        A location is the device and the path within its file system, such as `8:1/srv/data`.
        """
        if mount_point := max((each for each in self.roots if is_within(path, [each])), key=len, default=None):
            return os.path.normpath(f"{self.roots[mount_point]}/{path.removeprefix(mount_point)}")
        return None

    def locate_tree(self, path: str) -> set[str]:
        """Return the locations of `path` and of the writable mounts below it."""
        below = (self.roots[each] for each in self.writable if is_within(each, [path]))
        return set(filter(None, (self.locate(path), *below)))


def _unescape(field: bytes) -> str:
    return _OCTAL_ESCAPE.sub(lambda found: chr(int(found[1], 8)), os.fsdecode(field))


def find_processes(programs: Collection[str], proc: Path = PROC) -> set[ContainerProcess]:
    """Return the processes of all containers that run one of `programs`, whose names have at most 15 characters.

    Of processes that differ only in their pid, such as a server's workers, only the first is returned.
    """
    found = defaultdict[str, dict[tuple[str, str], int]](dict)
    for process in _processes(proc):
        with suppress(OSError):  # It has just ended.
            if (program := read_head(process, "comm").strip()) in programs:
                for external_id in _ID.findall(read_head(process, "cgroup")):
                    found[external_id].setdefault((program, os.readlink(process / "cwd")), int(process.name))
    return {
        ContainerProcess(external_id, program, directory, pid)
        for external_id, pids in found.items()
        for (program, directory), pid in islice(pids.items(), MAX_PROCESSES)
    }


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


def abort_starting_execs(external_id: str, proc: Path = PROC) -> None:
    """Kill the `runc exec` processes of a container. These exist only until their command has started."""
    for process in _processes(proc):
        with suppress(OSError):  # It has just ended.
            if read_head(process, "comm").strip() in ("runc", "crun"):
                words = read_head(process, "cmdline").split("\0")
                if {"exec", "--detach", external_id}.issubset(words):
                    os.kill(int(process.name), signal.SIGKILL)


def _processes(proc: Path) -> Iterator[Path]:
    return (each for each in proc.iterdir() if each.name.isdigit())


def _is_alive(process: Path) -> bool:
    # The name, in brackets, may contain anything.
    return read_head(process, "stat").rpartition(")")[2].split()[0] not in _ZOMBIE_STATES
