"""Lists of every type agree with themselves: filters, order, pages and included links, as the schemas offer them.

No second implementation of filters stands here: a condition and its opposite must part the list in two, pages must add
up to it, and so on.
"""

from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import quote

import pytest

from node.api.definitions import DEFINITIONS
from node.api.definitions.definition import Definition
from tests.node.api.trials import Trial, trial
from tests.node.api.world import World

LISTED = [one for one in DEFINITIONS if one.rows is not None and one.find is not None]
OPPOSITES = (("eq", "ne"), ("lt", "gte"), ("gt", "lte"), ("like", "notlike"))


async def rows(tried: Trial, definition: Definition, query: str) -> list[Any]:
    answer = await tried.caller.client.get(f"/v1/{definition.plural}?{query}", **tried.caller.headers)
    return answer.data


def ids(listed: list[Any]) -> list[Any]:
    return [row["id"] for row in listed]


def filters(tried: Trial, definition: Definition) -> Iterator[tuple[str, list[str]]]:
    offered: Mapping[str, Any] = tried.good.schemas[definition.id]["collectionFilters"]
    return ((name, each["modifiers"]) for name, each in offered.items())


@pytest.mark.parametrize("definition", LISTED, ids=lambda one: one.id)
async def test_filter_and_its_opposite_part_a_list_in_two(definition: Definition, world: World) -> None:
    tried = trial(world, definition)
    everything = await rows(tried, definition, "limit=-1")
    for name, modifiers in filters(tried, definition):
        known = ids(await rows(tried, definition, f"{name}_notnull=&limit=-1"))
        assert known == [row["id"] for row in everything if row.get(name) is not None], name
        assert sorted([*known, *ids(await rows(tried, definition, f"{name}_null=&limit=-1"))]) == sorted(
            ids(everything)
        )
        for value in {str(row[name]) for row in everything if row.get(name) is not None}:
            for one, other in OPPOSITES:
                if one in modifiers:
                    found = [
                        ids(await rows(tried, definition, f"{name}_{each}={quote(value)}")) for each in (one, other)
                    ]
                    assert sorted(found[0] + found[1]) == sorted(known), (name, one, value)
            same = [row["id"] for row in everything if str(row.get(name)) == value]
            assert ids(await rows(tried, definition, f"{name}={quote(value)}")) == same, (name, value)


@pytest.mark.parametrize("definition", LISTED, ids=lambda one: one.id)
async def test_order_by_any_field_keeps_every_row_and_turns_round(definition: Definition, world: World) -> None:
    tried = trial(world, definition)
    everything = await rows(tried, definition, "limit=-1")
    for name, _ in filters(tried, definition):
        upwards, downwards = [await rows(tried, definition, f"sort={name}&order={way}") for way in ("asc", "desc")]
        assert sorted(ids(upwards)) == sorted(ids(everything)) == sorted(ids(downwards))
        assert [row.get(name) for row in upwards] == [row.get(name) for row in downwards][::-1]


@pytest.mark.parametrize("definition", LISTED, ids=lambda one: one.id)
async def test_pages_put_together_are_the_list_forwards_and_backwards(definition: Definition, world: World) -> None:
    tried = trial(world, definition)

    async def turn(url: str | None, way: str) -> list[Any]:
        pages = []
        while url is not None:
            pages.append((await tried.caller.client.get(url, **tried.caller.headers)).body)
            url = pages[-1]["pagination"][way]
        return pages

    everything = ids(await rows(tried, definition, "limit=-1"))
    pages = await turn(f"/v1/{definition.plural}?limit=2", "next")
    assert [identity for page in pages for identity in ids(page["data"])] == everything
    assert {page["pagination"]["partial"] for page in pages} == {len(everything) > 2}
    back = await turn(pages[-1]["pagination"]["previous"], "previous")
    assert [page["data"] for page in back] == [page["data"] for page in pages[-2::-1]]


@pytest.mark.parametrize("definition", LISTED, ids=lambda one: one.id)
async def test_included_link_is_what_its_url_gives(definition: Definition, world: World) -> None:
    tried = trial(world, definition)
    for name in tried.good.schemas[definition.id]["includeableLinks"]:
        for row in await rows(tried, definition, f"include={name}"):
            for link, url in row["links"].items():
                if link.lower() == name:
                    answer = await tried.caller.client.get(url, **tried.caller.headers)
                    shown = answer.body.get("data", answer.body) if answer.status == 200 else None
                    assert row[link] == shown, (row["id"], link)


@pytest.mark.parametrize("definition", LISTED, ids=lambda one: one.id)
async def test_chosen_fields_are_those_of_the_whole_resource(definition: Definition, world: World) -> None:
    tried = trial(world, definition)
    everything = await rows(tried, definition, "limit=-1")
    for row in everything[:3]:
        for chosen in (["id"], ["links"], ["actions", "state"], list(row)[4:][::3], list(row)):
            wanted = [name for name in chosen if name in row]
            picked = {"id": row["id"], "type": row["type"], **{name: row[name] for name in wanted}}
            (listed,) = [
                each
                for each in await rows(tried, definition, f"limit=-1&fields={','.join(wanted)}")
                if (each["id"], each["type"]) == (row["id"], row["type"])
            ]
            assert listed == picked
            if row["id"] is not None:
                url = f"/v1/{definition.plural}/{row['id']}?fields={','.join(wanted)}"
                assert set((await tried.caller.client.get(url, **tried.caller.headers)).body) == set(picked)
