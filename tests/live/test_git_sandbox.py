"""The sandbox of a deployment from git can be set up under the unit's hardening, and in Corral's image."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from node.config import VERSION
from scripts.demolib.cluster import Cluster, eventually
from scripts.demolib.image import corral, load_image, run_node
from scripts.lablib import Lab
from scripts.lablib.layout import REPO
from scripts.lablib.systemd import SystemdHost
from tests.fakes.catalogs import GitRepository
from tests.fakes.releases import write_archive
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

COMPOSE = """
services:
  web: {image: "busybox:latest", command: pause, volumes: ["./site:/site:ro"]}
  job: {image: "busybox:latest", x-corral: {schedule: "0 0 1 1 *", timezone: Europe/Berlin}}
"""
FILES = {"compose.yaml": COMPOSE, "site/page": "hello", "site/large": "x" * 1_000_000}
"""The large file is encrypted, by a library that is imported only then."""


@pytest.fixture
def lab() -> Iterator[Lab]:
    with own_lab("git-sandbox", 1) as made:
        yield made


def serve(lab: Lab) -> str:
    """Serve FILES with `git daemon`, and return the URL."""
    (repository := GitRepository(lab.layout.folder / "git")).commit(FILES)
    lab.detach("h1", ["git", "daemon", "--export-all", f"--base-path={repository.root}"])
    url = f"git://{lab.address('h1')}/shop"
    eventually(lambda: lab.exec("h1", ["git", "ls-remote", url]), "git daemon answers")
    return url


def test_earlier_unit_is_named_and_the_present_one_deploys(lab: Lab, tmp_path: Path) -> None:
    host = SystemdHost(lab, "h1")
    host.run(f"{REPO}/scripts/install {write_archive(tmp_path, VERSION)} && corral start --detach")
    earlier = "sed -i 's/^RestrictNamespaces=.*/RestrictNamespaces=net/' /etc/systemd/system/corral.service"
    host.run(f"{earlier} && systemctl daemon-reload && systemctl restart corral")
    eventually(lambda: host.run("corral stack ls"), "the node answers")
    assert "install --now" in host.run(f"corral stack create shop --git {serve(lab)}", check=False).stdout
    host.run("corral install --now")
    eventually(lambda: host.run("corral stack ls"), "the node answers")
    host.run("corral stack redeploy shop")
    assert host.run("docker exec r-shop_web_1 cat /site/page").stdout == "hello"


def test_image_deploys(lab: Lab) -> None:
    load_image(lab, ["h1"])
    run_node(Cluster(lab), "h1", "start")
    corral(lab, "h1", "stack", "create", "shop", "--git", serve(lab))
    assert corral(lab, "h1", "exec", "shop_web_1", "cat", "/site/page") == "hello"
