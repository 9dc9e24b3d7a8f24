"""Commands for releases, the deployments of a whole stack; `id` is that of the stack."""

from node.commands.command import Command
from node.commands.services import (
    CreateStack,
)
from node.commands.upgrades import ServiceCommand, UpgradeStack
from node.model import ReleaseState


class DeployRelease(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Atomically apply changes to a stack's services, and open a release that the leader follows to its end."""

    SUBMITTED_BY = "user"

    id: int
    key: str
    """An identifier by which the requester finds the release again."""
    commit: str = ""
    commit_author: str = ""
    commit_subject: str = ""
    changes: tuple[ServiceCommand, ...] = ()
    upgrade: CreateStack | UpgradeStack | None = None
    """The planned deployment, which is applied before `changes`. If it creates the stack, `id` is 0."""
    order: dict[str, tuple[str, ...]] = {}
    """As in `Release`."""
    awaits_confirmation: bool = False
    """As in `Release`."""
    retired: tuple[int, ...] = ()
    """The ids of the services to stop now, and to remove if the release succeeds."""
    restores: int = 0
    """The number of the release to which `changes` lead back, and whose files and isolation return; 0 for none."""
    patience_ms: int = 0
    """As in `Release`."""
    after: int | None = None
    """The number that the stack's latest release must have, because `changes` were planned from it."""


class AdvanceRelease(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record the progress or outcome of the open release, atomically with the changes that finish or undo it."""

    SUBMITTED_BY = "leader"

    id: int
    number: int
    state: ReleaseState
    ready: int = 0
    message: str = ""
    held_back: tuple[str, ...] = ()
    log: tuple[str, ...] = ()
    changes: tuple[ServiceCommand, ...] = ()
