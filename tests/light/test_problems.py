"""Each kind of problem is caused, seen on every host, in the command and in one alert, mended, and seen to end."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from node.cli.errors import FAILED, HAS_PROBLEMS
from scripts.lightlib.cluster import LightCluster, LightNode, eventually
from tests.fakes.alerts import Webhook, serving
from tests.light.problem_scenes import SCENES, ProblemScene, type_at
from tests.light.test_disk import fill_up_with_stacks, short_files
from tests.tiers import variants


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightCluster]:
    with LightCluster(tmp_path_factory.mktemp("problems")) as cluster:
        cluster.make(3)
        yield cluster


@pytest.fixture
def hook(three: LightCluster) -> Iterator[Webhook]:
    """A new one for each test, to which no problem is one that flaps."""
    with serving(Webhook()) as server:
        assert three.nodes[0].ask("PUT", "/v1/settings/alert.delay.seconds", {"value": "2"}).status == 200
        made = three.nodes[0].ask("POST", "/v1/alertreceivers", {"name": f"at-{server.port}", "url": server.url}).body
        yield server
        three.nodes[0].ask("DELETE", f"/v1/alertreceivers/{made['id']}")


def problems(node: LightNode) -> list[dict[str, Any]]:
    return list(node.ask("GET", "/v1/problems").body["data"])


def onsets(node: LightNode) -> dict[str, int]:
    return {row["id"]: row["sinceTS"] for row in problems(node)}


@pytest.mark.parametrize("scene", variants(SCENES[:4], SCENES[4:]), ids=lambda scene: scene.name)
def test_problem_is_listed_for_as_long_as_it_lasts(three: LightCluster, scene: ProblemScene, hook: Webhook) -> None:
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
        key, *effects = onsets(first)
        eventually(lambda: hook.heard_of(key), "it is sent")
        assert {sent for each in effects for sent in hook.heard_of(each)} <= {*hook.heard_of(key)}
    eventually(lambda: not problems(first), "it has ended")
    eventually(lambda: len(hook.heard_of(key)) > 1, "its end is sent")
    assert [status for status, _ in hook.heard_of(key)] == ["firing", "resolved"]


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
        # Until the leader has recorded an onset, each node answers with a time of its own.
        before = eventually(lambda: (seen := onsets(leader)) == onsets(other) and seen, "its onset is noted")
        assert [row["kind"] for row in problems(other)] == ["host-fault", "no-spare-voter"]
        light.kill(leader)
        light.start(leader, wait=False)
        eventually(lambda: leader.cluster() and onsets(leader) == before, "it has the same onset")
