"""Filtering, sorting and pagination of API collections (docs/reference/api.md, "Types").

A *row* is a stored record, which the `Definition` of its API type renders as a resource. `call` is the request's
context, and `self_url` is the collection's URL without a query.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from heapq import merge
from operator import itemgetter
from typing import Any
from urllib.parse import urlencode

import trio

from node.api.calls.call import Call
from node.api.calls.ids import parse_id
from node.api.calls.times import parse_date
from node.api.definitions import definition_of_row
from node.api.definitions.definition import Definition, Field, Values
from node.api.resources.caching import serialize
from node.api.resources.output import (
    Json,
    ResourceWriter,
    chosen_fields,
    embed,
    encode_in_pieces,
    id_of,
    is_shown,
    render,
)
from node.api.resources.schemas import modifiers_of
from node.http.server.errors import ApiError
from node.runtime.checkpoints import RENDERED_AT_A_TIME, with_checkpoints

DEFAULT_LIMIT = 100
"""Rows per page if the query has no `limit`."""
MAX_LIMIT = 10_000
"""Maximum rows per page; a larger `limit` is reduced to this, but one of 0 or less turns paging off."""
MAX_FILTERS = 32
"""Maximum number of filters in one query."""
MAX_VALUE = 4096
"""The longest value of a filter; no field that can be filtered is longer."""
LONG_TEXT = 4096
"""Length in characters above which a field is slow to filter, so other tasks get to run after each match."""

SORTED_AT_A_TIME = 8192
"""Rows that are sorted, or merged, in one step."""

Params = Sequence[tuple[str, str]]
"""A request's query parameters as (name, value) pairs; a name may repeat."""
_Key = tuple[int, Any, str]

_MARKER = re.compile(r"m([0-9]{1,9})\Z")


@dataclass(frozen=True, slots=True)
class QueryFilter:
    """One filter of a query: `name_prefix=web` has the field `name`, the modifier `prefix` and the value `web`."""

    field: str
    modifier: str
    value: str


async def list_rows(call: Call, definition: Definition, rows: Iterable[Any], params: Params, self_url: str) -> Json:
    """Return the body of a list response: the rows that the caller may see, filtered, sorted and paged."""
    filters, sort = parse_filters(definition, params), _sort_of(definition, params)
    limit, start = _limit_of(params), _start_of(params)
    most = None if sort is not None or limit is None else start + limit + 1
    only = chosen_fields(call, definition, values_named(params, "fields"))
    chosen = await _select_rows(call, definition, rows, filters, most)
    if sort is not None:
        name, is_reverse = sort
        # The values of a row may cost as much as all of its output.
        rows_with_pauses = with_checkpoints(chosen, RENDERED_AT_A_TIME)
        keyed = [(_sort_key(_values(call, definition, row).get(name)), row) async for row in rows_with_pauses]
        chosen = await _sorted(keyed, is_reverse=is_reverse)
    page, pagination = page_of(chosen, params, self_url)
    includes = list(dict.fromkeys(values_named(params, "include")))
    writer, data = ResourceWriter(is_list=True), []
    async for row in with_checkpoints(page, RENDERED_AT_A_TIME):
        if includes:
            resource = await render_with_includes(call, definition, row, includes, writer, only=only)
            data.append(writer.count(await encode_in_pieces(resource)))
        else:
            data.append(writer.count(serialize(call, definition, row, only)))
    return {
        "type": "collection",
        "resourceType": definition.id,
        "links": {"self": self_url},
        "createTypes": {},
        "actions": {},
        "data": data,
        "sortLinks": {name: _with_query(self_url, [("sort", name)]) for name in _filterable(definition)},
        "pagination": pagination,
        "sort": None if sort is None else _render_sort(sort, params, self_url),
        "filters": _render_filters(definition, filters),
        "createDefaults": {},
    }


async def _select_rows(
    call: Call, definition: Definition, rows: Iterable[Any], filters: Sequence[QueryFilter], most: int | None
) -> list[Any]:
    """Return the rows that the caller may see and the filters select, at most `most`."""
    chosen: list[Any] = []
    async for row in with_checkpoints(rows):
        if is_shown(call, definition, row) and (not filters or await _matches(call, definition, row, filters)):
            chosen.append(row)
            if len(chosen) == most:
                break
    return chosen


async def render_with_includes(
    call: Call,
    definition: Definition,
    row: Any,
    includes: Sequence[str],
    writer: ResourceWriter,
    *,
    only: frozenset[str] | None,
) -> Json:
    """Render a resource with the linked resources named in `includes` embedded.

    `writer` enforces the response's size limit. `only` names the fields to render; None renders all.
    """
    resource = render(call, definition, row, only=only)
    return resource | await embed(call, definition_of_row(row, definition), row, includes, writer)


def values_named(params: Params, wanted: str) -> list[str]:
    """Return the values of a parameter that may be given several times."""
    return [value for name, value in params if name == wanted]


