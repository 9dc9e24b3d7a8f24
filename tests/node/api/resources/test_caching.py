"""A cached answer equals a freshly rendered one, whoever has asked before and whatever has changed since."""

from collections.abc import Sequence
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
import trio
from hypothesis import given, settings, strategies as st

from node.api.calls.call import Call, Urls
from node.api.definitions import BY_ID, definition_of_row
from node.api.derived.index import Index
from node.api.resources.caching import CACHED_TYPES, MAX_ENTRIES, MAX_ENTRY_BYTES, serialize
from node.api.resources.output import render
from node.api.v1 import Api
from node.auth.access import Caller
from node.commands import UpdateService
from node.model import Service
from protocol.ids import NodeId
from tests.node.api.client import BASE, context_of
from tests.node.api.resources.test_methods import report
from tests.node.api.world import OWN, World

SERVICE = BY_ID["service"]
CHANGES = ("service", "container", "host", "leader", "time")
VIEWS: Sequence[tuple[str, dict[str, str]]] = (
    ("/v1/services/{id}", {}),
    ("/v1/services/{id}", {"Host": "other.example"}),
    ("/v1/services/{id}?fields=name", {}),
    ("/v1/services/{id}?_role=readonly", {}),
    (f"/v1/projects/{OWN}/services/{{id}}", {}),
    ("/v1/services", {}),
)


def web_of(world: World) -> Service:
    return next(row for row in world.replica.state.services.values() if row.name == "web")


def call_of(world: World, **fields: Any) -> Call:
    state = world.replica.state
    call = Call(state, 0, Caller("admin"), None, "admin", Urls(BASE), Index(state), context_of(world.replica))
    return replace(call, **fields)


def change(world: World, what: str, lost: set[NodeId]) -> None:
    """Change one of the things that a service's answer shows, or change it back."""
    replica, web = world.replica, web_of(world)
    container = next(row for row in replica.state.containers.values() if row.service_id == web.id)
    if what == "service":
        replica.apply(UpdateService(id=web.id, description=f"{web.description}x"))
    elif what == "container":
        status = "exited" if container.seen.status == "running" else "running"
        report(replica, container.id, status=status, starts=1, external_id=container.seen.external_id)
    elif what == "host":
        lost ^= {replica.state.hosts[container.host_id or 0].node}
    elif what == "leader":
        replica.leaderless_since = None if replica.leaderless_since else replica.now
    else:
        replica.now += 400


async def compare(world: World, changes: Sequence[str]) -> None:
    """After each change, all callers ask in all ways: an API that remembers, and one that is new each time."""
    lost: set[NodeId] = set()
    context = context_of(world.replica, lost=lambda: lost)
    remembering = Api(context)
    for what in ("time", *changes):
        change(world, what, lost)
        for caller in world.callers:
            for target, headers in VIEWS:
                url, answers = target.format(id=f"1s{web_of(world).id}"), []
                for caller.client.api in (remembering, Api(context)):
                    response = await caller.client.raw("GET", url, headers={**caller.headers, **headers})
                    answers.append(response.body if response.status == 200 else response.status)
                assert answers[0] == answers[1], (what, caller.name, url)


@pytest.fixture(scope="module")
def own_world() -> World:
    """A world of its own, since the comparison replaces the callers' APIs and moves the clock."""
    return trio.run(World().build)


@settings(max_examples=3, deadline=None)
@given(changes=st.permutations(CHANGES * 2))
def test_cached_answers_equal_fresh_ones_across_changes_callers_and_time(own_world: World, changes: list[str]) -> None:
    trio.run(compare, own_world, changes)


@pytest.mark.parametrize("type_id", sorted(CACHED_TYPES))
def test_cached_type_reads_nothing_that_the_key_lacks(world: World, type_id: str) -> None:
    node = SimpleNamespace(lost=frozenset, replica=SimpleNamespace(stale_since=0))
    bare = call_of(world, node=node, now=None, query=None, client=None, log_index=None, fetched=None)
    definition = BY_ID[type_id]
    assert definition.rows is not None
    rows = [row for row in definition.rows(call_of(world)) if row and definition_of_row(row, definition) is definition]
    assert rows
    for row in rows:
        assert render(bare, definition, row)["type"] == type_id


def test_unchanged_service_is_rendered_once(world: World) -> None:
    call = call_of(world)
    assert serialize(call, SERVICE, web_of(world), None) is serialize(replace(call), SERVICE, web_of(world), None)


def test_cache_is_bounded_whatever_host_names_callers_send(world: World) -> None:
    call = call_of(world)
    for number in range(MAX_ENTRIES + 1):
        serialize(replace(call, urls=Urls(f"http://h{number}")), SERVICE, web_of(world), frozenset({"name"}))
    assert 0 < len(call.index.serialized) <= MAX_ENTRIES


def test_large_resource_is_not_cached(world: World) -> None:
    world.replica.apply(UpdateService(id=web_of(world).id, metadata={"text": "x" * MAX_ENTRY_BYTES}))
    call = call_of(world)
    assert len(serialize(call, SERVICE, web_of(world), None)) > MAX_ENTRY_BYTES
    assert not call.index.serialized
