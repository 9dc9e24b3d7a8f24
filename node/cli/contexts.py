"""Loads and saves the CLI's contexts: named API URLs with credentials, like the contexts of kubectl.

They are stored in `$XDG_CONFIG_HOME/corral/config.json` with mode 0600. The file holds secret keys and session tokens,
so it is refused if others can read it.
"""

import json
import os
import stat
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

from node.cli.errors import CliError
from node.cli.platforms import is_windows


@dataclass(frozen=True, slots=True)
class Context:
    """A cluster's API URL, with the API key or session token to use for it."""

    name: str
    url: str
    access_key: str | None = None
    secret_key: str | None = field(default=None, repr=False)
    environment: str | None = None
    """The Corral environment (an isolated set of hosts and services) in which commands work by default."""
    session: str | None = field(default=None, repr=False)
    """The session token from `node login`; it takes precedence over the API key."""
    ca: str | None = field(default=None, repr=False)
    """PEM certificate of the CA to trust for the URL; None uses the system's trust store."""


@dataclass(frozen=True, slots=True)
class SavedContexts:
    """The contents of the config file: all contexts, and the name of the current one."""

    contexts: tuple[Context, ...] = ()
    current: str | None = None
    local_environment: str | None = None
    """The default environment when no context is chosen and the CLI uses the local daemon's Unix socket."""

    def put(self, context: Context) -> SavedContexts:
        """Return a copy with `context` added, replacing any of the same name."""
        others = tuple(each for each in self.contexts if each.name != context.name)
        return replace(self, contexts=(*others, context))


def config_file(variables: Mapping[str, str]) -> Path:
    """Return the path of the config file, given the process's environment `variables`."""
    home = variables.get("XDG_CONFIG_HOME") or os.path.join(variables.get("HOME") or os.path.expanduser("~"), ".config")
    return Path(home) / "corral" / "config.json"


def load(path: Path) -> SavedContexts:
    """Read the config file, or return no contexts if it is missing.

    Raises CliError if the file is malformed or accessible to other users.
    """
    try:
        with path.open("rb") as file:
            mode = stat.S_IMODE(os.fstat(file.fileno()).st_mode)
            content = file.read()
    except FileNotFoundError, NotADirectoryError:
        return SavedContexts()
    if mode & 0o077 and not is_windows():  # There the profile folder protects it, and modes mean nothing.
        raise CliError(
            f"{path} can be read by others", f"it holds keys, and its mode is {mode:04o}", f"chmod 600 {path}"
        )
    try:
        return _parse(json.loads(content))
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise CliError(f"{path} is no file of contexts", str(error), "fix it, or move it away") from None


def _parse(found: Any) -> SavedContexts:
    contexts = tuple(Context(name=name, **fields) for name, fields in found["contexts"].items())
    return SavedContexts(contexts, found.get("current"), found.get("local_environment"))


def save(path: Path, saved: SavedContexts) -> None:
    """Replace the file atomically; only its owner can read it."""
    contexts = {
        context.name: {key: value for key, value in asdict(context).items() if key != "name"}
        for context in saved.contexts
    }
    text = json.dumps(
        {"contexts": contexts, "current": saved.current, "local_environment": saved.local_environment}, indent=2
    )
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    temporary = path.with_name(f".{path.name}.new")
    temporary.unlink(missing_ok=True)
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "w") as file:
        file.write(f"{text}\n")
    temporary.replace(path)
