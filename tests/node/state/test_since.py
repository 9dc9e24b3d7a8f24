"""Rows that people wait for note when they came into the state in which they are."""

import msgspec

from node.commands import (
    ActivateService,
    DeactivateService,
    MarkHostDown,
    MarkHostUp,
    RestartContainer,
    UpdateHost,
    UpdateService,
)
from tests.fakes.states import admit, carried_out, done, grown, with_service, with_stack
from tests.node.state.tables.test_containers import filled


def test_service_notes_when_its_state_changes_and_nothing_else() -> None:
    state = with_service(with_stack(grown(1)), start_on_create=False)
    assert state.services[1].since == 1000
    state = done(state, UpdateService(id=1, description="the shop"), at=2000)
    assert state.services[1].since == 1000
    state = done(state, ActivateService(id=1), at=3000)
    assert (state.services[1].state, state.services[1].since) == ("activating", 3000)
    assert done(state, DeactivateService(id=1), at=4000).services[1].since == 4000


def test_host_notes_when_it_went_down_and_came_back() -> None:
    state = done(grown(1), MarkHostDown(id=1, why="test"), at=2000)
    assert done(state, UpdateHost(id=1, labels={"a": "b"}), at=3000).hosts[1].since == 2000
    assert done(state, MarkHostUp(id=1, why="test"), at=4000).hosts[1].since == 4000


def test_host_that_is_admitted_again_keeps_what_was_noted() -> None:
    state = grown(1)
    again = done(state, msgspec.structs.replace(admit(1), address="192.0.2.99"), at=5000)
    assert (again.hosts[1].address, again.hosts[1].since) == ("192.0.2.99", state.hosts[1].since)


def test_container_notes_what_its_host_saw_and_what_was_asked_of_it() -> None:
    state = carried_out(filled(hosts=1, scale=1), at=2000)
    assert state.containers[1].since == 2000
    assert done(state, RestartContainer(id=1), at=3000).containers[1].since == 3000
