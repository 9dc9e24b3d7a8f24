"""More names of containers, and the names that win over them."""

from random import Random

from dns.search import find_name
from dns.zone import Aname, Zone
from node.commands import RemoveService, SetServiceLinks, UpdateService, UpdateStack
from node.model import ContainerStatus, Sidekick, State, WantedLink
from node.plan.host.names import NameRenderer, render_names
from tests.fakes.states import done, launch, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import report, settled, shop


class Asker:
    """Container 1, on a host that follows the states one by one."""

    def __init__(self) -> None:
        self.renderer = NameRenderer(5, 1)

    def finds(self, state: State, name: str) -> set[int] | None:
        list(self.renderer.follow(state, frozenset()))
        table = self.renderer.table
        assert table == render_names(state, 5, frozenset(), 1)
        zone = Zone(names=table.names)
        full = find_name(zone, name, table.scopes[state.containers[1].address or ""])
        if full is None:
            return None
        record = zone.lookup(full)
        addresses = zone.gather(record) if isinstance(record, Aname) else record
        assert isinstance(addresses, tuple)
        return {row.id for row in state.containers.values() if row.address in addresses}


def test_alias_is_shared_and_follows_health_and_the_name_of_its_stack() -> None:
    config, asker = launch(net_alias=("My_DB.Example.org",)), Asker()
    state = settled(with_service(shop(scale=1, launch=config), "db", launch=config))
    assert asker.finds(state, "my_db.example.org") == asker.finds(state, "my_db.example.org.shop") == {1, 2}
    state = report(state, state.containers[1], ContainerStatus(status="running", starts=1, health="unhealthy"))
    assert asker.finds(state, "my_db.example.org") == {2}
    state = done(state, UpdateStack(id=1, name="store"))
    assert asker.finds(state, "my_db.example.org.shop") is None
    assert asker.finds(state, "my_db.example.org.store") == {2}


def test_alias_of_a_sidekick_leads_to_the_network_that_it_shares() -> None:
    inside = launch(network_mode="container", network_launch_config="web", net_alias=("app",))
    assert Asker().finds(settled(shop(scale=1, sidekicks=(Sidekick(name="app", launch=inside),))), "app") == {1}


def test_alias_gives_way_to_services_and_links_and_returns_after_them() -> None:
    state, asker = settled(shop(scale=1, launch=launch(net_alias=("db", "db.other", "my_db.a.web")))), Asker()
    assert asker.finds(state, "db") == asker.finds(state, "db.other") == {1}
    state = settled(with_service(with_service(with_stack(state, "other"), "db"), "db", stack_id=2), Random(2))
    assert (asker.finds(state, "db"), asker.finds(state, "db.other")) == ({2}, {3})
    state = done(state, SetServiceLinks(id=1, links=(WantedLink(service_id=2, name="My_DB.a"),)))
    assert asker.finds(state, "my_db.a") == {2}
    for command in (SetServiceLinks(id=1), RemoveService(id=2), UpdateService(id=3, name="sql")):
        state = settled(done(state, command))
    assert asker.finds(state, "db") == asker.finds(state, "db.other") == asker.finds(state, "my_db.a.web") == {1}


def test_alias_that_is_a_public_domain_holds_only_in_its_stack() -> None:
    state = settled(shop(scale=1, launch=launch(net_alias=("example.com",))))
    zone = Zone(names=render_names(state, 5, frozenset(), 1).names)
    assert find_name(zone, "example.com", ("shop.rancher.internal",))
    assert not find_name(zone, "example.com", ("other.rancher.internal",))
    assert not find_name(zone, "example.com", ())
