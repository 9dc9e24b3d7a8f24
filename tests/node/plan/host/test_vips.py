"""What clients get for the names of services with stable addresses, and where those lead."""

from random import Random

import pytest
from msgspec.structs import replace

from dns.search import find_record
from dns.zone import Aname, make_zone
from node.commands import DeactivateService, SetServiceLinks, UpdateService, UpgradeService
from node.model import State, WantedLink
from node.plan.host.names import NameRenderer
from node.plan.host.vip_rules import has_stale_flows, pick_abandoned, render_change
from node.state.service_kinds import NO_LAUNCH
from tests.fakes.states import carried_out, done, launch, node_id, with_service
from tests.node.plan.host.test_name_renderer import followed
from tests.node.plan.host.test_names import rendered
from tests.node.plan.leader.services.test_lifecycle import planned, settled, shop

VIP, WEB = "169.254.64.2", ["10.42.0.2", "10.42.1.2"]


def two_services() -> State:
    """The service web has a stable address and an alias; db has none, and a link to web."""
    state = settled(shop(hosts=2, scale=2, has_vip=True, launch=launch(net_alias=("my_web",))))
    links = (WantedLink(service_id=1, name="site"),)
    return settled(done(with_service(state, "db"), SetServiceLinks(id=2, links=links)), Random(2))


def ask(state: State, asker: str, name: str) -> list[str] | None:
    row = next(row for row in state.containers.values() if row.name == f"shop_{asker}_1")
    table = rendered(state, local=row.host_id or 0)
    zone = make_zone(1, table.names)
    record = find_record(zone, name, table.scopes[row.address or ""])
    addresses = zone.gather(record) if isinstance(record, Aname) else record
    return sorted(addresses) if isinstance(addresses, tuple) else None


@pytest.mark.parametrize("name", ["web", "web.shop", "web.shop.rancher.internal", "site", "my_web"])
def test_name_answers_with_the_address_and_its_tasks_with_the_containers(name: str) -> None:
    assert ask(two_services(), "db", name) == [VIP]
    assert ask(two_services(), "db", f"tasks.{name}") == WEB


@pytest.mark.parametrize("name", ["web", "web.shop.rancher.internal", "my_web"])
def test_own_service_answers_with_its_containers(name: str) -> None:
    assert ask(two_services(), "web", name) == WEB


def test_tasks_are_those_of_any_service_unless_something_has_that_name() -> None:
    state = two_services()
    assert ask(state, "web", "tasks.db") == ask(state, "web", "db") != []
    assert ask(state, "db", "tasks.shop_web_1") is None
    assert ask(state, "db", "tasks.example.com") is None
    state = done(state, SetServiceLinks(id=2, links=(WantedLink(service_id=1, name="tasks"),)))
    assert ask(state, "db", "tasks.db") == [VIP]


def test_alias_leaves_out_an_address_without_containers_if_it_has_others() -> None:
    state = with_service(two_services(), "both", kind="dnsService", scale=0, launch=NO_LAUNCH)
    state = settled(done(state, SetServiceLinks(id=3, links=(WantedLink(service_id=1), WantedLink(service_id=2)))))
    db = ask(state, "db", "db") or []
    assert ask(state, "db", "both") == [*db, VIP]
    state = settled(done(state, DeactivateService(id=1)))
    assert (ask(state, "db", "both"), ask(state, "db", "site"), ask(state, "db", "web")) == (db, [VIP], [VIP])


def test_address_leads_where_the_name_would_in_each_step_of_an_upgrade_and_with_a_dead_host() -> None:
    state, renderer, seen = settled(shop(hosts=2, scale=2, has_vip=True)), NameRenderer(5, 1), set()
    state = done(state, UpgradeService(id=1, launch=launch(user="www"), start_first=True, interval_ms=0))
    for step in range(12):
        state = carried_out(state) if step % 2 else planned(state, Random(10 + step))
        for dead in ((), (2,)):
            plain = rendered(done(state, UpdateService(id=1, has_vip=False)), dead=dead)
            forwards = followed(renderer, state, frozenset(map(node_id, dead))).forwards
            assert forwards == {"web.shop": (VIP, plain.names["web.shop.rancher.internal"])}
            seen.add(forwards["web.shop"])
    assert len(seen) > 4


def test_nothing_is_left_of_an_address_that_is_turned_off() -> None:
    state, renderer = two_services(), NameRenderer(5, 1)
    followed(renderer, state)
    state = done(state, UpdateService(id=1, has_vip=False))
    assert followed(renderer, state) == rendered(state)
    assert not renderer.table.forwards


def test_change_touches_only_the_addresses_that_changed() -> None:
    old = {f"169.254.64.{each}": (f"10.42.0.{each}",) for each in range(2, 200)}
    assert render_change(old, old | {VIP: ("10.42.1.2", "10.42.1.3")}).splitlines()[2:] == [
        "flush chain ip corral_vips to_169.254.64.2",
        "add rule ip corral_vips to_169.254.64.2 numgen inc mod 2 0 dnat to 10.42.1.2",
        "add rule ip corral_vips to_169.254.64.2 dnat to 10.42.1.3",
    ]


def test_only_a_lost_target_leaves_stale_flows() -> None:
    assert not has_stale_flows({VIP: ("a",)}, {VIP: ("a", "b")})
    assert has_stale_flows({VIP: ("a", "b")}, {VIP: ("b",)})
    assert has_stale_flows({VIP: ("a",)}, {})


@pytest.mark.parametrize("is_up", [False, True])
@pytest.mark.parametrize("desired", ["running", "removed"])
def test_connections_are_given_up_only_with_their_container_on_a_dead_host(is_up: bool, desired: str) -> None:
    state = two_services()
    row = replace(next(each for each in state.containers.values() if each.address == WEB[0]), desired=desired)
    state = replace(state, containers={row.id: row}, hosts={1: replace(state.hosts[1], up=is_up)})
    given_up = WEB if desired == "removed" and not is_up else WEB[1:]
    assert pick_abandoned(state, {*WEB, "203.0.113.1"}) == {*given_up}
