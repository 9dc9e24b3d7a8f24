"""After a power loss an application waits for its database, for a limited time."""

from typing import Any

import pytest
from msgspec.structs import replace

from node.commands import DeactivateService
from node.model import Container, State
from node.plan.host.agent import plan_host
from node.plan.host.agent_steps import AgentMemory, Start
from node.plan.host.start_order import MAX_WAIT_MS, SETTLE_MS
from node.ports import EngineContainer
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import settled

RETURNED = 1_000_000


def shop(db_host: int, condition: str = "healthy") -> State:
    state = with_service(with_stack(grown(2)), "db", launch=launch(requested_host_id=db_host))
    return settled(with_service(state, "app", launch=launch(requested_host_id=1), depends_on={"db": condition}))


def in_docker(row: Container, **fields: Any) -> EngineContainer:
    """Return a container as Docker has it after the power loss."""
    found = EngineContainer(
        external_id=row.seen.external_id,
        uuid=row.uuid,
        name=row.uuid,
        given_name=row.name,
        status="exited",
        exit_code=255,
        started=row.seen.started,
        finished=RETURNED - 5000,
    )
    return replace(found, **fields)


def starts_app(state: State, after_ms: int, **db: Any) -> bool:
    rows = (row for row in state.containers.values() if row.host_id == 1)
    have = tuple(in_docker(row, **(db if row.service_id == 1 else {})) for row in rows)
    plan = plan_host(state, 1, have, AgentMemory(), RETURNED + after_ms, state_is_current=True, returned_at=RETURNED)
    (app,) = (row for row in state.containers.values() if row.service_id == 2)
    starts = any(isinstance(each, Start) and each.key == app.uuid for each in plan.actions)
    messages = [each.seen.message for each in plan.observations if each.container_id == app.id]
    assert starts or (plan.wake_at is not None and messages == ["waits for db, on which it depends"])
    return starts


@pytest.mark.parametrize(
    ("condition", "db", "starts"),
    [
        ("healthy", {}, False),
        ("healthy", {"status": "running", "health": "starting"}, False),
        ("healthy", {"status": "running", "health": "healthy"}, True),
        ("started", {}, False),
        ("started", {"status": "running", "health": "starting"}, True),
    ],
)
def test_application_waits_for_the_database_on_its_host(condition: str, db: dict[str, str], starts: bool) -> None:
    assert starts_app(shop(1, condition), 1000, **db) == starts


def test_wait_is_limited() -> None:
    assert [starts_app(shop(1), each) for each in (MAX_WAIT_MS - 1, MAX_WAIT_MS)] == [False, True]


def test_another_host_gets_time_to_say_that_it_has_lost_power_too() -> None:
    state = shop(2)
    assert [starts_app(state, each) for each in (0, SETTLE_MS)] == [False, True]
    assert not starts_app(replace(state, hosts=state.hosts | {2: replace(state.hosts[2], up=False)}), SETTLE_MS)


def test_nothing_waits_for_a_stopped_service() -> None:
    assert starts_app(settled(done(shop(1), DeactivateService(id=1))), 0)
