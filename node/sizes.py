"""Formats sizes for people."""

UNKNOWN = "--"
"""The text shown for a size or measurement that is not known."""


def render_size(count: int | None) -> str:
    """Format `count` bytes in binary units, such as `1.5 MiB` or `126 MiB`; None gives UNKNOWN."""
    if count is None:
        return UNKNOWN
    size = float(count)
    for unit in ("B", "KiB", "MiB", "GiB"):
        if size < 1024:
            return f"{size:.0f} {unit}" if unit == "B" or size >= 100 else f"{size:.1f} {unit}"
        size /= 1024
    return f"{size:.1f} TiB"
