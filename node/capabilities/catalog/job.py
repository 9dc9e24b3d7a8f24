"""Messages between the daemon and the subprocess that fetches a repository (node.capabilities.catalog.git)."""

import msgspec

from node.state.tables.catalog import MAX_ARCHIVE_BYTES


class FetchLimits(msgspec.Struct, frozen=True, kw_only=True):
    """Limits on the time (in seconds) and size of one repository fetch."""

    answer_timeout: float = 20.0
    """Timeout for the first contact with the server, `git ls-remote`."""
    timeout: float = 120.0
    """Timeout for the whole job."""
    download_bytes: int = 256 * 1024 * 1024
    files: int = 50_000
    """Maximum number of files in the repository."""
    file_bytes: int = 2 * 1024 * 1024
    """Maximum size of one template file; larger files are skipped."""
    total_bytes: int = MAX_ARCHIVE_BYTES * 3 // 4
    """Maximum size of all template files together, uncompressed."""


class FetchJob(msgspec.Struct, frozen=True, kw_only=True):
    """A request to fetch a branch of the git repository at `url`."""

    url: str
    path: str = ""
    """For a catalog, the zip file to which its templates are written."""
    branch: str = ""
    """A branch or tag; empty for the repository's default branch."""
    login: str = ""
    """`user:password`; empty for anonymous access."""
    ssh_key: str = ""
    """The private key for an SSH URL. Without one, such URLs are refused."""
    host_key: str = ""
    """The SSH server's public key; if empty, any is accepted."""
    closed_networks: list[str] | None = None
    """The cluster's networks, if the URL is not an administrator's; it must then pass the SSRF guard."""
    only_id: bool = False
    """For a stack's branch, whether to find the id of its head and download nothing."""
    known: str = ""
    """The commit of the previous fetch, if any. If the branch still points to it, no archive is written."""
    limits: FetchLimits = FetchLimits()

    def __repr__(self) -> str:
        return f"FetchJob({self.url})"


class FetchResult(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of a fetch; `commit` is empty if no archive was written."""

    commit: str = ""
    digest: str = ""
    """The SHA-256 of the archive, in hex."""
    size: int = 0
    """The archive's size in bytes."""
    templates: int = 0
    """The number of templates in the archive."""
    error: str = ""
    """Why the fetch failed; empty if it succeeded, or if the branch was unchanged."""
