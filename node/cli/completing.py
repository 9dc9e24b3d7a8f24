"""Shell completion of resource names, which are read from the cluster's API or the CLI's config file.

After any error, nothing is completed and nothing is printed.
"""

import os
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import click
lazy from click.shell_completion import CompletionItem

from node.cli.settings import settings_of
lazy from node.cli.session import ApiSession

Complete = Callable[[click.Context, click.Parameter, str], "list[CompletionItem]"]
"""A callback for click's `shell_complete`."""


def complete_names(*nouns: str) -> Complete:
    """Return a callback that completes the names of resources of the types `nouns`, such as "service"."""
    return _complete(lambda session: (name for noun in nouns for name in _names(session, noun)))


def complete_stacks(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """Complete the `STACK/` part of a new service's name."""
    return _complete(lambda session: (f"{name}/" for name in _names(session, "stack")))(ctx, param, incomplete)


def complete_scales(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """Complete a `STACK/SERVICE=SCALE` argument, such as `web/nginx=2`, with each service's current scale."""

    def scales(session: ApiSession) -> Iterator[str]:
        for each in session.candidates("service"):
            if each.row.get("scale") is not None:
                yield f"{each.names[0]}={each.row['scale']}"

    return _complete(scales)(ctx, param, incomplete)


def _names(session: ApiSession, noun: str) -> Sequence[str]:
    match noun:
        case "context":
            return [each.name for each in session.saved.contexts]
        case "environment":
            return [str(row.get("name") or row["id"]) for row in session.environments]
        case "setting":
            return [str(row["name"]) for row in session.client.list("/v1/settings")]
        case "account":
            return [str(row["publicValue"]) for row in session.client.list("/v1/passwords") if row["state"] == "active"]
        case "registry":
            return [str(row["serverAddress"]) for row in session.list(noun)]
        case _:
            return [each.names[0] for each in session.candidates(noun)]


def _complete(find: Callable[[ApiSession], Any]) -> Complete:
    def complete(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[CompletionItem]:
        session = ApiSession(settings_of(ctx), os.environ)
        try:
            names = list(find(session))
        except Exception:
            # Never print an error in the middle of a line that the user is typing.
            return []
        finally:
            session.close()
        return [CompletionItem(name) for name in names if name.startswith(incomplete)]

    return complete
