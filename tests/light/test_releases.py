"""Hosts of two releases in one cluster: people work through all of them, and the last upgrade turns on what is new.

The earlier releases are built from this repository's history.
"""

from functools import partial
from pathlib import Path
from typing import Any

import pytest

from node.config import FEATURE_LEVEL, VERSION
from scripts.lightlib.cluster import PATIENCE, ROOT, LightCluster, LightNode, Ran, eventually, run_node
from scripts.lightlib.releases import NoHistoryError, install_release
from tests.light.conftest import picture, says

pytestmark = pytest.mark.tier(4)

EARLIER = "bd13e285c1a3545cc6b1df95c4b1726245191d5d"
"""The last commit of release 0.1.0, of feature level 1."""
PREVIOUS = "ad5972fdcf2960bf885fb73cc1dfe32567fc808b"
"""The same for release 0.2.0, of feature level 2."""
STACKS, SERVICES = "/v1/projects/1a5/environments", "/v1/projects/1a5/services"


@pytest.fixture(scope="module")
def earlier(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder that an earlier release is installed in."""
    return install(EARLIER, tmp_path_factory.mktemp("earlier"))


def install(commit: str, folder: Path) -> Path:
    try:
        return install_release(commit, folder)
    except NoHistoryError as error:
        pytest.skip(f"the earlier release cannot be built: {error}")


@pytest.fixture
def mixed(light: LightCluster, earlier: Path) -> LightCluster:
    """A cluster that a host of the earlier release founded and two of the present one joined; all vote."""
    light.found(release=earlier)
    light.join()
    light.join()
    eventually(lambda: all(len((node.cluster() or {}).get("voters", ())) == 3 for node in light.nodes), "all vote")
    return light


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


def test_hosts_of_two_releases_work_together_until_the_last_is_upgraded(mixed: LightCluster) -> None:
    old, new, _ = mixed.nodes
    for leader in (old, new, old):
        says(run_node("cluster", "transfer-leader", leader.name, "--url", new.url), 0)
        assert mixed.leader() is leader
        work(mixed.nodes, f"{leader.name}-{len(services(new))}")
        assert "new features are off until these are upgraded: h1 (0.1.0)" in status(new)
        assert "unknown to this node" in status(old)
    before = services(new)
    run_release(mixed, old, ROOT)
    eventually(lambda: all_at(mixed, FEATURE_LEVEL), "the feature level rises")
    assert f"level {FEATURE_LEVEL}, that of all hosts" in status(old)
    assert services(old) == services(new) == before
    mixed.join()  # It is admitted with its level, which release 0.1.0 cannot read.
    work(mixed.nodes, "after")


def use_what_has_other_rules_now(nodes: list[LightNode], name: str) -> None:
    """Ask the first host for things that level 3 does in another way, and check that all hosts show the same."""
    stack = ask(nodes[0], "POST", STACKS, {"name": name})["id"]
    launch = {"imageUuid": "docker:nginx", "ports": ["80"]}
    service = {"name": name, "environmentId": stack, "launchConfig": launch, "startOnCreate": True, "retainIp": True}
    made = f"{SERVICES}/{ask(nodes[0], 'POST', SERVICES, service)['id']}"
    ask(nodes[0], "POST", "/v1/projects/1a5/containers", {"name": name, "startOnCreate": False, **launch})
    ask(nodes[0], "POST", "/v1/projects/1a5/registrationtokens", {})
    eventually(lambda: all(node.ask("GET", made).body.get("state") == "active" for node in nodes), f"{name} runs")
    assert len({tuple(ask(node, "GET", made)["launchConfig"]["ports"]) for node in nodes}) == 1


def test_cluster_of_the_previous_release_is_upgraded_host_by_host(light: LightCluster, tmp_path: Path) -> None:
    previous = install(PREVIOUS, tmp_path / "previous")
    first, second, last = light.found(release=previous), light.join(release=previous), light.join(release=previous)
    eventually(lambda: all(len((node.cluster() or {}).get("voters", ())) == 3 for node in light.nodes), "all vote")
    use_what_has_other_rules_now(light.nodes, "before")
    upgrade = f"{SERVICES}/{ask(first, 'GET', SERVICES)['data'][0]['id']}?action=upgrade"
    wish = {"inServiceStrategy": {"launchConfig": {"imageUuid": "docker:nginx:1.9"}}}
    for node, leader in ((first, last), (second, first)):
        run_release(light, node, ROOT)
        light.leader()
        says(run_node("cluster", "transfer-leader", leader.name, "--url", node.url), 0)
        use_what_has_other_rules_now(light.nodes, f"under-{leader.name}")
        work(light.nodes, leader.name)
        assert "release 0.2.0: upgrade" in first.ask("POST", upgrade, wish).body["detail"]
        assert all_at(light, 2)
    run_release(light, last, ROOT)
    eventually(lambda: all_at(light, FEATURE_LEVEL), "the feature level rises")
    ask(last, "POST", upgrade, wish)
    eventually(
        lambda: all(services(node)["before"][0] == "upgraded" for node in light.nodes), "the service is upgraded"
    )
    for node in light.nodes:
        assert "cannot read" not in node.log()
        assert not node.cluster()["alarms"]


def test_host_put_back_to_an_earlier_release_does_no_harm(mixed: LightCluster, earlier: Path) -> None:
    old, new, other = mixed.nodes
    run_release(mixed, old, ROOT)
    eventually(lambda: all_at(mixed, FEATURE_LEVEL), "the feature level rises")
    run_release(mixed, old, earlier)
    alarm = eventually(lambda: [each for each in new.cluster()["alarms"] if "put back" in each], "it is noticed")
    assert "h1 was put back to release 0.1.0" in alarm[0]
    assert "not all of it is known to h1 (0.1.0)" in status(new)
    says(run_node("cluster", "transfer-leader", "h1", "--url", new.url), 1, "upgrade it first")
    work([new, other], "without")
    assert mixed.stop(mixed.leader(among=[new, other])) == 0
    left = mixed.leader(among=[new, other])  # With the vote of the third: it may vote, and not lead.
    ask(left, "POST", STACKS, {"name": "still"})
    mixed.start(new if left is other else other)
    run_release(mixed, old, ROOT)
    work(mixed.nodes, "again")
    assert not [each for each in new.cluster()["alarms"] if "put back" in each]


def test_cluster_of_the_present_release_refuses_a_host_of_an_earlier_one(light: LightCluster, earlier: Path) -> None:
    members = [light.found(), light.join()]
    late = light.host(release=earlier)
    light.launch(late, ["join", members[1].url, "--token", light.token, *late.flags()])
    assert late.process is not None
    ran = Ran(late.process.wait(PATIENCE), "", late.log())
    says(ran, 1, "release 0.1.0 (level 1) is older than the cluster", f"install release {VERSION} on this host")
    assert not late.data.exists()
    work([*members, light.join()], "without")
