"""Subprocess of the leader's daemon that fetches the head of a branch and deploys it, as `node compose up -d --build`.

node.capabilities.git_deploys.job has its messages. It checks no rights: the API does that, by the key that it is given.
The checkout has no `.git`, and git never runs inside it. Only a sandboxed child reads its compose files.
"""

import os
import re
import signal
import sys
from contextlib import redirect_stdout
from dataclasses import dataclass
from pathlib import Path

import msgspec

from node.capabilities.catalog.git import LISTED_BYTES, Git, GitError, limit_process, scratch_folder
from node.capabilities.catalog.job import FetchJob
from node.capabilities.git_deploys.job import DeployJob, DeployResult, FetchedHead
from node.capabilities.git_deploys.submodules import parse_gitmodules, plan_submodule_fetch
from node.model import GitCommit
lazy from node.cli.compose.checkouts import deploy_checkout

MAX_CHECKOUT_BYTES = 1 << 30
MAX_DEPTH = 64
"""Most levels of folders in a commit. Python could not delete a checkout with a thousand."""
MAX_SUBMODULES = 100
MAX_LFS_POINTER_BYTES = 1024
_LFS_POINTER = re.compile(rb"version https://git-lfs\.github\.com/spec/v1\n")
"""The first line of a pointer file, by the specification of Git LFS."""
MAX_TEXT = 1000
"""Length at which an author, a subject or an error is cut before it is sent to the daemon."""


def fetch_head(job: FetchJob, git: Git) -> GitCommit | None:
    """Fetch the head of the job's branch; return None if that is the job's known commit. Raises GitError."""
    if (commit_id := git.find_head()) == job.known:
        return None
    if job.only_id:
        return GitCommit(id=commit_id)
    commit_id = git.fetch_head()
    shown = git.run("log", "-1", "--format=%an%n%s", commit_id).decode(errors="replace")
    author, _, subject = (_printable(each) for each in shown.partition("\n"))
    return GitCommit(id=commit_id, author=author, subject=subject)


def _printable(text: str) -> str:
    return "".join(filter(str.isprintable, text[:MAX_TEXT]))


@dataclass(slots=True)
class Extractor:
    """Writes the files of a commit and of its submodules, which together must keep the limits of one repository."""

    source: FetchJob
    scratch: Path
    """A folder of this process, which git's user may enter until the checkout is complete."""
    closed_networks: list[str]
    """The cluster's networks, in which only the source's own server may be."""
    _submodules: int = 0
    _files: int = 0
    _file_bytes: int = 0
    _downloaded_bytes: int = 0

    def extract(self, git: Git, commit_id: str) -> Path:
        """Return the new checkout, and close `scratch` to other users.

        Raises GitError if the files exceed the limits, or if some would be missing.
        """
        self.source = msgspec.structs.replace(self.source, host_key=git.read_host_key())
        checkout = self._write(git, commit_id, self.source.url, self.scratch, MAX_DEPTH)
        if pointer := _find_lfs_pointer(checkout):
            raise GitError(f"{pointer!a} is in Git LFS, which is not supported: commit the file itself")
        return checkout

    def _write(self, git: Git, commit_id: str, url: str, parent: Path, levels: int) -> Path:
        """Write a checkout with at most `levels` of folders into `parent`, and return it."""
        links = re.findall(rb"(?:^|\0)160000 commit (\w++) [^\t\0]*+\t([^\0]*)", self._list(git, commit_id, levels))
        urls, checkouts = _read_gitmodules(git, commit_id) if links else {}, {}
        for pinned, path in ((found.decode(), os.fsdecode(path)) for found, path in links):
            try:
                if (own_url := urls.get(path, "")) is not None:
                    checkouts[path] = self._write_submodule(url, own_url, pinned, levels - path.count("/") - 1)
            except GitError as error:
                raise GitError(f"submodule {path!a}: {error}") from None
        git.make_folder(folder := parent / "checkout")
        git.run(f"--work-tree={folder}", "read-tree", "--reset", "-u", commit_id)
        _take_back(folder)
        for path, each in checkouts.items():
            if (folder / path).resolve() != folder.resolve() / path:
                raise GitError(f"submodule {path!a} is behind a link")
            each.rename(folder / path)
        return folder

    def _write_submodule(self, parent_url: str, url: str, commit_id: str, levels: int) -> Path:
        if not url:
            raise GitError("it has no URL in .gitmodules: add one, or commit its files")
        self._submodules += 1
        if self._submodules > MAX_SUBMODULES:
            raise GitError(f"the commit has more than {MAX_SUBMODULES} submodules")
        job = plan_submodule_fetch(self.source, parent_url, url, self.closed_networks)
        print(f"Fetching submodule {job.url} at {commit_id[:12]}", file=sys.stderr)
        (parent := self.scratch / f"submodule-{self._submodules}").mkdir(0o711)
        (parent / "git").mkdir(0o700)
        try:
            git = Git(job, parent / "git")
        except GitError as error:
            raise GitError(
                f"{error}; outside the source's own server, a submodule has only a member's rights"
            ) from None
        git.fetch_commit(commit_id)
        return self._write(git, commit_id, job.url, parent, levels)

    def _list(self, git: Git, commit_id: str, levels: int) -> bytes:
        """Return the entries of a commit as `git ls-tree` prints them, and count them toward the limits."""
        limits = self.source.limits
        listed = git.run("ls-tree", "-r", "-t", "-l", "-z", commit_id, most_bytes=limits.files * LISTED_BYTES)
        sizes = list(map(int, re.findall(rb"(?:^|\0)\d+ blob \w+ +(\d+)\t", listed)))
        self._files += listed.count(b"\0")
        self._file_bytes += sum(sizes)
        self._downloaded_bytes += git.count_downloaded_bytes()
        if self._files > limits.files or self._file_bytes > MAX_CHECKOUT_BYTES:
            raise GitError(f"the commit has more than {limits.files} files or {MAX_CHECKOUT_BYTES >> 20} MiB")
        if max(sizes, default=0) > limits.download_bytes:
            raise GitError(f"the commit has a file of more than {limits.download_bytes >> 20} MiB")
        if self._downloaded_bytes > limits.download_bytes:
            raise GitError(f"the downloads have more than {limits.download_bytes >> 20} MiB together")
        if any(entry.count(b"/") > levels for entry in listed.split(b"\0")):
            raise GitError(f"the commit has more than {MAX_DEPTH} levels of folders")
        return listed


