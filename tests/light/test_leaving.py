"""A host that leaves: its daemon ends well, and nothing of it remains, no lock and no empty folder."""

import time

import pytest

from scripts.lightlib.cluster import LightCluster, eventually, run_node
from tests.light.conftest import says
from tests.tiers import variants


@pytest.mark.parametrize("hosts", variants([3], [4]))
@pytest.mark.parametrize("pause", variants([0.015], [0.0]))
def test_two_hosts_that_are_removed_and_turned_off_in_a_row_leave_a_majority(
    light: LightCluster, hosts: int, pause: float
) -> None:
    first, *others = light.make(hosts)
    ids = {row["name"]: row["id"] for row in first.ask("GET", "/v1/hosts").body["data"]}
    for node in others[-2:]:
        gone = node.cluster()["nodeId"]
        assert first.ask("POST", f"/v1/hosts/{ids[node.name]}?action=deactivate").status == 202
        time.sleep(pause if node is others[-1] else 10 * pause)
        assert first.ask("DELETE", f"/v1/hosts/{ids[node.name]}").status < 300
        light.kill(node)
        assert gone not in first.cluster()["voters"]
    eventually(lambda: len(first.cluster()["voters"]) == 1, "one host votes")
    assert first.ask("POST", "/v1/projects", {"name": "after"}).status == 201


def test_host_that_leaves_takes_its_folders_along(light: LightCluster) -> None:
    stays, leaves = light.found(), light.join()
    ran = run_node("leave", "--yes", "--socket", str(leaves.run / "api.sock"), timeout=90)
    assert ran.code == 0, ran.err
    assert leaves.process is not None
    assert leaves.process.wait(60) == 0
    assert not leaves.data.exists()
    assert not leaves.run.exists(), list(leaves.run.iterdir())
    assert "Traceback" not in leaves.log()
    members = eventually(lambda: (stays.cluster() or {}).get("voters"), "the other goes on")
    assert len(members) == 1


@pytest.mark.parametrize("hosts", variants([3], [4]), ids=["voter", "learner"])
def test_host_that_was_removed_while_it_was_down_is_told_what_to_do(light: LightCluster, hosts: int) -> None:
    first, *_, last = light.make(hosts)
    light.stop(last)
    ran = run_node("host", "rm", last.name, "--force", "--yes", "--socket", str(first.run / "api.sock"))
    assert ran.code == 0, ran.err
    eventually(lambda: len(first.cluster()["voters"] + first.cluster()["learners"]) < hosts, "it is out of the group")
    light.start(last, wait=False)

    def is_told() -> bool:
        return any("`node leave --force`" in alarm for alarm in (last.cluster() or {}).get("alarms", ()))

    eventually(is_told, "it says that it was removed")
    eventually(lambda: (last.cluster() or {}).get("fenced"), "it is fenced")
    assert not first.cluster()["fenced"]
    (problem,) = last.ask("GET", "/v1/problems").body["data"]
    assert "`node leave --force`" in problem["advice"]


def test_last_host_that_leaves_by_force_takes_its_folders_along(light: LightCluster) -> None:
    (node,) = light.make(1)
    ran = run_node("leave", "--yes", "--force", "--socket", str(node.run / "api.sock"), timeout=90)
    assert ran.code == 0, ran.err
    assert node.process is not None
    assert node.process.wait(60) == 0
    assert not node.data.exists()
    assert not node.run.exists(), list(node.run.iterdir())


def test_host_whose_daemon_is_stopped_leaves_only_by_force(light: LightCluster) -> None:
    (node,) = light.make(1)
    eventually((node.run / "dns.sock").exists, "the DNS server has started")
    light.kill(node)
    leave = ("leave", "--socket", str(node.run / "api.sock"), "--engine", "memory")
    says(run_node(*leave, "--yes"), 1, "does not run", "node leave --force`")
    says(run_node(*leave, "--yes", "--force"), 1, "--data-dir")
    leave_by_force = (*leave, "--force", "--data-dir", str(node.data))
    says(run_node(*leave_by_force), 1, "use --yes")
    assert (node.data / "identity").exists()
    ran = run_node(*leave_by_force, "--yes")
    assert (ran.code, "`python -m node host rm h1`" in ran.out) == (0, True), ran.err
    assert not node.data.exists()
    assert not node.run.exists(), list(node.run.iterdir())
    says(run_node(*leave_by_force, "--yes"), 1, "belongs to no cluster")
