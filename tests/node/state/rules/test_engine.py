"""What no engine takes is refused when it is made; tests/live/test_engine.py tries the same values on a real one."""

import pytest

from node.commands import CreateContainer, CreateService
from node.model import LaunchConfig, Refused, RefusedError
from node.state.apply import apply
from node.state.resources.published import mapping_text
from node.state.rules.configs import check_ports
from node.state.rules.engine import DNS_LABEL, check_for_engine
from tests.fakes.states import done, grown, launch, with_stack
from tests.node.engine.given import REFUSED, TAKEN, VALUES
from tests.node.plan.leader.services.test_lifecycle import settled, shop


@pytest.mark.parametrize("given", REFUSED, ids=str)
def test_launch_config_that_no_engine_takes_is_refused_by_its_field(given: dict[str, object]) -> None:
    with pytest.raises(RefusedError) as refused:
        check_for_engine(launch(**given))
    assert refused.value.refused.field is not None
    assert len(refused.value.refused.message) < 400


@pytest.mark.parametrize("given", [*TAKEN, VALUES], ids=str)
def test_launch_config_that_engines_take_is_taken(given: dict[str, object]) -> None:
    check_for_engine(launch(**given))


@pytest.mark.parametrize("address", ["resolver.example", "", "192.0.2.53:5353", "192.0.2.53 ", "192.0.2.530"])
def test_resolver_that_is_no_address_is_refused(address: str) -> None:
    with pytest.raises(RefusedError, match=r"such as 192\.0\.2\.53,") as refused:
        check_for_engine(launch(dns=("192.0.2.53", "2001:db8::53", address)))
    assert refused.value.refused.field == "dns"


@pytest.mark.parametrize("mode", ["host", "bridge"])
def test_own_resolv_conf_is_refused_only_beside_ours(mode: str) -> None:
    given = {"network_mode": mode, "data_volumes": ("/etc/resolv.conf:/etc/resolv.conf",)}
    check_for_engine(launch(**given))
    with pytest.raises(RefusedError, match="use dns and dnsSearch"):
        check_for_engine(launch(**given, labels={DNS_LABEL: "true"}))


@pytest.mark.parametrize(
    ("config", "remedy"),
    [
        (launch(data_volumes=("relative/path:/x",)), "/srv/data:/data"),
        (launch(ports=("80:80", "169.254.169.250:53:53/udp")), "ADDRESS:53:53/udp"),
    ],
    ids=["volume", "names"],
)
def test_it_is_refused_for_containers_and_services(config: LaunchConfig, remedy: str) -> None:
    state = with_stack(grown(1))
    for command in (
        CreateContainer(uuid="u", environment_id=5, name="one", launch=config),
        CreateService(uuid="u", stack_id=1, name="web", launch=config),
    ):
        refused = apply(state, command, at=1).result
        assert isinstance(refused, Refused)
        assert remedy in refused.message


@pytest.mark.parametrize(
    "given",
    [
        {"dns_opt": ("ndots:1\nnameserver 192.0.2.66",)},
        {"net_alias": ("a..b",)},
        {"net_alias": ("Rancher-Metadata",)},
        {"net_alias": ("a",) * 65},
        {"health_cmd": ("mysqladmin", "-phunter2")},
        {"health_cmd": ("CMD",)},
        {"stop_timeout": 10**6},
    ],
    ids=lambda given: next(iter(given)),
)
def test_option_that_would_do_harm_or_nothing_is_refused(given: dict[str, object]) -> None:
    with pytest.raises(RefusedError) as refused:
        check_for_engine(launch(**given))
    assert "hunter2" not in str(refused.value)


@pytest.mark.parametrize("given", [{"ports": ("[::1]:80:80",)}, {"extra_hosts": ("host:host-gateway",)}], ids=str)
def test_ipv6_address_and_host_gateway_are_accepted(given: dict[str, object]) -> None:
    state = with_stack(grown(1))
    for command in (
        CreateContainer(uuid="u", environment_id=5, name="one", launch=launch(**given)),
        CreateService(uuid="u", stack_id=1, name="web", launch=launch(**given)),
    ):
        done(state, command)


def test_port_is_published_once_for_each_ip_version() -> None:
    ports = ("0.0.0.0:80:80/tcp", "[::]:80:80/tcp", "127.0.0.1::81", "[0::1]::82/udp")
    state = settled(shop(scale=1, launch=launch(ports=ports, oom_score_adj=-500)))
    shown = [mapping_text(each) for each in state.containers[1].ports]
    assert shown == [*ports[:2], "127.0.0.1:49153:81/tcp", "[::1]:49153:82/udp"]
    for first in ("80:80", "[::]:80:80", "[0::1]:80:80"):
        with pytest.raises(RefusedError, match="twice"):
            check_ports((first, "[::1]:80:81"))


@pytest.mark.parametrize("port", ["53:53/udp", "53:5353/tcp", "0.0.0.0:53:53/udp"])
def test_port_53_without_an_address_is_accepted(port: str) -> None:
    command = CreateContainer(uuid="u", environment_id=5, name="one", launch=launch(ports=(port,)))
    assert not isinstance(apply(grown(1), command, at=1).result, Refused)
