"""Raft log commands for catalog sources, which are git repositories with application templates.

A host fetches the repository before it sends a command. `copy` describes the resulting archive of one commit, which
other hosts then get from each other.
"""

from node.commands.command import Command
from node.model import CatalogCopy, GitRemote


class AddCatalogSource(Command, GitRemote, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add a repository with templates."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "catalog_sources"

    uuid: str
    name: str
    copy: CatalogCopy


class UpdateCatalogSource(Command, GitRemote, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace the URL, the branch and the login of a source."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "catalog_sources"

    id: int
    copy: CatalogCopy


class RemoveCatalogSource(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Forget a source and its login; the stacks that were launched from it stay."""

    SUBMITTED_BY = "user"

    id: int


class ReportCatalogRefresh(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record the outcome of fetching a source again; the leader also sends it, for scheduled refreshes."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "catalog_sources"

    id: int
    after: int
    """The source's `fetched` timestamp when this refresh began.

    The report is ignored if that has changed, so that a slow refresh cannot undo a later one or a new URL.
    """
    copy: CatalogCopy | None = None
    """The newly fetched copy of the repository; None keeps the previous one."""
    error: str = ""
    """Why the refresh failed; empty if it succeeded."""
