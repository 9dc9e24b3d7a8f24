"""Compares the version strings of catalog templates, and matches them against ranges such as `>=1.2 <2`."""

import operator
import re

_PIECE = re.compile(r"[0-9]{1,18}|[a-z]+")
_PRERELEASE_TAGS = ("alpha", "beta", "dev", "pre", "rc")
_CONDITION = re.compile(r"([<>!=]{0,2}) ?([^\s,<>!=]+)")
_OPERATORS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
_OPERATORS |= {"!": operator.ne, "!=": operator.ne}


def version_key(name: str) -> tuple[tuple[int, int, str], ...]:
    """Return a sort key for a version string: `1.9` < `v1.10-rc1` < `1.10` < `1.10-rancher1` < `1.10.1`."""
    pieces = _PIECE.findall(name[:200].lower().removeprefix("v"))
    keys = (
        (3, int(each), "") if each.isdigit() else (0 if each in _PRERELEASE_TAGS else 2, 0, each) for each in pieces
    )
    return *keys, (1, 0, "")


def has_same_major(name: str, other: str) -> bool:
    """Whether two version strings have the same first number, or both contain no number."""
    return re.findall("[0-9]+", name)[:1] == re.findall("[0-9]+", other)[:1]


def is_in_range(name: str, wanted: str) -> bool:
    """Whether the version `name` is in the range `wanted`, such as `>=1.2 <2 || 0.9`. An empty range matches all."""
    return any(
        all(
            _OPERATORS.get(sign, operator.eq)(version_key(name), version_key(other))
            for sign, other in _CONDITION.findall(part)
        )
        for part in wanted[:1000].split("||")
    )
