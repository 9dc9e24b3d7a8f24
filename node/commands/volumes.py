"""Commands for volumes: the leader looks for them, hosts report their content, and users bind, rename and forget them.

`name` is a volume's name in Docker, or the path of a folder.
"""

import msgspec

from node.commands.command import Command
from protocol.ids import NodeId


class SearchResult(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """What the hosts of an environment have said about a name. All numbers are ids of hosts."""

    name: str
    found: tuple[int, ...] = ()
    are_empty: bool = False
    """Whether the `found` copies are empty volumes, which count only if no host has files."""
    silent: tuple[int, ...] = ()
    lookalike: str = ""


class RecordVolumeSearch(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record where the hosts have the volumes that containers are about to bind."""

    SUBMITTED_BY = "leader"

    environment_id: int
    results: tuple[SearchResult, ...] = ()
    ended: tuple[str, ...] = ()
    """The names that nothing waits for any more, so that their results would grow stale."""


class ReportVolumes(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report what a host has seen in its bound volumes. A volume that has had data keeps counting as having some."""

    SUBMITTED_BY = "host"

    node: NodeId
    inodes: dict[int, int | None]
    """A volume's id → the inode of the folder with its data.

    It is 0 if no container has written there, and None if the host cannot look into the volume.
    """


class BindVolume(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Choose the copy of a volume that containers use. Other copies are released, and keep their files."""

    SUBMITTED_BY = "user"

    name: str
    host_id: int
    starts_empty: bool = False
    """Whether the user agrees that the host may have no data, also if it once had some."""


class RenameVolume(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Give all copies of a named volume the name `alias` for compose files. Docker's name stays."""

    SUBMITTED_BY = "user"

    environment_id: int
    name: str
    alias: str


class ForgetVolume(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Delete the row of a host's volume that a user has removed, or of a folder, whose files stay."""

    SUBMITTED_BY = "user"

    host_id: int
    name: str
