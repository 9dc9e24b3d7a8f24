"""Subprocess that fetches one catalog with git and writes its archive: a FetchJob on stdin, a FetchResult on stdout.

The fetch is bare and shallow. Git runs unprivileged, without the host's configuration, and gets the credentials in its
environment. All its output goes to files, whose size the kernel limits. The process that deploys a stack's branch
(node.cli.git_deploy) uses the class `Git` too.
"""

import base64
import os
import re
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import IO
from urllib.parse import urlsplit

import msgspec

from node.capabilities.catalog.job import FetchJob, FetchLimits, FetchResult
from node.http.ssrf import is_cloud_metadata, is_internal, resolve_checked
lazy from node.capabilities.catalog.archive import write_archive
lazy from node.capabilities.catalog.templates.reading import is_wanted
lazy from node.peers.file_transfer import file_digest

USER = 65533
"""The uid that git runs as. It belongs to no account, so no other process can read git's environment."""
SSH_USER = 65534
"""The uid of `nobody`, as which git runs for SSH URLs: ssh refuses a uid without an account."""
SCRATCH_PARENT = Path("/var/tmp")
"""Where repositories are fetched to. Git's user cannot enter the data folder, and /tmp may be in memory."""
SCRATCH_PREFIX = "corral-git-"
ABANDONED_AFTER = 2 * 3600
"""Seconds after which a scratch folder has no process any more: twice the time limit of a deployment."""
MAX_MEMORY = 2 << 30
"""The address space limit of this process and of each git process, in bytes."""
LISTED_BYTES = 512
"""Average bytes allowed per file in the output of `git ls-tree`."""
_INHERITED = ("PATH", "https_proxy", "http_proxy", "no_proxy", "HTTPS_PROXY", "NO_PROXY", "GIT_SSL_CAINFO")
_CONFIG = {
    "http.followRedirects": "false",
    "fetch.fsckObjects": "true",
    "fetch.unpackLimit": "1",  # One pack, and not many files that are each below the limit.
    "pack.threads": "1",
    "gc.auto": "0",
    "maintenance.auto": "false",
}
_SSH_OPTIONS = (
    "BatchMode=yes", "IdentitiesOnly=yes", "IdentityFile=key", "StrictHostKeyChecking=accept-new", "UpdateHostKeys=no",
    "UserKnownHostsFile=known_hosts", "GlobalKnownHostsFile=/dev/null", "HostKeyAlias=server", "CheckHostIP=no",
    "LogLevel=ERROR",
)  # fmt: skip
"""The options of ssh. Its files are in git's working directory."""
_UNKNOWN_COMMIT = "the server does not have that commit: push it"
_ADVICE = (
    (r"Permission denied \(", "give the deploy key read access to the repository"),
    (r"Host key verification", "the server has another host key: if that is right, use --forget-host-key"),
    (r"could not read Username|Authentication failed|error: 40[13]", "check the URL, the user name and the password"),
    (r"not our ref", _UNKNOWN_COMMIT),
    (r"error: 30\d", "the server redirects: give the URL that it leads to, which may end with .git"),
    (r"not found|not exported|not valid: is this", "there is no repository: check the URL"),
    (r"resolve host|look up", "check the name of the server"),
    (r"connect", "the server is not reachable from this host"),
    (r"certificate", "this host does not trust the server's certificate"),
    (r"index-pack", "the repository is damaged, or too large"),
)


class GitError(Exception):
    """A fetch has failed; the message is meant for users."""


