"""Formats and parses the API's resource ids, such as `1s7`: `1` + the type's letters + the row's number."""

import re

PREFIXES: dict[str, str] = {}
"""The id prefix (`1s`) of each resource type.  Each definition in node.api.definitions adds its own."""

ADMIN_ACCOUNT = "1a1"
"""Rancher's administrator account, which owns everything outside of environments."""

_ID = re.compile(r"1[a-z]{1,8}([0-9]{1,15})\Z")


def format_id(kind: str, number: int | None) -> str | None:
    """Return the id of row `number` of a type, or None for None."""
    return None if number is None else f"{PREFIXES[kind]}{number}"


def parse_id(text: str) -> int | None:
    """Return the row's number, or None if `text` is not an id.

    The letters are not checked: `1x7` names service 7 just as `1s7` does.
    """
    match = _ID.match(text)
    return None if match is None else int(match[1])
