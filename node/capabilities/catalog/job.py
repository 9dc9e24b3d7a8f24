"""What the daemon and the process that runs git (node.capabilities.catalog.git) say to each other."""

import msgspec

from node.state.tables.catalog import MAX_ARCHIVE_BYTES


class FetchLimits(msgspec.Struct, frozen=True, kw_only=True):
    """What a repository may cost."""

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
    """The archive that was written; without a commit there is none."""

    commit: str = ""
    digest: str = ""
    size: int = 0
    templates: int = 0
    error: str = ""
