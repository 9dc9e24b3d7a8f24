"""`stack releases` and `stack rollback`: the history of a stack's deployments, and the way back."""

import time
from collections.abc import Sequence

import click

from node.cli.balancer_reloads import wait_for_stack_routes
from node.cli.commands.upgrades import run_upgrade_step
from node.cli.completing import complete_names
from node.cli.confirming import abandon_option, confirm, yes_option
from node.cli.errors import CliError
from node.cli.lazy import CliCommand
from node.cli.options import connection_options, list_options, wait_options
from node.cli.output import Column, clean, render_moment
from node.cli.releasing import (
    WAIT_TIMEOUT,
    Json,
    describe_release,
    list_releases,
    restore_release,
    rolls_back_by_release,
)
from node.cli.session import ApiSession, pass_session


def _summary(release: Json) -> str:
    if release["restores"] and not release["message"]:
        return f"rollback to {release['restores']}"
    commit = release.get("commitSubject") and f"{release['commitSubject']} ({release['commitAuthor']})"
    return "; ".join(filter(None, (commit, release["message"] or "; ".join(release["changes"]))))


COLUMNS = (
    Column("RELEASE", lambda row: str(row["number"])),
    Column("STATE", lambda row: row["state"]),
    Column("CREATED", lambda row: render_moment(row["createdTS"] / 1000, time.time())),
    Column("AUTHOR", lambda row: (row["author"] or "") if row["key"] else "(as it ran)"),
    Column("COMMIT", lambda row: row["commit"] or ""),
    Column("SUMMARY", _summary),
)


@click.command("releases", cls=CliCommand, examples=("node stack releases shop", "node stack releases shop 4"))
@click.argument("stack", shell_complete=complete_names("stack"))
@click.argument("number", type=int, required=False)
@list_options()
@connection_options()
@pass_session
def releases(session: ApiSession, stack: str, number: int | None) -> None:
    """List the latest deployments of a stack, or show one with its changes, images and the log of its failure."""
    found = session.find("stack", stack)
    rows = [{**each, "id": each["number"]} for each in list_releases(session, found.row)]
    if number is None:
        session.printer.rows(COLUMNS, rows)
        return
    row = next((each for each in rows if each["number"] == number), None)
    if row is None:
        raise CliError(f"{found.names[0]} has no release {number}", try_=f"see `node stack releases {found.names[0]}`")
    images = [f"{one['name']}: {name} {digest}" for one in row["services"] for name, digest in one["images"].items()]
    lines = [": ".join(filter(None, (f"release {number}", row["state"], row["message"])))]
    for title, entries in (("changes", row["changes"]), ("images", images), ("log", row["log"])):
        lines += [f"{title}:", *(f"  {each}" for each in entries)] if entries else []
    session.printer.one(row, "\n".join(map(clean, lines)))


@click.command("rollback", cls=CliCommand, examples=("node stack rollback shop", "node stack rollback shop --to 3"))
@click.argument("names", metavar="STACK...", nargs=-1, required=True, shell_complete=complete_names("stack"))
@click.option("--to", "number", type=click.IntRange(min=1), metavar="N", help="A number from `node stack releases`.")
@abandon_option
@yes_option()
@wait_options(WAIT_TIMEOUT)
@connection_options()
@pass_session
def rollback(
    session: ApiSession, names: Sequence[str], number: int | None, abandon_data: Sequence[str], yes: bool
) -> None:
    """Take stacks back to what served before their last release or upgrade.

    Images, settings, config files and secrets go back; data and scale do not, and completed jobs do not run again.
    Services that were added since are stopped.  The command asks before an earlier image runs on data that a later one
    has used.
    """
    if number is not None and len(names) > 1:
        raise click.UsageError("--to takes one stack: each has its own releases")
    roll_back_stacks(session, names, number, abandon_data, yes=yes)


def roll_back_stacks(
    session: ApiSession, names: Sequence[str], number: int | None, given_up: Sequence[str] = (), *, yes: bool
) -> None:
    """Restore a release of each named stack, or roll back its unconfirmed upgrade."""
    found = session.find_all("stack", names)
    confirm(session, "changes the upgrade of", "stack", found, names, yes=yes, only_short=True)
    for each in found:
        if number is None and not rolls_back_by_release(each.row):
            run_upgrade_step(session, "stack", "rollback", [each.id], yes=yes)
        else:
            release = restore_release(session, each.row, number, given_up, yes=yes)
            wait_for_stack_routes(session, each.id)
            session.printer.one({**release, "id": each.id}, describe_release(each.row, release))
