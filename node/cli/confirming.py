"""Confirmation prompts for destructive commands, which list the affected resources by their full names.

Without a terminal there is no prompt, and only full names and ids are accepted: a prefix in a script may match another
resource tomorrow.
"""

import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

import click

from node.cli.errors import CliError
from node.cli.names import NamedRow, pick
from node.cli.output import clean
from node.cli.session import ApiSession

abandon_option = click.option(
    "--abandon-data", multiple=True, metavar="NAME", help="Go on without the data in this volume or path; repeatable."
)

STANDBY_LOSS = "The standby copy and its snapshots are deleted."


def yes_option[F: Callable[..., Any]](*more: str) -> Callable[[F], F]:
    """Add --yes, which skips the confirmation; `more` are aliases for it."""
    help_ = "Do not ask. Without a terminal nothing is asked, and only full names and ids are accepted."
    return click.option("--yes", "-y", *more, "yes", is_flag=True, help=help_)


def confirm(
    session: ApiSession,
    verb: str,
    noun: str,
    found: Sequence[NamedRow],
    texts: Sequence[str],
    *,
    yes: bool,
    only_short: bool = False,
    note: str = "",
    detail: Callable[[NamedRow], str] = lambda each: "",
) -> None:
    """List the resources in `found` and ask for confirmation; raise CliError if the user declines.

    The prompt says "this `verb`:" (such as "removes"). One line per resource follows, with its type `noun`, its name
    and the text from `detail`. `note` is printed before the final question.

    `texts` are the names as the user typed them. With `only_short`, the prompt appears only if one is abbreviated.
    Without a terminal nothing is asked: full names count as confirmed, and an abbreviated name raises CliError. `yes`
    skips all of this.
    """
    short = [text for text in texts if not any(each.is_full(text) for each in found)]
    if yes or (only_short and not short):
        return
    if not sys.stdin.isatty():
        if short:
            name = clean(pick(found, short[0], noun).names[0])
            what = f"{clean(short[0])!r} is not the full name of {noun} {name}"
            raise CliError(what, "there is no terminal to ask on", f"write {name}, or add --yes")
        return
    place = "" if session.target.socket is not None else f" at {session.target.place}"
    session.note(f"{session.where.strip().replace('in', 'In', 1)}{place}, this {verb}:")
    for each in found:
        more = detail(each)
        session.note(f"  {noun} {clean(each.names[0])} ({each.id}){f': {more}' if more else ''}")
    if not click.confirm(f"{note} Continue?".strip(), err=True):
        raise CliError("nothing was done")


def warn_of_anonymous_volumes(session: ApiSession, services: Iterable[Mapping[str, Any]]) -> None:
    """Warn of data in the anonymous volumes of services that are being removed: no other service inherits it."""
    for row in services:
        if paths := row.get("anonymousVolumes"):
            session.note(
                f"{clean(row['name'])} has data in {clean(', '.join(paths))}, in volumes without a name: another"
                " service, also one of the same name, starts without it"
            )


def lose_data_option[F: Callable[..., Any]]() -> Callable[[F], F]:
    """Add --lose-data, which is required to remove a host that holds data."""
    return click.option("--lose-data", is_flag=True, help="Accept the loss of the data that only this host has.")


def check_data_loss(
    session: ApiSession, host_path: str, name: str, *, lose_data: bool, hands_over: bool = False
) -> None:
    """Raise CliError if removing a host would lose data; with `lose_data`, only print what is lost.

    `host_path` is the host's API path, and `name` its name for messages. `hands_over` says that the host will first
    pass its Kubernetes or Swarm control role to another host, so the orchestrator's own data does not count as lost.
    """
    data = session.client.get(f"{host_path}/localdata")
    if hands_over and data["isOnlyControl"]:
        data = {"count": data["count"] - 1, "volumes": data["volumes"][1:]}
    if not data["count"]:
        return
    more = data["count"] - len(data["volumes"])
    named = clean(", ".join(data["volumes"])) + (f" and {more} more" if more else "")
    if not lose_data:
        try_ = (
            f"keep {name}, or bring it back if it is down; or move its data first: `node host drain {name} --with-data`"
            f"; if it is dead, `node volume rescue {name} --to HOST` uses its standby copies and backups; "
            "with --lose-data its services start elsewhere, empty"
        )
        raise CliError(f"{name} holds data that no other host has", named, try_)
    session.note(f"This data on {name} is given up, and its services start empty: {named}")


def count(number: int, noun: str) -> str:
    """Return a number with its noun in the singular or plural, such as `3 hosts`."""
    return f"{number} {noun}{'' if number == 1 else 's'}"
