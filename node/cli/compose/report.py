"""The output of `node compose` on standard error: log lines, and progress below them.

Without a terminal, progress is printed only for what has been stuck for some seconds, so that logs of CI stay short.
"""

import json
import sys
import time
from collections.abc import Callable, Mapping
from typing import Any

import click

from node.cli.errors import with_program_name
from node.cli.output import clean
from node.cli.progress import NoDisplay, TerminalDisplay, display_for
from node.cli.session import ApiSession, is_coloured

STUCK_AFTER = 10.0
"""Seconds that a service's status must stay unchanged before it is printed without a terminal."""
MAX_PROGRESS_LINES = 10
"""Maximum number of services in the progress display; more might not fit the terminal and could not be redrawn."""
_COLOURS = {"DEBU": "white", "INFO": "blue", "WARN": "yellow"}


class Report:
    """The logger of `node compose`: prints lines with a level and the elapsed seconds, and a progress display."""

    def __init__(self, session: ApiSession, *, verbose: bool, clock: Callable[[], float] = time.monotonic) -> None:
        self._verbose, self._clock, self._started = verbose, clock, clock()
        self._colour = is_coloured(sys.stderr, session.settings, session.variables)
        self.is_plain = False
        """Whether informational lines have no prefix, as in Docker Compose; otherwise they are rancher-compose's."""
        self._display = display_for(session)
        self._since: dict[str, tuple[str, float | None]] = {}
        """Each service's status text and when it first appeared; the time is None once the text was printed."""

    def debug(self, text: str) -> None:
        """Print a debug line, with --verbose only."""
        if self._verbose:
            self._line("DEBU", text)

    def info(self, text: str) -> None:
        """Print an informational line."""
        self._line("INFO", text)

    def legacy(self, text: str) -> None:
        """Print a line of rancher-compose for which Docker Compose has no counterpart, unless the style is plain."""
        if not self.is_plain:
            self.info(text)

    def warn(self, text: str) -> None:
        """Print a warning."""
        self._line("WARN", text)

    def progress(self, texts: Mapping[str, str]) -> None:
        """Show the status of each pending service; `texts` is keyed by service name.

        Without a terminal, a status is printed only once it has stayed the same for STUCK_AFTER seconds.
        """
        if isinstance(self._display, TerminalDisplay):
            lines = [f"  {name}: {text}" for name, text in texts.items()]
            more = len(lines) - MAX_PROGRESS_LINES
            self._display.show(lines[:MAX_PROGRESS_LINES] + ([f"  and {more} more"] if more > 0 else []))
        elif not isinstance(self._display, NoDisplay):
            for name, text in texts.items():
                self._warn_if_stuck(name, text)

    def _warn_if_stuck(self, name: str, text: str) -> None:
        before, since = self._since.get(name, ("", None))
        if before != text:
            self._since[name] = text, self._clock()
        elif since is not None and self._clock() - since >= STUCK_AFTER:
            self._since[name] = text, None
            self.info(f"[{name}]: {text}")

    def _line(self, level: str, text: str) -> None:
        self.progress({})
        head = click.style(level, fg=_COLOURS[level]) if self._colour else level
        head = "" if self.is_plain and level == "INFO" else f"{head}[{int(self._clock() - self._started):04d}] "
        click.echo(head + clean(with_program_name(text)), err=True, color=True)


def render_planned(value: Any) -> str:
    """Format a field's value as JSON for the list of planned changes; None becomes `(not set)`."""
    return "(not set)" if value is None else json.dumps(value, ensure_ascii=False)
