"""What the engine is told: Docker's name, labels, network and files."""

import msgspec
import pytest
from msgspec.structs import replace

from node.commands import UpdateStack
from node.model import PortBinding, ServiceNetwork
from node.plan.host.spec import BALANCER_HANDOVER, ipv6_warning, render_spec
from tests.fakes.balancers import EMPTY, balancing
from tests.fakes.states import CLUSTER_ID, done, grown, launch, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import planned, settled, shop
from tests.node.state.tables.test_containers import standalone


def test_service_container_carries_ranchers_labels_and_the_clusters() -> None:
    state = planned(shop(hosts=1, scale=1, launch=launch(labels={"mine": "1", "io.corral.cluster": "forged"})))
    row = state.containers[1]
    spec = render_spec(row, state)
    assert spec.launch.labels == {
        "mine": "1",
        "io.corral.cluster": CLUSTER_ID,
        "io.rancher.container.uuid": row.uuid,
        "io.rancher.container.name": "shop_web_1",
        "io.rancher.container.ip": "10.42.0.2/16",
        "io.rancher.stack.name": "shop",
        "io.rancher.stack_service.name": "shop/web",
        "io.rancher.project.name": "shop",
        "io.rancher.project_service.name": "shop/web",
        "io.rancher.service.deployment.unit": row.uuid,
        "io.rancher.service.launch.config": "io.rancher.service.primary.launch.config",
    }


def test_managed_container_has_our_network_address_ports_and_resolv_conf() -> None:
    state = planned(shop(hosts=1, scale=1, launch=launch(ports=("10086:80",), dns=("192.0.2.53",))))
    spec = render_spec(state.containers[1], state)
    assert (spec.name, spec.launch.image, spec.network, spec.address) == (
        "r-shop_web_1",
        "nginx:1.8-alpine",
        "corral",
        "10.42.0.2",
    )
    assert [(port.public, port.private) for port in spec.ports] == [(10086, 80)]
    assert (spec.resolv_conf or "").endswith("nameserver 169.254.169.250\n")
    assert spec.launch.dns == ("169.254.169.250",), "Docker's embedded resolver forwards to the cluster's"


def test_container_on_the_hosts_network_keeps_dockers_resolv_conf() -> None:
    config = launch(network_mode="host", dns=("192.0.2.53",))
    state = planned(done(grown(1), standalone(launch=config)))
    spec = render_spec(state.containers[1], state)
    assert (spec.network, spec.address, spec.resolv_conf, spec.launch.dns) == ("host", None, None, ("192.0.2.53",))
    assert "io.rancher.container.ip" not in spec.launch.labels


def test_restart_policy_is_dockers_for_standalone_containers_only() -> None:
    config = launch(restart_policy="always")
    state = planned(done(shop(hosts=1, scale=1, launch=config), standalone(launch=config)))
    by_name = {row.name: render_spec(row, state).launch.restart_policy for row in state.containers.values()}
    assert by_name == {"shop_web_1": None, "tool": "unless-stopped"}, "a reboot must not revive a stopped writer"


def test_container_without_a_name_is_called_by_its_uuid() -> None:
    launched = launch(labels={"io.rancher.container.hostname_override": "container_name"})
    state = settled(done(grown(1), standalone("", uuid="u1", launch=launched)))
    spec = render_spec(state.containers[1], state)
    assert (spec.name, spec.launch.hostname, "io.rancher.container.name" in spec.launch.labels) == ("u1", None, False)


def test_hostname_is_the_containers_name_when_the_label_asks_for_it() -> None:
    labels = {"io.rancher.container.hostname_override": "container_name"}
    state = planned(shop(hosts=1, scale=1, launch=launch(labels=labels, hostname="other")))
    assert render_spec(state.containers[1], state).launch.hostname == "shop_web_1"


def test_hostname_from_a_long_name_is_as_long_as_linux_allows_and_keeps_its_number() -> None:
    labels = {"io.rancher.container.hostname_override": "container_name"}
    state = with_service(with_stack(grown(1), "s" * 63), "w" * 63, launch=launch(labels=labels), scale=12)
    names = {render_spec(row, state).launch.hostname or "" for row in planned(state).containers.values()}
    assert len(names) == 12
    assert {len(name) for name in names} == {64}
    assert f"{'s' * 62}_7" in names


def test_labels_of_a_new_container_have_the_stacks_present_name() -> None:
    state = planned(shop(hosts=1, scale=1))
    state = done(state, UpdateStack(id=1, name="store"))
    assert render_spec(state.containers[1], state).launch.labels["io.rancher.stack.name"] == "store"


@pytest.mark.parametrize(
    ("addresses", "bind"),
    [((), "192.0.2.1"), (("10.0.0.5", "192.0.2.1"), "192.0.2.1"), (("10.42.0.1", "172.31.0.5"), "172.31.0.5")],
)
def test_port_53_is_opened_on_the_hosts_own_address(addresses: tuple[str, ...], bind: str) -> None:
    state = planned(shop(hosts=1, scale=1, launch=launch(ports=("53:53/udp", "0.0.0.0:53:53", "80:80"))))
    host = replace(state.hosts[1], facts=replace(state.hosts[1].facts, addresses=addresses))
    spec = render_spec(state.containers[1], replace(state, hosts={1: host}))
    assert [port.bind for port in spec.ports] == [bind, bind, ""]


@pytest.mark.parametrize(("internal", "dropped"), [((), ()), ((True, False), ()), ((True, True), ("NET_RAW",))])
def test_internal_container_cannot_forge_packets(internal: tuple[bool, ...], dropped: tuple[str, ...]) -> None:
    networks = tuple(ServiceNetwork(name=f"n{at}", is_internal=each) for at, each in enumerate(internal))
    state = planned(with_service(with_stack(grown(1)), scale=1, networks=networks))
    state = planned(done(state, standalone(launch=launch(labels={"corral.networks_of": "shop/web"}))))
    assert [render_spec(row, state).launch.cap_drop for row in state.containers.values()] == [dropped, dropped]


def test_built_in_balancer_from_before_direct_ipv6_is_reported() -> None:
    state = balancing(EMPTY, is_built_in=True)
    (row,) = state.containers.values()
    row = msgspec.structs.replace(row, ports=(PortBinding(public=80, private=80),))
    assert "node container rm" in str(ipv6_warning(row, state, "haproxy -W"))
    assert ipv6_warning(row, state, f"haproxy -W -x {BALANCER_HANDOVER}") is None
