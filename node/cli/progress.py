"""Progress displays on standard error: lines that are redrawn on a terminal, and plain lines elsewhere.

rich draws the bars of transfers.  It is imported with the first bar, so that other commands start faster.
"""

import shutil
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Protocol

import click
lazy from rich.console import Console
lazy from rich.progress import BarColumn, DownloadColumn, Progress, TaskID, TransferSpeedColumn

from node.cli.output import wrap_message
from node.cli.session import ApiSession, is_coloured
from node.sizes import render_size


@dataclass(frozen=True, slots=True)
class Transfer:
    """A progress line about data that is being sent."""

    label: str
    sent_bytes: int
    total_bytes: int | None = None

    def __str__(self) -> str:
        return f"{self.label} ({render_size(self.sent_bytes)} sent)"


class Display(Protocol):
    """Shows the progress of a command."""

    def show(self, lines: Sequence[str | Transfer]) -> None:
        """Display `lines`, which describe the whole current progress and supersede the lines of the previous call."""


class PlainDisplay:
    """Prints each line when it appears, wherever it stands among the others."""

    def __init__(self) -> None:
        self._shown: set[str] = set()

    def show(self, lines: Sequence[str | Transfer]) -> None:
        """Print the lines that the previous call lacked."""
        texts = list(map(str, lines))
        for line in (each for each in texts if each not in self._shown):
            click.echo(line, err=True)
        self._shown = set(texts) or self._shown


class TerminalDisplay:
    """Updates its lines in place, with a bar under each transfer."""

    def __init__(self, width: int = 80, height: int = 24, *, colour: bool = False) -> None:
        self._width, self._height, self._colour = width, height, colour
        self._shown: list[str] = []
        self._bar_ids: dict[int, TaskID] = {}

    def show(self, lines: Sequence[str | Transfer]) -> None:
        """Redraw the display with `lines`, wrapped to the terminal's width and cut off at its height."""
        folded = [part for place, line in enumerate(lines) for part in self._render(place, line)]
        if len(folded) >= self._height:  # Lines that scroll off the screen cannot be redrawn.
            folded[self._height - 2 :] = ["…"]
        if folded == self._shown:
            return
        back = f"\x1b[{len(self._shown)}A" if self._shown else ""
        rest = "\x1b[J" if len(folded) < len(self._shown) else ""
        sys.stderr.write(back + "".join(f"\r\x1b[2K{line}\n" for line in folded) + rest)
        sys.stderr.flush()
        self._shown = folded

    def _render(self, place: int, line: str | Transfer) -> list[str]:
        if isinstance(line, str):
            return wrap_message(line, self._width)
        bars = self._bars
        if place not in self._bar_ids:
            self._bar_ids[place] = bars.add_task("", total=line.total_bytes, completed=line.sent_bytes)
        bars.update(self._bar_ids[place], completed=line.sent_bytes)
        with bars.console.capture() as captured:
            bars.console.print(bars.make_tasks_table([bars.tasks[self._bar_ids[place]]]))
        return [*wrap_message(line.label, self._width), *captured.get().splitlines()]

    @cached_property
    def _bars(self) -> Progress:
        console = Console(stderr=True, width=self._width, color_system="auto" if self._colour else None)
        return Progress(BarColumn(), DownloadColumn(binary_units=True), TransferSpeedColumn(), console=console)


class NoDisplay:
    """Shows nothing."""

    def show(self, lines: Sequence[str | Transfer]) -> None:
        """Show nothing."""


def display_for(session: ApiSession) -> Display:
    """Return the requested display; by default in place on a terminal and plain lines elsewhere.

    Nothing is shown with --quiet. JSON output also hides the progress, unless plain lines were requested.
    """
    chosen = session.settings
    if chosen.progress == "none" or chosen.quiet or (chosen.json and chosen.progress == "auto"):
        return NoDisplay()
    if chosen.progress == "auto" and sys.stderr.isatty() and session.variables.get("TERM") != "dumb":
        width, height = shutil.get_terminal_size()
        return TerminalDisplay(width, height, colour=is_coloured(sys.stderr, chosen, session.variables))
    return PlainDisplay()
