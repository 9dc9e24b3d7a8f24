"""Prints results to standard output: tables for people; JSON, YAML, ids and templates for scripts."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

import click

from node.cli.errors import CliError, with_program_name
from node.cli.fields import check_filters, matches, render_template, template_columns
from node.cli.output import Column, render_table
lazy from node.compose.syntax import render_yaml

Json = dict[str, Any]

TABLE = "table "
"""The prefix of a --format template that asks for a table with a header, as in Docker."""


@dataclass(frozen=True, slots=True)
class Printer:
    """Prints results in the requested format."""

    json: bool = False
    yaml: bool = False
    quiet: bool = False
    """Whether to print only ids."""
    template: str | None = None
    """The --format template, such as `{{.name}}`."""
    filters: tuple[tuple[str, str | None], ...] = ()
    """The (field, value) pairs of --filter. A value of None only requires that the field exists."""
    wide: bool = False
    """Whether tables include the columns marked `is_extra` (`-o wide`)."""
    width: int | None = None
    """The terminal width that tables must fit; None for no limit."""
    colour: bool = False

    def rows(self, columns: Sequence[Column], rows: Sequence[Json]) -> None:
        """Print the `rows` that match `filters` in the requested format; by default as a table of `columns`."""
        check_filters(self.filters, rows, columns)
        chosen = [row for row in rows if matches(row, self.filters, columns)]
        if self.json:
            click.echo(json.dumps(chosen, indent=2))
        elif self.yaml:
            click.echo("---\n".join(map(_yaml, chosen)), nl=False)
        elif self.quiet:
            self._lines(str(row["id"]) for row in chosen)
        elif self.template is not None and self.template.startswith(TABLE):
            self.table(template_columns(self.template.removeprefix(TABLE), columns), chosen)
        elif self.template is not None:
            template = self.template
            self._lines(render_template(template, row, columns) for row in chosen)
        else:
            self.table(columns, chosen)

    def table(self, columns: Sequence[Column], rows: Sequence[Json]) -> None:
        """Print all `rows` as a table, regardless of `filters` and the requested format."""
        columns = [each for each in columns if self.wide or not each.is_extra]
        click.echo(render_table(columns, rows, colour=self.colour, width=self.width), color=True)

    def one(self, row: Json, text: str | None = None) -> None:
        """Print one resource in the requested format; by default as `text`, or as JSON if there is no text.

        The order of precedence is `template`, `yaml`, `json`, `quiet`. Without `text`, `quiet` has no effect.
        """
        if self.template is not None:
            self._fill(self.template, row, text)
        elif self.yaml:
            click.echo(_yaml(row), nl=False)
        elif self.json or text is None:
            click.echo(json.dumps(row, indent=2))
        else:
            click.echo(row["id"] if self.quiet else with_program_name(text), color=True)

    def _fill(self, template: str, row: Json, text: str | None) -> None:
        try:
            click.echo(render_template(template.removeprefix(TABLE), row))
        except CliError:
            if text is not None:
                click.echo(text)  # It was created, and may have a secret that is shown only once.
            raise

    def _lines(self, lines: Iterable[str]) -> None:
        for line in lines:
            click.echo(line)


def _yaml(row: Json) -> str:
    return render_yaml(row)
