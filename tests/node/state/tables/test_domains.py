"""Domains in the state: who may claim a name, and when the built-in balancer comes and goes."""

from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import (
    BalancerConfig,
    Confinement,
    Domain,
    DomainOptions,
    LaunchConfig,
    Refused,
    Service,
    StackFiles,
    State,
)
from node.plan.leader.built_in_balancers import GRACE_MS
from node.plan.leader.rounds import Planner
from node.state.apply import apply
from node.state.rules.domains import MAX_DOMAINS
from node.state.tables.domains import MAX_ENVIRONMENT_DOMAINS
from node.state.traffic.domains import BUILT_IN_STACK, domain_rules, format_domain, is_built_in_balancer, parse_domain
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import NOW
from tests.node.plan.leader.test_rounds import play

SHOP = Domain(name="shop.example")


def routed(*names: str) -> LaunchConfig:
    rule = "||".join(f"Host(`{name}`)" for name in names)
    return launch(labels={"traefik.http.routers.web.rule": rule}, expose=("80",))


def site(**fields: Any) -> State:
    """Service 1 is shop/web; stack 2 is empty."""
    return with_service(with_stack(with_stack(grown(2)), "other"), **(fields or {"domains": (SHOP,)}))


def create(stack_id: int, *domains: Domain, **fields: Any) -> c.CreateService:
    fields.setdefault("launch", launch())
    return c.CreateService(uuid="u", stack_id=stack_id, name="new", domains=domains, **fields)


def refusal(state: State, command: c.SingleCommand) -> str:
    applied = apply(state, command, at=NOW)
    assert isinstance(applied.result, Refused)
    return applied.result.message


def targets(state: State) -> list[tuple[str, int | None]]:
    return [(rule.hostname + rule.path, rule.service_id) for rule in domain_rules(state, 5)]


def balancer(state: State) -> Service | None:
    return next((row for row in state.services.values() if is_built_in_balancer(row) and row.removed is None), None)


@pytest.mark.parametrize(
    ("text", "stored"),
    [
        ("Shop.Example.", "shop.example:8000"),
        ("shop.example:80/", "shop.example:80"),
        ("bücher.example/a/b", "xn--bcher-kva.example:8000/a/b"),
    ],
)
def test_domains_have_one_spelling(text: str, stored: str) -> None:
    assert format_domain(parse_domain(text, launch(ports=("81:8000",)))) == stored


@pytest.mark.parametrize(
    "text",
    [
        *("", "shop", "*.com", "*.*.a.com", "*a.b.com"),
        *("192.0.2.1", "[::1]", "a..example", "-a.example", "a_b.example", "faß.example"),
        *("https://a.example", "a.example:0", "a.example:70000", "a.example/a b", "a.example/a\n", "a." * 130 + "b"),
    ],
)
def test_what_is_no_domain_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"expected|wildcard|xn--"):
        parse_domain(text)


WILDCARD, LOGIN = Domain(name="*.shop.example"), Domain(name="login.shop.example")


def test_wildcard_belongs_to_one_stack() -> None:
    assert "belongs to the stack" in refusal(site(domains=(WILDCARD,)), create(2, WILDCARD))


@pytest.mark.parametrize("taking", [create(2, LOGIN), create(2, launch=routed(LOGIN.name))], ids=["field", "label"])
def test_name_is_taken_out_of_a_wildcard_only_by_who_may_change_its_stack(taking: c.CreateService) -> None:
    plain, protected = site(domains=(WILDCARD,)), site(domains=(WILDCARD,), launch=launch(privileged=True))
    for limited in (replace(taking, is_restricted=True), replace(taking, confinement=Confinement())):
        done(plain, limited)
        assert "you may not change" in refusal(protected, limited)
    assert "you may not change" in refusal(plain, replace(taking, confinement=Confinement(stack_id=2)))
    done(done(protected, taking), c.UpdateService(id=2, scale=2, is_restricted=True))


PUBLISH_API = c.UpdateEnvironment(id=5, api_domain=LOGIN.name, allows_host_privileges=True)


def test_api_is_published_only_where_the_balancer_gives_nobody_more_rights() -> None:
    state, confine = site(), c.UpdateEnvironment(id=5, allows_host_privileges=False)
    assert "sessions" in refusal(done(state, confine), replace(PUBLISH_API, allows_host_privileges=None))
    assert "sessions" in refusal(done(state, PUBLISH_API), confine)
    squatter = create(2, launch=launch(ports=("443:443",)), is_restricted=True)
    assert "port 80 or 443" in refusal(done(state, squatter), PUBLISH_API)
    assert "access-control" in refusal(replace(state, cluster=replace(state.cluster, open_access=True)), PUBLISH_API)


