"""Finds data that the cluster cannot track, and so can neither back up nor bring containers back to. Pure.

That is data in a mount beyond the limits on their number and length, or a database's in a mounted system folder. The
API refuses such configs, and hosts refuse such containers. Only migrated services and containers can have it.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from node.model import Container, LaunchConfig, Service
from node.state.resources.inherited_mounts import effective_launches
from node.state.resources.slot_volumes import MAX_ANONYMOUS, UNTRACKED_VOLUME_WARNING
from node.state.resources.volume_copies import names_host
from node.state.resources.volumes import (
    MAX_NAME,
    MAX_TRACKED_MOUNTS,
    MOVE_LABEL,
    is_system_path,
    untracked_source,
)
from node.state.rules.databases import mounted_data_directory, untracked_data_directory


class UntrackedData(NamedTuple):
    """A description of untracked data, for messages."""

    place: str
    remedy: str

    def describe(self, owner: str) -> str:
        """Say what is wrong with the service or container named `owner`."""
        return f"Corral can neither back up nor protect what {owner} keeps in {self.place}"

    @property
    def advice(self) -> str:
        """The `remedy`, and how to give the data up instead."""
        return f"{self.remedy}; if all its data is disposable, add the label {MOVE_LABEL}=always"


_ANONYMOUS = UntrackedData(
    f"any anonymous volumes after the first {MAX_ANONYMOUS}",
    f"copy their files to named volumes, and mount those until fewer than {MAX_ANONYMOUS} anonymous ones remain",
)


def untracked_in(launches: Iterable[LaunchConfig]) -> UntrackedData | None:
    """Return the first untracked data in the effective configs of a unit, or None."""
    for launch in (each for each in launches if each.data_volumes):
        if name := untracked_source(launch):
            limits = f"the first {MAX_TRACKED_MOUNTS} volumes and folders, with names of up to {MAX_NAME} characters"
            remedy = f"it tracks {limits}, so list the writable ones first, or mount a folder above them"
            return UntrackedData(name[:MAX_NAME], remedy)
        if directory := untracked_data_directory(launch):
            folder, target = directory.on_host[:MAX_NAME], directory.in_container[:MAX_NAME]
            remedy = f"add the mount {folder}:{target}"
            if is_system_path(folder):
                remedy = f"mount a volume or a folder of its own at {target}, and copy any existing files there"
            return UntrackedData(f"{folder} through the mount of a system folder", remedy)
    return None


def previous_launches(service: Service) -> tuple[LaunchConfig, ...]:
    """Return the effective configs that a service's unfinished upgrade replaces; empty without one."""
    upgrade = service.upgrade
    return effective_launches(upgrade.previous, upgrade.previous_sidekicks) if upgrade else ()


def untracked_data_of(owner: Service | Container, rows: Iterable[Container]) -> UntrackedData | None:
    """Return the first untracked data of a service or a stand-alone container, whose containers are `rows`."""
    if any(row.removed is None and UNTRACKED_VOLUME_WARNING in (row.seen.message or "") for row in rows):
        return _ANONYMOUS
    return untracked_in(effective_launches(owner.launch, owner.sidekicks if isinstance(owner, Service) else ()))


def follows_advice(before: Sequence[LaunchConfig], after: Sequence[LaunchConfig]) -> bool:
    """Whether an upgrade of a unit's effective configs mounts each untracked data directory from where it is.

    The scheduler keeps such a unit on its host, unless the new configs name one.
    """
    pairs = [(old, new) for old, new in zip(before, after, strict=False) if untracked_in([old])]
    folders = ((untracked_data_directory(old), mounted_data_directory(new)) for old, new in pairs)
    is_kept = all(was is not None and now is not None and was.on_host == now.on_host for was, now in folders)
    return bool(pairs) and is_kept and len(after) >= len(before) and not names_host(after)
