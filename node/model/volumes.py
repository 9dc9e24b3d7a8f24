"""Rows of volumes: where data is, and who uses it.  docs/concepts/volumes.md has the five rules.

An environment has at most one row for each name and host. A slot is a container's position in its service, and a
sidekick is a sidecar. Times are in epoch milliseconds.
"""

from typing import Literal

from node.model.row import Row

VolumeKind = Literal["named", "folder", "anonymous"]

VolumeState = Literal["unbound", "bound", "released"]
"""What the cluster does with a volume.

- `unbound`: a container needs the name, and the hosts have been asked for it. The row has no host.
- `bound`: containers go to this copy. Without a host it is on shared storage, and ties none.
- `released`: a user has given it up. Its files stay, and a search finds them if the name is needed again.
"""

VolumeContent = Literal["unknown", "none", "data"]
"""What its host has seen in a volume. With `none`, no container has written there; a project's files do not count."""


class Volume(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One copy of a named volume, of a host's folder, or of an anonymous volume with data."""

    environment_id: int
    name: str
    """Its name in Docker, or the folder's path."""
    kind: VolumeKind = "named"
    host_id: int | None = None
    state: VolumeState = "bound"
    owner: int = 0
    """The id of the stack that has used it first; 0 for none."""
    service_ids: tuple[int, ...] = ()
    """The services that have used this copy, and so return to it. While `unbound`: those in doubt since a migration."""
    alias: str = ""
    """The name by which compose files know it since a rename. Docker cannot rename a volume."""
    is_per_host: bool = False
    """Whether it is the separate copy of containers that are global, have data per host, or request their host."""
    is_disposable: bool = False
    """Whether none of its users relies on it. The row then ends with its last container."""
    content: VolumeContent = "unknown"
    inode: int = 0
    """The inode of the folder in which its host has seen the data. An empty folder with another one is a stand-in."""
    number: int = 0
    """The slot that owns an anonymous volume, or a replica's separate copy; 0 for a global service's."""
    sidekick: str = ""
    """The sidekick that has an anonymous volume; empty for the primary."""
    path: str = ""
    """The mount path of an anonymous volume, by which users know it."""
    left_at: int = 0
    """When its last container was removed."""
    backed_up_at: int = 0
    """When its last successful backup ended, on whichever host."""
    found_host_ids: tuple[int, ...] = ()
    """While `unbound`: the hosts that have a copy. With the content `none`, all of these are empty."""
    silent_host_ids: tuple[int, ...] = ()
    """While `unbound`: the hosts that have not answered."""
    lookalike: str = ""
    """While `unbound`: a volume from outside the cluster whose name differs only in case and punctuation."""