def test_name_of_the_api_belongs_to_no_service() -> None:
    assert "domain of a service" in refusal(site(domains=(LOGIN,)), PUBLISH_API)
    state = done(site(), PUBLISH_API)
    assert "own pages" in refusal(state, create(2, replace(LOGIN, path="/v1")))
    assert targets(done(state, create(2, launch=routed(LOGIN.name)))) == targets(state)


def test_state_checks_domains_whoever_sends_them() -> None:
    assert "expected a host name" in refusal(site(), create(1, Domain(name="a.example\nbind :1")))
    assert "twice" in refusal(site(), c.UpdateService(id=1, domains=(SHOP, Domain(name=SHOP.name, port=81))))
    assert "network mode none" in refusal(site(), c.UpgradeService(id=1, launch=launch(network_mode="none")))


def test_name_belongs_to_one_stack_and_a_path_to_one_service() -> None:
    api = Domain(name=SHOP.name, path="/api")
    assert "belongs to the stack of shop/web" in refusal(site(), create(2, api))
    assert "leads to shop/web" in refusal(site(), create(1, SHOP))
    assert "leads to shop/web" in refusal(site(domains=(api,)), create(1, Domain(name=SHOP.name, path="/API")))
    assert targets(done(site(), create(1, api))) == [("shop.example", 1), ("shop.example/api", 2)]
    assert targets(done(done(site(), c.RemoveStack(id=1)), create(2, SHOP))) == [("shop.example", 2)]


def test_domain_moves_within_one_upgrade_of_its_stack() -> None:
    changes = (c.UpdateService(id=2, domains=(SHOP,)), c.UpdateService(id=1, domains=()))
    state = done(done(site(), create(1)), c.UpgradeStack(id=1, files=StackFiles(), changes=changes))
    assert targets(state) == [("shop.example", 2)]


def test_domains_of_a_service_and_of_an_environment_are_bounded() -> None:
    names = [Domain(name=f"n{each}.example") for each in range(MAX_ENVIRONMENT_DOMAINS - 1)]
    state = site()
    assert f"at most {MAX_DOMAINS}" in refusal(state, create(1, *names[: MAX_DOMAINS + 1]))
    for at in range(0, len(names), MAX_DOMAINS):
        state = with_service(state, f"s{at}", domains=tuple(names[at : at + MAX_DOMAINS]))
    assert f"at most {MAX_ENVIRONMENT_DOMAINS}" in refusal(state, create(1, Domain(name="more.example")))
    assert len(targets(done(state, create(1, launch=routed("more.example"))))) == MAX_ENVIRONMENT_DOMAINS


def test_labels_wait_for_a_name_of_another_stack_even_if_their_service_is_older() -> None:
    state = done(site(scale=1), create(2, launch=routed(SHOP.name)))
    assert "other/new" in refusal(state, c.UpdateService(id=1, domains=(SHOP,)))
    state = done(state, c.UpgradeService(id=1, launch=routed(SHOP.name, "own.example")))
    assert targets(state) == [("own.example", 1), ("shop.example", 2)]
    assert targets(done(state, c.RemoveStack(id=2))) == [("shop.example", 1), ("own.example", 1)]


def test_labels_give_way_to_fields_and_to_traefik() -> None:
    state = site(launch=routed(SHOP.name))
    assert targets(done(state, create(1, SHOP))) == [("shop.example", 2)]
    assert targets(done(state, create(2, launch=launch(image_uuid="docker:traefik:3")))) == []


def test_successor_shares_the_requests_and_gets_the_domains_at_the_finish() -> None:
    state = play(Planner(), with_service(site(), "next"), Random(0))
    state = done(state, c.UpgradeToService(id=1, to_id=2, final_scale=1))
    assert targets(state) == [("shop.example", 1), ("shop.example", 2)]
    assert targets(play(Planner(), done(state, c.RollBackUpgrade(id=1)), Random(0))) == [("shop.example", 1)]
    state = done(done(state, c.SetServiceState(id=1, state="upgraded")), c.FinishUpgrade(id=1))
    assert targets(state) == [("shop.example", 2)]


