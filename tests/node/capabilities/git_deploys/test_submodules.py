"""From where a submodule is fetched, and who gets the source's credentials. Nothing is contacted."""

import pytest

from node.capabilities.catalog.git import GitError
from node.capabilities.catalog.job import FetchJob
from node.capabilities.git_deploys.submodules import parse_gitmodules, plan_submodule_fetch

HTTPS, SSH = "https://git.example/team/shop.git", "git@git.example:team/shop.git"
CLOSED = ["10.42.0.0/16"]


def plan(source: str, url: str, parent: str = "") -> FetchJob:
    return plan_submodule_fetch(FetchJob(url=source, login="a:b", ssh_key="key"), parent or source, url, CLOSED)


@pytest.mark.parametrize(
    ("source", "url", "fetched"),
    [
        (HTTPS, "../lib.git", "https://git.example/team/lib.git"),
        (HTTPS, "https://ann:pass@GIT.example:443/lib", "https://GIT.example:443/lib"),
        (HTTPS, "git@git.example:team/lib.git", "https://git.example/team/lib.git"),
        (SSH, "../../other/lib.git", "git@git.example:other/lib.git"),
        (SSH, "ssh://git@git.example/lib", "ssh://git@git.example/lib"),
    ],
)
def test_own_server_gets_the_credentials(source: str, url: str, fetched: str) -> None:
    assert plan(source, url) == FetchJob(url=fetched, login="a:b", ssh_key="key")


@pytest.mark.parametrize(
    ("source", "url", "parent", "fetched"),
    [
        (HTTPS, "https://git.example@other.example/lib", "", "https://other.example/lib"),
        (HTTPS, "https://git.example:8443/lib", "", "https://git.example:8443/lib"),
        (HTTPS, "http://git.example/lib", "", "http://git.example/lib"),
        (HTTPS, "../b", "https://other.example/a", "https://other.example/b"),
        (SSH, "git@other.example:lib", "", "https://other.example/lib"),
        (SSH, "ssh://git@git.example:2222/lib", "", "https://git.example/lib"),
    ],
)
def test_other_server_gets_no_credentials_and_must_pass_the_guard(
    source: str, url: str, parent: str, fetched: str
) -> None:
    assert plan(source, url, parent) == FetchJob(url=fetched, closed_networks=CLOSED)


@pytest.mark.parametrize("url", ["/srv/lib", "file:///srv/lib", "ext::a b", "-a@git.example:b", "../a b", "lib"])
def test_url_of_another_kind_is_refused(url: str) -> None:
    with pytest.raises(GitError, match="its URL"):
        plan(SSH, url)


def test_submodule_that_git_does_not_update_has_no_url() -> None:
    listed = b"submodule.a.b.path\nx\0submodule.a.b.url\n../x\0submodule.c.path\ny\0submodule.c.update\nnone\0"
    assert parse_gitmodules(listed) == {"x": "../x", "y": None}
