"""Filters that explain themselves, spread, addresses and ports."""

import time

import msgspec
import pytest

from node.commands import (
    CreateContainer,
    CreateService,
    MarkHostDown,
    Placement,
    ReportHost,
    SetHostState,
    UpdateEnvironment,
)
from node.model import Container, EngineProblem, HostFacts, LaunchConfig, PortBinding, Refused, State
from node.model.local_images import local_reference
from node.plan.leader.placement.filters import MAX_ON_HOST
from node.plan.leader.placement.scheduler import Unschedulable, place
from node.state.apply import apply
from node.state.resources.allocations import Allocations
from node.state.resources.ports import FIRST_CHOSEN_PORT, LAST_PORT
from node.state.rules.configs import MAX_PORTS
from tests.fakes.states import done, grown, launch, node_id, with_stack


def container(container_id: int, host_id: int, **fields: object) -> Container:
    row = Container(
        id=container_id,
        uuid=f"u{container_id}",
        created=1,
        environment_id=5,
        name=f"c{container_id}",
        launch=launch(),
        host_id=host_id,
    )
    return msgspec.structs.replace(row, **fields)


def chosen(
    state: State, *rows: Container, config: LaunchConfig | None = None, service_id: int | None = None
) -> Placement:
    placement = place(state, Allocations(rows), environment_id=5, launch=config or launch(), service_id=service_id)
    assert isinstance(placement, Placement), placement
    return placement


def refused(state: State, *rows: Container, config: LaunchConfig | None = None, service_id: int | None = None) -> str:
    placement = place(state, Allocations(rows), environment_id=5, launch=config or launch(), service_id=service_id)
    assert isinstance(placement, Unschedulable), placement
    return placement.why


def test_place_prefers_the_host_with_fewest_of_the_service_then_of_all_then_lowest_id() -> None:
    state = grown(3)
    assert chosen(state).host_id == 1
    assert chosen(state, container(1, 1)).host_id == 2
    rows = (container(1, 1, service_id=7, number=1), container(2, 2), container(3, 2), container(4, 3), container(5, 3))
    assert chosen(state, *rows, service_id=7).host_id == 2
    assert chosen(state, *rows).host_id == 1


def test_place_counts_no_container_that_is_to_be_removed() -> None:
    assert chosen(grown(2), container(1, 1, desired="removed")).host_id == 1


def test_place_says_how_to_get_hosts_when_there_are_none() -> None:
    assert "`node token create --env 1a5` prints the command" in refused(grown(0))


def test_place_counts_excluded_hosts_by_reason() -> None:
    state = done(grown(3), SetHostState(id=3, state="inactive"))
    port = (PortBinding(public=10086, private=80),)
    why = refused(state, container(1, 1, ports=port), container(2, 2, ports=port), config=launch(ports=("10086:80",)))
    assert why == (
        "no host fits: 2 of 3 hosts have port 10086/tcp taken (c1 on h1, c2 on h2), 1 is inactive (h3): "
        "free the port or add a host or activate it"
    )


def test_place_avoids_hosts_that_are_down() -> None:
    state = done(grown(2), MarkHostDown(id=1, why="test"))
    assert chosen(state).host_id == 2
    assert "1 of 1 host is down (h1)" in refused(done(grown(1), MarkHostDown(id=1, why="test")))


@pytest.mark.parametrize(
    ("trouble", "ports", "why"),
    [
        ("down", (), "without a working Docker"),
        ("hangs", ("80:80",), "without a working Docker"),
        ("no-rules", ("80:80",), "without Docker's firewall rules"),
        ("no-rules", (), None),
    ],
)
def test_place_avoids_hosts_whose_docker_cannot_run_the_container(
    trouble: EngineProblem, ports: tuple[str, ...], why: str | None
) -> None:
    state = done(grown(2), ReportHost(node=node_id(1), engine_trouble=trouble))
    assert chosen(state, config=launch(ports=ports)).host_id == (1 if why is None else 2)
    alone = done(grown(1), ReportHost(node=node_id(1), engine_trouble=trouble))
    if why is not None:
        assert refused(alone, config=launch(ports=ports)) == (
            f"no host fits: 1 of 1 host is {why} (h1): repair Docker there: see `node host ls`"
        )


