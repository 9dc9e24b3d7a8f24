"""Records which runs of run-once containers Corral has stopped, so that an exit with 0 on that signal is no success.

The replicated state cannot tell: some stops are the host's own decision, and a restore forgets the others.

Each record is an empty file, which is named after the container and its start time. It needs no fsync, because after a
crash of the host all exits count as interrupted (node.engine.restarts).

Calls may block, except `was_stopped`.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from node.state.jobs import START_ONCE

Inspected = Mapping[str, Any]
"""Docker's response to the inspection of a container."""


def is_run_once(container: Inspected) -> bool:
    """Return whether a container has the `start_once` label."""
    return (container["Config"].get("Labels") or {}).get(START_ONCE) == "true"


class JobStops:
    """The records in `folder`: for each container, the latest run that was sent its stop signal."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._names = set[str]()
        """The names of the files, so that listing containers does not depend on the disk."""

    def load(self, existing: Collection[str]) -> None:
        """Read the records of earlier daemons, and delete those of containers whose ids are not in `existing`."""
        self._names.update(path.name for path in self._folder.glob("*"))
        for external_id in set(map(_id_in, self._names.copy())).difference(existing):
            self.forget(external_id)

    def record(self, container: Inspected) -> None:
        """Record the current run of a container, or raise OSError. Call this before the signal is sent."""
        self._folder.mkdir(mode=0o700, exist_ok=True)
        (self._folder / (name := _name_of(container))).touch()
        self._names.add(name)
        self.forget(container["Id"], besides=name)

    def was_stopped(self, container: Inspected) -> bool:
        """Return whether a container's latest run is recorded."""
        return _name_of(container) in self._names

    def forget(self, external_id: str, *, besides: str = "") -> None:
        """Delete the records of a container, except the one named `besides`."""
        for name in self._names - {besides}:
            if _id_in(name) == external_id:
                self._names.discard(name)
                with suppress(OSError):  # It does no harm, and the next daemon tries again.
                    (self._folder / name).unlink()


def _name_of(container: Inspected) -> str:
    return f"{container['Id']}_{container['State']['StartedAt']}"


def _id_in(name: str) -> str:
    return name.partition("_")[0]