class Git:
    """Runs git commands with the job's credentials on a bare repository in `folder`, an empty scratch directory."""

    def __init__(self, job: FetchJob, folder: Path) -> None:
        self._job, self._folder = job, folder
        self._ref = "HEAD"
        """What `fetch_head` asks for: the ref that `find_head` has found."""
        for program, package in (("git", "git"), *([("ssh", "openssh-client")] if job.ssh_key else [])):
            if shutil.which(program) is None:
                raise GitError(f"the leader has no {program}: `apt-get install {package}` on all hosts")
        self._config = _CONFIG | _pin_addresses(job)
        self._user = None if os.geteuid() != 0 else SSH_USER if job.ssh_key else USER
        # These attributes could make a checked-out file many times larger than git lists it.
        (folder / "bare/info").mkdir(parents=True)
        (folder / "bare/info/attributes").write_text("* -ident -working-tree-encoding\n")
        for name in ("bare/info/attributes", "bare/info", "bare"):
            self._hand_over(folder / name)
        if job.ssh_key:
            for name, text in (("key", job.ssh_key), ("known_hosts", job.host_key and f"server {job.host_key}\n")):
                (folder / name).touch(0o600)
                (folder / name).write_text(text)
                self._hand_over(folder / name)
        self._hand_over(folder)

    def _hand_over(self, path: Path) -> None:
        if self._user is not None:
            os.chown(path, self._user, self._user)

    def make_folder(self, path: Path) -> None:
        """Create a folder that only git's user may enter. That user must be unable to write to its parent."""
        path.mkdir(0o700)
        self._hand_over(path)

    def read_host_key(self) -> str:
        """Return the key that the SSH server has shown, as `TYPE BASE64`; empty for other URLs."""
        return " ".join((self._folder / "known_hosts").read_text().split()[1:3]) if self._job.ssh_key else ""

    def find_head(self) -> str:
        """Ask the server for the commit of the branch, and create a bare repository for it. Raises GitError.

        As for `git clone --branch`, a name that no branch has may be that of a tag.
        """
        job, tag = self._job, f"refs/tags/{self._job.branch}"
        refs = (f"refs/heads/{job.branch}", f"{tag}^{{}}", tag) if job.branch else ("HEAD",)
        listed = self.run("ls-remote", "--", job.url, *refs, timeout=job.limits.answer_timeout)
        lines = re.findall(r"(?m)^([0-9a-f]+)\t(.+)$", listed.decode(errors="replace"))
        ids: dict[str, str] = {ref: found for found, ref in lines}
        if (ref := next(filter(ids.get, refs), None)) is None:
            what = f"branch or tag {job.branch}" if job.branch else "default branch: name one"
            raise GitError(f"the repository has no {what}")
        self._ref = ref.removesuffix("^{}")
        self._init(ids[ref])
        return ids[ref]

    def _init(self, commit_id: str) -> None:
        object_format = "sha256" if len(commit_id) == 64 else "sha1"
        self.run("init", "--quiet", "--bare", "--template=", f"--object-format={object_format}")

    def fetch_commit(self, commit_id: str) -> None:
        """Download one commit by its id, in place of `find_head` and `fetch_head`. Raises GitError."""
        self._init(commit_id)
        try:
            self._fetch("--depth=1", commit_id)
        except GitError as error:
            if "unadvertised object" not in str(error):
                raise
            # With the protocol's first version, as behind a plain sshd, only whole histories can be asked for.
            self._fetch("--force", "refs/heads/*:refs/heads/*", "refs/tags/*:refs/tags/*")
        (self._folder / "key").unlink(missing_ok=True)
        if self.run("cat-file", "--batch-check=%(objecttype)", stdin=commit_id.encode()) != b"commit\n":
            raise GitError(_UNKNOWN_COMMIT)

    def _fetch(self, option: str, *refs: str) -> None:
        self.run("fetch", "--quiet", option, "--no-tags", "--no-recurse-submodules", "--", self._job.url, *refs)

    def count_downloaded_bytes(self) -> int:
        return sum(each.lstat().st_size for each in (self._folder / "bare/objects/pack").glob("*.pack"))

    def fetch_head(self) -> str:
        """Download the branch's head, which may have moved since `find_head`, and return its id. Raises GitError.

        This is the last contact with the server: the deploy key is deleted afterwards.
        """
        self._fetch("--depth=1", self._ref)
        (self._folder / "key").unlink(missing_ok=True)
        return self.run("rev-parse", "--verify", "FETCH_HEAD^{commit}").decode().strip()

    def run(self, *words: str, stdin: bytes = b"", most_bytes: int = 1 << 20, timeout: float | None = None) -> bytes:
        """Run git with the arguments `words`, and return its stdout.

        Raises GitError if git fails, prints more than `most_bytes`, or takes more than `timeout` seconds.
        """
        with tempfile.TemporaryFile(dir=self._folder) as out, tempfile.TemporaryFile(dir=self._folder) as errors:
            with self._start(words, out.fileno(), errors.fileno()) as process:
                try:
                    process.communicate(stdin, timeout)
                except subprocess.TimeoutExpired:
                    raise GitError(self._explain(errors, f"the server has not answered in {timeout:g} s")) from None
                finally:
                    with suppress(ProcessLookupError):
                        os.killpg(process.pid, signal.SIGKILL)
            if (size := out.seek(0, os.SEEK_END)) > most_bytes:
                raise GitError("the repository has too many files or branches")
            if process.returncode != 0:
                raise GitError(self._explain(errors))
            out.seek(0)
            return out.read(size)

    def _start(self, words: tuple[str, ...], out: int, errors: int) -> subprocess.Popen[bytes]:
        try:
            return subprocess.Popen(
                ["git", *words],
                stdin=subprocess.PIPE,
                stdout=out,
                stderr=errors,
                cwd=self._folder,
                env=self._variables(),
                user=self._user,
                group=self._user,
                extra_groups=None if self._user is None else (),
                start_new_session=True,
            )
        except PermissionError:
            raise GitError("git cannot be run as another user: renew the service with `node install --now`") from None

    def _variables(self) -> dict[str, str]:
        config = dict(self._config)
        if self._job.login:
            config["http.extraHeader"] = f"Authorization: Basic {base64.b64encode(self._job.login.encode()).decode()}"
        variables = {name: os.environ[name] for name in _INHERITED if name in os.environ}
        for number, (name, value) in enumerate(config.items()):
            variables |= {f"GIT_CONFIG_KEY_{number}": name, f"GIT_CONFIG_VALUE_{number}": value}
        return variables | {
            "GIT_CONFIG_COUNT": str(len(config)),
            "GIT_CONFIG_NOSYSTEM": "1",
            "GIT_CONFIG_GLOBAL": os.devnull,
            "GIT_ALLOW_PROTOCOL": "ssh" if self._job.ssh_key else "https:http:git",
            "GIT_TERMINAL_PROMPT": "0",
            "GIT_DIR": str(self._folder / "bare"),
        }

    def _explain(self, stderr: IO[bytes], advice: str = "") -> str:
        """Return advice and git's message. The text must be stable, or each failed refresh would change the state."""
        stderr.seek(max(0, stderr.seek(0, os.SEEK_END) - 4096))
        errors = stderr.read().decode(errors="replace")
        lines = [each.removeprefix("fatal: ") for each in errors.splitlines() if each.strip()]
        lines = lines[:-3] if self._job.ssh_key and "Please make sure" in errors else lines  # They hide ssh's message.
        message = re.sub(r" after \d+ ms|unable to access '\S+': ", "", "; ".join(lines[-3:]))
        message = re.sub(r"could not read Username.*", "the server wants a valid login", message)
        # A server may echo it; shorter ones could match ordinary words.
        if len(password := self._job.login.partition(":")[2]) >= 8:
            message = message.replace(password, "…")
        message = "".join(filter(str.isprintable, message))[:240]
        advice = advice or next((text for pattern, text in _ADVICE if re.search(pattern, errors)), "git has failed")
        return f"{advice} (git: {message})" if message else advice


