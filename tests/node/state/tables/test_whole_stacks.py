"""One command that makes a stack with its services and their links, or nothing of it."""

from typing import Any

import pytest

from node.commands import CreateStack, StackService
from node.model import DEFAULT_ENVIRONMENT_ID, Refused
from node.plan.leader.quotas.growth import LINK_BYTES, growths_of
from node.state.apply import apply
from tests.fakes.states import done, grown, launch, with_service, with_stack


def whole(*services: StackService, **fields: Any) -> CreateStack:
    return CreateStack(uuid="shop", environment_id=DEFAULT_ENVIRONMENT_ID, name="shop", services=services, **fields)


def part(name: str, **fields: Any) -> StackService:
    return StackService(uuid=f"uuid-{name}", name=name, launch=launch(), **fields)


def test_stack_comes_with_its_services_and_their_links() -> None:
    state = with_service(with_stack(grown(1), "other"), "cache")
    web = part("web", scale=2, start_on_create=True, links={"database": "DB", "db": "db", "cache": "other/cache"})
    state = done(state, whole(web, part("db")))
    rows = {row.name: row for row in state.services.values() if row.stack_id == 2}
    assert (rows["web"].state, rows["web"].scale, rows["db"].state) == ("activating", 2, "inactive")
    cache = next(row.id for row in state.services.values() if row.name == "cache")
    assert {(link.name, link.service_id) for link in rows["web"].links} == {
        ("database", rows["db"].id), ("", rows["db"].id), ("", cache),
    }  # fmt: skip


@pytest.mark.parametrize(
    ("wrong", "code", "words"),
    [
        (part("web"), "NotUnique", "service web: the stack has a service web already"),
        (part("b!d"), "InvalidCharacters", "service b!d: "),
        (part("db", scale=-1), "MinLimitExceeded", "service db: "),
        (part("db", links={"a": "nowhere"}), "InvalidReference", "no service nowhere to link to"),
        (part("db", links={"a": "nowhere/web"}), "InvalidReference", "expected one of the stack, or STACK/SERVICE"),
    ],
)
def test_nothing_of_a_stack_is_made_when_one_service_cannot_be(wrong: StackService, code: str, words: str) -> None:
    state = grown(1)
    applied = apply(state, whole(part("web", start_on_create=True), wrong), at=1000)
    assert applied.state is state
    assert isinstance(applied.result, Refused)
    assert applied.result.code == code
    assert words in applied.result.message


def test_stack_with_services_needs_room_for_each_and_what_comes_of_them() -> None:
    state = grown(1)
    growths = growths_of(state, whole(part("web", scale=500), part("db")))
    assert [(each.table, each.rows, each.containers) for each in growths] == [
        ("stacks", 1, 0), ("services", 1, 500), ("services", 1, 1),
    ]  # fmt: skip
    assert growths[1].planned == 500 * growths[2].planned


def test_links_of_a_stack_need_room_too() -> None:
    plain, linked = (growths_of(grown(1), whole(part("a"), links=links))[0] for links in ({}, {"a": (("b", "a"),)}))
    assert linked.stored >= plain.stored + LINK_BYTES
