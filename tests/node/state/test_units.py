"""Sidekicks in the state: which are refused, and that a unit is placed, wanted and removed as one."""

from typing import Any

import msgspec
import pytest

from node.commands import AddContainer, CreateContainer, Placement, Seat, SetContainerDesired, UpdateService
from node.model import LaunchConfig, RefusedError, Sidekick, State
from node.state.apply import apply
from node.state.units import MAX_SIDEKICKS, check_unit, join_ports, split_ports
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.state.tables.test_containers import refusal as refused


def sidekick(name: str = "data", **fields: Any) -> Sidekick:
    return Sidekick(name=name, launch=launch(**fields))


def volumes_of(*names: str) -> LaunchConfig:
    return launch(data_volumes_from_launch_configs=names)


def network_of(name: str | None, **fields: Any) -> dict[str, Any]:
    return {"network_mode": "container", "network_launch_config": name, **fields}


@pytest.mark.parametrize(
    ("primary", "sidekicks", "said"),
    [
        (launch(), (sidekick("data"), sidekick("Data")), "two containers of a unit are called Data"),
        (launch(), (sidekick("WEB"),), "two containers of a unit are called WEB"),
        (launch(), (sidekick("a b"),), "is no name for a sidekick"),
        (launch(), tuple(sidekick(f"s{each}") for each in range(MAX_SIDEKICKS + 1)), "at most 10 sidekicks, got 11"),
        (volumes_of("logs"), (sidekick(),), "no launch config 'logs': expected one of web, data"),
        (volumes_of("web"), (), "each waits for the other to start: web → web"),
        (
            volumes_of("data"),
            (sidekick(data_volumes_from_launch_configs=("web",)),),
            "each waits for the other to start",
        ),
        (volumes_of("data"), (sidekick(**network_of("web")),), "each waits for the other to start"),
        (launch(), (sidekick(**network_of(None)),), "say whose network it shares"),
        (launch(), (sidekick(network_launch_config="web"),), "that needs the networkMode container"),
        (launch(), (sidekick("a", **network_of("web")), sidekick("b", **network_of("a"))), "can share that of web"),
        (launch(), (sidekick(**network_of("web", ports=("80:80",))),), "data has the network of web: set ports there"),
        (launch(), (sidekick(**network_of("web", hostname="x")),), "set hostname there"),
        (launch(ports=("80:80",)), (sidekick(ports=("80:81",)),), "port 80/tcp is published twice"),
    ],
)
def test_units_that_cannot_run_are_refused(primary: LaunchConfig, sidekicks: tuple[Sidekick, ...], said: str) -> None:
    with pytest.raises(RefusedError) as caught:
        check_unit("web", primary, sidekicks)
    assert said in caught.value.refused.message


@pytest.mark.parametrize("name", ["web", "Web", "io.rancher.service.primary.launch.config"])
def test_sidekick_names_the_primary_by_the_service_or_as_the_api_does(name: str) -> None:
    check_unit("web", launch(), (sidekick(data_volumes_from_launch_configs=(name,)),))


def test_ports_of_a_unit_are_joined_and_come_apart_again() -> None:
    launches = (launch(ports=("80",)), launch(network_mode="host", ports=("1",)), launch(ports=("81", "82:82")))
    assert join_ports(launches).ports == ("80", "81", "82:82")
    assert list(split_ports(launches, "abc")) == [("a",), (), ("b", "c")]


def test_only_services_have_containers_that_share() -> None:
    command = CreateContainer(uuid="u", environment_id=5, name="x", launch=volumes_of("web"))
    assert "make a service with sidekicks" in refused(grown(1), command).message


def unit(hosts: int = 1, *sidekicks: Sidekick) -> State:
    return with_service(with_stack(grown(hosts)), sidekicks=sidekicks or (sidekick(),))


def test_names_of_sidekicks_are_unique_in_the_stack_among_services_too() -> None:
    state = with_service(unit(), "db")
    with pytest.raises(AssertionError, match=r"has a sidekick (?i:data) already"):
        with_service(state, "Data")
    with pytest.raises(AssertionError, match=r"has a sidekick (?i:data) already"):
        with_service(state, "api", sidekicks=(sidekick(),))
    with pytest.raises(AssertionError, match="has a service db already"):
        with_service(state, "api", sidekicks=(sidekick("db"),))
    assert "has a sidekick data already" in refused(state, UpdateService(id=2, name="data")).message


def added(**fields: Any) -> AddContainer:
    seat = Seat(address="10.42.0.3")
    command = AddContainer(
        uuid="u",
        sidekicks=("s",),
        service_id=1,
        number=1,
        placement=Placement(host_id=1, address="10.42.0.2", sidekicks=(seat,)),
        why="test",
    )
    return msgspec.structs.replace(command, **fields)


def test_unit_is_added_as_one() -> None:
    state = done(unit(), added())
    rows = [(row.name, row.sidekick, row.deployment_unit, row.number) for row in state.containers.values()]
    assert rows == [("shop_web_1", "", "u", 1), ("shop_web_data_1", "data", "u", 1)]
    assert {row.create_index for row in state.containers.values()} == {state.services[1].create_index} == {1}


@pytest.mark.parametrize(
    "odd",
    [
        {"sidekicks": ()},
        {"sidekicks": ("s", "t")},
        {"sidekicks": ("u",)},
        {"placement": Placement(host_id=1, address="10.42.0.2")},
        {"placement": Placement(host_id=1, address="10.42.0.2", sidekicks=(Seat(address="10.42.0.2"),))},
        {"placement": Placement(host_id=1, address="10.42.0.2", sidekicks=(Seat(address="10.42.1.3"),))},
    ],
)
def test_unit_with_a_part_missing_or_misplaced_is_refused_whole(odd: dict[str, Any]) -> None:
    state = unit()
    applied = apply(state, added(**odd), at=1000)
    assert refused(state, added(**odd))
    assert applied.state is not None
    assert (applied.state.containers, applied.state.services) == (state.containers, state.services)


@pytest.mark.parametrize("asked", [1, 2])
@pytest.mark.parametrize("desired", ["stopped", "removed"])
def test_whole_unit_stops_and_goes_whichever_part_is_asked_for(asked: int, desired: Any) -> None:
    state = done(done(unit(), added()), SetContainerDesired(id=asked, desired=desired, why="test"))
    assert [row.desired for row in state.containers.values()] == [desired] * 2


def test_sidekick_that_is_started_by_hand_stays_stopped_when_the_others_start() -> None:
    state = done(unit(1, sidekick(start_on_create=False)), added())
    assert [row.desired for row in state.containers.values()] == ["running", "stopped"]
    for asked, wanted in ((1, ["running", "stopped"]), (2, ["running", "running"])):
        state = done(state, SetContainerDesired(id=asked, desired="running", why="test"))
        assert [row.desired for row in state.containers.values()] == wanted


def test_container_with_the_network_of_another_knows_it() -> None:
    place = Placement(host_id=1, address="10.42.0.2", sidekicks=(Seat(address=None),))
    state = done(unit(1, sidekick(**network_of("web"))), added(placement=place))
    assert [(row.address, row.network_of) for row in state.containers.values()] == [("10.42.0.2", None), (None, 1)]
