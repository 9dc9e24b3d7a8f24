"""Commands that move volumes to another host: a person asks, and the two hosts report."""

from typing import Literal

from node.commands.command import Command
from protocol.ids import NodeId


class MoveVolume(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Move a volume of a host, and all that must move with it; refused unless `volumes` are exactly those."""

    BY = "people"

    uuid: str
    host_id: int
    target_id: int
    volumes: tuple[str, ...]
    overwrites: bool = False


class CancelVolumeMove(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Call off a move that is not done."""

    BY = "people"

    uuid: str
    host_id: int


class ReportVolumeMove(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report the source host's progress.  `done` is the point of no return; `progress` changes only `sent_bytes`."""

    BY = "host"

    node: NodeId
    uuid: str
    step: Literal["copying", "progress", "stopping", "done", "failed"]
    sent_bytes: int = 0
    error: str = ""


class ReleaseVolumes(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report that the target host of a failed move has deleted the data that it received."""

    BY = "host"

    node: NodeId
    uuid: str
