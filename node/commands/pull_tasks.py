"""Commands for images that hosts pull before a container needs them."""

from node.commands.command import Command
from node.model import ImageBuild, PullTaskConfig
from protocol.ids import NodeId


class CreatePullTask(Command, PullTaskConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Pull an image on hosts; `apply` selects them."""

    BY = "people"

    uuid: str


class ReportPull(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report that a host has the image, or could not pull it (`error`)."""

    BY = "host"

    node: NodeId
    id: int
    error: str | None = None
    warning: str | None = None
    """Why the host could only keep the image that it had."""
    build: ImageBuild | None = None


class GiveUpPull(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Planner: stop waiting for a host."""

    BY = "leader"

    id: int
    host_id: int
    why: str