def empty_collection(resource_type: str, self_url: str) -> Json:
    """Return the body of a list response without any resources."""
    return {
        "type": "collection",
        "resourceType": resource_type,
        "links": {"self": self_url},
        "createTypes": {},
        "actions": {},
        "data": [],
        "sortLinks": {},
        "pagination": _pagination(DEFAULT_LIMIT),
        "sort": None,
        "filters": {},
        "createDefaults": {},
    }


def _filterable(definition: Definition) -> list[str]:
    return sorted(name for name, spec in definition.fields.items() if modifiers_of(spec))


def parse_filters(definition: Definition, params: Params) -> list[QueryFilter]:
    """Return the conditions of a query; ignore parameters that are not fields or modifiers of the type."""
    found = []
    for key, value in params:
        name, _, modifier = key.rpartition("_")
        if key in definition.fields:
            name, modifier = key, "eq"
        spec = definition.fields.get(name)
        if spec is not None and modifier in modifiers_of(spec):
            found.append(QueryFilter(name, modifier, value))
    if len(found) > MAX_FILTERS:
        raise ApiError("MaxLimitExceeded", f"a query has at most {MAX_FILTERS} filters")
    if (long := next((item.field for item in found if len(item.value) > MAX_VALUE), None)) is not None:
        raise ApiError("MaxLengthExceeded", f"a filter's value has at most {MAX_VALUE} characters", field=long)
    return found


def _values(call: Call, asked: Definition, row: Any) -> Values:
    definition = definition_of_row(row, asked)
    assert definition.values is not None
    return {**definition.values(call, row), "id": id_of(definition, row)}


async def _matches(call: Call, definition: Definition, row: Any, filters: Sequence[QueryFilter]) -> bool:
    values = _values(call, definition, row)
    for item in filters:
        value = values.get(item.field)
        if not _matches_filter(item, definition.fields[item.field], value):
            return False
        if isinstance(value, str) and len(value) > LONG_TEXT:
            await trio.lowlevel.checkpoint()
    return True


def _matches_filter(condition: QueryFilter, spec: Field, value: Any) -> bool:
    have = comparable(spec, condition.field, value)
    if condition.modifier in ("null", "notnull"):
        return (have is None) == (condition.modifier == "null")
    if condition.modifier in _ON_TEXT:
        return have is not None and _ON_TEXT[condition.modifier](str(value), condition.value)
    want = comparable(spec, condition.field, condition.value)
    if have is None or want is None:
        return False
    if condition.field == "name":
        have, want = str(have).lower(), str(want).lower()
    return _COMPARE[condition.modifier](have, want)


def comparable(spec: Field, name: str, value: Any) -> Any:
    """Normalize a stored or queried value of the field `name` for comparison; return None if it is invalid."""
    if value is None:
        return None
    if name == "resourceId":
        return str(value)  # A reference to any type, so the id's type prefix matters.
    if (name == "id" and spec.type != "string") or spec.type.startswith("reference["):
        text = str(value)
        is_name = not text[:1].isdigit() or "!" in text
        return parse_id(text) or (text if is_name else None)
    match spec.type:
        case "int":
            return _to_int(value)
        case "date":
            return parse_date(value)
        case "boolean":
            return {"true": True, "false": False}.get(str(value).lower())
    return str(value)


def _to_int(value: Any) -> int | None:
    text = str(value)
    return int(text) if re.fullmatch(r"-?[0-9]{1,18}", text) else None


def is_like(have: str, pattern: str) -> bool:
    """Whether the text `have` matches an SQL LIKE `pattern`, ignoring case.

    `%` matches any text, and `_` any character. Takes linear time for all patterns.
    """
    first, *others = pattern.lower().split("%")
    text = have.lower()
    if not others:
        return len(text) == len(first) and _find(first, text, 0, len(text)) == 0
    *middle, last = others
    place, end = len(first), len(text) - len(last)
    if place > end or _find(first, text, 0, place) < 0 or _find(last, text, end, len(text)) < 0:
        return False
    for part in middle:
        found = _find(part, text, place, end)
        if found < 0:
            return False
        place = found + len(part)
    return True


def _find(part: str, text: str, start: int, end: int) -> int:
    """Return the first position of `part` between two positions, or -1; `_` in it is any character."""
    if "_" not in part:
        return text.find(part, start, end)
    fits, other = _match_masks(part)
    ends, last = 0, 1 << (len(part) - 1)
    for place in range(start, end):
        # Bit n is set if the first n + 1 characters of the part match up to here.
        ends = (ends << 1 | 1) & fits.get(text[place], other)
        if ends & last:
            return place - len(part) + 1
    return -1


