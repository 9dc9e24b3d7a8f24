"""Refuses the few commands that cannot work on the machine's operating system."""

import sys

from node.cli.errors import CliError


def is_windows() -> bool:
    """Return whether this is native Windows; WSL is Linux."""
    return sys.platform == "win32"


def require_linux(command: str) -> None:
    """Raise CliError unless this machine can be a host."""
    if not sys.platform.startswith("linux"):
        raise CliError(f"`node {command}` is for hosts, which run Linux", None, "to use a cluster: `node login URL`")


def require_unix(feature: str) -> None:
    """Raise CliError on Windows, which lacks Unix sockets and terminals."""
    if is_windows():
        raise CliError(f"{feature} does not work on Windows", None, "run this in WSL")
