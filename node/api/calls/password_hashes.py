"""Hides password hashes from callers who may only read, since a hash lets its reader test guesses offline.

The hashes of basic authentication stand in a stack's files and variables, and in Traefik's labels.
"""

import re
from typing import Any

import msgspec

from node.api.calls.call import Call
from node.model import Container, Service, Stack

_HASH = re.compile(rb"\${1,2}(?:2[abxy]\${1,2}[0-9]{2}|apr1\${1,2}[./A-Za-z0-9]{1,8})\${1,2}[./A-Za-z0-9]{22,53}")
"""A hash as `htpasswd` writes it, by bcrypt or MD5. Compose files double each `$`."""
_READERS = ("readonly", "readAdmin")


def only_reads(call: Call, row: object) -> bool:
    """Return whether the caller's role or key keeps it from changing `row`."""
    if call.role in _READERS or not isinstance(row, Stack | Service | Container):
        return call.role in _READERS
    if call.caller.stack_id not in (None, row.id if isinstance(row, Stack) else row.stack_id):
        return True
    return call.role == "restricted" and call.index.protection.why_read_only(call.state, row) is not None


def hide_hashes(call: Call, row: object, value: Any) -> Any:
    """Return the JSON value `value`, which describes `row`, without the hashes that the caller may not see."""
    if call.role not in (*_READERS, "restricted") and call.caller.stack_id is None:
        return value
    text, count = _HASH.subn(b"hidden", msgspec.json.encode(value))
    return msgspec.json.decode(text) if count and only_reads(call, row) else value