def test_balancer_comes_with_the_first_domain_and_goes_a_while_after_the_last() -> None:
    planner, rng = Planner(), Random(0)
    state = play(planner, done(site(), c.SetSetting(name="lb.image", value="mirror/haproxy:3")), rng)
    first = balancer(state)
    assert first is not None
    assert (first.state, first.launch.image) in {(each, "mirror/haproxy:3") for each in ("activating", "active")}
    ports = [(row.host_id, port.public) for row in state.containers.values() for port in row.ports]
    assert sorted(ports) == [(1, 80), (1, 443), (2, 80), (2, 443)]
    now = NOW
    for domains in ((), (SHOP,), ()):
        state = done(state, c.UpdateService(id=1, domains=domains))
        state = play(planner, play(planner, state, rng, now=now), rng, now=(now := now + GRACE_MS - 1))
        assert balancer(state) == first
    state = play(planner, state, rng, now=now + 1)
    assert [row.name for row in state.stacks.values() if row.removed is None] == ["shop", "other"]


def test_balancer_stays_stopped_and_comes_again_if_it_is_removed() -> None:
    planner, rng = Planner(), Random(0)
    state = play(planner, done(play(planner, site(), rng), c.DeactivateService(id=2)), rng)
    assert [row.state for row in state.services.values() if is_built_in_balancer(row)] == ["inactive"]
    for removal in (c.RemoveService(id=2), c.RemoveStack(id=3)):
        again = balancer(play(Planner(), done(state, removal), rng))
        assert again is not None
        assert again.id == 3


def test_people_can_neither_make_nor_join_the_built_in_balancer() -> None:
    state = play(Planner(), site(), Random(0))
    own = create(
        1, kind="loadBalancerService", launch=state.services[2].launch, balancer=BalancerConfig(is_built_in=True)
    )
    for command in (own, create(3), c.UpdateStack(id=3, name="mine"), c.UpdateService(id=2, name="mine")):
        assert "kept for domains" in refusal(state, command)
    for early in (
        c.CreateStack(uuid="u", environment_id=5, name=BUILT_IN_STACK.upper()),
        c.UpdateStack(id=1, name=BUILT_IN_STACK),
    ):
        assert "kept for domains" in refusal(site(), early)


def test_restricted_members_publish_their_services_and_leave_the_rest_alone() -> None:
    state = play(Planner(), site(domains=(SHOP,), launch=launch(privileged=True)), Random(0))
    done(state, create(2, Domain(name="mine.example"), is_restricted=True))
    shadow = Domain(name=SHOP.name, path="/login")
    assert "belongs to" in refusal(state, create(2, shadow, is_restricted=True))
    for command in (
        create(1, shadow, is_restricted=True),
        c.UpdateService(id=1, domains=(), is_restricted=True),
        c.DeactivateService(id=2, is_restricted=True),
        c.RemoveStack(id=3, is_restricted=True),
    ):
        assert "role restricted" in refusal(state, command)


def test_restricted_members_turn_no_labels_off_with_an_image_named_traefik() -> None:
    state, image = site(launch=routed(SHOP.name)), launch(image_uuid="docker:mine/traefik")
    alone = c.CreateContainer(uuid="u", name="mine", environment_id=5, launch=image, is_restricted=True)
    for command in (create(2, launch=image, is_restricted=True), alone):
        assert targets(done(state, command)) == [("shop.example", 1)]


def test_restricted_members_do_not_wait_for_the_ports_of_the_built_in_balancer() -> None:
    """They would get them on a new host, or during an upgrade; and with them the requests for all names."""
    state = play(Planner(), done(site(), create(2, launch=launch(ports=("80:80",)), is_restricted=True)), Random(0))
    secure = launch(ports=("443:8443",))
    for command in (
        c.UpgradeService(id=2, launch=secure, is_restricted=True),
        c.CreateContainer(uuid="u", name="mine", environment_id=5, launch=secure, is_restricted=True),
    ):
        assert "port 443" in refusal(state, command)
    done(state, c.UpgradeService(id=2, launch=launch(ports=("443:443/udp", "8080:80")), is_restricted=True))
    done(state, c.RemoveService(id=2, is_restricted=True))


def with_users(count: int) -> tuple[Domain, ...]:
    options = DomainOptions(basic_auth=tuple(f"u{n}:$2y$05${'.' * 53}" for n in range(16)))
    return tuple(Domain(name=f"n{n}.of{count}.example", custom_options=options) for n in range(count))


def test_users_of_an_environment_are_bounded() -> None:
    assert "at most 256 users" in refusal(site(domains=with_users(16)), create(2, *with_users(1)))
