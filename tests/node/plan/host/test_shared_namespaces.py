"""In which order a host starts the containers of a unit, and what it starts again with the one they need."""

from collections.abc import Iterator
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from node.commands import UpgradeService
from node.model import Container, ContainerStatus, Sidekick, State
from node.plan.host.agent_steps import Create, Remove, Restart, Start, Stop
from node.ports import USES_LABEL, EngineContainer
from node.state.jobs import START_ONCE
from node.state.units import START_AFTER_LABEL
from tests.fakes.states import carried_out, done, launch
from tests.node.plan.host.test_agent import NOW, kinds, make, only, planned, planned_steps
from tests.node.plan.leader.services.test_lifecycle import shop

DATA = Sidekick(name="data", launch=launch(data_volumes=("/data",)))


def unit(**fields: Any) -> tuple[State, dict[str, Container]]:
    state = planned(shop(hosts=1, scale=1, **fields))
    return state, {row.sidekick or "web": row for row in state.containers.values()}


@pytest.fixture
def sharing() -> tuple[State, dict[str, Container]]:
    """A primary with the volumes of one sidekick, and a sidekick with the primary's network."""
    logs = Sidekick(name="logs", launch=launch(network_mode="container", network_launch_config="web"))
    return unit(launch=launch(data_volumes_from_launch_configs=("data",)), sidekicks=(logs, DATA))


def created(state: State, *have: EngineContainer) -> dict[str, Create]:
    actions = planned_steps(state, *have).actions
    assert all(isinstance(action, Create) for action in actions)
    return {action.spec.name: action for action in actions if isinstance(action, Create)}


def uses(*rows: Container) -> str:
    return " ".join(f"docker-{row.id}" for row in rows)


def test_containers_are_made_after_those_whose_volumes_and_network_they_have(
    sharing: tuple[State, dict[str, Container]],
) -> None:
    state, rows = sharing
    assert list(created(state)) == ["r-shop_web_data_1"]
    data = make(rows["data"])
    made = created(state, data)
    assert list(made) == ["r-shop_web_1"]
    assert made["r-shop_web_1"].spec.volumes_from == (data.external_id,)
    assert made["r-shop_web_1"].spec.launch.labels[USES_LABEL] == data.external_id
    web = make(rows["web"], uses=uses(rows["data"]))
    made = created(state, data, web)
    assert made["r-shop_web_logs_1"].spec.network == f"container:{web.external_id}"
    assert made["r-shop_web_logs_1"].spec.resolv_conf == created(state, data)["r-shop_web_1"].spec.resolv_conf
    assert made["r-shop_web_logs_1"].starts


def parts(rows: dict[str, Container], **logs: Any) -> Iterator[EngineContainer]:
    yield make(rows["data"])
    yield make(rows["web"], uses=uses(rows["data"]))
    yield make(rows["logs"], **{"uses": uses(rows["web"]), **logs})


def test_nothing_is_done_for_a_unit_that_runs(sharing: tuple[State, dict[str, Container]]) -> None:
    state, rows = sharing
    assert planned_steps(state, *parts(rows)).actions == ()


def test_container_starts_again_after_the_one_whose_network_it_shares(
    sharing: tuple[State, dict[str, Container]],
) -> None:
    state, rows = sharing
    action = only(planned_steps(state, *parts(rows, started=NOW - 2000)))
    assert isinstance(action, Restart)
    assert action.key == rows["logs"].uuid


def test_container_does_not_start_before_the_network_that_it_shares(
    sharing: tuple[State, dict[str, Container]],
) -> None:
    state, rows = sharing
    data, web, logs = parts(rows, status="exited", finished=NOW - 60_000)
    stopped = make(rows["web"], "created", uses=web.uses, started=None)
    assert [(type(each), each.key) for each in planned_steps(state, data, stopped, logs).actions] == [
        (Start, rows["web"].uuid)
    ]
    assert only(planned_steps(state, data, web, logs)).key == rows["logs"].uuid


def test_containers_are_made_again_when_the_one_that_they_need_was(
    sharing: tuple[State, dict[str, Container]],
) -> None:
    state, rows = sharing
    data, web, logs = parts(rows)
    assert list(created(state, web, logs)) == ["r-shop_web_data_1"]
    again = make(rows["data"], external_id="other")
    assert [(type(each), each.key) for each in planned_steps(state, again, web, logs).actions] == [
        (Stop, rows["web"].uuid)
    ]
    ended = make(rows["web"], "exited", uses=web.uses)
    assert kinds(planned_steps(state, again, ended, logs)) == [Remove]
    assert data.external_id != again.external_id


def test_sidekicks_of_a_new_unit_are_prepared_while_the_old_one_runs() -> None:
    state, rows = unit(sidekicks=(DATA,))
    state = planned(
        done(carried_out(state), UpgradeService(id=1, launch=launch(image_uuid="docker:nginx:2"))), Random(2)
    )
    old = [make(row) for row in rows.values()]
    made = [action for action in planned_steps(state, *old).actions if isinstance(action, Create)]
    assert [(each.spec.name, each.starts) for each in made] == [("r-shop_web_1", False), ("r-shop_web_data_1", False)]


@pytest.mark.parametrize(("image", "keeps"), [(DATA.launch.image_uuid, True), ("docker:files:2", False)])
def test_upgraded_sidekick_keeps_its_data_unless_it_brings_another_image(image: str, keeps: bool) -> None:
    state, rows = unit(sidekicks=(DATA,))
    data = Sidekick(name="data", launch=launch(image_uuid=image, data_volumes=("/data",)))
    upgrade = UpgradeService(id=1, launch=launch(environment={"MODE": "fast"}), sidekicks=(data,))
    state = planned(done(carried_out(state), upgrade), Random(2))
    made = created(state, *map(make, rows.values()))
    assert made["r-shop_web_data_1"].spec.replaces == (make(rows["data"]).external_id if keeps else None)
    assert made["r-shop_web_1"].spec.replaces == make(rows["web"]).external_id


@pytest.mark.parametrize(
    ("health", "starts"), [("starting", False), ("unhealthy", False), ("healthy", True), ("", True)]
)
def test_sidekick_starts_when_the_provider_that_it_waits_for_is_healthy(health: str, starts: bool) -> None:
    app = launch(network_mode="container", network_launch_config="web", labels={START_AFTER_LABEL: "web:healthy"})
    state, rows = unit(sidekicks=(Sidekick(name="app", launch=app),))
    assert created(state, make(rows["web"], health=health))["r-shop_web_app_1"].starts == starts


def test_primary_starts_when_the_sidekick_that_it_waits_for_has_completed() -> None:
    init = Sidekick(name="init", launch=launch(labels={START_ONCE: "true"}))
    state, rows = unit(launch=launch(labels={START_AFTER_LABEL: "init:completed"}), sidekicks=(init,))
    assert not created(state, make(rows["init"]))["r-shop_web_1"].starts
    for code in (1, 0):
        seen = ContainerStatus(status="exited", exit_code=code, starts=1)
        ended = replace(state, containers=state.containers | {rows["init"].id: replace(rows["init"], seen=seen)})
        there = make(rows["init"], status="exited", exit_code=code)
        assert created(ended, there)["r-shop_web_1"].starts == (code == 0)
