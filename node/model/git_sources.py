"""Rows of git sources. A *git source* is the branch that a stack follows, and a *deployment* is one try of a commit.

Times are in epoch milliseconds.

Sources are a table of their own, and no field of their stack, because rotations of keys find secrets by table.
"""

from typing import ClassVar

import msgspec

from node.model.catalog import GitRemote
from node.model.environments import Issuer
from node.model.row import Row
from node.model.secret_purposes import git_purpose
from node.model.secrets import CLUSTER_WIDE


class GitCommit(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A commit as its repository describes it. Nothing verifies the author."""

    id: str
    author: str = ""
    subject: str = ""


class GitDeployment(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """One run of `compose up` on a commit."""

    number: int
    redeploy: int
    """The number of the stack's redeploy that it serves. After a change of leader, several serve the same one."""
    commit: GitCommit
    who: str = ""
    began: int
    after_release: int = 0
    """The number of the stack's latest release when the deployment began."""
    is_detached: bool = False
    """Whether the source was changed during its release. It has then lost its key, and only waits for that release."""
    ended: int | None = None
    error: str = ""
    """Why it has failed; empty if it has not."""
    log: str = ""
    """The end of its output."""
    log_offset: int = 0
    """The number of characters that were dropped from the beginning of `log`."""


class GitSourceConfig(GitRemote, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The fields that a GitSource shares with the command that sets it.

    With an SSH URL, `secret` is the private half of the deploy key.
    """

    path: str = ""
    """The project's folder in the repository; empty for its root."""
    variables: dict[str, str] = {}
    domain: str = ""
    """`NAME[:PORT]`, or empty."""
    deploy_key: str = ""
    """The public half of the deploy key, in OpenSSH's format; empty unless the URL is for SSH."""
    host_key: str = ""
    """The SSH server's public key as `TYPE BASE64`; empty until the first contact."""
    issuer: Issuer | None = None
    """Who changed the source last, and whose current rights limit deployments; None for root on a host."""
    has_host_privileges: bool = False
    """Whether an administrator has allowed deployments privileges on hosts."""


class GitSource(Row, GitSourceConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The branch that a stack follows. The row has the id of its stack."""

    environment_id: ClassVar[int] = CLUSTER_WIDE
    """The leader opens `secret`, and may be a host of any environment."""
    scope: int
    """The id of the stack's environment."""
    tried: str = ""
    """The id of the commit whose deployment has ended last, well or not; empty after a change of the source."""
    error: str = ""
    """Why the latest fetch has failed."""
    error_since: int | None = None
    deployments: tuple[GitDeployment, ...] = ()
    """The latest deployments, oldest first. Only the last one can be open."""
    input_digests: dict[str, str] = {}
    """The digest of what each of the stack's images was built from, by the image's reference.

    A change of the source empties it: with more rights, it must not keep what was built with fewer.
    """

    @property
    def secret_purpose(self) -> str:
        """The associated data with which `secret` is encrypted."""
        return git_purpose(self.url)

    @property
    def next_deployment_number(self) -> int:
        return self.deployments[-1].number + 1 if self.deployments else 1

    @property
    def open_deployment(self) -> GitDeployment | None:
        """The deployment that is under way, if any."""
        return self.deployments[-1] if self.deployments and self.deployments[-1].ended is None else None

    @property
    def is_detached(self) -> bool:
        """Whether the open deployment only waits for its release."""
        return self.open_deployment is not None and self.open_deployment.is_detached
