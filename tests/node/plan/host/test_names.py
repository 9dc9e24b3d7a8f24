"""Which names an environment has, what is behind them, and what its containers' resolv.conf says."""

from random import Random
from typing import Any

import msgspec
import pytest

from dns.zone import Aname, make_zone
from node.commands import (
    AddContainer,
    AddServiceLink,
    CreateEnvironment,
    CreateStack,
    DeactivateService,
    Observation,
    Placement,
    RemoveHost,
    RemoveService,
    ReportContainers,
    RestartContainer,
    SetContainerDesired,
    SetServiceLinks,
    UpdateService,
)
from node.model import Sidekick, State, WantedLink
from node.plan.host.names import NameRenderer, NameTable, bridge_clients, render_names, resolv_conf_of
from node.plan.host.spec import render_spec
from node.state.service_kinds import NO_LAUNCH
from tests.fakes.states import admit, carried_out, done, grown, launch, node_id, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import planned, settled, shop
from tests.node.state.tables.test_containers import standalone
from tests.node.state.tables.test_health import checked, judged


def rendered(state: State, *, environment: int = 5, dead: tuple[int, ...] = (), local: int = 1) -> NameTable:
    return render_names(state, environment, frozenset(map(node_id, dead)), local)


def test_service_and_its_containers_answer_once_they_run() -> None:
    state = planned(shop(hosts=2, scale=2))
    assert rendered(state).names["web.shop.rancher.internal"] == ()
    names = rendered(carried_out(state)).names
    assert names == {
        "rancher-metadata.rancher.internal": ("169.254.169.250",),
        "web.shop.rancher.internal": ("10.42.0.2", "10.42.1.2"),
        "shop_web_1.rancher.internal": ("10.42.0.2",),
        "shop_web_2.rancher.internal": ("10.42.1.2",),
    }


def test_sidekicks_answer_below_the_name_of_their_service() -> None:
    shared = Sidekick(name="logs", launch=launch(network_mode="container", network_launch_config="web"))
    state = settled(shop(hosts=2, scale=2, sidekicks=(Sidekick(name="Data", launch=launch()), shared)))
    renderer = NameRenderer(5, 1)

    def names() -> dict[str, Any]:
        for _ in renderer.follow(state, frozenset()):
            pass
        return {name: answer for name, answer in renderer.table.names.items() if name.count(".") > 2}

    primaries, others = ("10.42.0.2", "10.42.1.2"), ("10.42.0.3", "10.42.1.3")
    assert names() == {
        "web.shop.rancher.internal": primaries,
        "data.web.shop.rancher.internal": others,
        "logs.web.shop.rancher.internal": primaries,
    }
    state = settled(done(state, DeactivateService(id=1)))
    assert set(names().values()) == {()}
    state = done(state, UpdateService(id=1, name="www"))
    assert sorted(names()) == [f"{part}www.shop.rancher.internal" for part in ("data.", "logs.", "")]
    state = settled(done(state, RemoveService(id=1)))
    assert names() == {}


def test_names_are_lower_case() -> None:
    state = settled(with_service(with_stack(grown(1), "Shop"), "Web"))
    assert {"web.shop.rancher.internal", "shop_web_1.rancher.internal"} < set(rendered(state).names)


def test_containers_of_dead_hosts_leave_the_answers_and_the_name_stays() -> None:
    state = settled(shop(hosts=2, scale=2))
    names = rendered(state, dead=(1,)).names
    assert names["web.shop.rancher.internal"] == ("10.42.1.2",)
    assert names["shop_web_1.rancher.internal"] == ()
    assert rendered(state, dead=(1, 2)).names["web.shop.rancher.internal"] == ()