def fetch(job: FetchJob, git: Git) -> FetchResult:
    """Fetch the job's branch and write its templates to a zip archive at `job.path`; raises GitError.

    If the branch is still at the commit `job.known`, write nothing and return an empty result.
    """
    if git.find_head() == job.known:
        return FetchResult()
    commit, path = git.fetch_head(), Path(job.path)
    templates = write_archive(path, commit, _read_files(job, git, commit))
    return FetchResult(commit=commit, digest=file_digest(path), size=path.stat().st_size, templates=templates)


def _pin_addresses(job: FetchJob) -> dict[str, str]:
    """Check the server's addresses, and return the configuration that makes git connect to them.

    Git before 2.37 and git:// resolve the name again, so one blocked address is enough to raise GitError.
    """
    try:
        parts = urlsplit(job.url if "://" in job.url else f"ssh://{job.url.replace(':', '/', 1)}")
        host = parts.hostname or ""
        allowed, blocked = resolve_checked(host, is_cloud_metadata)
        if blocked:
            raise GitError(f"{blocked[0]} is a link-local or cloud metadata address, from which nothing is fetched")
        port = parts.port or (443 if parts.scheme == "https" else 80)
    except OSError, ValueError:
        if job.closed_networks is not None or job.ssh_key:
            raise GitError("check the name of the server") from None
        return {}  # Git reports the error itself, or a proxy knows the name.
    if job.closed_networks is not None:
        allowed = _open_to_members(parts.scheme, allowed, job.closed_networks)
    if job.ssh_key:
        # A shell runs this command. It has only constants and an address from the resolver.
        options = (*_SSH_OPTIONS, f"HostName={min(allowed, key=lambda each: ':' in each)}")
        return {"core.sshCommand": "ssh -F /dev/null " + " ".join(f"-o {each}" for each in options)}
    return {} if ":" in host else {"http.curloptResolve": f"{host}:{port}:{','.join(allowed)}"}


