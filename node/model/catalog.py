"""Rows of catalog sources: git repositories with stack templates. The templates are not in the cluster state."""

from typing import ClassVar, Literal

import msgspec

from node.model.row import Row
from node.model.secret_purposes import git_purpose
from node.model.secrets import CLUSTER_WIDE, SealedSecret


class GitRemote(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A branch of a repository, and the login for it."""

    url: str
    branch: str = ""
    """Empty: the repository's default."""
    username: str = ""
    """Empty: there is no login."""
    secret: SealedSecret | None = None
    """The password, sealed to the cluster's key."""


class CatalogCopy(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The archive of one commit, which hosts get from each other."""

    commit: str
    digest: str
    size: int
    templates: int
    """The number of templates in the archive."""
    release: str
    """The Corral release that parsed the templates; another release may parse them better."""
    host_id: int
    """The host that created the archive."""


class CatalogSource(Row, GitRemote, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A repository with templates."""

    environment_id: ClassVar[int] = CLUSTER_WIDE
    name: str
    """The prefix of its templates' ids, and therefore immutable."""
    copy: CatalogCopy
    fetched: int
    """When `copy` was made, in epoch milliseconds."""
    error: str = ""
    """Why the latest refresh has failed."""
    state: Literal["active", "removed"] = "active"

    @property
    def secret_purpose(self) -> str:
        """The associated data with which `secret` is encrypted."""
        return git_purpose(self.url)