def test_paused_container_leaves_the_answers_until_it_goes_on() -> None:
    state = settled(shop(hosts=2, scale=2))
    renderer = NameRenderer(5, 1)
    for paused, answers in ((True, ("10.42.1.2",)), (False, ("10.42.0.2", "10.42.1.2"))):
        seen = msgspec.structs.replace(state.containers[1].seen, paused=paused)
        report = ReportContainers(node=state.hosts[1].node, observations=(Observation(container_id=1, seen=seen),))
        state = done(state, report)
        for _ in renderer.follow(state, frozenset()):
            pass
        assert renderer.table.names["web.shop.rancher.internal"] == answers


def test_container_leaves_the_answers_before_it_restarts_unless_it_is_the_last_one() -> None:
    state = settled(shop(hosts=1, scale=2))
    one, two = (str(row.address) for row in state.containers.values())
    state = done(state, RestartContainer(id=1))
    assert rendered(state).names["web.shop.rancher.internal"] == (two,)
    state = done(state, RestartContainer(id=2))
    assert rendered(state).names["web.shop.rancher.internal"] == (one, two)


def test_stopped_container_leaves_the_answers_as_soon_as_it_is_to_stop() -> None:
    state = settled(shop(hosts=2, scale=2))
    stopping = done(state, SetContainerDesired(id=1, desired="stopped", why="test"))
    assert rendered(stopping).names["web.shop.rancher.internal"] == ("10.42.1.2",)
    stopped = settled(done(state, DeactivateService(id=1)))
    assert rendered(stopped).names["web.shop.rancher.internal"] == ()


def test_names_of_what_is_removed_are_gone() -> None:
    state = settled(done(settled(shop(hosts=1, scale=2)), UpdateService(id=1, scale=1)))
    assert "shop_web_2.rancher.internal" not in rendered(state).names
    assert "shop_web_1.rancher.internal" not in rendered(done(state, RemoveHost(id=1))).names


def test_renamed_service_answers_to_its_new_name_and_containers_to_their_old() -> None:
    state = done(settled(shop(hosts=1, scale=1)), UpdateService(id=1, name="front"))
    names = rendered(state).names
    assert names["front.shop.rancher.internal"] == ("10.42.0.2",)
    assert "web.shop.rancher.internal" not in names
    assert names["shop_web_1.rancher.internal"] == ("10.42.0.2",)


def test_environments_never_see_each_other() -> None:
    state = done(settled(shop(hosts=1, scale=1)), CreateEnvironment(uuid="e", name="test"))
    state = done(state, admit(2, 7))
    state = done(state, CreateStack(uuid="s", environment_id=7, name="shop"))
    state = settled(with_service(state, "web", stack_id=2), Random(2))
    assert rendered(state).names["web.shop.rancher.internal"] == ("10.42.0.2",)
    assert rendered(state, environment=7, local=2).names["web.shop.rancher.internal"] == ("10.42.1.2",)


def test_scopes_are_those_of_the_local_hosts_containers() -> None:
    state = settled(done(shop(hosts=2, scale=2), standalone()))
    assert rendered(state).scopes == {
        "10.42.0.2": ("shop.rancher.internal", "web.shop.rancher.internal", "rancher.internal"),
        "10.42.0.3": ("rancher.internal",),
    }
    assert set(rendered(state, local=2).scopes) == {"10.42.1.2"}


@pytest.mark.parametrize("mode", ["host", "bridge"])
def test_names_of_containers_on_the_network_of_their_host_lead_to_the_host(mode: str) -> None:
    state, renderer = settled(shop(hosts=2, scale=2, launch=launch(network_mode=mode))), NameRenderer(5, 1)
    for address in (state.hosts[1].address, "192.0.2.99"):
        # An address of a host can change.
        moved = msgspec.structs.replace(state.hosts[1], address=address)
        state = msgspec.structs.replace(state, hosts={**state.hosts, 1: moved})
        for _ in renderer.follow(state, frozenset()):
            pass
        names = renderer.table.names
        assert names["shop_web_1.rancher.internal"] == (address,)
        assert names["web.shop.rancher.internal"] == tuple(sorted((address, state.hosts[2].address)))
        assert renderer.table.scopes == {}


