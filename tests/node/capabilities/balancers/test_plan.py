"""From the state to HAProxy's configuration.  CORRAL_REWRITE=1 writes the golden files again."""

import os
import re
from pathlib import Path
from typing import Any

import pytest
from hypothesis import example, given, strategies as st
from msgspec.structs import replace

from node.capabilities.balancers.plan.config import HaproxyConfig, render_config
from node.capabilities.balancers.plan.layout import plan_targets
from node.capabilities.balancers.plan.runtime import ProxyStats, first_error_in, parse_stats, plan_commands
from node.capabilities.balancers.plan.targets import BalancerTargets, ContainerServer
from node.model import (
    ContainerStatus,
    Domain,
    DomainIssuer,
    DomainOptions,
    ExternalTarget,
    HealthCheck,
    PortRule,
    ServiceLink,
    State,
    Stickiness,
)
from node.plan.host.spec import render_spec
from protocol.ids import NodeId
from tests.fakes.balancers import BALANCER, EMPTY, balancing, changed, planned, serving
from tests.fakes.states import launch, node_id

GOLDEN = Path(__file__).with_name("golden")
HOSTILE = (
    "a\n  program x",
    "a b",
    "a#b",
    "'",
    '"',
    "${HOME}",
    "\\",
    "%[env(A)]",
    "}",
    "-f",
    "a,b)",
    "\0",
    "\r",
    "ü€",
    "*",
)
TWO = serving(serving(EMPTY, 1, "10.42.1.2", "10.42.1.3"), 2, "10.42.2.2", host_id=2)


def rule(service_id: int | None = 1, **fields: Any) -> PortRule:
    return replace(PortRule(source_port=80, service_id=service_id, target_port=8000), **fields)


def rendered(state: State) -> HaproxyConfig:
    layout, finder = planned(state)
    return render_config(layout, plan_targets(layout, finder))


def addresses(state: State, *rules: PortRule, lost: tuple[NodeId, ...] = ()) -> list[str]:
    (servers,) = plan_targets(*planned(balancing(state, *rules), *lost)).servers.values()
    return [server.address for server in servers]


def hostile_state(text: str) -> State:
    check = HealthCheck(port=1, request_line=f"GET /{text} HTTP/1.1\\r\\n{text}: {text}\\r\\nHost: {text}")
    state = serving(TWO, 3, external=ExternalTarget(addresses=(text, "192.0.2.9"), health_check=check))
    state = serving(state, 4, text, external=ExternalTarget(hostname=text))
    rules = (
        rule(3, hostname=text),
        rule(4, path=text),
        rule(3, hostname="a", path=f"/{text}"),
        rule(hostname=f"*{text}"),
    )
    return balancing(state, *rules, stickiness=Stickiness(name=text, cookie=text, domain=text))


def _rules() -> State:
    check = HealthCheck(port=81, request_line="GET /ping HTTP/1.0")
    state = serving(TWO, 3, kind="externalService", external=ExternalTarget(hostname="db.example", health_check=check))
    rules = [
        rule(),
        rule(2, path="/static"),
        rule(2, hostname="*.example.com"),
        rule(hostname="example.com"),
        rule(2, hostname="example.com", path="/api"),
        rule(2, hostname="old.example.com", priority=1),
        rule(3, protocol="tcp", source_port=5432, send_proxy=True),
    ]
    return balancing(state, *rules, stickiness=Stickiness(nocache=True), custom_defaults="timeout server 9s\n")


def _built_in() -> State:
    issuer = DomainIssuer(id=1, uuid="issuer", created=0, environment_id=5, cert="", thumbprint="thumbprint")
    state = serving(EMPTY, 1, "10.42.1.2", domains=(Domain(name="a.example"), Domain(name="b.example", port=81)))
    return balancing(replace(state, domain_issuers={1: issuer}), is_built_in=True)


