"""Every field of every type and every action's input: what breaks a rule is refused by its name and changes nothing.

Beside each bad value a good one is taken, so that refusing everything does not pass.
"""

from typing import Any

import pytest

from node.api.definitions import BY_ID, DEFINITIONS, definition_of_row
from node.api.definitions.definition import Definition, define
from node.api.resources.parse import MAX_JSON_DEPTH
from tests.node.api.trials import trial, verdict
from tests.node.api.walk import owner_of, without_projects
from tests.node.api.world import OWN, World

MADE = [one for one in DEFINITIONS if one.create is not None]
KEPT = [one for one in MADE if one.fetch is None]
"""The others are made only in a swarm: tests/live/test_swarm_stacks.py."""
CHANGED = [one for one in DEFINITIONS if one.update is not None and one.fetch is None]
ACTING = [one for one in DEFINITIONS if one.actions and one.rows is not None and one.find is not None]
UNIQUE = {
    "dnsService",
    "machine",
    "environment",
    "externalService",
    "loadBalancerService",
    "password",
    "project",
    "service",
}
"""Types of which two cannot be called the same, besides those whose schema says so."""


HAS_NONE = define("string")


async def rows_of(world: World, definition: Definition) -> list[Any]:
    """What those who are asked here may change, if it can be changed."""
    rows = without_projects(definition, (await world.root.get(f"/v1/{definition.plural}?sort=id")).data)
    return [row for row in rows if owner_of(row) in (OWN, None)] or rows


@pytest.mark.parametrize("definition", MADE, ids=lambda one: one.id)
async def test_new_one_with_a_bad_value_in_any_field_is_refused_by_its_name(
    definition: Definition, world: World
) -> None:
    tried = trial(world, definition)
    await tried.refuse("POST", f"/v1/{definition.plural}", definition.id, "create", tried.good.body(definition.id))
    tried.check()


@pytest.mark.parametrize("definition", KEPT, ids=lambda one: one.id)
async def test_new_one_with_a_good_value_in_any_field_is_made_and_shows_it(
    definition: Definition, world: World
) -> None:
    tried = trial(world, definition)
    await tried.take("POST", f"/v1/{definition.plural}", definition.id, "create", tried.good.body(definition.id))
    tried.check()


@pytest.mark.parametrize("definition", CHANGED, ids=lambda one: one.id)
async def test_change_to_a_bad_value_of_any_field_is_refused_by_its_name(definition: Definition, world: World) -> None:
    tried = trial(world, definition)
    await tried.refuse("PUT", (await rows_of(world, definition))[0]["links"]["self"], definition.id, "update", {})
    tried.check()


@pytest.mark.parametrize("definition", CHANGED, ids=lambda one: one.id)
async def test_change_to_a_good_value_of_any_field_is_made_and_shows_it(definition: Definition, world: World) -> None:
    tried = trial(world, definition)
    # These settings take no plain word.
    row = next(
        each for each in await rows_of(world, definition) if not each["id"].startswith(("1s!acme.", "1s!alert."))
    )
    if definition.id == "project":  # Only an empty one changes its orchestration.
        row = (await tried.caller.client.ask("POST", "/v1/projects", {"name": "empty"}, tried.caller.headers)).body
        tried = trial(world, definition)
    await tried.take("PUT", row["links"]["self"], definition.id, "update", {})
    tried.check()


@pytest.mark.parametrize("definition", MADE, ids=lambda one: one.id)
async def test_new_one_without_what_it_needs_is_refused_by_its_name(definition: Definition, world: World) -> None:
    tried = trial(world, definition)
    body = tried.good.body(definition.id)
    for name, spec in definition.fields.items():
        if name in body and spec.required:
            rest = {key: value for key, value in body.items() if key != name}
            answer, is_same = await tried.ask("POST", f"/v1/{definition.plural}", rest)
            assert (*verdict(answer), is_same) == (422, "MissingRequired", name, True)


@pytest.mark.parametrize("definition", KEPT, ids=lambda one: one.id)
async def test_body_that_is_too_deep_is_refused_whole(definition: Definition, world: World) -> None:
    tried = trial(world, definition)
    nested: list[Any] = []
    for _ in range(MAX_JSON_DEPTH - 2):
        nested = [nested]
    for value, status in ((nested, 201), ([nested], 400)):
        body = {**tried.good.body(definition.id), "not a field": value}
        answer, is_same = await tried.ask("POST", f"/v1/{definition.plural}", body)
        assert (answer.status, is_same) == (status, status == 400), answer.body


@pytest.mark.parametrize("definition", [one for one in MADE if one.identify is None], ids=lambda one: one.id)
async def test_second_one_of_the_same_name_is_refused_where_names_are_unique(
    definition: Definition, world: World
) -> None:
    tried = trial(world, definition)
    url, body = f"/v1/{definition.plural}", tried.good.body(definition.id)
    if definition.fields.get("name", HAS_NONE).create:
        body.setdefault("name", "good")
    assert (await tried.caller.client.ask("POST", url, body, tried.caller.headers)).status == 201
    before = world.replica.state
    answer = await tried.caller.client.ask("POST", url, body, tried.caller.headers)
    if definition.id == "registry":
        assert (answer.status, answer.body["code"]) == (400, "ServerAddressUsed")
    elif definition.id in UNIQUE or any(spec.unique for spec in definition.fields.values()):
        assert (answer.status, answer.body["code"], world.replica.state is before) == (422, "NotUnique", True)
    else:
        assert answer.status == 201, answer.body["detail"]


@pytest.mark.parametrize("definition", ACTING, ids=lambda one: one.id)
async def test_action_is_done_where_it_is_offered_and_refused_everywhere_else(
    definition: Definition, world: World
) -> None:
    tried = trial(world, definition)
    concrete = definition_of_row(None, definition)
    for row in await rows_of(world, definition):
        url = row["links"]["self"]
        assert verdict((await tried.ask("POST", f"{url}/?action=nonsense", {}))[0])[:2] == (422, "InvalidAction")
        shown = (await tried.ask("GET", url, None))[0].body["actions"]
        for action in concrete.actions:
            body = tried.good.body(action.input or "") if action.input in tried.good.schemas else {}
            answer, is_same = await tried.ask("POST", f"{url}/?action={action.name}", body)
            if action.later is not None:
                assert (verdict(answer)[1], is_same) == ("ActionNotAvailable", True)
            elif action.name in shown:
                assert answer.status in (200, action.status), (url, action.name, answer.body)
            else:
                assert (answer.status in (403, 409, 422), is_same) == (True, True), (url, action.name, answer.body)


@pytest.mark.parametrize("definition", ACTING, ids=lambda one: one.id)
async def test_action_with_a_bad_value_is_refused_by_its_name(definition: Definition, world: World) -> None:
    tried = trial(world, definition)
    for row in await rows_of(world, definition):
        shown = (await tried.ask("GET", row["links"]["self"], None))[0].body["actions"]
        for action in (BY_ID[row["type"]] if definition.id == "service" else definition).actions:
            if action.name in shown and action.input is not None and action.later is None:
                await tried.refuse("POST", shown[action.name], action.input, "create", tried.good.body(action.input))
    tried.check()
