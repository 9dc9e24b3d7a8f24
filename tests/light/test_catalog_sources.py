"""Sources of catalogs in a cluster of three, with real git servers."""

from pathlib import Path
from typing import Any

import pytest

from scripts.lightlib.cluster import LightCluster, LightNode, eventually
from tests.fakes.catalogs import PASSWORD, USER, GitRepository, template_files
from tests.light.test_backups import do

pytestmark = pytest.mark.tier(4)

SOURCES = "/v1/catalogsources"


def ask(node: LightNode, method: str, path: str, body: object = None) -> Any:
    return node.ask(method, path, body, timeout=60).body


def refresh(node: LightNode, source: Any) -> Any:
    """The cluster's key may be replaced just then."""

    def look() -> Any:
        row = ask(node, "POST", f"{SOURCES}/{source['id']}?action=refresh")
        return None if "try again" in (row["error"] or "") else row

    return eventually(look, "the password can be read")


def archives(node: LightNode) -> set[str]:
    return {path.name for path in node.data.glob("catalogs/*.zip")}


def test_private_source_reaches_all_hosts_and_outlives_its_server_and_the_host_that_fetched_it(
    light: LightCluster, tmp_path: Path
) -> None:
    first, second, third = light.make(3)
    light.stop(third)
    light.start(third, variables={"PATH": str(tmp_path / "no-git")})
    repository = GitRepository(tmp_path / "git")
    commit = repository.commit(template_files("blog"))
    with repository.http() as url:
        wanted = {"name": "shop", "url": url, "username": USER}
        refusal = ask(first, "POST", SOURCES, {**wanted, "password": "hunter2"})
        assert "check the URL, the user name and the password" in refusal["detail"]
        made = ask(first, "POST", SOURCES, {**wanted, "password": PASSWORD})
        assert (made["commit"], made["templateCount"], made["password"]) == (commit, 1, None)
        eventually(lambda: archives(first) == archives(second) == archives(third), "all hosts have the copy")

        light.kill(first)
        light.leader(among=[second, third])
        do(second, "host", "rm", "h1", "--force", "--yes")
        commit = repository.commit(template_files("wiki"))
        refreshed = refresh(third, made)
        assert (refreshed["commit"], refreshed["templateCount"], refreshed["error"]) == (commit, 2, None)
    failed = refresh(second, made)
    assert (failed["commit"], failed["transitioning"]) == (commit, "error")
    assert "not reachable" in failed["error"]
    eventually(lambda: len(archives(third)) == 2, "the host without git has the new copy")
    for node in light.nodes:
        files = [path for path in node.folder.rglob("*") if path.is_file()]
        assert not [path for path in files if PASSWORD.encode() in path.read_bytes()]
