"""What a host in trouble says of itself, and what the others tell people about it."""

from typing import Any, get_args

import msgspec
import pytest

from node.plan.host.problems import (
    HEALTHY_AFTER,
    LABEL,
    READ_ONLY,
    Problem,
    ProblemNotice,
    host_problems,
    nodes_with_problems,
    read_only_nodes,
)
from node.replica_ports import MemberView
from protocol.swim.messages import Meta, validate_meta
from tests.fakes.states import grown, node_id


def member(number: int, **fields: Any) -> MemberView:
    view = MemberView(
        node=node_id(number),
        name=f"h{number}",
        address=f"192.0.2.{number}",
        peer_port=8090,
        api_port=8080,
        status="alive",
        version="1",
    )
    return msgspec.structs.replace(view, **fields)


def test_trouble_is_said_at_once_and_its_end_after_a_while() -> None:
    notice = ProblemNotice()
    assert notice.labels(None, 0.0) == {}
    assert notice.labels("disk", 1.0) == {LABEL: "disk"}
    assert notice.labels(None, HEALTHY_AFTER) == {LABEL: "disk"}
    assert notice.labels(None, 1.0 + HEALTHY_AFTER) == {}


def test_disk_that_fails_every_few_seconds_is_in_trouble_all_the_time() -> None:
    notice = ProblemNotice()
    said = [notice.labels("disk" if second % 10 == 0 else None, second) for second in range(100)]
    assert said == [{LABEL: "disk"}] * 100


def test_longest_description_of_a_host_has_room_for_its_trouble() -> None:
    for problem in get_args(Problem):
        address = "2001:db8:1111:2222:3333:4444:5555:6666"
        labels = ProblemNotice().labels(problem, 0.0)
        validate_meta(Meta("h" * 128, address, 65535, 65535, 2**32 - 1, 2**32 - 1, "v" * 32, labels))


def test_host_that_says_nothing_is_healthy_and_so_is_one_that_can_still_save() -> None:
    members = {
        node_id(1): member(1),
        node_id(2): member(2, problem="disk"),
        node_id(3): member(3, problem="room"),
        node_id(4): member(4, problem="word of a later release"),
        node_id(5): member(5, problem="disk", status="dead"),
    }
    assert read_only_nodes(members) == {node_id(2)}


@pytest.mark.parametrize("problem", get_args(Problem))
def test_other_host_in_trouble_is_named_with_what_to_do(problem: str) -> None:
    members = {node_id(number): member(number, problem=problem) for number in (1, 2)}
    for voters in ((), [node_id(2)]):
        (found,) = host_problems(grown(3), members, voters, node_id(1))
        assert found.text.startswith("h2 ")
        assert found.advice
        assert ("one failure less" in found.text) == (problem in READ_ONLY and bool(voters))


def test_host_that_says_what_this_release_does_not_know_is_named_without_its_words() -> None:
    (found,) = host_problems(grown(2), {node_id(2): member(2, problem="<b>new</b>")}, (), node_id(1))
    assert found.text == "h2 says that it is in trouble: `node status` there says more"


def test_problem_of_a_host_s_containers_costs_it_nothing_in_the_group() -> None:
    members = {node_id(1): member(1, problem="names"), node_id(2): member(2, problem="room")}
    assert nodes_with_problems(members) == {node_id(2)}
    assert [each.part for each in host_problems(grown(2), members, (), node_id(3))] == ["names", "part in the group"]


def test_host_that_was_removed_is_not_named() -> None:
    assert host_problems(grown(2), {node_id(7): member(7, problem="disk")}, (), node_id(1)) == []
