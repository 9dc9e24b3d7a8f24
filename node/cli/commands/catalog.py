"""`catalog`: the sources of templates, and the applications that are launched from them (docs/catalog.md)."""

import click

from node.cli.commands.catalog_check import check
from node.cli.lazy import CliGroup


@click.group("catalog", cls=CliGroup, examples=("node catalog ls", "node catalog install wordpress"))
def command() -> None:
    """Find applications in catalogs, launch and upgrade them."""


command.add_command(check)
