"""Fields, states and helper functions shared by the API's resource definitions.

Lists of states contain all states of a state machine in docs/processes.md, so that clients find every name they know.
"""

from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import ADMIN_ACCOUNT, format_id, parse_id
from node.api.definitions.definition import Action, Field, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, UPDATE, FieldFlag
from node.model import Table

DEFAULT_STATES = (
    "activating", "active", "deactivating", "inactive", "purged", "purging", "registering", "removed", "removing",
    "requested", "restoring", "updating-active", "updating-inactive",
)  # fmt: skip
CREDENTIAL_STATES = tuple(name for name in DEFAULT_STATES if name != "restoring")
STACK_STATES = (
    "activating", "active", "canceled-upgrade", "canceling-rollback", "canceling-upgrade", "error", "erroring",
    "finishing-upgrade", "removed", "removing", "requested", "rolling-back", "updating-active", "upgraded",
    "upgrading",
)  # fmt: skip
SERVICE_STATES = (
    "activating", "active", "canceled-rollback", "canceled-upgrade", "canceling-rollback", "canceling-upgrade",
    "deactivating", "finishing-upgrade", "inactive", "registering", "removed", "removing", "requested", "restarting",
    "rolling-back", "updating-active", "updating-inactive", "upgraded", "upgrading",
)  # fmt: skip
CONTAINER_STATES = (
    "creating", "error", "erroring", "migrating", "paused", "purged", "purging", "removed", "removing", "requested",
    "restarting", "restoring", "running", "starting", "stopped", "stopping", "updating-running", "updating-stopped",
)  # fmt: skip
CREATED_STATES = ("created", "creating", "removed", "removing", "requested")
MACHINE_STATES = (
    "active", "bootstrapping", "created", "creating", "error", "erroring", "removed", "removing", "requested",
    "updating",
)  # fmt: skip
MAP_STATES = ("activating", "active", "removed", "removing", "requested")

DEFAULT_PROCESSES = ("activate", "create", "deactivate", "purge", "remove", "restore", "update")
"""The lifecycle actions (Rancher's "processes") that most resources support."""
LABEL_CHARS = "a-zA-Z0-9-"
REMOVAL_STATES = frozenset({"removing", "removed", "purging", "purged"})


TRANSITION_FIELDS = {
    "transitioning": define("enum", options=("yes", "no", "error"), is_filter=False),
    "transitioningMessage": define("string", NULLABLE, is_filter=False),
    "transitioningProgress": define("int", NULLABLE, is_filter=False),
}
"""Clients wait until `transitioning` is not `yes`; some read it from every answer."""


def common_fields(states: tuple[str, ...], *, writable: FieldFlag = CREATE | UPDATE) -> dict[str, Field]:
    """Return the common fields; `writable` says when name and description can be set."""
    return {
        "accountId": define("reference[account]", NULLABLE, max_length=255),
        "created": define("date", NULLABLE, max_length=255),
        "description": define("string", writable | NULLABLE, max_length=1024),
        "id": define("int", NULLABLE),
        "kind": define("string", NULLABLE, max_length=255),
        "name": define("string", writable | NULLABLE, max_length=255),
        "removed": define("date", NULLABLE, max_length=255),
        "state": define("enum", max_length=128, options=states),
        **TRANSITION_FIELDS,
        "uuid": define("string", NULLABLE, max_length=128),
    }


def common_values(
    row: Any, *, kind: str, owner: int | None, state: str, message: str | None = None, failed: bool = False
) -> Values:
    """Return the values of the common fields; states such as `requested`, `removing`, `rolling-back` are
    transitioning."""
    is_transitioning = state == "requested" or (state.partition("-")[0].endswith("ing") and state != "running")
    return {
        "accountId": format_id("project", owner) or ADMIN_ACCOUNT,
        "created": row.created,
        "description": getattr(row, "description", None) or None,
        "kind": kind,
        "name": getattr(row, "name", None) or None,
        "removed": row.removed,
        "state": state,
        "transitioning": "error" if failed else "yes" if is_transitioning else "no",
        "transitioningMessage": message or ("In Progress" if is_transitioning else None),
        "transitioningProgress": None,
        "uuid": row.uuid,
    }


def find_in(table: Table) -> Any:
    """Return a `find` function for a table of the state."""

    def find(call: Call, text: str) -> Any:
        number = parse_id(text)
        return None if number is None else getattr(call.state, table).get(number)

    return find


class RowsOf(msgspec.Struct, frozen=True):
    """The `rows` of a type that shows a table of the state, or some of its rows, ordered by id.

    The feed uses the table's name to notify subscribers of the type when rows change.
    """

    table: Table
    where: Callable[[Any], bool] | None = None

    def __call__(self, call: Call) -> Sequence[Any]:
        rows = call.index.rows(self.table)
        return rows if self.where is None else [row for row in rows if self.where(row)]


def rows_of(table: Table) -> Any:
    """Return a `rows` function for a table of the state."""
    return RowsOf(table)


def may_see_owned(call: Call, row: Any) -> bool:
    """Whether the caller may see a row that belongs to an environment."""
    return call.owns(row.environment_id)


def account_of(call: Call, row: Any) -> Any:
    """Return the environment that owns a row."""
    return call.state.environments.get(row.environment_id)


def no_rows(call: Call, row: Any) -> tuple[()]:
    """Follow a link to a type that has no resources."""
    return ()


def api_name(field: str) -> str:
    """Return what the API calls a field: start_on_create → startOnCreate."""
    first, *others = field.split("_")
    return first + "".join(map(str.capitalize, others))


def text_or_keep(data: dict[str, Any], name: str) -> str | None:
    """Return a nullable text for an update command: a missing one keeps the value, null clears it."""
    return (data[name] or "") if name in data else None


def unavailable_actions(output: str, why: str, *names: str, input: str | None = None) -> tuple[Action, ...]:
    """Return actions that are in the schema but never available, all for the same reason."""
    return tuple(Action(name, input=input, output=output, later=why) for name in names)
