"""docs/reference/compose.md: its text, and the table of keys that the reader itself goes by."""

from collections import defaultdict
from pathlib import Path

from node.compose.keys import KEYS, KeySupport

TEMPLATE = Path(__file__).with_name("compose.template.md")


def render_compose() -> str:
    """Return the page."""
    lines = ["| in | keys | are | how, or why |", "| --- | --- | --- | --- |"]
    for section, keys in KEYS.items():
        alike: dict[KeySupport, list[str]] = defaultdict(list)
        for name, key in keys.items():
            alike[key].append(f"`{name}`")
        lines += [
            f"| {section} | {', '.join(sorted(names))} | {key.fate} | {key.note} |" for key, names in alike.items()
        ]
    return TEMPLATE.read_text() + "\n" + "\n".join(lines) + "\n"