def test_container_without_a_network_has_an_empty_name() -> None:
    state = settled(shop(hosts=1, scale=1, launch=launch(network_mode="none")))
    assert rendered(state).names["web.shop.rancher.internal"] == ()


@pytest.mark.parametrize(
    ("mode", "label", "asks_us"),
    [
        ("managed", "false", True),
        ("host", "true", True),
        ("host", "false", False),
        ("bridge", "true", True),
        ("bridge", "", False),
        ("none", "true", False),
    ],
)
def test_container_outside_of_the_overlay_asks_for_names_if_its_label_says_so(
    mode: str, label: str, asks_us: bool
) -> None:
    config = launch(network_mode=mode, labels={"io.rancher.container.dns": label}, dns=("192.0.2.53",))
    state = settled(shop(hosts=1, scale=1, launch=config))
    spec = render_spec(state.containers[1], state)
    assert (spec.resolv_conf is not None) is asks_us
    if asks_us:
        assert spec.resolv_conf is not None
        assert spec.resolv_conf.startswith("search shop.rancher.internal web.shop.rancher.internal rancher.internal\n")
    assert spec.launch.dns == (("169.254.169.250",) if mode == "managed" else () if asks_us else ("192.0.2.53",))
    scopes, resolvers = bridge_clients(state, 1, {state.containers[1].uuid: "172.17.0.2", "stranger": "172.17.0.3"})
    assert set(scopes) == set(resolvers) == ({"172.17.0.2"} if mode == "bridge" and asks_us else set())


def test_containers_of_one_name_share_it_and_one_without_a_name_has_none() -> None:
    state = settled(shop(hosts=2, scale=1))
    for count, name in enumerate(("Tool", "tool", "shop_web_1", "")):
        state = done(state, standalone(name, uuid=f"u{count}"))
    state = settled(state)
    names = rendered(state).names
    assert names["tool.rancher.internal"] == tuple(sorted(str(state.containers[each].address) for each in (2, 3)))
    assert names["shop_web_1.rancher.internal"] == tuple(sorted(str(state.containers[each].address) for each in (1, 4)))
    assert not [name for name in names if name.startswith(".")]
    state = settled(done(state, SetContainerDesired(id=2, desired="removed", why="test")))
    assert rendered(state).names["tool.rancher.internal"] == (state.containers[3].address,)


def test_container_name_longer_than_a_label_gets_no_record() -> None:
    state = settled(with_service(with_stack(grown(1), "s" * 40), "w" * 40))
    assert all(len(label) <= 63 for name in rendered(state).names for label in name.split("."))


def test_resolv_conf_has_the_search_list_of_the_walk_through() -> None:
    state = with_service(with_stack(grown(1), "memcached-app-stack"), "memcached-service")
    place = Placement(host_id=1, address="10.42.0.2")
    state = done(state, AddContainer(uuid="u", service_id=1, number=1, placement=place, why="test"))
    assert resolv_conf_of(state.containers[1], state) == (
        "search memcached-app-stack.rancher.internal memcached-service.memcached-app-stack.rancher.internal "
        "rancher.internal\nnameserver 169.254.169.250\n"
    )


def test_resolv_conf_puts_the_users_search_first_and_names_nothing_twice() -> None:
    config = launch(dns_search=("example.com", "rancher.internal"))
    state = done(grown(1), standalone(launch=config))
    expected = "search example.com rancher.internal\nnameserver 169.254.169.250\n"
    assert resolv_conf_of(state.containers[1], state) == expected


def test_hosts_search_domains_come_after_ours_unless_the_container_has_its_own() -> None:
    office = ("corp.example", "rancher.internal")
    state = done(grown(1), standalone(launch=launch()))
    assert resolv_conf_of(state.containers[1], state, office).startswith("search rancher.internal corp.example\n")
    state = done(grown(1), standalone(launch=launch(dns_search=("example.com",))))
    assert resolv_conf_of(state.containers[1], state, office).startswith("search example.com rancher.internal\n")


