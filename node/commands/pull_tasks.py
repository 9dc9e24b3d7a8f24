"""Raft log commands for pull tasks, which pull an image on hosts before a container needs it.

`id` is the id of a task.
"""

from node.commands.command import Command
from node.model import ImageBuild, PullTaskConfig
from protocol.ids import NodeId


class CreatePullTask(Command, PullTaskConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Create a pull task. Its hosts are selected when the command is applied."""

    SUBMITTED_BY = "user"

    uuid: str


class ReportPull(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report that a host has the image, or could not pull it (`error`)."""

    SUBMITTED_BY = "host"

    node: NodeId
    id: int
    error: str | None = None
    warning: str | None = None
    """Why the pull failed, if the host already had a version of the image and keeps that."""
    build: ImageBuild | None = None
    """The id and digest of the image that the host now has."""


class GiveUpPull(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Stop waiting for one host's pull, and record the reason `why`."""

    SUBMITTED_BY = "leader"

    id: int
    host_id: int
    why: str
