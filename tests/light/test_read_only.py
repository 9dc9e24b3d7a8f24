"""A voter that has become read-only is named by every host, and a spare host takes its vote."""

import signal

import pytest

from node.consensus.crash_loop import MAX_CRASHES
from node.runtime.failpoints import SNAPSHOT_VARIABLE, VARIABLE
from scripts.lightlib.cluster import LightCluster, LightNode, eventually, run_node
from scripts.lightlib.failover import STACKS
from tests.light.test_failpoints import OFTEN, wait_dead

VOTERS = 3


def voters(node: LightNode) -> set[str]:
    """Return the names of the hosts that vote, as this node knows."""
    members = (node.cluster() or {}).get("members", ())
    return {each["hostName"] for each in members if each["role"] == "voter"}


def says_read_only(node: LightNode, name: str) -> bool:
    return any(text.startswith(f"{name} is READ-ONLY") for text in (node.cluster() or {}).get("alarms", ()))


def make_read_only(light: LightCluster, node: LightNode) -> None:
    """Have the daemon die at one entry until it leaves that alone."""
    for _ in range(MAX_CRASHES):
        light.start(node, wait=False, variables={VARIABLE: "consensus.within-apply"})
        assert wait_dead(node) == -signal.SIGKILL
    light.start(node, wait=False)
    eventually(node.cluster, "the read-only host answers")


@pytest.mark.tier(4)
def test_spare_host_takes_the_vote_of_one_that_is_read_only(light: LightCluster) -> None:
    light.make(VOTERS + 1)
    first = eventually(light.leader, "one leads")
    eventually(lambda: len(voters(first)) == VOTERS, "three vote")
    sick, other = (node for node in light.nodes if node.name in voters(first) and node is not first)
    (spare,) = (node for node in light.nodes if node.name not in voters(first))
    light.kill(sick)
    light.start(sick, variables={SNAPSHOT_VARIABLE: str(OFTEN)})
    for number in range(2 * OFTEN):
        assert first.ask("POST", STACKS, {"name": f"s{number}"}).status == 201
    eventually(lambda: (sick.cluster() or {}).get("snapshotIndex"), "it has a snapshot to go back to")
    light.kill(sick)
    make_read_only(light, sick)
    for node in (first, other, spare):
        eventually(lambda node=node: says_read_only(node, sick.name), f"{node.name} names it")  # type: ignore[misc]
    for command in ("status", "doctor"):
        assert "READ-ONLY" in run_node(command, "--socket", str(spare.run / "api.sock")).out
    wanted = {first.name, other.name, spare.name}
    eventually(lambda: voters(first) == wanted, "the spare host votes in its place")
    light.kill(other)
    assert first.ask("POST", STACKS, {"name": "one-failure-more"}, timeout=30).status == 201
    light.start(other)
    light.kill(sick)
    (sick.data / "applying").unlink()
    light.start(sick)
    eventually(lambda: not says_read_only(first, sick.name), "nobody names it any more")
    assert sick.ask("POST", STACKS, {"name": "healthy"}).status == 201
    assert voters(first) == wanted
