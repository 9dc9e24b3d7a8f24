"""The leader is killed again and again while a client writes through the others: nothing acknowledged is missing."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from scripts.lightlib.cluster import LightCluster, eventually, run_node
from scripts.lightlib.failover import STACKS, run_trials

TRIALS = 10
GENEROUS = 20.0
"""Seconds; the benchmark has the goal, a shared machine may be slow."""


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightCluster]:
    with LightCluster(tmp_path_factory.mktemp("three")) as cluster:
        cluster.make(3)
        yield cluster


@pytest.mark.tier(4)
def test_writes_work_again_soon_and_none_is_lost_when_leaders_are_killed(three: LightCluster) -> None:
    found = run_trials(three, TRIALS)
    assert len(found.seconds) == TRIALS
    assert max(found.seconds) < GENEROUS
    assert found.acknowledged >= 2 * TRIALS
    assert found.missing == {}


def test_all_killed_at_once_come_back_with_everything(three: LightCluster) -> None:
    name = "before-the-power-cut"
    assert three.nodes[0].ask("POST", STACKS, {"name": name}).status == 201
    for node in three.nodes:
        three.kill(node)
    for node in three.nodes:
        three.start(node, wait=False)
    for node in three.nodes:
        three.wait_active(node)
        rows = node.ask("GET", f"{STACKS}?limit=-1").body["data"]
        assert name in {row["name"] for row in rows}


def test_change_without_a_majority_is_refused_in_words_and_happens_at_most_once(three: LightCluster) -> None:
    alone, *others = three.nodes
    for node in others:
        three.kill(node)
    answer = alone.ask("POST", STACKS, {"name": "alone"}, timeout=30)
    assert answer.status == 503
    assert answer.body["detail"]
    assert alone.ask("GET", f"{STACKS}?limit=-1").status == 200
    listed = run_node("host", "ls", "-q", "--socket", str(alone.run / "api.sock"))
    assert (listed.code, listed.out.split()) == (0, ["1h1", "1h2", "1h3"])
    assert "no leader since" in listed.err
    for node in others:
        three.start(node)
    eventually(lambda: alone.ask("POST", STACKS, {"name": "together"}).status == 201, "changes work again")
    names = [row["name"] for row in alone.ask("GET", f"{STACKS}?limit=-1").body["data"]]
    assert names.count("alone") <= 1
    assert names.count("together") == 1


def test_identities_survive_all_of_it(three: LightCluster) -> None:
    folders = {node.name: Path(node.data / "identity").exists() for node in three.nodes}
    assert all(folders.values())

    def statuses() -> dict[str, str]:
        return {each["hostName"]: each["status"] for each in three.nodes[0].cluster()["members"]}

    eventually(lambda: statuses() == {"h1": "alive", "h2": "alive", "h3": "alive"}, "gossip has found all three again")
