"""Messages between the daemon and the subprocess that fetches a catalog (node.capabilities.catalog.git)."""

import msgspec

from node.state.tables.catalog import MAX_ARCHIVE_BYTES


class FetchLimits(msgspec.Struct, frozen=True, kw_only=True):
    """Limits on the time (in seconds) and size of one repository fetch."""

    answer_timeout: float = 20.0
    timeout: float = 120.0
    download_bytes: int = 256 * 1024 * 1024
    files: int = 50_000
    file_bytes: int = 2 * 1024 * 1024
    """A larger file is left out."""
    total_bytes: int = MAX_ARCHIVE_BYTES * 3 // 4


class FetchJob(msgspec.Struct, frozen=True, kw_only=True):
    """Write the archive of a branch to `path`, unless the branch is still at the commit `known`."""

    url: str
    path: str
    branch: str = ""
    login: str = ""
    """`user:password`."""
    known: str = ""
    limits: FetchLimits = FetchLimits()

    def __repr__(self) -> str:
        return f"FetchJob({self.url})"


class FetchResult(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of a fetch; `commit` is empty if no archive was written."""

    commit: str = ""
    digest: str = ""
    size: int = 0
    templates: int = 0
    error: str = ""
