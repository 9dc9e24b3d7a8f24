"""A service that names only a container's port gets one public port, which no other service or container has."""

from random import Random
from typing import Any

import msgspec
import pytest

from node.commands import CreateContainer, PlaceContainer, Placement, RemoveService, SetServiceState, UpgradeService
from node.model import PortBinding, RefusedError, State
from node.state.resources.allocations import Allocations
from node.state.resources.ports import FIRST_CHOSEN_PORT, LAST_PORT, HostPorts
from node.state.service_ports import with_public_ports
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import settled


def shop(hosts: int = 1) -> State:
    return with_stack(grown(hosts))


def ports_of(state: State, service_id: int) -> tuple[str, ...]:
    return state.services[service_id].launch.ports


def test_port_is_chosen_once_and_written_back() -> None:
    config = launch(ports=("8080", "53/udp", "192.0.2.1::81", "49154:90", "80:80"))
    state = with_service(shop(), launch=config)
    assert ports_of(state, 1) == (
        "49153:8080/tcp",
        "49153:53/udp",
        "192.0.2.1:49155:81/tcp",
        "49154:90",
        "80:80",
    )


def test_all_containers_of_a_service_have_its_port() -> None:
    state = settled(with_service(shop(3), scale=3, launch=launch(ports=("8080",))))
    bound = {(row.host_id, row.ports[0].public) for row in state.containers.values()}
    assert bound == {(1, 49153), (2, 49153), (3, 49153)}


def test_port_of_a_stopped_service_is_not_given_to_anything_else() -> None:
    config = launch(ports=("8080",))
    state = with_service(shop(), launch=config, start_on_create=False)
    state = with_service(state, "second", launch=config)
    assert ports_of(state, 2) == ("49154:8080/tcp",)
    state = settled(done(state, CreateContainer(uuid="u", environment_id=5, name="one", launch=config)))
    assert {row.name: row.ports[0].public for row in state.containers.values()} == {
        "shop_second_1": 49154,
        "one": 49155,
    }


def test_port_of_a_container_or_of_corral_itself_is_not_chosen() -> None:
    state = shop(2)
    hosts = {**state.hosts, 2: msgspec.structs.replace(state.hosts[2], api_port=49153)}
    state = msgspec.structs.replace(state, hosts=hosts)
    state = done(state, CreateContainer(uuid="u", environment_id=5, name="one", launch=launch(ports=("49154:1",))))
    placed = Placement(host_id=1, address="10.42.0.2", ports=(PortBinding(public=49154, private=1),))
    state = done(state, PlaceContainer(id=1, placement=placed, why="test"))
    assert ports_of(with_service(state, launch=launch(ports=("8080",))), 1) == ("49155:8080/tcp",)


def test_port_of_a_removed_service_is_free_again() -> None:
    config = launch(ports=("8080",))
    state = with_service(shop(), launch=config, start_on_create=False)
    state = done(done(state, RemoveService(id=1)), SetServiceState(id=1, state="removed"))
    assert ports_of(with_service(state, "next", launch=config), 2) == ("49153:8080/tcp",)


@pytest.mark.parametrize("changes", [{"network_mode": "host"}, {"ports": ()}, {"ports": ("80:80",)}])
def test_launch_config_without_a_port_to_choose_stays_as_it_is(changes: dict[str, Any]) -> None:
    config = launch(**{"ports": ("8080",), **changes})
    assert with_service(shop(), launch=config).services[1].launch == config


def test_service_is_refused_when_no_port_is_left() -> None:
    named = HostPorts()
    for public in range(FIRST_CHOSEN_PORT, LAST_PORT):
        named.add("tcp", public, "", 1)
    config = with_public_ports(launch(ports=("80",)), named, (), Allocations(()))
    assert config.ports == (f"{LAST_PORT}:80/tcp",)
    with pytest.raises(RefusedError, match="name a public port"):
        with_public_ports(launch(ports=("80", "81")), named, (), Allocations(()))


def test_upgrade_keeps_the_port_that_was_chosen_and_chooses_for_new_ones() -> None:
    state = settled(with_service(shop(), launch=launch(ports=("8080", "9000"))))
    state = done(state, UpgradeService(id=1, launch=launch(ports=("9000/tcp", "7000", "8080"))))
    state = settled(state, Random(2))
    assert ports_of(state, 1) == ("49154:9000/tcp", "49155:7000/tcp", "49153:8080/tcp")
    assert state.services[1].state == "upgraded"
