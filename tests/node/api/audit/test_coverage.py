"""Every operation leaves the same audit entry, by whichever path it is requested."""

from collections.abc import Iterator
from typing import Any

import pytest

from node.api.audit.entries import UI_NAMES, UNAUDITED_ACTIONS, UNAUDITED_TYPES, is_audited_status
from node.api.definitions import BY_ID, DEFINITIONS
from tests.node.api.world import FOREIGN, OWN, World


def operations(world: World, type_id: str) -> Iterator[tuple[str, str, str, Any]]:
    """Yield the verb in the log, the method, the query and a valid body for each operation of a type."""
    yield "update", "PUT", "", {"description": "new"}
    yield "delete", "DELETE", "", None
    yield "delete", "POST", "?_method=DELETE&action=logs", None
    for action in BY_ID[type_id].actions:
        body = world.maker().body(action.input) if action.input in world.schemas else {}
        yield action.name, "POST", f"?action={action.name.upper()}", body


@pytest.mark.parametrize("type_id", [each.id for each in DEFINITIONS if each.find and each.id not in UNAUDITED_TYPES])
async def test_every_operation_by_every_path_is_logged_under_the_environment_of_its_row(
    world: World, type_id: str
) -> None:
    root, before, plural = world.root, world.replica.state, BY_ID[type_id].plural
    rows = (await root.get(f"/v1/{plural}")).body.get("data", ())
    for row in {(each["type"], each.get("state")): each for each in reversed(rows)}.values():
        owner = row["id"] if row["type"] == "project" else row.get("accountId")
        name = row["type"].replace("activeSetting", type_id)
        for collection in (plural, type_id, f"projects/{OWN}/{plural}", f"projects/{FOREIGN}/{plural}"):
            for verb, method, query, body in operations(world, row["type"]):
                root.audited.clear()
                answer = await root.ask(method, url := f"/v1/{collection}/{row['id']}{query}", body)
                world.replica.restore(before)
                is_logged = is_audited_status(answer.status) and verb not in UNAUDITED_ACTIONS
                events = [f"api.{UI_NAMES.get(name, name)}.{verb}"] if is_logged else []
                assert [each.event for each in root.audited] == events, url
                if is_logged and owner in (OWN, FOREIGN):
                    assert f"1a{root.audited[0].environment_id}" == owner, url


async def test_change_outside_of_environments_is_not_shown_to_the_members_of_the_scope(world: World) -> None:
    await world.root.make(f"/v1/projects/{OWN}/catalogsources", world.maker(word="other").body("catalogSource"))
    assert world.root.audited[-1].environment_id is None