def test_place_keeps_to_the_requested_host() -> None:
    state = grown(3)
    assert chosen(state, config=launch(requested_host_id=3)).host_id == 3
    down = done(state, MarkHostDown(id=3, why="test"))
    assert "not the requested host 1h3" in refused(down, config=launch(requested_host_id=3))


def test_place_says_that_corral_itself_uses_a_port() -> None:
    assert "8080/tcp in use as the API of Corral" in refused(grown(1), config=launch(ports=("8080:80",)))


@pytest.mark.parametrize("port", ["53:53/udp", "192.0.2.1:53:53/udp", "5353:53/udp", "53"])
def test_port_53_is_free_on_one_address_and_inside_a_container(port: str) -> None:
    assert chosen(grown(1), config=launch(ports=(port,))).host_id == 1


def test_place_names_at_most_five_hosts_of_a_reason() -> None:
    assert "(h1, h2, h3, h4, h5, …)" in refused(grown(7), config=launch(ports=("8080:80",)))


def test_addresses_begin_after_the_gateway_and_come_back_last() -> None:
    state = grown(1)
    assert chosen(state).address == "10.42.0.2"
    old = container(1, 1, address="10.42.0.2", desired="removed", removed=5)
    assert chosen(state, old).address == "10.42.0.3"
    last = container(2, 1, address="10.42.0.254")
    assert chosen(state, old, last).address == "10.42.0.2"


def test_upper_half_of_the_addresses_is_left_to_pods() -> None:
    state = done(grown(1, network="10.42.0.0/24", bits=29), UpdateEnvironment(id=5, orchestration="kubernetes"))
    low, high = (container(n, 1, address=f"10.42.0.{n}") for n in (2, 3))
    assert chosen(state, high).address == "10.42.0.2"
    assert "subnet of h1: 2 of 2 used" in refused(state, low, high)


def test_host_has_no_more_containers_than_can_be_removed_with_it_at_once() -> None:
    config = launch(network_mode="host")
    rows = [container(n, 1, desired="removed" if n % 2 else "running") for n in range(MAX_ON_HOST)]
    assert "1 of 1 host is at the most of 4096 containers (h1)" in refused(grown(1), *rows, config=config)
    assert chosen(grown(1), *rows[1:], config=config).host_id == 1
    gone = msgspec.structs.replace(rows[0], desired="removed", removed=5)
    assert chosen(grown(1), gone, *rows[1:], config=config).host_id == 1


def test_addresses_run_out_with_numbers() -> None:
    state = grown(1, network="10.42.0.0/24", bits=29)
    rows = [container(n, 1, address=f"10.42.0.{n}", desired="stopped" if n > 4 else "running") for n in range(2, 7)]
    assert "subnet of h1: 5 of 5 used, 2 by stopped containers" in refused(state, *rows)
    assert chosen(state, *rows, config=launch(network_mode="host")).address is None


@pytest.mark.parametrize("gap", range(2, 7))
def test_last_free_address_is_found_wherever_it_is(gap: int) -> None:
    state = grown(1, network="10.42.0.0/24", bits=29)
    rows = [container(n, 1, address=f"10.42.0.{n}") for n in range(2, 7) if n != gap]
    assert chosen(state, *rows).address == f"10.42.0.{gap}"


def test_public_ports_left_to_us_are_the_next_free_ones() -> None:
    placed = chosen(grown(1), config=launch(ports=("80", "81/udp", "82", "49154:90")))
    assert [(port.public, port.private, port.protocol) for port in placed.ports] == [
        (49153, 80, "tcp"),
        (49153, 81, "udp"),
        (49155, 82, "tcp"),
        (49154, 90, "tcp"),
    ]
    used = container(1, 1, ports=(PortBinding(public=49153, private=80),))
    assert chosen(grown(1), used, config=launch(ports=("80",))).ports[0].public == 49154


def test_ports_run_out_and_say_so() -> None:
    ports = tuple(PortBinding(public=public, private=80) for public in range(FIRST_CHOSEN_PORT, LAST_PORT))
    assert chosen(grown(1), container(1, 1, ports=ports), config=launch(ports=("80",))).ports[0].public == LAST_PORT
    why = refused(grown(1), container(1, 1, ports=ports), config=launch(ports=("80", "81")))
    assert "1 of 1 host has ports 49153 to 65535 all taken (h1)" in why


