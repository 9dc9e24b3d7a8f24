"""For which containers a published domain resolves to the built-in balancer."""

from typing import Any

import pytest
from dnslib import DNSRecord
from msgspec.structs import replace

from dns.answer import Forward, answer_query
from dns.zone import DEFAULT_DOMAIN, Zone
from node import commands as c
from node.model import Domain, DomainCertificate, ExternalTarget, State
from node.plan.host.names import NameRenderer, render_names
from node.state.traffic.domains import BUILT_IN_SERVICE, BUILT_IN_STACK
from tests.fakes.balancers import BALANCER, balancing, serving
from tests.fakes.states import done, grown, launch, with_service, with_stack

ALL, OWN, ISSUED = ["shop", "other"], ["shop"], {"directory": "https://acme"}


def published(name: str, **certificate: Any) -> State:
    state = balancing(with_service(with_stack(grown(1)), domains=(Domain(name=name),)), is_built_in=True)
    row = DomainCertificate(id=1, uuid="c", created=0, environment_id=5, name=name, chain="", begins=0, ends=1)
    return replace(
        state,
        settings={"domain.suffix": "internal"},
        hosts={1: replace(state.hosts[1], address="10.0.0.1")},
        stacks=state.stacks | {2: replace(state.stacks[1], id=2, name=BUILT_IN_STACK)},
        services=state.services | {BALANCER: replace(state.services[BALANCER], name=BUILT_IN_SERVICE, stack_id=2)},
        domain_certificates={1: replace(row, **certificate)},
    )


def answered(state: State, name: str, kind: str = "A") -> list[str]:
    """Return the stacks whose query is not forwarded."""
    zone = Zone(serial=1, names=render_names(state, 5, frozenset(), 1).names)
    query = bytes(DNSRecord.question(name, kind).pack())
    found = {each: answer_query(query, zone, (f"{each}.{DEFAULT_DOMAIN}", DEFAULT_DOMAIN), ()) for each in ALL}
    return [each for each in ALL if not isinstance(found[each], Forward)]


@pytest.mark.parametrize(
    ("name", "certificate", "stacks"),
    [
        ("wiki.internal", {}, ALL),
        ("db.corp", {}, OWN),
        ("a.10-0-0-1.sslip.io", {}, ALL),
        ("shop.example.com", ISSUED, ALL),
        ("api.github.com", {}, OWN),
        ("a.10-0-0-2.sslip.io", {}, OWN),
        ("metadata.google.internal", {}, OWN),
        ("mail.example.com", ISSUED | {"challenge_record": "_acme-challenge.mail.example.com"}, OWN),
        ("*.amazonaws.com", {}, []),
    ],
)
def test_other_stacks_get_only_delegated_and_proven_names(name: str, certificate: Any, stacks: list[str]) -> None:
    assert answered(published(name, **certificate), name.replace("*", "s3")) == stacks


def test_other_uses_of_a_name_keep_the_outside_answer() -> None:
    state = published(name := "example.com", **ISSUED)
    assert answered(state, name, "MX") == []
    assert answered(serving(state, 2, launch=launch(ports=("25:25",))), name) == []
    assert answered(serving(state, 2, external=ExternalTarget(hostname=name)), name) == []
    assert answered(replace(state, containers={}), name) == []


def test_answer_goes_with_the_domain() -> None:
    state, renderer = published("wiki.internal"), NameRenderer(5, 1)
    for each in (state, without := done(state, c.UpdateService(id=1, domains=()))):
        list(renderer.follow(each, frozenset()))
    assert renderer.table == render_names(without, 5, frozenset(), 1)


def test_private_name_is_shared_only_while_the_setting_delegates_it() -> None:
    state, renderer = published("wiki.internal"), NameRenderer(5, 1)
    for each in (state, without := replace(state, settings={})):
        list(renderer.follow(each, frozenset()))
    assert (answered(without, "wiki.internal"), renderer.table) == (OWN, render_names(without, 5, frozenset(), 1))
