"""Hosts of two releases in one cluster: people work through all of them, and the last upgrade turns on what is new.

The earlier release is built from this repository's history.
"""

import subprocess
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from node.config import FEATURE_LEVEL, VERSION
from scripts.lightlib.cluster import PATIENCE, ROOT, LightCluster, LightNode, Ran, eventually, run_node
from scripts.lightlib.releases import NoHistoryError, install_release
from tests.light.conftest import picture, says

pytestmark = pytest.mark.tier(4)

PREVIOUS = "8ed563d1167344e60acae4daa3e0d0520aa48469"
"""Release 0.3.0, of feature level 3."""
STACKS, SERVICES = "/v1/projects/1a5/environments", "/v1/projects/1a5/services"


@pytest.fixture
def previous(tmp_path: Path) -> Path:
    """The folder that the previous release is installed in."""
    try:
        return install_release(PREVIOUS, tmp_path / "previous")
    except NoHistoryError as error:
        pytest.skip(f"the previous release cannot be built: {error}")


def ask(node: LightNode, method: str, path: str, body: object = None) -> Any:
    answer = node.ask(method, path, body)
    assert answer.status in (200, 201, 202), answer
    return answer.body


def shows(node: LightNode, path: str) -> bool:
    return node.ask("GET", path).status == 200


def services(node: LightNode) -> dict[str, tuple[str, int, str]]:
    """Return the state, scale and description of each service as a node shows them."""
    rows = ask(node, "GET", f"{SERVICES}?limit=-1")["data"]
    return {row["name"]: (row["state"], row["scale"], row["description"]) for row in rows}


def work(nodes: list[LightNode], when: str) -> None:
    """Make a service through each host, change it through the next one, and check that all show the same."""
    launch = {"imageUuid": "docker:nginx"}
    wanted = {}
    for node, other in zip(nodes, [*nodes[1:], nodes[0]], strict=True):
        name = f"{when}-{node.name}"
        stack = ask(node, "POST", STACKS, {"name": name})["id"]
        service = {"name": name, "environmentId": stack, "scale": 1, "launchConfig": launch, "startOnCreate": True}
        made = ask(node, "POST", SERVICES, service)["id"]
        eventually(partial(shows, other, f"{SERVICES}/{made}"), f"{other.name} knows {name}")
        ask(other, "PUT", f"{SERVICES}/{made}", {"scale": 2, "description": f"through {other.name}"})
        wanted[name] = ("active", 2, f"through {other.name}")
    eventually(lambda: all(wanted.items() <= services(node).items() for node in nodes), f"all show {wanted}")
    eventually(lambda: all(picture(node) == picture(nodes[0]) for node in nodes), "all show the same")


def status(node: LightNode) -> str:
    ran = run_node("status", "--url", node.url)
    assert ran.code == 0, ran.err
    return ran.out


def run_release(cluster: LightCluster, node: LightNode, release: Path) -> None:
    """Install another release on a host and start it again."""
    assert cluster.stop(node) == 0
    node.release = release
    cluster.start(node)


def all_at(cluster: LightCluster, level: int) -> bool:
    return all((node.cluster() or {}).get("featureLevel") == level for node in cluster.nodes)


def test_cluster_of_the_previous_release_is_upgraded_host_by_host(light: LightCluster, previous: Path) -> None:
    first, second, last = light.found(release=previous), light.join(release=previous), light.join(release=previous)
    eventually(lambda: all(len((node.cluster() or {}).get("voters", ())) == 3 for node in light.nodes), "all vote")
    work(light.nodes, "before")
    before = services(first)
    for node, leader in ((first, last), (second, first)):
        run_release(light, node, ROOT)
        light.leader()
        says(run_node("cluster", "transfer-leader", leader.name, "--url", node.url), 0)
        work(light.nodes, f"under-{leader.name}")
        assert all_at(light, 3)
    assert "new features are off until these are upgraded: h3 (0.3.0)" in status(first)
    run_release(light, last, ROOT)
    eventually(lambda: all_at(light, FEATURE_LEVEL), "the feature level rises")
    assert f"level {FEATURE_LEVEL}, that of all hosts" in status(last)
    work(light.nodes, "after")
    rows = partial(ask, last, "GET", f"{SERVICES}?limit=-1")
    eventually(lambda: all(row["imageDigests"] for row in rows()["data"]), "earlier services have their builds")
    for node in light.nodes:
        assert before.items() <= services(node).items()
        assert "cannot read" not in node.log()
        assert not node.cluster()["alarms"]

    late = light.host(release=previous)
    light.launch(late, ["join", first.url, "--token", light.token, *late.flags()])
    assert late.process is not None
    ran = Ran(late.process.wait(PATIENCE), "", late.log())
    says(ran, 1, "release 0.3.0 (level 3) is older than the cluster", f"install release {VERSION} on this host")


def spoken_to(light: LightCluster, node: LightNode) -> int:
    """Return how many hosts a daemon has its own connection to."""
    lines = subprocess.run(["ss", "-Htnp"], capture_output=True, text=True, check=True).stdout.splitlines()
    ends = {line.split()[4] for line in lines if f"pid={node.pid}," in line}
    return sum(f"{other.address}:{other.peer_port}" in ends for other in light.nodes)


def reaches_all(light: LightCluster, name: str) -> None:
    """Make a stack through the last host, and wait until each host has it."""
    stack = ask(light.nodes[-1], "POST", STACKS, {"name": name})["id"]
    for node in light.nodes:
        eventually(partial(shows, node, f"{STACKS}/{stack}"), f"{node.name} knows {name}")


def test_large_cluster_has_relays_only_after_its_last_host_is_upgraded(light: LightCluster, previous: Path) -> None:
    light.found(release=previous)
    *_, last = (light.join(release=previous) for _ in range(12))
    for node in light.nodes[:-1]:
        run_release(light, node, ROOT)
    assert light.leader() is not last
    reaches_all(light, "before")
    assert all_at(light, 3)
    assert not last.cluster()["refused"], "the earlier release cannot read what a relay sends"
    eventually(lambda: spoken_to(light, light.leader()) == 12, "the leader speaks to each host")
    run_release(light, last, ROOT)
    eventually(lambda: all_at(light, FEATURE_LEVEL), "the feature level rises")
    eventually(lambda: spoken_to(light, light.leader()) < 12, "the leader leaves some hosts to relays", timeout=180)
    reaches_all(light, "after")
    for node in light.nodes:
        assert not any("cannot read" in log.read_text() for log in node.logs)
        assert not node.cluster()["alarms"]
