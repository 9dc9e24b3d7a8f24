"""Images that hosts pull ahead of need: who takes part, what ends it, and how many there may be."""

from typing import Literal

import pytest

from node.commands import CreatePullTask, GiveUpPull, MarkHostDown, RemoveHost, ReportPull, SetHostState, UpdateHost
from node.model import DEFAULT_ENVIRONMENT_ID, State
from node.state.rules.affinity import HOST_LABEL, allows_host
from node.state.tables.pull_tasks import MAX_ERROR, MAX_PULLS
from tests.fakes.states import done, grown, node_id
from tests.node.state.tables.test_hosts import refusal


def ask(
    image: str = "nginx", *, mode: Literal["all", "cached"] = "all", labels: dict[str, str] | None = None
) -> CreatePullTask:
    return CreatePullTask(
        uuid="task", environment_id=DEFAULT_ENVIRONMENT_ID, image=image, mode=mode, labels=labels or {}
    )


def statuses(state: State, task_id: int = 1) -> dict[str, str]:
    return {pull.name: pull.status for pull in state.pull_tasks[task_id].hosts}


def test_pull_concerns_hosts_that_are_active_and_up() -> None:
    state = done(done(grown(4), SetHostState(id=2, state="inactive")), MarkHostDown(id=3, why="test"))
    assert statuses(done(state, ask())) == {"h1": "pulling", "h4": "pulling"}


def test_pull_concerns_hosts_on_which_a_container_with_its_labels_may_run() -> None:
    state = done(grown(2), UpdateHost(id=1, labels={"Disk": "ssd"}))
    assert statuses(done(state, ask(labels={HOST_LABEL: "disk=SSD"}))) == {"h1": "pulling"}
    assert statuses(done(state, ask(labels={f"{HOST_LABEL}_ne": "disk=ssd"}))) == {"h2": "pulling"}
    assert statuses(done(state, ask(labels={"tier": "front", "disk": "none"}))) == {"h1": "pulling", "h2": "pulling"}


def test_name_of_a_host_is_a_label() -> None:
    named = ask(labels={HOST_LABEL: "corral.host=h2"})
    assert statuses(done(grown(2), named)) == {"h2": "pulling"}


@pytest.mark.parametrize(
    ("wanted", "is_allowed"), [("a=1", True), ("a=1, b=2", True), ("a=1,c=3", False), ("a=2", False), ("", True)]
)
def test_host_needs_every_label_that_is_asked_for(wanted: str, is_allowed: bool) -> None:
    assert allows_host({HOST_LABEL: wanted}, {"a": "1", "b": "2"}) is is_allowed


def test_pull_is_over_once_every_host_has_ended() -> None:
    state = done(grown(2), ask())
    state = done(state, ReportPull(node=node_id(1), id=1))
    assert (statuses(state), state.pull_tasks[1].finished) == ({"h1": "done", "h2": "pulling"}, None)
    state = done(state, ReportPull(node=node_id(2), id=1, error="x" * 5000), at=2000)
    assert (statuses(state), state.pull_tasks[1].finished) == ({"h1": "done", "h2": "failed"}, 2000)
    assert state.pull_tasks[1].hosts[1].message == "x" * MAX_ERROR


def test_pull_that_concerns_nobody_is_over_at_once() -> None:
    state = done(grown(1), ask(labels={HOST_LABEL: "disk=ssd"}), at=1500)
    assert (state.pull_tasks[1].hosts, state.pull_tasks[1].finished) == ((), 1500)


def test_word_of_a_host_that_was_given_up_comes_too_late() -> None:
    state = done(done(grown(2), ask()), GiveUpPull(id=1, host_id=1, why="down"))
    assert refusal(state, ReportPull(node=node_id(1), id=1)).code == "Conflict"
    assert refusal(state, ReportPull(node=node_id(1), id=7)).code == "Not Found"


def test_name_of_a_host_stays_readable_when_it_is_gone() -> None:
    assert statuses(done(done(grown(2), ask()), RemoveHost(id=2))) == {"h1": "pulling", "h2": "pulling"}


@pytest.mark.parametrize("image", ["", "a b", "a\n", "x" * 513])
def test_what_is_no_image_is_refused(image: str) -> None:
    assert refusal(grown(1), ask(image)).field == "image"


def test_labels_have_a_bound() -> None:
    assert refusal(grown(1), ask(labels={"key": "x" * 70_000})).code == "MaxLengthExceeded"


def test_oldest_task_that_is_over_makes_room_and_none_that_goes_on() -> None:
    state = grown(1)
    for _ in range(MAX_PULLS):
        state = done(state, ask())
    assert refusal(state, ask()).code == "MaxLimitExceeded"
    state = done(state, ReportPull(node=node_id(1), id=5))
    state = done(state, ask())
    assert len(state.pull_tasks) == MAX_PULLS
    assert 5 not in state.pull_tasks


def test_spaces_in_a_rule_count_as_little_as_for_the_scheduler() -> None:
    state = done(grown(2), UpdateHost(id=1, labels={"disk": "ssd"}))
    assert statuses(done(state, ask(labels={HOST_LABEL: "disk = ssd"}))) == {"h1": "pulling"}
