"""Admission control: the rights of restricted and confined requesters that the leader checks before the log.  Pure.

These rules judge the rows that a command writes in its dry run. Replicas never run them, so they can change in any
release. Like quotas, they do not see the entries that the leader has proposed and not yet applied.
"""

from collections.abc import Iterable
from typing import Any

from node.commands import SingleCommand
from node.model import RefusedError, Service, State
from node.state.ownership import why_not_owned
from node.state.protection import ASK, Protection, is_harmless, launches_in
from node.state.rules.backups import own_settings
from node.state.tables.backup_repositories import repository_of
from node.state.volumes.mounts import writable_sources


def check_admission(
    state: State, servers: Protection, command: SingleCommand, written: Iterable[tuple[Any, Any]]
) -> None:
    """Raise RefusedError unless the requester of `command` may make the changes in `written`, as (old, new) rows.

    `state` includes the changes. `servers` is `InfluenceGraph.server_protection` from before them.
    """
    written = [pair for pair in written if not is_harmless(*pair)]
    for row in (row for pair in written for row in pair if row is not None):
        if why := servers.why_protected(state, row, "you", "ask an administrator"):
            raise RefusedError("Forbidden", why)
    for old, new in written if command.is_restricted else ():
        if isinstance(old, Service) and new is not None and (name := _added_to_backups(state, old, new)):
            why = f"the backup settings of {new.name} would delete snapshots of the volume {name[:60]!a}"
            raise RefusedError("Forbidden", f"{why}, so your role restricted cannot add it: {ASK}")
    stack_id = command.confinement and command.confinement.stack_id
    if stack_id and written and (why := why_not_owned(state, state.stacks[stack_id], written)):
        raise RefusedError("Forbidden", why)


def _added_to_backups(state: State, old: Service, new: Service) -> str | None:
    """Return a volume that a service begins to write to, if it has a backup schedule with settings of its own."""
    before, after = (writable_sources(launches_in(row)) for row in (old, new))
    if not (added := after - before):
        return None
    repository = repository_of(state, new.environment_id)
    inherited = (repository.backup if repository else {}) | (new.backup or {})
    own = (own_settings(None, each.labels) for each in launches_in(new))
    is_scheduled = any((inherited | each).get("every", "never") != "never" for each in own if each or new.backup)
    return min(added) if is_scheduled else None
