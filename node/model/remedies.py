"""Remedies: the actions that end a problem or a refusal, as data.

The web pages show a remedy as a button that opens its dialog. Messages and the command line show `Remedy.command`.
"""

import shlex
from collections.abc import Mapping
from typing import Literal

import msgspec

RemedyAction = Literal[
    "activate-host", "fail-over", "rescue", "run-job", "schedule-backups", "set-repository", "stop-following"
]

_COMMANDS: Mapping[RemedyAction, str] = {
    "activate-host": "host activate",
    "fail-over": "stack failover",
    "rescue": "volume rescue",
    "run-job": "service run",
    "schedule-backups": "volume schedule",
    "set-repository": "volume repository set LOCATION",
    "stop-following": "stack git rm",
}


class Remedy(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """An action that a user can take on one resource."""

    action: RemedyAction
    type: Literal["project", "host", "environment", "service"]
    """The type of the resource, as the API names it: a `project` is an environment, and an `environment` a stack."""
    id: int
    name: str = ""
    """The resource's name on the command line; empty for a `project`, which the argument `env` names."""
    arguments: tuple[tuple[str, str], ...] = ()
    """The command's options without dashes, and their values. The user chooses those in capitals, such as `HOST`."""

    @property
    def command(self) -> str:
        """The command line that takes the action."""
        options = (word for name, value in self.arguments for word in (f"--{name}", value))
        return f"node {_COMMANDS[self.action]} {shlex.join(filter(None, (self.name, *options)))}"


def repository_remedy(environment_id: int) -> Remedy:
    """Return the remedy for an environment without a repository for backups."""
    return Remedy("set-repository", "project", environment_id, arguments=(("env", f"1a{environment_id}"),))


def rescue_remedy(host_id: int, name: str) -> Remedy:
    """Return the remedy that gives up a dead host, and brings its data back on others."""
    return Remedy("rescue", "host", host_id, name, (("to", "HOST"),))
