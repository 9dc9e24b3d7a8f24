"""Hosts of two releases in one cluster: people work through all of them, and the last upgrade turns on what is new.

The earlier release is built from this repository's history.
"""

from functools import partial
from pathlib import Path
from typing import Any

import pytest

from node.config import FEATURE_LEVEL, VERSION
from scripts.lightlib.cluster import PATIENCE, ROOT, LightCluster, LightNode, Ran, eventually, run_node
from scripts.lightlib.releases import PREVIOUS, NoHistoryError, build_wheel, install_on_system_python, install_release
from tests.light.conftest import picture, says

pytestmark = pytest.mark.tier(4)

BEFORE_PREVIOUS = "8ed563d1167344e60acae4daa3e0d0520aa48469"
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
        assert all_at(light, 4)
    assert "new features are off until these are upgraded: h3 (0.4.0)" in status(first)
    run_release(light, last, ROOT)
    eventually(lambda: all_at(light, FEATURE_LEVEL), "the feature level rises")
    assert f"level {FEATURE_LEVEL}, that of all hosts" in status(last)
    work(light.nodes, "after")
    for node in light.nodes:
        assert before.items() <= services(node).items()
        assert "cannot read" not in node.log()
        assert not node.cluster()["alarms"]

    late = light.host(release=previous)
    light.launch(late, ["join", first.url, "--token", light.token, *late.flags()])
    assert late.process is not None
    ran = Ran(late.process.wait(PATIENCE), "", late.log())
    says(ran, 1, "release 0.4.0 (level 4) is older than the cluster", f"install release {VERSION} on this host")


@pytest.mark.parametrize("has_snapshot", [False, True])
def test_log_from_before_the_previous_release_is_refused_until_the_advice_is_followed(
    light: LightCluster, previous: Path, tmp_path: Path, has_snapshot: bool
) -> None:
    def make_snapshot(node: LightNode) -> None:
        assert light.stop(node) == 0
        light.start(node, variables={"CORRAL_SNAPSHOT_EVERY": "1"})
        eventually(lambda: "made a snapshot" in node.log(), f"{node.name} makes a snapshot")

    oldest = tmp_path / "oldest"
    install_on_system_python(build_wheel(BEFORE_PREVIOUS, tmp_path / "built"), oldest)  # It fails from Python 3.14 on.
    first, second = light.found(release=oldest), light.join(release=oldest)
    work(light.nodes, "before")
    for node in light.nodes:
        if has_snapshot:
            make_snapshot(node)
        run_release(light, node, previous)
    eventually(lambda: all_at(light, 4), "the feature level rises")
    before = services(first)

    assert light.stop(second) == 0
    second.release = ROOT
    light.start(second, wait=False)
    assert second.process is not None
    assert second.process.wait(PATIENCE) != 0
    shown_by_upgrade = second.log().splitlines()[-1][:300]
    assert 'CORRAL_SNAPSHOT_EVERY=1 on each host; see "Clusters created with 0.3" in docs/' in shown_by_upgrade

    second.release = previous
    light.start(second)
    for node in (second, first):
        make_snapshot(node)
    for node in light.nodes:
        run_release(light, node, ROOT)
    light.join()
    work(light.nodes, "after")
    for node in light.nodes:
        assert before.items() <= services(node).items()
        assert not node.cluster()["alarms"]
