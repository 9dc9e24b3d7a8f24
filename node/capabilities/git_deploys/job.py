"""Messages between the leader's daemon and the subprocess that deploys a commit (node.cli.git_deploy).

Each is one line of JSON. The daemon sends a FetchJob, and the process answers with a FetchedHead. If that has a commit
to deploy, the daemon may send a DeployJob. The process then writes its log to stderr, and a DeployResult to stdout.
"""

import msgspec

from node.model import GitCommit


class FetchedHead(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of a fetch."""

    commit: GitCommit | None = None
    """The head of the branch; None if that is the job's known commit, or the fetch has failed."""
    host_key: str = ""
    error: str = ""


class DeployJob(msgspec.Struct, frozen=True, kw_only=True):
    """A request to deploy the fetched commit. `path`, `variables` and `domain` are those of the source."""

    stack: str
    path: str
    variables: dict[str, str]
    domain: str
    api_url: str
    """The URL of the stack's environment in the API."""
    api_key: tuple[str, str]
    input_digests: dict[str, str] = {}
    """Those of the source."""
    closed_networks: list[str] = []
    """The cluster's networks, from which no submodule of another server is fetched."""

    def __repr__(self) -> str:
        return f"DeployJob({self.stack})"


class DeployResult(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of a deployment."""

    error: str = ""
    """Why it has failed; empty if the commit serves."""
    input_digests: dict[str, str] = {}
    """The digest of the build's inputs for each of the stack's images, by the image's reference."""
    stopped: tuple[str, ...] = ()
    """The services that were stopped because the files no longer have them."""
