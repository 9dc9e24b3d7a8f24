"""Each kind of problem is caused, seen on every host and in the command, mended, and seen to end."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from node.cli.errors import FAILED, HAS_PROBLEMS
from scripts.lightlib.cluster import LightCluster, LightNode, eventually
from tests.light.problem_scenes import SCENES, ProblemScene, type_at
from tests.light.test_disk import fill_up_with_stacks, short_files


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightCluster]:
    with LightCluster(tmp_path_factory.mktemp("problems")) as cluster:
        cluster.make(3)
        yield cluster


def problems(node: LightNode) -> list[dict[str, Any]]:
    return list(node.ask("GET", "/v1/problems").body["data"])


def onsets(node: LightNode) -> dict[str, int]:
    return {row["id"]: row["sinceTS"] for row in problems(node)}


@pytest.mark.parametrize("scene", SCENES, ids=lambda scene: scene.name)
def test_problem_is_listed_for_as_long_as_it_lasts(three: LightCluster, scene: ProblemScene) -> None:
    first = three.nodes[0]

    def is_listed() -> bool:
        rows = problems(first)
        return {row["kind"] for row in rows} == {*scene.kinds} and scene.words in rows[0]["what"]

    with scene.play(three):
        eventually(is_listed, f"it lists {scene.kinds}")
        if "no-leader" not in scene.kinds:
            running = [node for node in three.nodes if node.is_running()]
            eventually(lambda: all(onsets(node) == onsets(first) for node in running), "all hosts say the same")
        eventually(lambda: scene.words in type_at(first, "problems").out, "the command shows it")
        assert type_at(first, "problems").code == HAS_PROBLEMS
        eventually(lambda: scene.words in type_at(first, "status").out, "the status shows it")
    eventually(lambda: not problems(first), "it has ended")


def test_exit_code_tells_no_problems_from_no_answer(three: LightCluster) -> None:
    eventually(lambda: type_at(three.nodes[0], "problems").out == "No problems.\n", "all is well")
    ran = type_at(three.nodes[0], "problems", "--json")
    assert (ran.code, json.loads(ran.out)) == (0, [])
    assert type_at(three.nodes[0], "problems", "--url", "http://127.0.0.1:1").code == FAILED


@pytest.mark.tier(4)
def test_host_that_cannot_write_keeps_its_onset_over_a_restart_of_the_leader(
    light: LightCluster,
) -> None:
    light.make(3)
    leader = light.leader()
    sick, other = (node for node in light.nodes if node is not leader)
    with short_files(sick):
        fill_up_with_stacks(sick, "full")
        before = eventually(lambda: onsets(other) == onsets(leader) and onsets(leader), "its onset is noted")
        assert [row["kind"] for row in problems(other)] == ["host-fault", "no-spare-voter"]
        light.kill(leader)
        light.start(leader, wait=False)
        eventually(lambda: leader.cluster() and onsets(leader) == before, "it has the same onset")
