"""A project with a Dockerfile, on real hosts: build, run on two hosts, change, upgrade, roll back."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from scripts.demolib.cluster import Cluster, eventually

FILES = {
    "compose.yaml": "services: {web: {build: {args: {WHO: you}}, init: true, deploy: {mode: global}}}",
    "Dockerfile": "FROM busybox:latest\nARG WHO\nCOPY . /app\nRUN echo hello $WHO\nCMD sleep 9999\n",
    ".dockerignore": "*\n!page\n",
    "page": "first",
}


@pytest.fixture
def site(cluster: Cluster, tmp_path: Path) -> Iterator[Path]:
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    yield tmp_path
    cluster.node("h1", "stack", "rm", "site", "--yes")
    cluster.node("h1", "image", "prune", "--yes", check=False)


def holders(cluster: Cluster) -> list[list[str]]:
    """Return the hosts of each image of the site.  The lab's stand-ins came from no registry, and are listed too."""
    listed = json.loads(cluster.node("h1", "image", "ls", "--json"))
    return [row["hosts"] for row in listed if row["usedBy"] == ["site/web"]]


@pytest.mark.tier(4)
def test_built_image_runs_on_two_hosts_and_a_rollback_leads_to_the_old_one(cluster: Cluster, site: Path) -> None:
    def compose(words: str) -> subprocess.CompletedProcess[str]:
        line = ["node", "compose", "-p", "site", "-f", str(site / "compose.yaml"), *words.split()]
        return cluster.lab.exec("h2", line, timeout=300)

    def pages() -> list[str]:
        line = "docker exec $(docker ps -qf label=io.rancher.stack.name=site) sh -c 'cat /app/*'"
        return [cluster.lab.exec(host, ["sh", "-c", line]).stdout for host in ("h1", "h2")]

    assert "hello you" in compose("up -d").stderr
    assert pages() == ["first"] * 2
    assert "Upgrading" not in compose("up -d --build").stderr
    (site / "page").write_text("second")
    compose("up -d --build")
    assert pages() == ["second"] * 2
    assert holders(cluster) == [["h1", "h2"]] * 2
    assert "site-web" not in cluster.lab.exec("h3", ["docker", "images"]).stdout
    compose("up -d --rollback")
    assert pages() == ["first"] * 2


@pytest.mark.tier(4)
def test_image_built_with_docker_on_one_host_runs_on_the_other(cluster: Cluster, site: Path) -> None:
    (site / "compose.yaml").write_text("services: {web: {image: myapp, init: true}}")
    compose = ["compose", "-p", "site", "-f", str(site / "compose.yaml"), "up", "-d", "--on", "h2"]
    for text, words in (("first", compose), ("second", ["service", "upgrade", "site/web", "myapp"])):
        (site / "page").write_text(text)
        cluster.lab.exec("h1", ["docker", "build", "-t", "myapp", str(site)])
        cluster.node("h1", *words)
        line = "docker exec $(docker ps -qf label=io.rancher.stack.name=site) cat /app/page"
        assert cluster.lab.exec("h2", ["sh", "-c", line]).stdout == text
    eventually(lambda: holders(cluster) == [["h1", "h2"]] * 2, "both builds have a second copy")
    cluster.lab.exec("h1", ["docker", "rmi", "myapp"])
