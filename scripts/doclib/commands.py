"""docs/reference/commands.md: every command with its options and examples, as `--help` has them."""

import inspect
import re
from collections.abc import Iterator

import click

from node.cli.root import cli
from scripts.doclib.tables import render_table

INTRODUCTION = """# Commands

<!-- Written by scripts/docs from the commands' help. -->

[The command line](../guides/command-line.md) explains contexts, output and exit codes. All commands that use the API
also take the options of `node` itself, before or after their name."""


def render_commands() -> str:
    """Return the page."""
    root = click.Context(cli, info_name="node")
    index = [
        (f"[`{name}`](#node-{name})", _escape(child.command.get_short_help_str(200))) for name, child in _children(root)
    ]
    parts = [INTRODUCTION, _options(root), render_table(("command", "purpose"), index)]
    for _, child in _children(root):
        parts += _sections(child, level=2)
    return "\n\n".join(filter(None, parts)) + "\n"


def _children(context: click.Context) -> Iterator[tuple[str, click.Context]]:
    group = context.command
    if isinstance(group, click.Group):
        for name in group.list_commands(context):
            if (command := group.get_command(context, name)) and not command.hidden:
                yield name, click.Context(command, parent=context, info_name=name)


def _sections(context: click.Context, *, level: int) -> Iterator[str]:
    command, path = context.command, _path(context)
    yield f"{'#' * level} {path}"
    yield _escape(inspect.cleandoc(command.help or "").replace("\b\n", ""))
    if not isinstance(command, click.Group):
        yield f"```text\n{' '.join((path, *command.collect_usage_pieces(context)))}\n```"
    yield _options(context)
    if not isinstance(command, click.Group) and (examples := getattr(command, "examples", ())):
        yield "```sh\n" + "\n".join(examples) + "\n```"
    for _, child in _children(context):
        yield from _sections(child, level=3)


def _path(context: click.Context) -> str:
    return f"{_path(context.parent)} {context.info_name}" if context.parent else "node"


def _options(context: click.Context) -> str:
    """Return the table of a command's options, without those that `node` itself has; empty if none is left."""
    inherited = {(each.name, each.opts[0]) for each in cli.params} if context.parent else set()
    own = (each for each in context.command.params if (each.name, each.opts[0]) not in inherited)
    records = filter(None, (each.get_help_record(context) for each in own if isinstance(each, click.Option)))
    rows = [(f"`{names}`", _escape(help_)) for names, help_ in records]
    return render_table(("option", "meaning"), rows) if rows else ""


def _escape(text: str) -> str:
    """Keep Markdown from reading plain text as HTML or emphasis. Inline code stays as it is."""
    return re.sub(r"(`[^`]*`)|[<*]", lambda found: found[1] or {"<": "&lt;", "*": "\\*"}[found[0]], text)
