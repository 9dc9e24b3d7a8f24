"""Fields, states and helper functions shared by the API's resource definitions.

Lists of states contain all states of a state machine in docs/reference/processes.md, so that clients find every name
they know.

A row is the record behind one resource, usually from a table of the cluster state.
"""

from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import ADMIN_ACCOUNT, format_id, parse_id
from node.api.definitions.definition import Action, Field, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, UPDATE, FieldFlag
from node.model import DEFAULT_ENVIRONMENT_ID, Table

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
"""The states of resource types whose normal state is `created` instead of `active`."""
MACHINE_STATES = (
    "active", "bootstrapping", "created", "creating", "error", "erroring", "removed", "removing", "requested",
    "updating",
)  # fmt: skip
MAP_STATES = ("activating", "active", "removed", "removing", "requested")
"""The states of Rancher's "map" types, which link two resources, such as a service and a container."""

DEFAULT_PROCESSES = ("activate", "create", "deactivate", "purge", "remove", "restore", "update")
"""The lifecycle actions (Rancher's "processes") that most resources support."""
LABEL_CHARS = "a-zA-Z0-9-"
"""The characters allowed in a name that becomes a DNS label, as the inside of a regex character class."""
REMOVAL_STATES = frozenset({"removing", "removed", "purging", "purged"})


TRANSITION_FIELDS = {
    "transitioning": define("enum", options=("yes", "no", "error"), is_filter=False),
    "transitioningMessage": define("string", NULLABLE, is_filter=False),
    "transitioningProgress": define("int", NULLABLE, is_filter=False),
}
"""The fields that report a change in progress.  Clients poll until `transitioning` is not `yes`.

Some clients expect these fields in every response.
"""


def common_fields(states: tuple[str, ...], *, writable: FieldFlag = CREATE | UPDATE) -> dict[str, Field]:
    """Return the schema of the fields that most resource types have.

    `states` are the options of the field `state`.  `writable` says when name and description can be set.
    """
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
    """Return the values of `common_fields` for `row`.

    `owner` is the id of the owning environment or account; None means the administrator.  `transitioning` is `error`
    with `failed`, and otherwise `yes` for a `state` such as `requested` or `removing`.  `message` becomes
    `transitioningMessage`, which in such a state defaults to "In Progress".
    """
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
    """Return a `Definition.find` function, which looks up a row of `table` by an API id such as `1s7`."""

    def find(call: Call, text: str) -> Any:
        number = parse_id(text)
        return None if number is None else getattr(call.state, table).get(number)

    return find


class RowsOf(msgspec.Struct, frozen=True):
    """A `Definition.rows` function that lists the rows of `table` that satisfy `where`, ordered by id.

    It is a class so that the event feed can read `table`, and notify the type's subscribers when rows change.
    """

    table: Table
    where: Callable[[Any], bool] | None = None

    def __call__(self, call: Call) -> Sequence[Any]:
        rows = call.index.rows(self.table)
        return rows if self.where is None else [row for row in rows if self.where(row)]


def rows_of(table: Table) -> Any:
    """Return a `Definition.rows` function that lists all rows of `table`."""
    return RowsOf(table)


def may_see_owned(call: Call, row: Any) -> bool:
    """Whether the caller may see a row that belongs to an environment."""
    return call.owns(row.environment_id)


def account_of(call: Call, row: Any) -> Any:
    """Return the environment that owns a row; Rancher's API calls it the row's account."""
    return call.state.environments.get(row.environment_id)


def no_rows(call: Call, row: Any) -> tuple[()]:
    """Return no rows: the `Relationship.follow` function for links that are always empty."""
    return ()


def api_name(field: str) -> str:
    """Return what the API calls a field: start_on_create → startOnCreate."""
    first, *others = field.split("_")
    return first + "".join(map(str.capitalize, others))


def text_or_keep(data: dict[str, Any], name: str) -> str | None:
    """Return the text field `name` of the request body `data`, for use in an update command.

    If the request lacks the field, the result is None, which tells the command to keep the stored value.  If the field
    is JSON null, the result is "", which tells the command to clear the value.
    """
    return (data[name] or "") if name in data else None


def unavailable_actions(output: str, why: str, *names: str, input: str | None = None) -> tuple[Action, ...]:
    """Return an action for each of `names` that is listed in the schema but always refused, because of `why`.

    `input` and `output` are the API types of the request and response bodies.
    """
    return tuple(Action(name, input=input, output=output, later=why) for name in names)


def environment_for_new(call: Call) -> int:
    """Return the id of the environment in which to create a resource: the request's, or else the default one."""
    return DEFAULT_ENVIRONMENT_ID if call.scope is None else call.scope
