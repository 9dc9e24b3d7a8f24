"""A cluster with relays, of real daemons: fourteen hosts, of which the leader speaks to ten."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from scripts.lightlib.cluster import LightCluster, LightNode, eventually
from scripts.lightlib.failover import STACKS
from tests.light.conftest import says
from tests.light.test_recovery import on, recover

pytestmark = pytest.mark.tier(4)

HOSTS = 14


@pytest.fixture
def large(light: LightCluster) -> LightCluster:
    light.make(3)
    for _ in range(HOSTS - 3):
        light.join()
    eventually(lambda: len(light.leader().cluster()["voters"]) == 5, "five vote")
    return light


def members(cluster: LightCluster) -> dict[str, Any]:
    return {each["hostName"]: each for each in cluster.leader().cluster()["members"]}


def callees(node: LightNode) -> set[str]:
    """Return the addresses to which a daemon has connections."""
    inodes = {each.readlink().name[8:-1] for each in Path(f"/proc/{node.pid}/fd").iterdir() if each.is_socket()}
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return {".".join(map(str, bytes.fromhex(row[2][:8])[::-1])) for row in rows if row[9] in inodes}


def far_ones(cluster: LightCluster) -> list[LightNode]:
    """Return the learners to which the leader has no connection."""
    near = callees(leader := cluster.leader())
    return [node for node in cluster.nodes if node.is_running() and node is not leader and node.address not in near]


def write_everywhere(nodes: Sequence[LightNode], name: str) -> None:
    """Each host writes, and then sees all writes so far in a linearizable read."""
    expected: set[str] = set()
    for node in nodes:
        own = f"{name}-{node.name}"
        eventually(lambda: node.ask("POST", STACKS, {"name": own}).status in (201, 422), f"{node.name} writes")  # noqa: B023
        expected.add(own)
        rows = node.ask("GET", f"{STACKS}?limit=-1", headers={"X-Corral-Read": "linearizable"}).body["data"]
        assert expected <= {row["name"] for row in rows}


def test_all_hosts_write_and_read_also_after_most_learners_and_the_leader_were_killed(large: LightCluster) -> None:
    write_everywhere(large.nodes, "first")
    roles = members(large)
    learners = [node for node in large.nodes if roles[node.name]["role"] == "learner"]
    killed = [large.leader(), *learners[:6]]
    for node in killed:
        large.kill(node)
    write_everywhere([node for node in large.nodes if node.is_running()], "second")
    for node in killed:
        large.start(node, wait=False)
    for node in killed:
        large.wait_active(node)
    eventually(lambda: {each["lag"] for each in members(large).values()} == {0}, "the leader sees all keep up")


def test_a_host_that_the_leader_does_not_speak_to_can_vote_and_another_can_leave(large: LightCluster) -> None:
    eventually(lambda: len(far_ones(large)) == HOSTS - 11, "idle connections are closed", timeout=60, step=1)
    voter, leaving, _ = far_ones(large)
    says(on(voter, "cluster", "promote", voter.name), 0)
    eventually(lambda: members(large)[voter.name]["role"] == "voter", "it votes")
    says(on(leaving, "leave", "--yes", "--engine", "memory"), 0)
    eventually(lambda: len(large.leader().cluster()["learners"]) == HOSTS - 6, "it has left the group")
    write_everywhere([node for node in large.nodes if node is not leaving], "third")


def test_a_recovery_reaches_all_hosts_through_relays(large: LightCluster) -> None:
    for _ in range(4):
        large.join()
    roles = members(large)
    *lost, left, _ = [node for node in large.nodes if roles[node.name]["role"] == "voter"]
    for node in lost:
        large.kill(node)
    says(recover(left), 0)
    write_everywhere([node for node in large.nodes if node.is_running()], "after")
