"""The state as a migration sees it."""

from typing import Any

type PlainState = dict[str, Any]
"""A decoded snapshot: the fields of `State` as dicts, lists and plain values. Tables are dicts by row id."""
