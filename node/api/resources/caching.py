"""Cache of serialized resources, so that repeated reads of an unchanged state render each row only once.

The cache only replaces rendering: a request is authenticated, and its rows are found and authorized, before it gets
here.  Entries are never invalidated, because the key names everything that the rendering of a cached type reads.
"""

from collections.abc import Hashable
from typing import Any

import msgspec

from node.api.calls.call import Call
from node.api.definitions import definition_of_row
from node.api.definitions.definition import Definition
from node.api.resources.output import render

CACHED_TYPES = frozenset({"service"})
"""The types whose values, links and actions depend only on the row and on `_context_of`."""
MAX_ENTRIES = 1024
"""Most resources in the cache; a full cache is emptied."""
MAX_ENTRY_BYTES = 16 * 1024
"""Larger resources are not cached."""


def serialize(call: Call, asked: Definition, row: Any, only: frozenset[str] | None) -> bytes:
    """Return the JSON of `render` for a row of `call.state` that the caller may see."""
    definition = definition_of_row(row, asked)
    if definition.id not in CACHED_TYPES:
        return msgspec.json.encode(render(call, asked, row, only=only))
    cache, key = call.index.serialized, (definition.id, row.id, only, _context_of(call))
    if (text := cache.get(key)) is None:
        text = msgspec.json.encode(render(call, asked, row, only=only))
        if len(cache) >= MAX_ENTRIES:
            cache.clear()
        if len(text) <= MAX_ENTRY_BYTES:
            cache[key] = text
    return text


def _context_of(call: Call) -> Hashable:
    """Return what rendering may read: the whole state, the caller, the URLs, and this node's view of other hosts.

    No cached type reads the time.  The current second is a safety net, which limits how long an input that is missing
    here could be out of date.
    """
    caller = call.caller, call.scope, call.role, call.is_viewed
    reach = frozenset(call.node.lost()), call.node.replica.stale_since
    return call.index.version, caller, call.urls, reach, call.now // 1000