def _read_gitmodules(git: Git, commit_id: str) -> dict[str, str | None]:
    if not git.run("ls-tree", commit_id, ".gitmodules"):
        return {}
    return parse_gitmodules(git.run("config", "--no-includes", f"--blob={commit_id}:.gitmodules", "--list", "-z"))


def _find_lfs_pointer(checkout: Path) -> str | None:
    """Return the relative path of a file that only stands for content in Git LFS; None if there is none."""
    paths = (Path(folder, name) for folder, _, names in os.walk(checkout) for name in names)
    small = (path for path in paths if not path.is_symlink() and path.stat().st_size < MAX_LFS_POINTER_BYTES)
    return next((str(path.relative_to(checkout)) for path in small if _LFS_POINTER.match(path.read_bytes())), None)


def _take_back(checkout: Path) -> None:
    """Lock git's user out of the checkout, so that nothing becomes a link between its check and its use."""
    checkout.parent.chmod(0o700)
    # A process may be inside already. Each folder is taken before it is listed, so its entries no longer change.
    folders = [checkout]
    while folders:
        os.chown(folder := folders.pop(), os.geteuid(), os.getegid())
        folder.chmod(0o755)
        with os.scandir(folder) as entries:
            folders += [Path(each) for each in entries if each.is_dir(follow_symlinks=False)]


def _answer(line: bytes) -> None:
    os.write(1, line + b"\n")


def _run(job: FetchJob, scratch: Path) -> None:
    """Answer the job, and the DeployJob that may follow. Git's user owns only folders below `scratch`."""
    git = None
    try:
        scratch.chmod(0o711)
        (scratch / "git").mkdir(0o700)
        git = Git(job, scratch / "git")
        head = FetchedHead(commit=fetch_head(job, git), host_key=git.read_host_key())
    except (GitError, OSError, SystemExit) as error:
        head = FetchedHead(error=str(error))
    _answer(msgspec.json.encode(head))
    if git is None or head.commit is None or job.only_id:
        return
    if not (line := sys.stdin.buffer.readline()):
        return
    print(f"Deploying commit {head.commit.id[:12]} by {head.commit.author}: {head.commit.subject}", file=sys.stderr)
    deployment = msgspec.json.decode(line, type=DeployJob)
    try:
        checkout = Extractor(job, scratch, deployment.closed_networks).extract(git, head.commit.id)
    except (GitError, OSError, SystemExit) as error:
        result = DeployResult(error=str(error))
    else:
        signal.alarm(0)  # From here on, the daemon limits the time.
        with redirect_stdout(sys.stderr):
            result = deploy_checkout(checkout, deployment)
    why = _printable(result.error)
    print(f"Commit {head.commit.id[:12]} {f'has failed: {why}' if why else 'is deployed'}", file=sys.stderr)
    _answer(msgspec.json.encode(msgspec.structs.replace(result, error=why)))


def main() -> None:
    job = msgspec.json.decode(sys.stdin.buffer.readline(), type=FetchJob)
    limit_process(job.limits)
    os.umask(0o022)  # The modes of files reach images and containers.
    with scratch_folder() as scratch:
        try:
            _run(job, Path(scratch).resolve())
        finally:  # The daemon sends this signal as soon as it has its answer, and the folder must still go.
            signal.signal(signal.SIGTERM, signal.SIG_IGN)


if __name__ == "__main__":
    main()
