"""Writes the TypeScript interfaces of the API's types for the web pages, from the definitions that the API uses."""

import re

from node.api.definitions import DEFINITIONS
from node.api.definitions.definition import Definition, Field

_PLAIN = {
    "string": "string",
    "password": "string",
    "blob": "string",
    "date": "string",
    "enum": "string",
    "int": "number",
    "float": "number",
    "boolean": "boolean",
    "json": "unknown",
}
_INSIDE = re.compile(r"(array|map|reference)\[(.+)\]\Z")
_HEAD = """\
// The resources of the API.  Generated from its definitions by scripts/docs: do not change it by hand.

export interface Resource {
  readonly id: string;
  readonly type: string;
  readonly links: Readonly<Record<string, string>>;
  readonly actions: Readonly<Record<string, string>>;
}
"""


def render_types() -> str:
    """Return node/web/src/api/types.ts."""
    known = sorted((each for each in DEFINITIONS if each.fields), key=lambda each: each.id)
    names = {each.id for each in known}
    return "\n".join([_HEAD, *(_interface(each, names) for each in known)])


def _interface(definition: Definition, names: set[str]) -> str:
    """Return one interface; dates come as numbers, too, in milliseconds."""
    lines = []
    for name, spec in sorted(definition.fields.items()):
        if name in ("id", "type", "links", "actions"):
            continue
        null = " | null" if spec.nullable or spec.type == "date" else ""
        lines.append(f"  readonly {name}: {_type_of(spec, names)}{null};")
        if spec.type == "date":
            lines.append(f"  readonly {name}TS: number | null;")
    return f"export interface {_pascal(definition.id)} extends Resource {{\n" + "\n".join(lines) + "\n}\n"


def _type_of(spec: Field, names: set[str]) -> str:
    if spec.options and spec.type == "enum":
        return " | ".join(f'"{each}"' for each in spec.options)
    return _name_of(spec.type, names)


def _name_of(text: str, names: set[str]) -> str:
    if (inside := _INSIDE.match(text)) is None:
        return _PLAIN.get(text) or (_pascal(text) if text in names else "unknown")
    match inside[1]:
        case "array":
            each = _name_of(inside[2], names)
            return f"readonly {each}[]" if each.isidentifier() else f"readonly ({each})[]"
        case "map":
            return f"Readonly<Record<string, {_name_of(inside[2], names)}>>"
    return "string"


def _pascal(name: str) -> str:
    return name[:1].upper() + name[1:]