def test_resolver_of_a_launch_config_is_that_of_its_container_on_the_local_host() -> None:
    state = settled(shop(hosts=2, scale=2, launch=launch(dns=("192.0.2.53",))))
    assert rendered(state).resolvers == {"10.42.0.2": ("192.0.2.53",)}
    assert rendered(state, local=2).resolvers == {"10.42.1.2": ("192.0.2.53",)}


def test_search_line_stays_short_enough_for_musl() -> None:
    state = done(grown(1), standalone(launch=launch()))
    many = tuple(f"{number}{'x' * 40}.example" for number in range(9))
    search = resolv_conf_of(state.containers[1], state, many).splitlines()[0].removeprefix("search ")
    assert search.startswith("rancher.internal 0xxx")
    assert 200 < len(search) <= 255
    lines = [resolv_conf_of(state.containers[1], state, (*many[:4], "y" * n)).splitlines(True)[0] for n in range(1, 60)]
    assert max(map(len, lines)) == 255, "with the word and the line's end: musl reads lines into 256 bytes"


def with_alias(state: State, name: str, *services: int, **fields: Any) -> State:
    """Add an active alias for services to stack 1."""
    fields = {"kind": "dnsService", "scale": 0, "launch": NO_LAUNCH, **fields}
    state = settled(with_service(state, name, **fields))
    links = tuple(WantedLink(service_id=each) for each in services)
    return done(state, SetServiceLinks(id=max(state.services), links=links))


def test_alias_answers_with_the_containers_of_the_services_it_is_linked_to() -> None:
    state = settled(with_service(shop(hosts=2, scale=1), "db"))
    state = with_alias(state, "all", 1, 2)
    state = with_alias(state, "outer", 3)
    state = done(state, AddServiceLink(id=1, link=WantedLink(service_id=4, name="backend")))
    zone = make_zone(1, rendered(state).names)
    behind = [zone.names[f"{name}.shop.rancher.internal"] for name in ("web", "db")]
    addresses = sorted(address for record in behind if isinstance(record, tuple) for address in record)
    for name in ("all.shop", "outer.shop", "backend.web.shop"):
        record = zone.names[f"{name}.rancher.internal"]
        assert isinstance(record, Aname)
        assert sorted(zone.gather(record)) == addresses, name


def test_alias_that_is_stopped_has_a_name_and_no_address() -> None:
    state = done(with_alias(settled(shop(hosts=1, scale=1)), "front", 1), DeactivateService(id=2))
    assert rendered(state).names["front.shop.rancher.internal"] == ()


def test_aliases_of_each_other_stand_for_nothing() -> None:
    state = with_alias(with_alias(settled(shop(hosts=1, scale=1)), "a"), "b", 2)
    state = done(state, SetServiceLinks(id=2, links=(WantedLink(service_id=3),)))
    assert rendered(state).names["a.shop.rancher.internal"] == ()


def test_unhealthy_container_leaves_the_answers_unless_all_are() -> None:
    state = checked(hosts=4, scale=2)
    renderer = NameRenderer(5, 1)
    both = tuple(sorted(str(row.address) for row in state.containers.values()))
    first, second = (str(state.containers[row].address) for row in (1, 2))
    for row, healthy, answers in (
        (0, True, both),  # While none is healthy yet, a check that cannot succeed must not hide them all.
        (1, True, (first,)),
        (2, True, both),
        (1, False, (second,)),
        (2, False, both),
    ):
        state = judged(state, healthy=healthy, row=row) if row else state
        for _ in renderer.follow(state, frozenset()):
            pass
        assert renderer.table.names["web.shop.rancher.internal"] == answers
        assert renderer.table.names["shop_web_1.rancher.internal"] == (first,)
