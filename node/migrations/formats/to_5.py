"""From format 4 to format 5."""

from node.migrations.formats.snapshot import PlainState


def migrate(state: PlainState) -> None:
    """Convert `state` in place."""
