"""Names that follow one state after the other: always those of the state, at the cost of what changed."""

from operator import sub
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from dns.frozenmap import FrozenMap
from dns.messages import decode_body, encode_frame, parts_of
from dns.zone import Aname, Record, make_zone
from node.model import (
    DEFAULT_ENVIRONMENT_ID,
    Container,
    ContainerStatus,
    ExternalTarget,
    Host,
    Service,
    ServiceLink,
    Stack,
    State,
)
from node.plan.host import aliases
from node.plan.host.names import NameRenderer, NameTable, render_names
from node.state.tables.service_links import MAX_LINKS
from node.steps import Steps
from protocol.ids import NodeId
from tests.fakes.crowds import STEP, timed
from tests.fakes.states import found, launch, node_id

NAMES = (
    "web",
    "Web",
    "db",
    "x_y",
    "a" * 63,
    "a" * 64,
    "A" * 255,
    "rancher-metadata",
    "web.shop",
    "",
    "ü",
    "İ",
    "a b",
    ".",
)
ALIASES = (*NAMES, "db.internal", ".".join(["abc"] * 32), "a." * 70, "corral-dns")
ADDRESSES = ("10.42.0.2", "10.42.0.3", "10.42.1.2", None, "", "nonsense", "10.42.0.02", "::1", "10.42.0.2/24")
EXTERNALS = (ExternalTarget(addresses=("192.0.2.7",)), ExternalTarget(hostname="DB.example.com."))
ENVIRONMENTS = (DEFAULT_ENVIRONMENT_ID, DEFAULT_ENVIRONMENT_ID, DEFAULT_ENVIRONMENT_ID, 7)


def random_row(table: str, row_id: int, rng: Random) -> Any:
    """Return a row whose fields have the right types, and little else."""
    common: dict[str, Any] = {
        "id": row_id,
        "uuid": f"{table}-{row_id}",
        "created": 1,
        "removed": rng.choice((None, None, None, 2)),
    }
    place: dict[str, Any] = {"environment_id": rng.choice(ENVIRONMENTS), "name": rng.choice(NAMES)}
    match table:
        case "hosts":
            return Host(**common, **place, node=node_id(row_id))
        case "stacks":
            return Stack(**common, **place)
        case "services":
            links = tuple(
                ServiceLink(id=each, service_id=rng.randrange(9), name=rng.choice(ALIASES))
                for each in range(rng.randrange(4))
            )
            kind: dict[str, Any] = {
                "kind": rng.choice(("service", "service", "dnsService")),
                "state": rng.choice(("active", "active", "inactive")),
            }
            if kind["kind"] == "service":
                kind["selector_container"] = rng.choice(("", "", "tier", "tier=a", "tier!=a"))
                kind["external"] = rng.choice((None, None, None, *EXTERNALS))
            if (kind["kind"], kind["state"]) == ("service", "active"):
                kind["vip"] = f"169.254.64.{row_id}"
            return Service(**common, **place, **kind, stack_id=rng.randrange(1, 5), launch=launch(), links=links)
        case _:
            seen = ContainerStatus(status=rng.choice(("running", "running", "exited", "gone")))
            return Container(
                **common,
                **place,
                launch=launch(labels=rng.choice(({}, {"tier": "a"}, {"tier": "b"}))),
                service_id=rng.choice((None, *range(8))),
                host_id=rng.choice((None, *range(5))),
                address=rng.choice(ADDRESSES),
                desired=rng.choice(("running", "running", "stopped")),
                seen=seen,
            )


def next_state(state: State, rng: Random) -> State:
    """Return a state with one to a few rows written or dropped, whatever they refer to."""
    for _ in range(rng.choice((1, 1, 2, 20))):
        table, row_id = rng.choice(("hosts", "stacks", "services", "containers", "containers")), rng.randrange(1, 9)
        rows = dict(getattr(state, table))
        if rng.random() < 0.2:
            rows.pop(row_id, None)
        else:
            rows[row_id] = random_row(table, row_id, rng)
        state = replace(state, **{table: rows})
    return state


@pytest.mark.parametrize("seed", range(30))
def test_any_rows_give_names_that_a_server_takes_and_the_same_by_any_way(seed: int) -> None:
    rng, state, renderer = Random(seed), found(), NameRenderer(DEFAULT_ENVIRONMENT_ID, 1)
    for _ in range(40):
        state = next_state(state, rng)
        dead = frozenset(node_id(each) for each in range(1, 5) if rng.random() < 0.2)
        table = followed(renderer, state, dead)
        assert table == render_names(state, DEFAULT_ENVIRONMENT_ID, dead, 1)
        zone = make_zone(1, table.names, scopes=table.scopes)
        assert zone.skipped == ()
        assert zone.names == table.names
        for part in parts_of(zone):
            assert decode_body(encode_frame(part)[4:]) == part


def followed(renderer: NameRenderer, state: State, dead: frozenset[NodeId] = frozenset()) -> NameTable:
    for _ in renderer.follow(state, dead):
        pass
    return renderer.table


def linked(consumers: int, links: int, scale: int) -> State:
    """Return an environment whose services all have links to one service, `target`, which runs `scale` containers."""
    stack = Stack(id=1, uuid="k", created=1, environment_id=DEFAULT_ENVIRONMENT_ID, name="shop")
    row = Service(
        id=0, uuid="s", created=1, environment_id=DEFAULT_ENVIRONMENT_ID, name="target", stack_id=1, launch=launch()
    )
    services = {1: replace(row, id=1)}
    for each in range(2, consumers + 2):
        given = tuple(ServiceLink(id=each * links + n, service_id=1, name=f"alias{n}") for n in range(links))
        services[each] = replace(row, id=each, name=f"web{each}", links=given)
    container = Container(
        id=0, uuid="c", created=1, environment_id=DEFAULT_ENVIRONMENT_ID, name="", launch=launch(), service_id=1
    )
    seen = ContainerStatus(status="running")
    containers = {
        each: replace(container, id=each, name=f"c{each}", address=f"10.42.{each // 250}.{each % 250}", seen=seen)
        for each in range(scale)
    }
    return replace(found(), stacks={1: stack}, services=services, containers=containers)


