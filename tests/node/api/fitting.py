"""Whether an answer is what the schemas say of it: the names of its fields, their types and options, what may be null.

A value may be null where clients send it so, and where the schema has no default: typed clients take that.
"""

from collections.abc import Mapping
from typing import Any

from tests.node.api.samples import Schema, unwrap

ENVELOPE = frozenset({"id", "type", "links", "actions"})
WRITTEN_AS_ID = frozenset({"resourceId"})
"""As `id`: a number in the schema, with its type's letters in answers."""
ERROR = ("id", "type", "links", "actions", "status", "code", "message", "detail")
COLLECTION = frozenset({
    "type", "resourceType", "links", "createTypes", "actions", "data", "sortLinks", "pagination", "sort", "filters",
    "createDefaults",
})  # fmt: skip
_SCALARS: Mapping[str, type | tuple[type, ...]] = {
    "string": str,
    "password": str,
    "date": str,
    "enum": str,
    "int": int,
    "boolean": bool,
    "json": (dict, list, str, int, float, bool),
}


def misfits(schemas: Mapping[str, Schema], answer: Mapping[str, Any]) -> list[str]:
    """Say what is wrong with an answer: an error, a collection with all that is in it, or a resource."""
    if answer["type"] == "error":
        return [] if tuple(answer)[: len(ERROR)] == ERROR else [f"an error has {[*answer]}"]
    if answer["type"] == "collection":
        wrong = [] if answer.keys() == COLLECTION else [f"a collection has {[*answer]}"]
        return wrong + [why for row in answer["data"] for why in misfits(schemas, row)]
    return _misfits_of_resource(schemas, answer)


def _misfits_of_resource(schemas: Mapping[str, Schema], row: Mapping[str, Any]) -> list[str]:
    kind = row["type"]
    if kind not in schemas:
        return [f"{kind} is no type that the caller has"]
    fields = schemas[kind]["resourceFields"]
    named = {*ENVELOPE, *fields, *(f"{name}TS" for name, spec in fields.items() if spec["type"] == "date")}
    wrong = [f"{kind}.{name} is missing" for name in named - row.keys()]
    included = schemas[kind]["includeableLinks"]
    wrong += [f"{kind}.{name} is unknown" for name in row.keys() - named if name.lower() not in included]
    wrong += [
        f"{kind} has the action {name}" for name in row["actions"].keys() - schemas[kind]["resourceActions"].keys()
    ]
    for name in fields.keys() & row.keys() - ENVELOPE - WRITTEN_AS_ID:
        if (why := _misfit(schemas, fields[name]["type"], row[name], fields[name])) is not None:
            wrong.append(f"{kind}.{name} {why}: {row[name]!r}")
    return wrong


def _misfit(schemas: Mapping[str, Schema], type_: str, value: Any, spec: Schema) -> str | None:
    if value is None:
        return "is null" if "default" in spec and not spec.get("nullable") else None
    wrapper, inner = unwrap(type_)
    if wrapper in ("array", "map"):
        if not isinstance(value, list if wrapper == "array" else dict):
            return f"is no {wrapper}"
        items = value if isinstance(value, list) else value.values()
        return next((why for item in items if (why := _misfit(schemas, inner, item, spec)) is not None), None)
    if wrapper == "reference":
        return None if isinstance(value, str) else "is no id"
    if type_ in _SCALARS:
        if not isinstance(value, _SCALARS[type_]) or (type_ == "int" and isinstance(value, bool)):
            return f"is no {type_}"
        return "is no option" if type_ == "enum" and value not in spec["options"] else None
    return _misfit_of_part(schemas, type_, value)


def _misfit_of_part(schemas: Mapping[str, Schema], type_: str, value: Any) -> str | None:
    """An object inside of another shows only what it has."""
    if not isinstance(value, dict):
        return "is no object"
    fields = schemas[type_]["resourceFields"]
    for name, item in value.items():
        if name not in ENVELOPE:
            why = "is unknown" if name not in fields else _misfit(schemas, fields[name]["type"], item, fields[name])
            if why is not None:
                return f"has {name}, which {why}"
    return None
