"""A leader that ends politely, or is told to, hands over first: clients wait for a moment and not for an election."""

import time
from collections.abc import Iterator

import pytest

from scripts.lightlib.cluster import LightCluster, eventually
from scripts.lightlib.failover import Writer
from tests.tiers import variants

GENEROUS = 10.0
"""Seconds; the benchmark has the goal, a shared machine may be slow."""
CLUSTER = "/v1/clusters/cluster"


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightCluster]:
    with LightCluster(tmp_path_factory.mktemp("three")) as cluster:
        cluster.make(3)
        eventually(lambda: len(cluster.nodes[0].cluster()["voters"]) == 3 or None, "all three vote")
        yield cluster


def longest(writer: Writer) -> float:
    return max(done - begun for _, begun, done in writer.acknowledged)


@pytest.mark.parametrize("trial", variants([0], [1, 2]))
def test_writes_hardly_wait_when_the_leader_is_stopped_politely(three: LightCluster, trial: int) -> None:
    leader = three.leader()
    with Writer([node for node in three.nodes if node is not leader], f"stop{trial}") as writer:
        writer.wait_after(0.0, "a write is taken")
        began = time.monotonic()
        assert three.stop(leader) == 0
        writer.wait_after(time.monotonic(), "writes go on")
    print(f"longest write {longest(writer):.3f} s, stopped in {time.monotonic() - began:.1f} s")
    assert longest(writer) < GENEROUS
    assert "transferred leadership to" in leader.log()
    three.start(leader)


@pytest.mark.parametrize("trial", variants([0], [1, 2]))
def test_writes_hardly_wait_when_another_host_is_told_to_lead(three: LightCluster, trial: int) -> None:
    leader = three.leader()
    transferee = next(node for node in three.nodes if node is not leader)
    host = next(each["hostId"] for each in transferee.cluster()["members"] if each["hostName"] == transferee.name)
    with Writer(three.nodes, f"told{trial}") as writer:
        writer.wait_after(0.0, "a write is taken")
        assert transferee.ask("POST", f"{CLUSTER}/?action=transferleader", {"hostId": host}).status == 202
        writer.wait_after(time.monotonic(), "writes go on")
    print(f"longest write {longest(writer):.3f} s")
    assert three.leader() is transferee
    assert longest(writer) < GENEROUS


def test_read_sees_what_another_node_has_just_acknowledged(three: LightCluster) -> None:
    here, there, *_ = three.nodes
    for number in range(20):
        made = here.ask("POST", "/v1/projects/1a5/environments", {"name": f"fresh-{number}"})
        assert made.status == 201
        rows = there.ask("GET", "/v1/projects/1a5/environments?limit=-1", headers={"X-Corral-Read": "linearizable"})
        assert f"fresh-{number}" in {row["name"] for row in rows.body["data"]}


def test_drained_leader_lets_another_lead(three: LightCluster) -> None:
    leader = three.leader()
    other = next(node for node in three.nodes if node is not leader)
    host = next(each["hostId"] for each in other.cluster()["members"] if each["hostName"] == leader.name)
    assert other.ask("POST", f"/v1/projects/1a5/hosts/{host}/?action=deactivate").status == 202
    eventually(lambda: three.leader() is not leader or None, "another host leads")
    assert other.ask("POST", f"/v1/projects/1a5/hosts/{host}/?action=activate").status == 202
