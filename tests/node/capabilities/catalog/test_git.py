"""The process that fetches a catalog, against real git servers."""

import os
import socket
import tempfile
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Any, cast

import pytest
import trio

from node.capabilities.catalog.archive import open_archive
from node.capabilities.catalog.git import USER as GIT_USER, Git, GitError, scratch_folder
from node.capabilities.catalog.job import FetchJob, FetchLimits, FetchResult
from node.capabilities.catalog.store import ArchiveStore
from node.capabilities.git_deploys.ssh_keys import new_deploy_key
from node.cli.git_deploy import Extractor, fetch_head
from tests.fakes.catalogs import PASSWORD, USER, GitRepository, template_files

pytestmark = pytest.mark.tier(2)
LOGIN = f"{USER}:{PASSWORD}"


@pytest.fixture
def repository(tmp_path: Path) -> GitRepository:
    made = GitRepository(tmp_path / "git")
    made.commit({**template_files("blog"), "src/main.go": "package main"})
    return made


async def fetch(folder: Path, url: str, **fields: Any) -> FetchResult:
    store = ArchiveStore(folder / "catalogs", cast("Any", None), trio.to_thread.run_sync)
    result = await store.run_git("shop", FetchJob(url=url, path=str(store.folder / "new.part"), **fields))
    assert not list(store.folder.glob("*.part"))
    return result


async def test_archive_has_the_wanted_files_but_no_links_and_nothing_large(
    tmp_path: Path, repository: GitRepository
) -> None:
    (repository.root / "shop/templates/blog/catalogIcon-link.png").symlink_to("/etc/passwd")
    commit = repository.commit({"templates/blog/catalogIcon-blog.png": "x" * 1001})
    with repository.daemon() as url:
        result = await fetch(tmp_path, url, limits=FetchLimits(file_bytes=1000))
        assert await fetch(tmp_path, url, known=commit) == FetchResult()
    opened = open_archive(tmp_path / f"catalogs/shop@{result.digest}.zip")
    assert (result.commit, opened.commit, result.templates) == (commit, commit, 1)
    assert {name: content.decode() for name, content in opened.files.items()} == template_files("blog")
    assert [template.name for template in opened.templates] == ["blog"]


async def test_mistakes_are_told_in_plain_words(tmp_path: Path, repository: GitRepository) -> None:
    with repository.http() as url:
        assert (await fetch(tmp_path, url, login=LOGIN, branch="main")).templates == 1
        assert (await fetch(tmp_path, url.replace("127.0.0.1", "localhost"), login=LOGIN)).templates == 1
        for words, asked, fields in (
            ("the user name and the password", url, {"login": "ada:hunter2"}),
            ("there is no repository", f"{url}s", {"login": LOGIN}),
            ("no branch or tag mian", url, {"login": LOGIN, "branch": "mian"}),
            ("redirects", url.replace("shop", "moved"), {"login": LOGIN}),
            ("not reachable", "http://127.0.0.1:1/shop", {}),
            ("link-local", "http://169.254.169.254/shop", {}),
            ("link-local", "git://[::ffff:a9fe:a9fe]/shop", {}),
            ("metadata", "http://100.100.100.200/shop", {}),
            ("metadata", "http://[fd00:ec2::254]/shop", {}),
            ("not allowed", f"file://{repository.root}/shop", {}),
        ):
            assert words in (await fetch(tmp_path, asked, **fields)).error


@pytest.mark.parametrize(
    ("limits", "words"),
    [
        (FetchLimits(download_bytes=100_000), "too large"),
        (FetchLimits(files=4), "more than 4 files"),
        (FetchLimits(total_bytes=100_000), "the templates have more"),
    ],
)
async def test_repository_beyond_a_limit_is_refused(
    tmp_path: Path, repository: GitRepository, limits: FetchLimits, words: str
) -> None:
    repository.commit({"templates/blog/catalogIcon-blog.png": Random(1).randbytes(200_000)})
    with repository.daemon() as url:
        assert words in (await fetch(tmp_path, url, limits=limits)).error


