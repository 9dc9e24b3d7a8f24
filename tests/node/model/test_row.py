"""Rows that share fields with a command."""

from typing import Annotated, Any, get_args, get_type_hints

import msgspec
import pytest

from node.model import TABLES, Row, Table


class Said(msgspec.Struct, frozen=True, kw_only=True):
    """What people say of a thing."""

    name: str
    labels: dict[str, str] = {}
    size: Annotated[int, "marked"] = 3


class Thing(Row, Said, frozen=True, kw_only=True):
    """A row with a field of its own besides."""

    state: str = "new"


def test_row_has_the_fields_of_both_with_their_defaults() -> None:
    thing = Thing(id=1, uuid="u", created=5, name="web")
    assert msgspec.structs.asdict(thing) == {
        "id": 1, "uuid": "u", "created": 5, "removed": None,
        "name": "web", "labels": {}, "size": 3, "state": "new",
    }  # fmt: skip
    assert thing.labels is not Thing(id=2, uuid="v", created=5, name="db").labels


def test_row_needs_what_either_needs_and_knows_no_more() -> None:
    told: dict[str, Any] = {"id": 1, "uuid": "u", "created": 5}
    for fields in (told, told | {"name": "web", "other": 1}):
        with pytest.raises(msgspec.ValidationError):
            msgspec.convert(fields, Thing)


def test_marks_of_a_shared_field_are_the_rows_too() -> None:
    assert get_type_hints(Thing, include_extras=True)["size"] == Annotated[int, "marked"]


def test_names_of_tables_are_those_of_the_state() -> None:
    assert set(get_args(Table)) == TABLES.keys()
