"""`cluster rotate`: replaces a key of the cluster, and follows how far the hosts are.

The cluster does the work, so these commands may end at any time.  Run again, they follow the same rotation.
"""

import sys
from collections.abc import Callable, Sequence
from typing import Any, TypeVar

import click

from node.cli.errors import CliError
from node.cli.following import PollResult, follow
from node.cli.lazy import CliGroup
from node.cli.options import all_options, follow_options, one_options, reach_options
from node.cli.output import clean
from node.cli.session import CLUSTER, ApiSession

F = TypeVar("F", bound=Callable[..., Any])
Json = dict[str, Any]


@click.group("rotate", cls=CliGroup, examples=("node cluster rotate gossip", "node cluster rotate sessions --dry-run"))
def command() -> None:
    """Replace a key of the cluster, without a restart.  For administrators."""


def rotation_options(func: F) -> F:
    """The options of every rotation; the command gets `yes` and `dry_run`."""
    options: list[Callable[[F], F]] = [
        click.option("--yes", "-y", is_flag=True, help="Do not ask. Needed without a terminal."),
        click.option("--dry-run", is_flag=True, help="Show what would happen, and change nothing."),
        follow_options(),
        one_options(),
        reach_options(),
    ]
    return all_options(options)(func)


def read_cluster(session: ApiSession) -> Json:
    """Return the cluster; CliError if the user may not rotate its keys."""
    cluster = session.client.get(CLUSTER)
    if "transferleader" not in cluster["actions"]:
        raise CliError("rotations are for administrators", try_="run this as root on a host")
    return cluster


def agree(session: ApiSession, effects: Sequence[str], *, yes: bool, dry_run: bool) -> bool:
    """Show what a rotation will do, and ask.  Return False after a dry run; CliError if the user does not agree."""
    if dry_run:
        session.printer.one({"dryRun": True, "effects": list(effects)}, "\n".join(map(clean, effects)))
        return False
    for line in effects:
        session.note(clean(line))
    if not yes and not sys.stdin.isatty():
        raise CliError("nothing was done", "there is no terminal to ask on", "add --yes")
    if not yes and not click.confirm("Continue?", err=True):
        raise CliError("nothing was done")
    return True


def follow_rotation(session: ApiSession, describe: Callable[[Json], Sequence[str]]) -> Json:
    """Show the lines that `describe` makes of the cluster until there are none, and return the cluster then."""

    def poll() -> PollResult[Json]:
        cluster = session.client.get(CLUSTER)
        lines = [clean(line) for line in describe(cluster)]
        return PollResult(cluster, not lines, lines)

    return follow(session, poll, "the rotation", "the same command follows it again")
