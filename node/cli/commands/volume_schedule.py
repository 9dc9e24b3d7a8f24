"""`volume schedule`: show or change the backup schedule of an environment or of one service."""

from collections.abc import Mapping
from typing import get_args

import click

from node.cli.commands.volume_repository import find_repository
from node.cli.errors import CliError
from node.cli.lazy import CliCommand
from node.cli.options import connection_options, wait_options
from node.cli.output import clean
from node.cli.session import ApiSession, pass_session
from node.model import BackupMode
from node.state.rules.backups import DEFAULT_KEEP, DEFAULT_SETTINGS, own_settings, without_inherited

_EXAMPLES = (
    "node volume schedule --every 6h",
    "node volume schedule --every '30 2 * * * Europe/Berlin'",
    "node volume schedule shop/db --every 1h --keep hourly=24,daily=30",
    "node volume schedule shop/cache --every never",
    "node volume schedule shop/db --inherit",
)


@click.command("schedule", cls=CliCommand, examples=_EXAMPLES)
@click.argument("service", required=False)
@click.option(
    "--every", help="Time between two backups, such as 30m, 6h or 1d; five cron fields and a time zone; or never."
)
@click.option("--keep", help=f"Snapshots to keep: a number, or a list such as {DEFAULT_KEEP}. Others are deleted.")
@click.option("--mode", type=click.Choice(get_args(BackupMode)), help="State of the containers during a backup.")
@click.option("--command", help="For a service: shell command to run first in its container; no step may fail.")
@click.option("--inherit", is_flag=True, help="Drop the service's own settings, so that the environment's apply.")
@wait_options()
@connection_options()
@pass_session
def schedule(session: ApiSession, /, service: str | None, inherit: bool, **options: str | None) -> None:
    """Show or change the backup schedule of the environment, or of SERVICE. No container restarts.

    The environment's schedule covers all its data. Each setting that a service has overrides the environment's.
    """
    given = {name: value for name, value in options.items() if value is not None}
    if service is None and inherit:
        raise click.UsageError("--inherit needs a SERVICE")
    row = session.find("service", service).row if service else find_repository(session)
    if "backup" not in row:
        raise CliError(f"{clean(service or 'this release of the node')} cannot have a backup schedule")
    own = own_settings(row["backup"], (row.get("launchConfig") or {}).get("labels") or {})
    if given or inherit:
        own = without_inherited(given if inherit else own | given)
        session.client.put(session.path("service" if service else "repository", row["id"]), {"backup": own})
    inherited: dict[str, str] = next((each["backup"] for each in session.list("repository")), {})
    _show(session, {"default": DEFAULT_SETTINGS, "environment": inherited, "service": own if service else {}})


def _show(session: ApiSession, layers: Mapping[str, Mapping[str, str]]) -> None:
    """Print each setting with its source; later `layers` override earlier ones."""
    found = {name: (value, source) for source, layer in layers.items() for name, value in layer.items()}
    lines = [clean(f"{name:<8} {value} ({source})") for name, (value, source) in found.items() if value]
    session.printer.one({name: value for name, (value, _) in found.items()}, "\n".join(lines))