def test_port_bound_to_an_address_leaves_that_of_another_address_free() -> None:
    used = container(1, 1, ports=(PortBinding(public=FIRST_CHOSEN_PORT, private=80, bind="192.0.2.1"),))
    config = launch(ports=("192.0.2.2::80", "192.0.2.1::80", "80"))
    assert [port.public - FIRST_CHOSEN_PORT for port in chosen(grown(1), used, config=config).ports] == [0, 1, 2]


def with_addresses(hosts: int, addresses: dict[int, tuple[str, ...]]) -> State:
    state = grown(hosts)
    rows = {
        host.id: msgspec.structs.replace(host, facts=HostFacts(addresses=addresses.get(host.id, ())))
        for host in state.hosts.values()
    }
    return msgspec.structs.replace(state, hosts=rows)


def test_port_on_one_address_is_published_on_the_host_that_has_it() -> None:
    state = with_addresses(3, {1: ("192.0.2.1",), 2: ("192.0.2.2", "10.0.0.7"), 3: ("192.0.2.3",)})
    assert chosen(state, config=launch(ports=("10.0.0.7:80:80",))).host_id == 2
    assert chosen(state, config=launch(ports=("127.0.0.1:80:80",))).host_id == 1
    why = refused(state, config=launch(ports=("10.0.0.8:80:80",)))
    assert "3 of 3 hosts are without the address 10.0.0.8 (h1, h2, h3): publish the port on an address" in why
    unknown = with_addresses(2, {1: ("192.0.2.1",)})
    assert chosen(unknown, config=launch(ports=("10.0.0.8:80:80",))).host_id == 2


def test_port_on_an_address_that_no_host_has_is_refused_with_those_there_are() -> None:
    state = with_stack(with_addresses(2, {1: ("192.0.2.1",), 2: ("192.0.2.2", "10.0.0.7")}))
    config = launch(ports=("10.0.0.8:80:80",))
    for command in (
        CreateContainer(uuid="u", environment_id=5, name="one", launch=config),
        CreateService(uuid="u", stack_id=1, name="web", launch=config),
    ):
        result = apply(state, command, at=1).result
        assert isinstance(result, Refused)
        assert result.message == (
            "no host has the address 10.0.0.8: there are 192.0.2.1 on h1; 192.0.2.2, 10.0.0.7 on h2"
        )


def test_refusal_stays_short_when_each_host_has_its_own_reason() -> None:
    state = grown(40)
    rows = [container(n, n, ports=(PortBinding(public=10_000 + n, private=80),)) for n in range(1, 41)]
    why = refused(state, *rows, config=launch(ports=tuple(f"{10_000 + n}:80" for n in range(1, 41))))
    assert "35 for other reasons" in why
    assert len(why) < 500


@pytest.mark.tier(4)
def test_two_hundred_containers_with_most_ports_take_a_moment() -> None:
    state, config = grown(3), launch(ports=tuple(str(private) for private in range(1, MAX_PORTS + 1)))
    allocations, placed = Allocations(()), []
    began = time.thread_time()
    for number in range(1, 201):
        placement = place(state, allocations, environment_id=5, launch=config, service_id=1)
        if isinstance(placement, Unschedulable):
            break
        placed.append(placement)
        allocations.add(
            container(number, placement.host_id, ports=placement.ports, address=placement.address, service_id=1)
        )
    assert time.thread_time() - began < 10, "it takes 0.4 s; to look for each port from the first one up took minutes"
    assert len(placed) == 3 * ((LAST_PORT - FIRST_CHOSEN_PORT + 1) // MAX_PORTS), (
        "63 on each host, then no port is left"
    )
    assert all(len({port.public for port in each.ports}) == MAX_PORTS for each in placed)


def test_ports_are_ignored_for_containers_on_the_hosts_own_network() -> None:
    assert chosen(grown(1), config=launch(network_mode="host", ports=("8080:80",))).ports == ()


def test_local_image_is_placed_only_on_hosts_of_its_architecture() -> None:
    state = grown(2)
    for number, kind in ((1, "arm64"), (2, "amd64")):
        state = done(state, ReportHost(node=node_id(number), facts=HostFacts(architecture=kind)))

    def built(kind: str) -> LaunchConfig:
        return launch(image_uuid=f"docker:{local_reference('web', 'a' * 64, kind)}")

    assert [chosen(state, config=built(kind)).host_id for kind in ("arm64", "amd64", "")] == [1, 2, 1]
    assert "with arm64, while the image is for riscv64" in refused(state, config=built("riscv64"))
