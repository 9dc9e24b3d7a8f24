"""Generates `/v1/schemas`, which describes each API type's fields, filters, actions and HTTP methods.

A schema is derived from the type's `Definition`, and shows only what the caller's role may use. `call` is the request's
context, which has that role.
"""

from typing import Any

from node.api.calls.call import Call
from node.api.definitions import BY_PATH, DEFINITIONS
from node.api.definitions.definition import Definition, Field
from node.api.definitions.rights import ADMIN_ROLES, may_act
from node.api.resources.inputs import may_set
from node.api.resources.output import Json, is_includeable, is_visible, rights, role_for
from node.http.server.errors import ApiError

_ORDERED = ("eq", "ne", "lt", "lte", "gt", "gte", "null", "notnull")
_TEXTUAL = ("eq", "ne", "prefix", "like", "notlike", "null", "notnull")
_EXACT = ("eq", "ne", "null", "notnull")
_MODIFIERS = {
    "int": _ORDERED,
    "date": _ORDERED,
    "float": _ORDERED,
    "string": _TEXTUAL,
    "enum": _EXACT,
    "boolean": _EXACT,
}


def modifiers_of(spec: Field) -> tuple[str, ...]:
    """Return the operators, such as `eq` or `prefix`, with which a list can be filtered by this field, if any."""
    if not spec.is_filter:
        return ()
    return _EXACT if spec.type.startswith("reference[") else _MODIFIERS.get(spec.type, ())


def render_schema(call: Call, definition: Definition) -> Json:
    """Return the schema of one API type as JSON, limited to what the caller's role may use."""
    letters = rights(call, definition)
    if definition.may_create is not None and not definition.may_create(call):
        letters = letters.replace("c", "")
    role = role_for(call, definition)
    links = {"self": f"{call.urls.collection('schemas')}/{definition.id.lower()}"}
    if "r" in letters:
        links["collection"] = call.urls.collection(definition.plural)
    return {
        "id": definition.id,
        "type": "schema",
        "links": links,
        "actions": {},
        "pluralName": definition.plural,
        "resourceFields": {
            name: _field(spec, role)
            for name, spec in sorted(definition.fields.items())
            if role in ADMIN_ROLES or not spec.admin_only
        },
        "collectionFilters": {
            name: {"modifiers": list(modifiers_of(spec))}
            for name, spec in sorted(definition.fields.items())
            if definition.rows is not None and modifiers_of(spec)
        },
        "includeableLinks": [link.name.lower() for link in definition.links if is_includeable(call, link)],
        "resourceActions": {
            action.name: {"input": action.input, "output": action.output}
            for action in definition.actions
            if may_act(definition, action, role)
        },
        "collectionActions": {
            action.name: {"input": action.input, "output": action.output}
            for action in definition.collection_actions
            if action.command is None or may_act(definition, action, role)
        },
        "collectionFields": {},
        "collectionMethods": [name for letter, name in (("r", "GET"), ("c", "POST")) if letter in letters],
        "resourceMethods": ["GET", *(name for letter, name in (("u", "PUT"), ("d", "DELETE")) if letter in letters)],
    }


def _field(spec: Field, role: str) -> Json:
    described: Json = {
        "type": spec.type,
        "description": spec.description,
        "create": may_set(spec, "create", role),
        "update": may_set(spec, "update", role),
        "readOnCreateOnly": spec.is_once,
    }
    optional: dict[str, Any] = {
        "nullable": spec.nullable or None,
        "required": spec.required or None,
        "unique": spec.unique or None,
        "default": spec.default,
        "options": list(spec.options) or None,
        "min": spec.min,
        "max": spec.max,
        "minLength": spec.min_length,
        "maxLength": spec.max_length,
        "validChars": spec.valid_chars,
    }
    return {**described, **{name: value for name, value in optional.items() if value is not None}}


def render_schemas(call: Call) -> Json:
    """Return all schemas of the caller's role, on one page."""
    return {
        "type": "collection",
        "resourceType": "schema",
        "links": {"self": call.urls.collection("schemas")},
        "createTypes": {},
        "actions": {},
        "data": [render_schema(call, definition) for definition in DEFINITIONS if is_visible(call, definition)],
        "sortLinks": {},
        "pagination": None,
        "sort": None,
        "filters": {},
        "createDefaults": {},
    }


def find_schema(call: Call, name: str) -> Json:
    """Return the schema of the type `name`, ignoring case; raise 404 if it is unknown or hidden from the caller."""
    definition = BY_PATH.get(name.lower())
    if definition is None or not is_visible(call, definition):
        why = definition.access_hint if definition is not None else None
        raise ApiError("Not Found", why or f"there is no type {name[:60]}; see {call.urls.collection('schemas')}")
    return render_schema(call, definition)
