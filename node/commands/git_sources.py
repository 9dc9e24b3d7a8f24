"""Commands for the git branch that a stack follows; `id` is that of the stack."""

from node.commands.command import Command
from node.model import GitCommit, GitSourceConfig, RedeployStep


class SetGitSource(Command, GitSourceConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Let a stack follow a branch, or change how it does, and request a redeploy.

    A running redeploy is canceled, but a release that it has begun goes on and gives it its outcome.
    """

    SUBMITTED_BY = "user"

    id: int
    uuid: str
    """The uuid of the source, if it is new."""


class RemoveGitSource(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Stop following the branch, and cancel a running redeploy. The services stay as they are."""

    SUBMITTED_BY = "user"

    id: int


class ReportGitFetch(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record the outcome of a contact with the repository. It is ignored unless the source still has this `url`."""

    SUBMITTED_BY = "leader"

    id: int
    url: str
    error: str = ""
    host_key: str = ""
    """The key that the SSH server has shown; it is stored only if the source has none."""


class AdvanceGitDeployment(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record the progress of the running redeploy of a stack that follows a branch."""

    SUBMITTED_BY = "leader"

    id: int
    redeploy: int
    """The number of the redeploy."""
    commit: GitCommit | None = None
    """If set, a deployment of this commit begins, and takes the place of one that an earlier leader has left open."""
    log: str = ""
    """More output of the open deployment."""
    input_digests: dict[str, str] | None = None
    """If set, replaces the source's field of this name."""
    queued_for: str = ""
    """Why the redeploy has to wait. It is shown until the next of these commands."""
    outcome: RedeployStep | None = None
    """If set, the redeploy ends with this result, and so does its open deployment."""
