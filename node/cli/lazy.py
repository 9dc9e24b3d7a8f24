"""click command and group classes that import commands lazily, and add examples to the help.

The help of a group needs only the table of summaries, so that `node --help` starts fast.
"""

import difflib
import importlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import Any

import click
lazy from click.shell_completion import CompletionItem

from node.cli.errors import with_program_name
from node.cli.platforms import require_linux

CONTEXT_SETTINGS = {"help_option_names": ["-h", "--help"], "max_content_width": 110}


def _write_examples(examples: Sequence[str], formatter: click.HelpFormatter) -> None:
    if examples:
        with formatter.section("Examples"):
            for line in examples:
                formatter.write(f"{'':>{formatter.current_indent}}{with_program_name(f'`{line}`').strip('`')}\n")


class CliCommand(click.Command):
    """A command whose help ends with examples."""

    def __init__(self, *args: Any, examples: Sequence[str] = (), **kwargs: Any) -> None:
        kwargs.setdefault("context_settings", CONTEXT_SETTINGS)
        super().__init__(*args, **kwargs)
        self.examples = tuple(examples)

    def get_help(self, ctx: click.Context) -> str:
        """Return the help, using the program name that the user invoked."""
        return with_program_name(super().get_help(ctx))

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the examples below the options."""
        _write_examples(self.examples, formatter)
        super().format_epilog(ctx, formatter)


class CliGroup(click.Group):
    """A command group whose help ends with `examples`.

    `hints` maps command names that users know from other tools to the command that the usage error suggests instead.
    """

    command_class = CliCommand

    def __init__(
        self,
        *args: Any,
        examples: Sequence[str] = (),
        hints: Mapping[str, str] = frozendict(),
        **kwargs: Any,
    ) -> None:
        kwargs.setdefault("context_settings", CONTEXT_SETTINGS)
        super().__init__(*args, **kwargs)
        self.examples, self.hints = tuple(examples), hints

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Look up the subcommand `args[0]`. For a name in `hints`, raise UsageError with the suggested command."""
        name = args[0]
        if name in self.hints and not ctx.resilient_parsing:
            raise click.UsageError(
                f"No such command {name!r}. Use {with_program_name(f'`node {self.hints[name]}`')}.", ctx
            )
        return super().resolve_command(ctx, args)

    def list_commands(self, ctx: click.Context) -> list[str]:
        """List commands in the order in which they were written."""
        return list(self.commands)

    def get_help(self, ctx: click.Context) -> str:
        """Return the help, using the program name that the user invoked."""
        return with_program_name(super().get_help(ctx))

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the examples below the commands."""
        _write_examples(self.examples, formatter)
        super().format_epilog(ctx, formatter)


@dataclass(frozen=True, slots=True)
class LazyCommand:
    """A command that is not imported yet: its one-line help and its module."""

    help: str
    module: str
    """The dotted name of the module that defines it as `command`."""
    section: str = "Commands"
    """The heading under which the help lists it."""


class LazyGroup(CliGroup):
    """A group that imports a command's module when the command is called."""

    def __init__(
        self,
        *args: Any,
        entries: Mapping[str, LazyCommand],
        verbs: Mapping[str, str] = frozendict(),
        alone: Mapping[str, str] = frozendict(),
        host_only: Sequence[str] = (),
        **kwargs: Any,
    ) -> None:
        """Create a group of the commands in `entries`, a table keyed by command name.

        `verbs` maps aliases to the commands that they run, such as `ps` to `container ls`; the help does not list them.
        `alone` maps an alias to the usage error to show if it is called without arguments. The commands in
        `host_only` are refused on other systems than Linux, before they are imported.
        """
        super().__init__(*args, **kwargs)
        self.entries, self.verbs, self.alone, self.host_only = entries, verbs, alone, host_only

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the command names in the order of `entries`."""
        return list(self.entries)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return a command, None if there is none of that name."""
        entry = self.entries.get(cmd_name)
        if entry is None:
            return None
        found: click.Command = importlib.import_module(entry.module).command
        return found

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Look up the command or alias `args[0]`. For an unknown name, raise UsageError that lists similar names."""
        name = args[0]
        if args == [name] and name in self.alone and not ctx.resilient_parsing:
            raise click.UsageError(self.alone[name], ctx)
        if name in self.host_only and not ctx.resilient_parsing:
            require_linux(name)
        if name in self.verbs:
            return super().resolve_command(ctx, [*self.verbs[name].split(), *args[1:]])
        known = name in self.entries or name in self.hints
        if not known and not name.startswith("-") and not ctx.resilient_parsing:
            near = difflib.get_close_matches(name, self.entries, n=3)
            hint = f" Did you mean {' or '.join(near)}?" if near else ""
            raise click.UsageError(f"No such command {name!r}.{hint}", ctx)
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the help's list of commands from `entries`, without importing them."""
        width = max(map(len, self.entries))
        for section, entries in groupby(self.entries.items(), key=lambda item: item[1].section):
            with formatter.section(section):
                formatter.write_dl([(name.ljust(width), entry.help) for name, entry in entries])

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the commands before the options, since people look for a command first."""
        self.format_commands(ctx, formatter)
        click.Command.format_options(self, ctx, formatter)

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete names from the table, importing no command."""
        named = [
            CompletionItem(name, help=entry.help) for name, entry in self.entries.items() if name.startswith(incomplete)
        ]
        return [*named, *click.Command.shell_complete(self, ctx, incomplete)]
