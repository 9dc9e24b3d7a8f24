"""Which topics a change concerns; tests/node/test_assembly.py says whom they wake."""

import pytest

from node.commands import RemoveStack, SingleCommand, UpdateHost, UpdateStack
from node.model import State
from node.plan.host.waking import WHOLE_STATE, Topic, changed_topics
from node.state.apply import apply
from tests.fakes.states import carried_out, grown, node_id, with_service, with_stack


def populated() -> State:
    return carried_out(with_service(with_stack(grown(2)), scale=1))


@pytest.mark.parametrize(
    ("command", "concerned"),
    [
        (UpdateStack(id=1, description="the shop, since spring"), set()),
        (UpdateStack(id=1, description="the shop", name="store"), {"any row", "stacks", "own containers"}),
        (UpdateStack(id=1, variables={"COLOUR": "red"}), {"any row", "stacks", "own containers"}),
        (RemoveStack(id=1), {"any row", "stacks", "services", "histories", "own containers"}),
        (UpdateHost(id=1, name="first"), {"any row", "hosts", "histories", "own containers"}),
    ],
)
def test_change_wakes_whom_it_concerns(command: SingleCommand, concerned: set[Topic]) -> None:
    state = populated()
    applied = apply(state, command, at=9000)
    assert applied.changes
    assert changed_topics(node_id(1), state, applied.state, applied.changes) == concerned


def test_whole_new_state_concerns_everybody() -> None:
    assert changed_topics(node_id(1), None, populated(), ()) == WHOLE_STATE
    assert (
        changed_topics(node_id(1), populated(), apply(populated(), RemoveStack(id=1), at=9000).state, ()) == WHOLE_STATE
    )


def test_first_state_that_is_seen_is_compared_with_nothing() -> None:
    state = populated()
    applied = apply(state, UpdateStack(id=1, description="new"), at=9000)
    assert "any row" in changed_topics(node_id(1), None, applied.state, applied.changes)
