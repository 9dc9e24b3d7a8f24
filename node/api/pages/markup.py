"""HTML that is always escaped: text becomes markup only through `tag`.

Pure.
"""

from html import escape
from typing import Final


class Markup(str):
    """Escaped HTML; only `tag` and `join` create it."""

    __slots__ = ()


Child = str | Markup | None
EMPTY: Final = Markup("")
_VOID = frozenset({"input", "link", "meta", "br", "hr"})


def tag(element: str, /, *children: Child, **attributes: str | bool | None) -> Markup:
    """Return an element; all attribute values, and the children that are not Markup, are escaped.

    Attributes that are None or False are left out; True has no value.  `class_` and `data_x` stand for class and
    data-x.
    """
    written = "".join(_attribute(key, value) for key, value in attributes.items() if value not in (None, False))
    if element in _VOID:
        return Markup(f"<{element}{written}>")
    return Markup(f"<{element}{written}>{join(*children)}</{element}>")


def join(*children: Child) -> Markup:
    """Return the concatenated children; those that are not Markup are escaped."""
    return Markup("".join(child if isinstance(child, Markup) else escape(child) for child in children if child))


def _attribute(key: str, value: str | bool | None) -> str:
    name = key.rstrip("_").replace("_", "-")
    return f" {name}" if value is True else f' {name}="{escape(str(value), quote=True)}"'
