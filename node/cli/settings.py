"""The values of the options that many commands share; node.cli.options collects them."""

from dataclasses import dataclass
from typing import Literal

import click

Progress = Literal["auto", "plain", "none"]

META_KEY = "node.cli.settings"
WAIT_TIMEOUT = 120.0


@dataclass(frozen=True, slots=True)
class Settings:
    """The shared options with their defaults."""

    url: str | None = None
    access_key: str | None = None
    secret_key: str | None = None
    authority: str | None = None
    context: str | None = None
    environment: str | None = None
    socket: str | None = None
    color: bool | None = None
    """None: only on a terminal."""
    json: bool = False
    yaml: bool = False
    quiet: bool = False
    template: str | None = None
    filters: tuple[str, ...] = ()
    no_trunc: bool = False
    wide: bool = False
    wait: bool = True
    wait_timeout: float | None = None
    """None: the default of the command."""
    steady: float | None = None
    """Seconds that started containers must keep running before a wait succeeds; None: the default."""
    progress: Progress = "auto"


def settings() -> Settings:
    """Return the shared options of the command that runs."""
    return settings_of(click.get_current_context())


def settings_of(ctx: click.Context) -> Settings:
    """Return the shared options of a command's context."""
    return Settings(**ctx.meta.get(META_KEY, {}))
