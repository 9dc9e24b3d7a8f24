"""Errors of commands: what happened, why, what to try, and the exit code for scripts.

Exit codes: 0 done, 1 failed, 2 usage, 3 accepted but not complete in time, 4 problems were listed, 130 interrupted.
"""

import shlex
import shutil
import sys
from collections.abc import Iterable, Mapping
from typing import IO, Any

import click

from node.cli.naming import program as program, with_program_name as with_program_name
from node.cli.output import clean, wrap_message

DONE = 0
FAILED = 1
USAGE = 2
NOT_CONVERGED = 3
HAS_PROBLEMS = 4
INTERRUPTED = 130
LOST_STREAM_ADVICE = "see `node host ls` and `node container ls`"
"""The advice to print when a websocket to a container, as for logs or exec, breaks off."""


def say(text: str, file: IO[Any] | None = None) -> None:
    """Print a message to `file` or standard error, word-wrapped on a terminal."""
    place, text = file or sys.stderr, with_program_name(text)
    lines = wrap_message(text, shutil.get_terminal_size().columns) if place.isatty() else [text]
    for line in lines:
        click.echo(line, file=place)


def abandon_flags(names: Iterable[str]) -> str:
    """Return the options that give up the data with these names."""
    return clean(shlex.join(word for name in dict.fromkeys(names) for word in ("--abandon-data", name)))


def unquoted_remedies(body: Mapping[str, Any], text: str | None) -> str:
    """Return the commands of the remedies in a problem or an error of the API, except those that its `text` quotes."""
    commands = (f"`{each['command']}`" for each in body.get("remedies") or ())
    return clean(", or ".join(each for each in commands if each not in (text or "")))


class CliError(click.ClickException):
    """The failure of a CLI command, printed without a traceback.

    `what` says what failed, `why` gives the cause, and `try_` tells the user what to do next. `log` holds the last
    lines of a relevant log, such as a crashed container's. Each part is printed on its own lines.
    """

    exit_code = FAILED
    is_failed_read = False
    """Whether the failed request only read data, and failed because the daemon was unreachable or unavailable.

    A command that is waiting for an accepted change reports such an error as ContactLost.
    """

    def __init__(
        self, what: str, why: str | None = None, try_: str | None = None, *, log: tuple[str, ...] = ()
    ) -> None:
        super().__init__(what)
        self.why = why
        self.try_ = try_
        self.log = log

    def lines(self) -> tuple[str, ...]:
        """Return the message line by line."""
        found = [f"error: {self.message}"]
        found += [f"  why: {self.why}"] if self.why else []
        found += ["  log:", *(f"    {line}" for line in self.log)] if self.log else []
        found += [f"  try: {with_program_name(self.try_)}"] if self.try_ else []
        return tuple(found)

    def show(self, file: IO[Any] | None = None) -> None:
        """Print the message to `file`, by default standard error."""
        for line in self.lines():
            say(line, file)


class NoNode(CliError):
    """The local Corral daemon (the node) is not running: nothing listens on its Unix socket."""


class NotConfirmed(CliError):
    """A question needs an answer, and there is no terminal to ask on."""


class NotConverged(CliError):
    """The cluster accepted the change, but it was not complete in time."""

    exit_code = NOT_CONVERGED


class ContactLost(CliError):
    """The node became unreachable after a change was sent, so that its outcome is unknown."""

    exit_code = NOT_CONVERGED


class Interrupted(CliError):
    """Stopped with Ctrl-C; the message says what was already done."""

    exit_code = INTERRUPTED

    def lines(self) -> tuple[str, ...]:
        """Return the message lines, prefixed with `interrupted:` instead of `error:`."""
        return (f"interrupted: {self.message}", *((f"  try: {with_program_name(self.try_)}",) if self.try_ else ()))
