"""Formats lists of names for people."""

from collections.abc import Sequence


def abbreviate(names: Sequence[str], limit: int) -> str:
    """Join the first `limit` names and count the others, as in `h1, h2 and 3 more`.

    The wording may never change, since replicas store and compare messages that contain it.
    """
    return ", ".join(names[:limit]) + (f" and {len(names) - limit} more" if len(names) > limit else "")