def test_names_are_as_many_as_rows_and_aliases_and_not_their_product() -> None:
    names: Any = render_names(linked(20, 256, 600), DEFAULT_ENVIRONMENT_ID, frozenset(), 1).names
    assert len(names) == 20 * 256 + 21 + 600 + 1
    texts = [each for record in names.values() for each in (record.targets if isinstance(record, Aname) else record)]
    assert len(texts) == 20 * 256 + 600 + 600 + 1
    zone = make_zone(1, names)
    assert len(zone.gather(names["alias7.web2.shop.rancher.internal"])) == 600


@pytest.mark.tier(4)
def test_large_state_is_taken_in_many_small_pieces_and_a_change_of_it_in_one() -> None:
    state, renderer = linked(100, 256, 900), NameRenderer(DEFAULT_ENVIRONMENT_ID, 1)
    pieces = 0

    def follow() -> Steps[None]:
        nonlocal pieces
        for _ in renderer.follow(state, frozenset()):
            pieces += 1
            yield

    _, longest = timed(follow())
    assert pieces >= (100 * 256 + 900) / aliases.WORK_PER_STEP
    assert longest < STEP
    before = renderer.table.names
    containers = {**state.containers, 7: replace(state.containers[7], desired="stopped")}
    assert not list(renderer.follow(replace(state, containers=containers), frozenset())), "one piece"
    changed = [each for each, _ in renderer.table.names.changes_since(before)]
    assert {name for each in changed for name in each} == {"c7.rancher.internal", "target.shop.rancher.internal"}


@pytest.mark.tier(4)
def test_aliases_that_stand_for_each_other_hold_up_nothing() -> None:
    """Every one of 600 is linked to 256 others, half of them aliases: members may make them."""
    state, count = linked(0, 0, 1), 600
    row = state.services[1]
    services = {1: row}
    for each in range(2, count + 2):
        links = tuple(ServiceLink(id=n, service_id=2 + (each + n) % count, name=f"a{n}") for n in range(MAX_LINKS))
        kind: Any = "dnsService" if each % 2 else "service"
        services[each] = replace(row, id=each, name=f"web{each}", kind=kind, state="active", links=links)
    renderer = NameRenderer(DEFAULT_ENVIRONMENT_ID, 1)
    _, longest = timed(renderer.follow(replace(state, services=services), frozenset()))  # type: ignore[arg-type]
    assert longest < STEP
    assert "web3.shop.rancher.internal" in renderer.table.names


def test_links_that_lead_nowhere_are_followed_with_pauses() -> None:
    """Each service follows 65,536 links, through one alias to another one without any."""
    state = linked(0, 0, 1)
    row = state.services[1]
    services = {1: replace(row, kind="dnsService", state="active", links=())}
    for each in range(2, 42):
        links = tuple(ServiceLink(id=n, service_id=min(each - 1, 2), name=f"a{n}") for n in range(MAX_LINKS))
        services[each] = replace(services[1] if each == 2 else row, id=each, name=f"web{each}", links=links)
    renderer, names = NameRenderer(DEFAULT_ENVIRONMENT_ID, 1), FrozenMap[Record]().mutate()
    for each, service in services.items():
        renderer.services.note(each, f"{service.name}.shop", service.links, is_alias=each <= 2)
    rendered = [0]
    for _ in renderer.services.render(names, [], lambda name: None):
        rendered.append(len(renderer.services._given))
    assert max(map(sub, rendered[1:], rendered, strict=False), default=40) <= 4
    assert rendered[-1] >= 36


def test_links_beyond_those_of_an_environment_are_cut_by_age_of_their_service(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(aliases, "MAX_ENVIRONMENT_LINKS", 10)
    renderer = NameRenderer(DEFAULT_ENVIRONMENT_ID, 1)
    state = linked(4, 4, 1)
    served = {name for name in followed(renderer, state).names if name.startswith("alias")}
    assert {name.split(".")[1] for name in served} == {"web2", "web3"}
    assert renderer.services.unserved_links == 8
    services = {each: replace(row, links=()) if each == 3 else row for each, row in state.services.items()}
    served = {name for name in followed(renderer, replace(state, services=services)).names if name.startswith("alias")}
    assert {name.split(".")[1] for name in served} == {"web2", "web4"}
    assert renderer.services.unserved_links == 4


def test_links_beyond_those_of_a_service_are_cut() -> None:
    names = render_names(linked(1, MAX_LINKS + 1, 1), DEFAULT_ENVIRONMENT_ID, frozenset(), 1).names
    assert sum(name.startswith("alias") for name in names) == MAX_LINKS


def test_name_that_cannot_be_is_left_out_and_told_once() -> None:
    renderer, state = NameRenderer(DEFAULT_ENVIRONMENT_ID, 1), linked(1, 1, 2)
    state = replace(state, containers={**state.containers, 1: replace(state.containers[1], name="a" * 64)})
    for _ in range(2):
        assert "c0.rancher.internal" in followed(renderer, state).names
    assert renderer.left_out == ["a" * 64]
