"""Quota weights: extra bytes charged for each entry of a list or map, to reflect its cost in memory and indexes.

An entry of the replicated state may take one byte in a snapshot and seventy in memory. Some entries also go into
indexes, which every daemon builds without yielding. Quotas on encoded size alone would therefore allow gigabytes of
memory use, and block the event loop for a minute.
"""

from collections.abc import Iterable
from functools import cache
from operator import attrgetter
from typing import Any

import msgspec

from node.model import BalancerConfig, LaunchConfig, ServiceLink, WantedLink

VALUE_BYTES = 64
"""Weight of each entry of a list or map."""
INDEXED_BYTES = 1024
"""Additional weight of each volume, published port, secret, link, port rule and network alias."""
FREE_BYTES = 8192
"""The weight per row that is free of charge; typical services and containers stay below it."""

_HOLDERS = frozenset({
    "balancer", "depends_on", "labels", "launch", "launch_history", "links", "metadata", "previous",
    "previous_sidekicks", "sidekicks", "upgrade", "variables",
})  # fmt: skip
"""Fields of rows and commands that lead to launch configs, or to maps that users fill."""
_indexed = attrgetter("data_volumes", "net_alias", "ports", "secrets")
_lists = attrgetter(
    *(each.name for each in msgspec.structs.fields(LaunchConfig) if any(map(str(each.type).count, ("tuple[", "dict["))))
)


def weight_of(value: Any) -> int:
    """Return the extra bytes to charge for the list and map entries in `value`.

    `value` is a row of the state, a command, or a field of a row or command.
    """
    if isinstance(value, LaunchConfig):
        values = sum(map(len, filter(None, _lists(value))))
        values += sum(len(each.options) for each in value.volume_options.values())
        return VALUE_BYTES * values + INDEXED_BYTES * sum(map(len, _indexed(value)))
    if isinstance(value, ServiceLink):
        return INDEXED_BYTES + VALUE_BYTES * len(value.ports)
    if isinstance(value, WantedLink):
        return VALUE_BYTES * len(value.ports)
    if isinstance(value, BalancerConfig):
        return INDEXED_BYTES * len(value.port_rules) + VALUE_BYTES * len(value.certificate_ids)
    if isinstance(value, dict):
        return VALUE_BYTES * _count(value)
    parts: Iterable[Any] = value if isinstance(value, tuple) else ()
    if isinstance(value, msgspec.Struct):
        parts = [getattr(value, name) for name in _holders_in(value.__struct_fields__)]
    return sum(map(weight_of, filter(None, parts)))


@cache
def _holders_in(fields: tuple[str, ...]) -> frozenset[str]:
    return _HOLDERS.intersection(fields)


def _count(tree: dict[Any, Any]) -> int:
    """Count the entries of JSON, at any depth."""
    found: list[Any] = [tree]
    for each in found:
        found += [one for one in (each.values() if isinstance(each, dict) else each) if isinstance(one, dict | list)]
    return sum(map(len, found))
