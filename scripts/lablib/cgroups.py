"""The cgroups a lab leaves in every hierarchy, and their removal; other cgroups are never touched."""

import os
from contextlib import suppress
from pathlib import Path


def hierarchies() -> list[Path]:
    """Return where cgroup hierarchies are mounted, version 1 and 2."""
    rows = [line.split() for line in Path("/proc/self/mounts").read_text().splitlines()]
    return [Path(row[1]) for row in rows if row[2] in ("cgroup", "cgroup2")]


def thaw_tree(name: str, below: str) -> None:
    """Resume the paused containers of one host; under cgroup version 1, not even SIGKILL ends a frozen process."""
    for hierarchy in hierarchies():
        for folder, _, files in os.walk(hierarchy / name / below):
            if "freezer.state" in files:
                with suppress(OSError):  # The container has just been removed.
                    Path(folder, "freezer.state").write_text("THAWED")


def remove_tree(name: str, below: str = "") -> bool:
    """Remove a lab's cgroups, or those of one host; False while they still contain processes."""
    left = False
    for hierarchy in hierarchies():
        top = hierarchy / name / below
        for folder, _, _ in os.walk(top, topdown=False):
            try:
                os.rmdir(folder)
            except OSError:
                left = True
    return not left