def _open_to_members(scheme: str, addresses: list[str], closed_networks: list[str]) -> list[str]:
    """Return the addresses that pass the SSRF guard. Raises GitError if any other is not a global IPv6 address."""
    if scheme == "git":
        raise GitError("only administrators can use git://, since its address cannot be pinned: use https://")
    allowed = [each for each in addresses if not is_internal(each, closed_networks)]
    if not allowed or any(":" not in each or not ip_address(each).is_global for each in {*addresses} - {*allowed}):
        raise GitError("only administrators can use the hosts' own, containers' and IPv6-only addresses")
    return allowed


def _read_files(job: FetchJob, git: Git, commit: str) -> dict[str, bytes]:
    """Return the regular files that matter; links and submodules are left out."""
    limits, wanted = job.limits, list[tuple[str, str, int]]()
    listed = git.run("ls-tree", "-r", "-l", "-z", commit, most_bytes=limits.files * LISTED_BYTES)
    if listed.count(b"\0") > limits.files:
        raise GitError(f"the repository has more than {limits.files} files")
    for blob, size, path in re.findall(r"(?:^|\0)100\d+ blob (\w+) +(\d+)\t([^\0]+)", listed.decode(errors="replace")):
        if int(size) <= limits.file_bytes and is_wanted(path):
            wanted.append((path, blob, int(size)))
    if sum(size + 2 * len(path) for path, _, size in wanted) > limits.total_bytes:
        raise GitError(f"the templates have more than {limits.total_bytes >> 20} MiB")
    blobs = "".join(f"{blob}\n" for _, blob, _ in wanted).encode()
    contents, files, end = git.run("cat-file", "--batch", stdin=blobs, most_bytes=limits.download_bytes), {}, 0
    for path, _, size in wanted:
        start = contents.index(b"\n", end) + 1
        files[path], end = contents[start : start + size], start + size + 1
    return files


def _give_up(number: int, frame: object) -> None:
    """Abort on a signal with SystemExit; an Exception would be mistaken for an error in one template."""
    raise SystemExit("fetching and reading the repository takes too long")


def limit_process(limits: FetchLimits) -> None:
    """Limit the files, memory and priority of this process and its children; raise SystemExit after the timeout."""
    for limit, most in ((resource.RLIMIT_FSIZE, limits.download_bytes), (resource.RLIMIT_AS, MAX_MEMORY)):
        resource.setrlimit(limit, (most, most))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    os.nice(10)
    with suppress(OSError):  # The daemon's own score would have the kernel end containers first.
        Path("/proc/self/oom_score_adj").write_text("500")
    for number in (signal.SIGALRM, signal.SIGTERM):
        signal.signal(number, _give_up)
    signal.setitimer(signal.ITIMER_REAL, limits.timeout)


def scratch_folder(parent: Path = SCRATCH_PARENT) -> tempfile.TemporaryDirectory[str]:
    """Return a new temporary folder for `Git`, after deleting those that a SIGKILL or a power loss has left behind.

    They can hold a checkout of a private repository, or its deploy key.
    """
    for path in parent.glob(f"{SCRATCH_PREFIX}*"):
        with suppress(OSError, RecursionError):
            if time.time() - path.lstat().st_mtime > ABANDONED_AFTER:
                shutil.rmtree(path)  # This refuses a symbolic link, which any user could put here.
    return tempfile.TemporaryDirectory(prefix=SCRATCH_PREFIX, dir=parent)


def main() -> None:
    job = msgspec.json.decode(sys.stdin.buffer.read(), type=FetchJob)
    limit_process(job.limits)
    try:
        with scratch_folder() as folder:
            result = fetch(job, Git(job, Path(folder)))
    except (GitError, OSError, SystemExit) as error:
        result = FetchResult(error=str(error))
    sys.stdout.buffer.write(msgspec.json.encode(result))


if __name__ == "__main__":
    main()