@pytest.mark.parametrize(
    ("limits", "words"), [(FetchLimits(answer_timeout=0.2), "not answered"), (FetchLimits(timeout=0.5), "too long")]
)
async def test_silent_server_is_given_up(tmp_path: Path, limits: FetchLimits, words: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        assert words in (await fetch(tmp_path, f"git://127.0.0.1:{server.getsockname()[1]}/x", limits=limits)).error


def test_timeout_quotes_the_last_output_of_git() -> None:
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        git = Git(FetchJob(url="git://127.0.0.1/x", path=""), Path(folder))
        with pytest.raises(GitError, match=r"not answered in 1 s \(git: retrying\)"):
            git.run("-c", "alias.hang=!echo retrying >&2; sleep 600", "hang", timeout=1)


async def test_git_has_no_rights_no_login_in_its_arguments_and_ends_with_the_fetch(tmp_path: Path) -> None:
    def processes() -> dict[Path, bytes]:
        found = {}
        for folder in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                found[folder] = (folder / "cmdline").read_bytes()
        return {folder: words for folder, words in found.items() if url.encode() in words}

    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    url = f"http://127.0.0.1:{listener.socket.getsockname()[1]}/shop"
    async with listener, trio.open_nursery() as nursery:
        nursery.start_soon(lambda: fetch(tmp_path, url, login=LOGIN))
        connection = await listener.accept()
        running = processes()
        assert {folder.stat().st_uid for folder in running} == {os.geteuid() or GIT_USER}
        assert not any(PASSWORD.encode() in words or b"Basic" in words for words in running.values())
        work = next(iter(running)).joinpath("cwd").resolve()
        nursery.cancel_scope.cancel()
    async with connection:
        with trio.fail_after(10):
            async for _ in connection:
                pass
    assert not work.exists()


@pytest.mark.parametrize("url", ["http://localhost/a", "https://10.42.0.7/a", "git@127.0.0.1:a", "git://192.0.2.1/a"])
def test_url_of_a_member_passes_the_ssrf_guard(tmp_path: Path, url: str) -> None:
    with pytest.raises(GitError, match="only administrators"):
        Git(FetchJob(url=url, closed_networks=["10.42.0.0/16"]), tmp_path)


def test_checkout_has_modes_and_links_and_no_more_files_than_allowed(repository: GitRepository) -> None:
    (repository.root / "shop/link").symlink_to("/etc/passwd")
    (repository.root / "shop/src/main.go").chmod(0o755)
    repository.commit({".gitattributes": "src export-ignore\nsrc/id ident", "src/id": "$Id$"})
    with repository.daemon() as url, tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        job, checkout = FetchJob(url=url), Path(folder, "checkout")
        Path(folder).chmod(0o711)
        Path(folder, "git").mkdir()
        commit = fetch_head(job, git := Git(job, Path(folder, "git")))
        assert commit is not None
        with pytest.raises(GitError, match="more than 5 files"):
            Extractor(FetchJob(url=url, limits=FetchLimits(files=5)), Path(folder), []).extract(git, commit.id)
        Extractor(job, Path(folder), []).extract(git, commit.id)
        assert sorted(each.name for each in checkout.iterdir()) == [".gitattributes", "link", "src", "templates"]
        assert (checkout / "link").is_symlink()
        assert (checkout / "src/id").read_text() == "$Id$"
        assert os.access(checkout / "src/main.go", os.X_OK)
        assert {each.stat().st_uid for each in (checkout, *checkout.rglob("*")) if each.is_dir()} == {os.geteuid()}
        assert [each.stat().st_mode & 0o777 for each in (checkout.parent, checkout)] == [0o700, 0o755]


def test_commit_with_very_deep_folders_is_not_checked_out(repository: GitRepository) -> None:
    repository.commit({"a/" * 65 + "file": ""})
    with repository.daemon() as url, tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        commit = fetch_head(job := FetchJob(url=url), git := Git(job, Path(folder)))
        assert commit is not None
        with pytest.raises(GitError, match="64 levels"):
            Extractor(job, Path(folder), []).extract(git, commit.id)


def add_submodule(repository: GitRepository, path: str, url: str, commit: str) -> str:
    repository.commit({".gitmodules": f'[submodule "a"]\npath = {path}\nurl = {url}\n'})
    repository.git("update-index", "--add", "--cacheinfo", f"160000,{commit},{path}")
    repository.git("commit", "-m", "submodule")
    return repository.git("rev-parse", "HEAD")


def list_checkout(job: FetchJob) -> set[str]:
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        Path(folder).chmod(0o711)
        Path(folder, "git").mkdir()
        commit = fetch_head(job, git := Git(job, Path(folder, "git")))
        assert commit is not None
        checkout = Extractor(job, Path(folder), []).extract(git, commit.id)
        return {str(each.relative_to(checkout)) for each in checkout.rglob("*")}


def test_nested_submodules_get_the_login_of_their_server_and_share_the_limits(repository: GitRepository) -> None:
    inner = add_submodule(repository, "inner", "../shop", repository.git("rev-parse", "HEAD"))
    add_submodule(repository, "lib/outer", "./", inner)
    with repository.http() as url:
        files = list_checkout(FetchJob(url=url, login=LOGIN))
        assert {"src/main.go", "lib/outer/src/main.go", "lib/outer/inner/src/main.go"} <= files
        with pytest.raises(GitError, match=r"submodule 'lib/outer': submodule 'inner': .* more than \d+ files"):
            list_checkout(FetchJob(url=url, login=LOGIN, limits=FetchLimits(files=len(files) - 1)))


def test_submodule_cannot_lead_an_administrators_source_to_another_port_of_the_host(repository: GitRepository) -> None:
    with repository.daemon() as url, repository.http() as other:
        add_submodule(repository, "lib", other, repository.git("rev-parse", "HEAD"))
        with pytest.raises(GitError, match=r"submodule 'lib': .* the hosts' own"):
            list_checkout(FetchJob(url=url))


@pytest.mark.tier(4)
def test_fetch_over_ssh_needs_the_deploy_key_and_the_same_host_key(repository: GitRepository) -> None:
    def fetch_with(url: str, key: str, host_key: str = "") -> str:
        job = FetchJob(url=url, ssh_key=key, host_key=host_key)
        with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
            commit = fetch_head(job, git := Git(job, Path(folder)))
            assert commit is not None
            assert commit.id == repository.git("rev-parse", "HEAD")
            assert not Path(folder, "key").exists()
            return git.read_host_key()

    (key, public), (host_key, host_public), (other, _) = (new_deploy_key(Random(seed)) for seed in range(3))
    with repository.ssh(host_key, public) as url:
        assert fetch_with(url, key) == host_public
        assert fetch_with(url, key, host_public) == host_public
        with pytest.raises(GitError, match="give the deploy key read access"):
            fetch_with(url, other, host_public)
    with repository.ssh(other, public) as url, pytest.raises(GitError, match="the server has another host key"):
        fetch_with(url, key, host_public)


def test_only_abandoned_scratch_folders_are_deleted(tmp_path: Path) -> None:
    for name in ("corral-git-old", "corral-git-busy", "other"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "key").touch()
    (tmp_path / "corral-git-link").symlink_to("other")
    for name in ("corral-git-old", "corral-git-link", "other"):
        os.utime(tmp_path / name, (0, 0), follow_symlinks=False)
    scratch_folder(tmp_path).cleanup()
    assert {path.parent.name for path in tmp_path.glob("*/key")} - {"corral-git-link"} == {"corral-git-busy", "other"}


async def test_repository_with_sha256_ids_is_fetched(tmp_path):
    repository = GitRepository(tmp_path / "git")
    repository.git("init", "--quiet", "--initial-branch=main", "--object-format=sha256")
    commit = repository.commit(template_files("blog"))
    with repository.daemon() as url:
        result = await fetch(tmp_path, url)
    assert (result.error, result.commit, len(commit), result.templates) == ("", commit, 64, 1)