def _with_options(**fields: Any) -> State:
    users = (f"ann:$2y$05${'.' * 53}",)
    closed = DomainOptions(allow=("10.0.0.0/8",), basic_auth=users, rate_limit=60, strip_prefix=True, log_requests=True)
    domains = (
        Domain(name="a.example"),
        Domain(name="a.example", path="/admin", custom_options=replace(closed, **fields)),
        Domain(name="www.a.example", custom_options=DomainOptions(plain_http=True, redirect="a.example")),
    )
    settings = {"trusted.proxies": "192.0.2.0/24 proxy-protocol:2001:db8::1"}
    return replace(serving(_built_in(), 1, "10.42.1.2", domains=domains), settings=settings)


@pytest.mark.parametrize("text", ["a.example\n", "::1%\nx", "%[env(A)].example", f"a:$2y$31${'.' * 53}"])
def test_route_with_an_invalid_option_is_closed(text: str) -> None:
    for state in (_with_options(allow=(text,)), _with_options(basic_auth=(text,)), _with_options(redirect=text)):
        assert "a.example/admin closed\n" in "".join(rendered(state).maps.values())


@pytest.mark.parametrize(
    ("name", "state"), [("options", _with_options()), ("rules", _rules()), ("built-in", _built_in())]
)
def test_configuration_is_the_golden_one(name: str, state: State) -> None:
    config, file = rendered(state), GOLDEN / f"{name}.cfg"
    text = config.text + "".join(f"\n# {name}\n{content}" for name, content in config.maps.items())
    if os.environ.get("CORRAL_REWRITE"):
        file.write_text(text)
    assert text == file.read_text()


def _hostile_examples(test: Any) -> Any:
    for text in HOSTILE:
        test = example(text)(test)
    return test


@_hostile_examples
@given(st.text(max_size=12) | st.lists(st.sampled_from((*HOSTILE, "%0a", "%20", "a")), max_size=4).map("".join))
def test_no_text_of_a_user_is_more_than_a_word(text: str) -> None:
    config, harmless = rendered(hostile_state(text)), rendered(hostile_state("harmless"))
    word = r"(?:[\w./:~@+=-]|\\x[0-9a-f]{2})+"
    host, path = r"req\.fhdr\(host\),field\(1,:/\),rtrim\(\.\),lower", r"var\(txn\.path\)"
    lookup = rf"{host},(concat\(,txn\.path\),map_beg|map_str)\(\w+\.map\)"
    shapes = (
        rf"(default_)?backend \w+|description \w+|cookie {word} insert( domain {word})? dynamic",
        rf"use_backend \w+ if( \{{ ({host}|{path}) -m (str|beg|end) -- {word} \}})+",
        rf"http-request set-var\(txn\.backend\d\) {lookup}",
        r"use_backend %\[var\(txn\.backend\d\)\] if \{ var\(txn\.backend\d\) -m found \}",
        rf"server {word} {word}( resolvers names resolve-prefer ipv4 init-addr none)?( check[a-z0-9 ]+)?",
        rf"http-check send meth GET uri {word} ver HTTP/1\.[01]( hdr {word} {word})*",
    )
    for line in set(config.text.split("\n")) - set(harmless.text.split("\n")):
        assert any(re.fullmatch(shape, line.strip(" "), re.ASCII) for shape in shapes), line
    for content in config.maps.values():
        assert re.fullmatch(r"([\w./:~@+=-]+ \w+\n)+", content, re.ASCII)


def test_many_host_names_cost_one_rule() -> None:
    config = rendered(balancing(TWO, *(rule(hostname=f"site{number}.example") for number in range(500))))
    assert [each.count("use_backend") for each in config.text.split("\nfrontend ")[2:]] == [2, 1], "port and relay"


def test_targets_are_the_containers_that_dns_would_name() -> None:
    assert addresses(TWO, rule(1), rule(2)) == ["10.42.1.2", "10.42.1.3", "10.42.2.2"]
    assert addresses(TWO, rule(1), rule(2), lost=(node_id(1),)) == ["10.42.2.2"]
    sick = ContainerStatus(status="running", starts=1, health="unhealthy")
    for fields in ({"desired": "stopped"}, {"sidekick": "side"}, {"seen": sick}, {"restarts_wanted": 1}):
        assert addresses(changed(TWO, 101, **fields), rule()) == ["10.42.1.3"], fields


