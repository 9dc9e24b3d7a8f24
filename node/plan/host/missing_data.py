"""The rule that a bound volume is never created again: which data must be on a host, and whether it is missing. Pure.

Docker creates a missing volume or folder without a word, and a program then initialises it. So a host looks before it
creates or starts a container, and before it backs data up or moves it.
"""

from collections.abc import Collection
from shlex import quote
from typing import NamedTuple

from node.model import Container, State, Volume
from node.ports import DataFacts
from node.state.rules.engine import required_sources
from node.state.volumes.mounts import is_folder, is_within, may_lose_data

DATA_IS_MISSING = "data is missing"
"""How the message about lost data begins."""


class ExpectedData(NamedTuple):
    """A volume or folder that must exist."""

    name: str
    message: str
    """What to tell users if it is missing."""
    volume: Volume | None = None
    """Its row, if a host has seen data in it. An empty folder in its place then counts as missing too."""

    def is_missing(self, found: DataFacts | None) -> bool:
        """Whether the data is gone. A folder that a program has emptied keeps its inode, unlike a bare mount point.

        A single file that exists is the user's, as after its rotation: Docker would have made a folder.
        """
        if found is None or found.is_file:
            return found is None
        return self.volume is not None and not found.has_files and found.inode != self.volume.inode


def required_by(state: State, row: Container) -> tuple[ExpectedData, ...]:
    """Return what must exist before a container is created or started. `row` includes its inherited mounts."""
    host = state.hosts[row.host_id or 0].name
    volumes = () if may_lose_data(row.launch) else filter(None, map(state.volumes.get, row.volume_ids))
    kept = (_required(each, host) for each in volumes if _holds_data(each))
    return *kept, *(ExpectedData(name, _describe_absent(name, host)) for name in sorted(required_sources(row.launch)))


def required_on_host(state: State, host_id: int, names: Collection[str]) -> tuple[ExpectedData, ...]:
    """Return what must exist before a host backs up or moves its volumes and folders `names`."""
    host = state.hosts[host_id]
    return tuple(
        _required(each, host.name)
        for each in state.volumes.values()
        if each.name in names and each.environment_id == host.environment_id and each.host_id in (host_id, None)
        if _holds_data(each)
    )


def _holds_data(volume: Volume) -> bool:
    """Many hosts empty /tmp when they boot, so nobody relies on what is there."""
    return volume.content == "data" and not volume.is_disposable and not is_within(volume.name, ["/tmp"])


def _required(volume: Volume, host: str) -> ExpectedData:
    return ExpectedData(volume.name, _describe_loss(volume.name, host, volume.path), volume)


def _describe_loss(name: str, host: str, path: str) -> str:
    what = f"the volume at {path}" if path else name
    return (
        f"{DATA_IS_MISSING} from {what} on {host}: mount its disk or bring the files back, and its containers start by"
        f" themselves; or restore a backup with `node volume restore {quote(name)}`; or, to start without the data,"
        f" run `node volume bind {quote(name)} {host} --empty`"
    )


def _describe_absent(name: str, host: str) -> str:
    remedy = "mount its disk or create it there" if is_folder(name) else f"run `docker volume create {name}` there"
    return f"{name} does not exist on {host}, and its mount forbids creating it: check the name, or {remedy}"
