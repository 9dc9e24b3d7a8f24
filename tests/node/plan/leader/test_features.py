"""The cluster uses a release's features once every host is known to have them."""

import pytest

from node.commands import AdmitHost, AnyCommand, RaiseFeatureLevel, RemoveHost
from node.model import Refused, State
from node.plan.leader.features import explain_needed_level, plan_feature_level
from node.ports import MemberView
from node.state import apply
from node.steps import finish
from protocol.ids import NodeId
from tests.fakes.states import done, grown, node_id


def early(hosts: int) -> State:
    """Return a cluster with a low feature level; the levels in this file are made up."""
    return grown(hosts, feature_level=1)


def why_refused(state: State, command: AnyCommand) -> str:
    result = apply(state, command, at=1000).result
    assert isinstance(result, Refused)
    return result.message


def level_commands(state: State, members: dict[NodeId, MemberView]) -> tuple[RaiseFeatureLevel, ...]:
    return finish(plan_feature_level(state, members))


def heard(*levels: int) -> dict[NodeId, MemberView]:
    """Return what gossip says of hosts with these levels, from h1 on; 0: nothing."""
    return {
        node_id(number): MemberView(
            node=node_id(number),
            name=f"h{number}",
            address="192.0.2.1",
            peer_port=8090,
            api_port=8080,
            status="alive",
            version=f"0.{level}",
            feature_level=level,
        )
        for number, level in enumerate(levels, 1)
        if level
    }


def test_level_rises_to_the_highest_that_all_hosts_know() -> None:
    assert level_commands(early(3), heard(4, 3, 5)) == (RaiseFeatureLevel(level=3, hosts=(1, 2, 3)),)


@pytest.mark.parametrize("levels", [(2, 1, 2), (2, 2), (1, 1, 1), (0, 0, 0)])
def test_level_stays_while_a_host_knows_no_higher_one_or_is_not_heard_of(levels: tuple[int, ...]) -> None:
    assert level_commands(early(3), heard(*levels)) == ()


def test_removed_host_holds_nothing_back() -> None:
    state = done(early(3), RemoveHost(id=3))
    assert level_commands(state, heard(2, 2)) == (RaiseFeatureLevel(level=2, hosts=(1, 2)),)


def test_level_never_falls() -> None:
    state = raised(early(2), 3)
    assert level_commands(state, heard(2, 2)) == ()
    assert "is 3 already" in why_refused(state, RaiseFeatureLevel(level=2, hosts=(1, 2)))


def raised(state: State, level: int) -> State:
    return done(state, RaiseFeatureLevel(level=level, hosts=tuple(state.hosts)))


def test_level_does_not_rise_past_a_host_that_joined_meanwhile() -> None:
    (command,) = level_commands(early(2), heard(2, 2))
    assert "other hosts" in why_refused(early(3), command)


def test_host_that_knows_less_than_the_cluster_uses_is_not_admitted() -> None:
    late = AdmitHost(
        uuid="u9",
        environment_id=5,
        node=node_id(9),
        name="h9",
        address="192.0.2.9",
        peer_port=8090,
        api_port=8080,
        overlay_port=51820,
        overlay_key=b"",
        seal_key=b"",
        feature_level=2,
    )
    assert "install the release" in why_refused(raised(early(2), 3), late)
    assert done(raised(early(2), 2), late).hosts[3].name == "h9"


@pytest.mark.parametrize(
    ("levels", "text"),
    [
        ((3, 2, 2), "h2 and h3 run release 0.2: upgrade them"),
        ((3, 2, 1), "h2 and h3 run release 0.1 and 0.2"),
        ((3, 3, 1), "h3 runs release 0.1"),
        ((3, 3), "h3 did not say which it runs"),
        ((3, 3, 3), "try again"),
    ],
)
def test_refusal_names_the_hosts_to_upgrade(levels: tuple[int, ...], text: str) -> None:
    assert text in explain_needed_level(early(3), heard(*levels), 3)


def test_refusal_does_not_list_a_thousand_hosts() -> None:
    assert "h2, h3, h4, h5 and 5 more run" in explain_needed_level(early(10), heard(3, *[1] * 9), 3)
