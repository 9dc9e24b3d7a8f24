"""Implements --format templates and --filter conditions, which name API fields or table columns.

A `row` is a resource's JSON object, and `columns` are those of the table that the command would print. No I/O.
"""

import difflib
import json
import re
from collections.abc import Iterable, Sequence
from typing import Any

import click

from node.cli.errors import CliError
from node.cli.output import Column, clean, pluck

Json = dict[str, Any]

MAX_LISTED = 12
"""Maximum number of valid names that the error about an unknown field lists."""
_FIELD = re.compile(r"\{\{\s*(json\s+)?\.([A-Za-z0-9_./-]*)\s*\}\}")
_DOCKER_ALIASES = {"names": "name", "status": "state", "ancestor": "image"}
"""What Docker calls some columns."""


def find_column(columns: Sequence[Column], name: str) -> Column | None:
    """Return the column with this title or Docker alias, ignoring case and separators (`HOST`, `access-key`)."""
    wanted = re.sub(r"[ _-]+", "", name).lower()
    wanted = _DOCKER_ALIASES.get(wanted, wanted)
    return next((each for each in columns if each.title.replace(" ", "").lower() == wanted), None)


def _value(row: Json, name: str, columns: Sequence[Column]) -> Any:
    """Return the field of that name, else the column, else the field in another case; CliError if there is none."""
    try:
        return pluck(row, name)
    except KeyError:
        pass
    if (column := find_column(columns, name)) is not None:
        return column.value(row)
    if same := [key for key in row if key.lower() == name.lower()]:
        return row[same[0]]
    raise _unknown(name, columns, row)


def _unknown(name: str, columns: Sequence[Column], row: Json) -> CliError:
    titles = [each.title.lower() for each in columns]
    near = difflib.get_close_matches(name.lower(), dict.fromkeys([*titles, *row]), n=2)
    listed = titles or sorted(row)
    more = ", …" if len(listed) > MAX_LISTED else ""
    try_ = f"did you mean {' or '.join(near)}?" if near else "--json shows all fields"
    what = f"there is no {'column or ' if columns else ''}field {clean(name[:100])!r}"
    return CliError(what, f"there are: {', '.join(listed[:MAX_LISTED])}{more}", try_)


def check_template(template: str) -> str:
    """Validate a --format template, and return it unchanged.

    Raises click.UsageError if it has unbalanced braces, unsupported syntax or no placeholder.
    """
    rest = _FIELD.sub("", template)
    if "{{" in rest or "}}" in rest:
        if template.count("{{") != template.count("}}"):
            raise click.UsageError(f"--format {template!r} is not closed: write {{{{.name}}}}")
        raise click.UsageError(f"--format knows only {{{{.name}}}} and {{{{json .name}}}}, not {rest.strip()!r}")
    if rest == template:
        raise click.UsageError(
            f"--format takes json, yaml, table or a template such as '{{{{.name}}}}', not {template!r}"
        )
    return template


def render_template(template: str, row: Json, columns: Sequence[Column] = ()) -> str:
    r"""Fill `{{.name}}` and `{{json .labels}}` from a row; `\t` and `\n` mean what they do in C."""

    def fill(match: re.Match[str]) -> str:
        value = _value(row, match[2], columns)
        if match[1] or isinstance(value, dict | list):
            return json.dumps(value)
        return "" if value is None else str(value).lower() if isinstance(value, bool) else clean(str(value))

    return _FIELD.sub(fill, template.replace("\\t", "\t").replace("\\n", "\n"))


def template_columns(template: str, columns: Sequence[Column]) -> list[Column]:
    """Split a --format table template at its tabs, and return one new column for each part.

    Each column is titled with the names in its placeholders, which may refer to fields or to the existing `columns`.
    """

    def column(text: str) -> Column:
        title = " ".join(match[2] for match in _FIELD.finditer(text)).upper()
        return Column(title, lambda row: render_template(text, row, columns))

    return [column(part) for part in re.split(r"\\t|\t", template)]


def parse_filters(texts: Iterable[str]) -> tuple[tuple[str, str | None], ...]:
    """Parse --filter arguments of the form `key=value` into (key, value) pairs.

    `label=NAME=VALUE` gets the key `labels.NAME`. A bare `label=NAME` gets the value None, which only requires that the
    label exists.
    """
    found: list[tuple[str, str | None]] = []
    for text in texts:
        key, equals, value = text.partition("=")
        if not key or not equals:
            raise click.UsageError(f"--filter takes KEY=VALUE, such as state=active, not {text!r}")
        if key == "label":
            label, equals, value = value.partition("=")
            found.append((f"labels.{label}", value if equals else None))
        else:
            found.append((key, value))
    return tuple(found)


def matches(row: Json, filters: Iterable[tuple[str, str | None]], columns: Sequence[Column] = ()) -> bool:
    """Return whether `row` satisfies all `filters`, as returned by `parse_filters`.

    A value may equal the row's field or the text in the column of that name. If neither exists, the row does not match.
    For a state column only the displayed text counts. In a list or a comma-separated text, one equal item is enough.
    """
    return all(_matches(row, key, value, find_column(columns, key)) for key, value in filters)


def _matches(row: Json, key: str, value: str | None, column: Column | None) -> bool:
    shown = [] if column is None else _texts(column.value(row))
    if column is not None and column.is_state:
        return value in shown  # Match the displayed state: a host that is `active` in the API may be unreachable.
    try:
        found = pluck(row, key)
    except KeyError:
        return value in shown
    return value is None or value in _texts(found) or value in shown


def _texts(value: object) -> list[str]:
    """Return a value as text, or each one of several."""
    if isinstance(value, list):
        return [str(each) for each in value]
    text = "" if value is None else str(value).lower() if isinstance(value, bool) else str(value)
    return [text, *text.split(", ")]


def check_filters(filters: Iterable[tuple[str, str | None]], rows: Sequence[Json], columns: Sequence[Column]) -> None:
    """Raise CliError for a filter whose key is neither a column nor a field of any row.

    If `rows` is empty, every key is accepted.
    """
    for key, _ in filters:
        head = key.partition(".")[0]
        if rows and find_column(columns, key) is None and not any(head in row or key in row for row in rows):
            raise _unknown(key, columns, rows[0])