@lru_cache(maxsize=16)
def _match_masks(part: str) -> tuple[dict[str, int], int]:
    """Return a bit mask for each character of the part with the positions that it matches, and one for all others."""
    other = sum(1 << place for place, want in enumerate(part) if want == "_")
    fits = dict.fromkeys(part, other)
    for place, want in enumerate(part):
        fits[want] |= 1 << place
    return fits, other


_COMPARE: dict[str, Callable[[Any, Any], bool]] = {
    "eq": lambda have, want: bool(have == want),
    "ne": lambda have, want: bool(have != want),
    "lt": lambda have, want: _are_comparable(have, want) and bool(have < want),
    "lte": lambda have, want: _are_comparable(have, want) and bool(have <= want),
    "gt": lambda have, want: _are_comparable(have, want) and bool(have > want),
    "gte": lambda have, want: _are_comparable(have, want) and bool(have >= want),
}
_ON_TEXT: dict[str, Callable[[str, str], bool]] = {
    "prefix": lambda have, want: have.lower().startswith(want.lower()),
    "like": is_like,
    "notlike": lambda have, want: not is_like(have, want),
}
"""Conditions that compare the text, even if it looks like an id."""


def _are_comparable(have: Any, want: Any) -> bool:
    return isinstance(have, str) == isinstance(want, str)


def _sort_of(definition: Definition, params: Params) -> tuple[str, bool] | None:
    name = _param(params, "sort")
    if name is None or name not in _filterable(definition):
        return None
    return name, (_param(params, "order") or "asc").lower() == "desc"


async def _sorted(keyed: list[tuple[_Key, Any]], *, is_reverse: bool) -> list[Any]:
    """Return the rows in the order of their keys; sort in pieces, so that other tasks run in between."""
    pieces = [keyed[start : start + SORTED_AT_A_TIME] for start in range(0, len(keyed), SORTED_AT_A_TIME)]
    for piece in pieces:
        piece.sort(key=itemgetter(0), reverse=is_reverse)
        await trio.lowlevel.checkpoint()
    merged = pieces[0] if len(pieces) == 1 else merge(*pieces, key=itemgetter(0), reverse=is_reverse)
    return [row async for _, row in with_checkpoints(merged, SORTED_AT_A_TIME)]


def _sort_key(value: Any) -> _Key:
    """Order nulls first, numbers and ids by value, and equal ids of several types by their letters."""
    if value is None:
        return (0, 0, "")
    if isinstance(value, bool | int):
        return (1, value, "")
    number = parse_id(str(value))
    return (2, str(value), "") if number is None else (1, number, str(value))


def _render_sort(sort: tuple[str, bool], params: Params, self_url: str) -> Json:
    name, is_reverse = sort
    kept = [(key, value) for key, value in params if key not in ("order", "marker")]
    turned = _with_query(self_url, [*kept, ("order", "asc" if is_reverse else "desc")])
    return {"name": name, "order": "desc" if is_reverse else "asc", "reverse": turned}


def _limit_of(params: Params) -> int | None:
    """Return the page size, or None without pages."""
    limit = _to_int(_param(params, "limit") or DEFAULT_LIMIT)
    if limit is None:
        return DEFAULT_LIMIT
    return min(limit, MAX_LIMIT) if limit > 0 else None


def _start_of(params: Params) -> int:
    marker = _MARKER.match(_param(params, "marker") or "")
    return int(marker[1]) if marker else 0


def page_of(rows: Sequence[Any], params: Params, self_url: str) -> tuple[Sequence[Any], Json | None]:
    """Return the page that the query's `limit` and `marker` (offset) select, and its `pagination` object.

    A limit of 0 or less turns paging off: the result is then all rows, and None.
    """
    limit, start = _limit_of(params), _start_of(params)
    if limit is None:
        return rows, None
    kept = [(key, value) for key, value in params if key != "marker"]

    def link(offset: int) -> str:
        return _with_query(self_url, [*kept, ("marker", f"m{offset}")] if offset else kept)

    is_partial = len(rows) > start + limit
    pagination = _pagination(
        limit,
        first=link(0) if start else None,
        previous=link(max(0, start - limit)) if start else None,
        next_=link(start + limit) if is_partial else None,
    )
    return rows[start : start + limit], {**pagination, "partial": is_partial or start > 0}


def _pagination(limit: int, *, first: str | None = None, previous: str | None = None, next_: str | None = None) -> Json:
    return {"first": first, "previous": previous, "next": next_, "limit": limit, "total": None, "partial": False}


def _render_filters(definition: Definition, filters: Sequence[QueryFilter]) -> Json:
    shape: Json = dict.fromkeys(_filterable(definition))
    for item in filters:
        shape[item.field] = [*(shape[item.field] or []), {"value": item.value, "modifier": item.modifier}]
    return shape


def _param(params: Params, name: str) -> str | None:
    return next((value for key, value in params if key == name), None)


def _with_query(url: str, params: Params) -> str:
    return f"{url}?{urlencode(params)}" if params else url
