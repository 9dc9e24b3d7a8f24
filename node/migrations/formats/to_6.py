"""From format 5 to format 6."""

from node.migrations.formats.snapshot import PlainState


def migrate(state: PlainState) -> None:
    """Convert `state` in place."""
