"""Clusters of earlier releases go on with this one: host by host, or after all their daemons were killed.

The earlier releases are built from this repository's history, and run on the Python that their hosts had.
"""

import re
import shutil
import subprocess
from functools import cache, partial
from pathlib import Path
from typing import Any

import pytest

from node.config import FEATURE_LEVEL, VERSION
from scripts.buildlib.cores import RELEASES
from scripts.lightlib.cluster import PATIENCE, ROOT, LightCluster, LightNode, Ran, eventually, run_node
from scripts.lightlib.releases import PREVIOUS, install_on_system_python, unpack_commit
from tests.light.conftest import picture, says
from tests.light.test_containment import CANARY, deploy_canaries, has_canary, stored_state

pytestmark = pytest.mark.tier(4)

STACKS, SERVICES = "/v1/projects/1a5/environments", "/v1/projects/1a5/services"


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """Returns the folder in which the release of a commit is installed."""

    @cache
    def install(commit: str) -> Path:
        folder = tmp_path_factory.mktemp("release")
        unpack_commit(commit, folder / "source")
        install_on_system_python(folder / "source", folder)
        return folder

    return install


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


def make(light: LightCluster, release: Path, hosts: int) -> list[LightNode]:
    nodes = [light.found(release=release), *(light.join(release=release) for _ in range(hosts - 1))]
    voters = 3 if hosts >= 3 else 1
    eventually(lambda: all(len((node.cluster() or {}).get("voters", ())) == voters for node in nodes), "all vote")
    work(nodes, "before")
    return nodes


def resources(node: LightNode) -> dict[str, list[Any]]:
    """Return what every release shows alike. Containers of the engine in memory end with their daemon."""
    kinds = ("projects", "hosts", "environments", "services", "apikeys", "registrationtokens")
    rows = {
        kind: ask(node, "GET", f"/v1/projects/1a5/{kind}" if kind != "projects" else "/v1/projects") for kind in kinds
    }
    fields = ("id", "uuid", "created", "scale", "publicValue")
    return {kind: [[row.get(name) for name in fields] for row in found["data"]] for kind, found in rows.items()}


def check_upgraded(light: LightCluster, before: dict[str, list[Any]]) -> None:
    eventually(lambda: all_at(light, FEATURE_LEVEL), "the barrier is passed")
    for node in light.nodes:
        for kind, rows in resources(node).items():
            assert rows == before[kind]
    made = run_node("token", "create", "--socket", str(light.nodes[0].run / "api.sock"))
    light.token = re.findall(r"--token (\S+)", made.out)[0]  # Those of 0.1, which any member could make, have ended.
    light.join()
    work(light.nodes, "after")
    for node in light.nodes:
        assert "cannot read" not in node.log()
        assert not node.cluster()["alarms"]


@pytest.mark.parametrize("level", RELEASES)
def test_killed_cluster_of_each_release_goes_on(light: LightCluster, installed, level: int, tmp_path: Path) -> None:
    nodes = make(light, release := installed(RELEASES[level]), 3)
    before, services_before = resources(nodes[0]), services(nodes[0])
    home, keys = (
        {"XDG_CONFIG_HOME": str(tmp_path)},
        ("--access-key", light.access_key, "--secret-key", light.secret_key),
    )
    subprocess.run(
        [release / "venv/bin/corral", "ctx", "add", "old", "--url", nodes[0].url, *keys], env=home, check=True
    )
    for node in nodes:
        light.kill(node)
    for node in nodes:
        node.release = ROOT
        light.start(node, wait=False)
    check_upgraded(light, before)
    assert services_before.items() <= services(nodes[0]).items()
    assert "before-h1" in run_node("stack", "ls", "--context", "old", variables=home).out


def test_variables_of_an_earlier_release_are_sealed_before_a_worker_gets_them(light: LightCluster, installed) -> None:
    node = light.found(release=installed(PREVIOUS))
    deploy_canaries(lambda path, body: ask(node, "POST", f"/v1/{path}", body))
    assert has_canary(node)
    run_release(light, node, ROOT)
    eventually(lambda: all_at(light, FEATURE_LEVEL), "the barrier is passed")
    dev = ask(node, "POST", "/v1/projects", {"name": "dev"})["id"]

    worker = light.join(token=ask(node, "POST", f"/v1/projects/{dev}/registrationtokens", {})["token"])

    assert ask(worker, "GET", f"{SERVICES}?name=db")["data"][0]["launchConfig"]["environment"] == {"PASSWORD": CANARY}
    light.stop(worker)
    assert stored_state(worker).services
    assert not has_canary(worker)


def test_log_with_entries_of_three_formats_goes_on(light: LightCluster, installed) -> None:
    (node,) = make(light, installed(RELEASES[3]), 1)
    run_release(light, node, installed(RELEASES[4]))
    eventually(lambda: all_at(light, 4), "0.4 raises the level")
    work([node], "between")
    before = resources(node)
    assert "made a snapshot" not in node.log()
    run_release(light, node, ROOT)
    check_upgraded(light, before)


def test_hosts_are_upgraded_one_by_one_and_can_go_back_until_the_last(light: LightCluster, installed) -> None:
    previous = installed(PREVIOUS)
    first, second, last = make(light, previous, 3)
    says(run_node("cluster", "transfer-leader", last.name, "--url", first.url), 0)
    run_release(light, first, ROOT)
    stack = ask(last, "POST", STACKS, {"name": "beside"})["id"]
    eventually(partial(shows, first, f"{STACKS}/{stack}"), "the upgraded host follows")
    refused = first.ask("POST", STACKS, {"name": "paused"})
    assert (refused.status, f"install release {VERSION} on h2, h3" in refused.body["detail"]) == (503, True)
    assert "changes pause while Corral is upgraded" in status(first)

    says(run_node("cluster", "transfer-leader", first.name, "--url", last.url), 0)
    refused = last.ask("POST", STACKS, {"name": "paused"})
    assert (refused.status, "changes pause" in refused.body["detail"]) == (503, True)
    run_release(light, first, previous)
    work(light.nodes, "back")

    before = resources(first)
    for node in (first, second, last):
        run_release(light, node, ROOT)
    check_upgraded(light, before)

    late = light.host(release=previous)
    light.launch(late, ["join", first.url, "--token", light.token, *late.flags()])
    assert late.process is not None
    says(Ran(late.process.wait(PATIENCE), "", late.log()), 1, "is older than the cluster")


def test_earlier_release_starts_from_the_copy_that_the_barrier_has_left(light: LightCluster, installed) -> None:
    nodes = make(light, installed(PREVIOUS), 3)
    before = resources(nodes[0])
    for node in nodes:
        run_release(light, node, ROOT)
    eventually(lambda: all_at(light, FEATURE_LEVEL), "the barrier is passed")
    ask(nodes[0], "POST", STACKS, {"name": "lost"})
    for node in nodes:
        assert light.stop(node) == 0
    for node in nodes:
        for file in node.data.glob("state.db*"):
            file.unlink()
        shutil.copy(node.data / f"before-format-{FEATURE_LEVEL}.db", node.data / "state.db")
        node.release = installed(PREVIOUS)
        light.start(node, wait=False)
    light.leader()
    assert resources(nodes[0]) == before
    work(nodes, "after")