@pytest.mark.parametrize("fields", [{"state": "deactivating"}, {"environment_id": 6}])
def test_service_that_is_inactive_or_of_another_environment_gives_no_targets(fields: dict[str, Any]) -> None:
    assert addresses(serving(EMPTY, 1, "10.42.1.2", **fields), rule()) == []


def test_aliases_that_lead_to_each_other_give_each_target_once() -> None:
    def links(*ids: int) -> tuple[ServiceLink, ...]:
        return tuple(ServiceLink(id=each, service_id=each) for each in ids)

    state = serving(serving(TWO, 3, kind="dnsService", links=links(4, 2)), 4, kind="dnsService", links=links(3, 2))
    assert addresses(serving(state, 2, "10.42.2.2", links=links(1)), rule(4)) == ["10.42.2.2"]


def test_selectors_find_services_and_containers() -> None:
    labelled = launch(labels={"tier": "web"})
    assert addresses(serving(TWO, 2, "10.42.2.2", launch=labelled), rule(None, selector="tier=web")) == ["10.42.2.2"]
    state = changed(serving(TWO, 3, selector_container="tier=web"), 102, launch=labelled)
    assert addresses(state, rule(3)) == ["10.42.1.3"]


@pytest.mark.parametrize("is_external", [False, True])
def test_domains_times_targets_are_bounded_and_small_services_keep_all_theirs(is_external: bool) -> None:
    many = tuple(f"10.42.3.{number}" for number in range(1, 65))
    domains = tuple(Domain(name=f"n{port}.example", port=port) for port in range(1, 499))
    state = serving(TWO, 1, "10.42.1.2", "10.42.1.3", domains=(Domain(name="z.example", port=8000),))
    external = ExternalTarget(addresses=many) if is_external else None
    state = serving(state, 3, *(() if is_external else many), external=external, domains=domains)
    text = rendered(balancing(state, is_built_in=True)).text
    assert 16_000 < text.count("    server ") < 16_400
    assert text.count(":8000\n") == 2


def test_new_servers_come_before_old_ones_go_and_only_lost_ones_are_cut_off() -> None:
    wanted = BalancerTargets({"b": (ContainerServer("new", 1),)}, lost=frozenset({"lost", "just-lost"}))
    up, busy = ProxyStats("UP"), ProxyStats("MAINT", connections=1, status_age=3)
    shown = {"old:1": up, "busy:1": busy, "lost:1": busy, "just-lost:1": replace(busy, status_age=2)}
    shown |= {"idle:1": ProxyStats("MAINT"), "external_1_a:1": up, "BACKEND": up}
    assert plan_commands(wanted, {"b": shown}) == [
        "add server b/new:1 new:1",
        "set server b/new:1 state ready",
        "set server b/old:1 state maint",
        "set server b/busy:1 state maint",
        "set server b/lost:1 state maint",
        "shutdown sessions server b/lost:1",
        "set server b/just-lost:1 state maint",
        "del server b/idle:1",
    ]


@given(st.text(st.sampled_from("a1²,;\n\x1b -")))
def test_any_answer_of_a_container_can_be_read(text: str) -> None:
    shown = parse_stats(f"# pxname,svname,scur,stot\na,{text}")
    assert all(re.fullmatch(r"[\w-]+", name) for servers in shown.values() for name in servers)
    assert first_error_in(text).isprintable()


def test_host_decides_the_command_of_a_balancer_but_not_of_its_sidekicks() -> None:
    state = balancing(EMPTY)
    row = replace(state.containers[BALANCER * 100 + 1], launch=launch(command=("sh",)))
    spec, side = render_spec(row, state), render_spec(replace(row, sidekick="side"), state)
    assert (spec.is_balancer, spec.launch.entry_point) == (True, ("haproxy",))
    assert (side.is_balancer, side.launch.command) == (False, ("sh",))
