"""The values of the options that many commands share; node.cli.options collects them."""

from dataclasses import dataclass
from typing import Literal

import click

Progress = Literal["auto", "plain", "none"]
"""How to show progress: "plain" prints a line for each change, and "auto" redraws in place on a terminal."""

META_KEY = "node.cli.settings"
"""The key in click's `Context.meta` under which the parsed values are collected."""
WAIT_TIMEOUT = 120.0
"""Default number of seconds that a command waits for its change to complete."""


@dataclass(frozen=True, slots=True)
class Settings:
    """The shared options with their defaults."""

    url: str | None = None
    access_key: str | None = None
    secret_key: str | None = None
    authority: str | None = None
    """The certificate authority to trust for https (--ca): a file or `sha256:DIGEST`."""
    source_address: str | None = None
    """The local address to connect from. The option is hidden, and for deployments from git."""
    context: str | None = None
    """The name of a saved context, which is an API URL with credentials."""
    environment: str | None = None
    """Name or id of the Corral environment (an isolated set of hosts and services) to work in."""
    socket: str | None = None
    """The path of the local daemon's Unix socket."""
    color: bool | None = None
    """Whether to colour the output; None leaves it to NO_COLOR, FORCE_COLOR and terminal detection."""
    json: bool = False
    yaml: bool = False
    quiet: bool = False
    """Whether to print only ids, and no progress."""
    template: str | None = None
    """The --format template, such as `{{.name}}`."""
    filters: tuple[str, ...] = ()
    """The `KEY=VALUE` arguments of --filter."""
    no_trunc: bool = False
    wide: bool = False
    """Whether tables show all columns and truncate no cell (`-o wide`)."""
    wait: bool = True
    """Whether to wait until a change is complete, rather than only accepted."""
    wait_timeout: float | None = None
    """Seconds to wait for a change; None uses the command's default."""
    steady: float | None = None
    """Seconds that started containers must keep running before a wait succeeds; None: the default."""
    progress: Progress = "auto"


def settings() -> Settings:
    """Return the shared options of the command that runs."""
    return settings_of(click.get_current_context())


def settings_of(ctx: click.Context) -> Settings:
    """Return the shared options that were collected in the click context `ctx`."""
    return Settings(**ctx.meta.get(META_KEY, {}))
