"""Generic GET, POST, PUT and DELETE for API resources, driven by each type's `Definition`.

The `read_` functions return the response. The `plan_` functions validate a write, and return what node.api.dispatch
submits or runs.

A *row* is the stored record behind a resource, and a *command* is a change that goes through Raft. In all functions,
`call` is the request's context, `text` is the resource id as written in the URL, and `data` is the parsed request body.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, NoReturn

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions import BY_ID, definition_for_changes, definition_of_row
from node.api.definitions.definition import Action, Creation, Deferred, Definition, Effect, File, Input
from node.api.definitions.rights import ACTIONS_FOR_ALL_ROLES, may_act
from node.api.definitions.stack_specs import find_stack
from node.api.definitions.stacks import STACK
from node.api.resources.caching import serialize
from node.api.resources.inputs import read_input
from node.api.resources.listing import Params, list_rows, render_with_includes, values_named
from node.api.resources.output import (
    Json,
    ResourceWriter,
    as_role,
    available_actions,
    chosen_fields,
    follow,
    id_of,
    is_visible,
    link_named,
    render,
    rights,
    role_for,
    why_read_only,
)
from node.api.resources.privileged import why_confined
from node.commands import AnyCommand, CreateEnvironment, UpdateEnvironment, UpdateHost
from node.http.server.errors import ApiError
from node.http.server.messages import Response
from node.model import RefusedError
from node.runtime.checkpoints import finish, off_loop

_UNIQUE_IN_CLUSTER: Mapping[type[Any], str] = {
    CreateEnvironment: "environment",
    UpdateEnvironment: "environment",
    UpdateHost: "host",
}
"""Commands that set a name which must be unique in the whole cluster, with what they name."""
Recorder = Callable[[Definition, str, Any], None]
"""Tells the audit log the type, the verb and the row of an operation, before the operation is authorized."""


class Submission(msgspec.Struct, frozen=True):
    """A planned write: the command to submit, and what is needed to build the response afterwards."""

    command: AnyCommand | Deferred | Effect
    definition: Definition
    row: Any
    """The row before the change; None if the command creates a row."""
    status: int
    """The HTTP status of the response on success."""
    reveal: Mapping[str, Any]
    """Values shown in this response only, such as a new secret."""
    identity: str | None = None
    """The API id of the created resource, for types whose ids are not derived from a row number."""


class Operation(msgspec.Struct, frozen=True):
    """An action that runs on this node instead of being submitted as a command.

    Its result is the response; if the result is empty, the resource is returned.
    """

    action: Action
    data: Input
    definition: Definition
    row: Any


def find_row(call: Call, definition: Definition, text: str) -> Any:
    """Return the row with the id `text`. Raise 404 if it does not exist, or if the caller may not see it."""
    row = None if definition.find is None else definition.find(call, text)
    if row is None or not definition.may_see(call, row):
        raise ApiError("Not Found", f"there is no {definition.id} {text[:60]}")
    return row


async def prepare(call: Call, definition: Definition, text: str | None, method: str) -> Call:
    """Run the type's optional `prepare` and `fetch` hooks, which load data for lists and for `find_row`.

    `text` is None for a request to the collection. Return `call`, with the fetched rows added if the type fetches any.
    """
    if definition.prepare is not None and text is not None:
        await finish(definition.prepare(call, text))
    if definition.fetch is not None and (method == "GET" or text is not None):
        return replace(call, fetched=await definition.fetch(call))
    return call


async def read_collection(call: Call, definition: Definition, params: Params) -> Json:
    """Handle GET /TYPE: return the type's resources, filtered, sorted and paged as the query's `params` ask."""
    require_permission(call, definition, "r", "GET")
    if definition.is_socket:
        url = call.urls.collection(definition.plural).replace("http", "ws", 1)
        raise ApiError("Upgrade Required", f"this is a websocket: open {url}?eventNames=resource.change")
    rows = () if definition.rows is None else definition.rows(call)
    return await list_rows(call, definition, rows, params, call.urls.collection(definition.plural))


async def read_one(call: Call, definition: Definition, text: str, params: Params) -> Json | bytes:
    """Handle GET /TYPE/ID: return one resource or its JSON, shaped by the query parameters `fields` and `include`."""
    require_permission(call, definition, "r", "GET")
    row = find_row(call, definition, text)
    only = chosen_fields(call, definition, values_named(params, "fields"))
    if includes := values_named(params, "include"):
        return await render_with_includes(call, definition, row, includes, ResourceWriter(), only=only)
    return serialize(call, definition, row, only)


async def read_link(call: Call, definition: Definition, text: str, name: str, params: Params) -> Json | Response:
    """GET /TYPE/ID/LINK: the linked resource, a list of them, or a file."""
    require_permission(call, definition, "r", "GET")
    row = find_row(call, definition, text)
    file = next((file for file in definition.files if file.name.lower() == name.lower()), None)
    if file is not None:
        written = await file.write(call, row)
        return written if isinstance(written, Response) else Response(200, written, _headers_of(file))
    link = link_named(definition_of_row(row, definition), name)
    if link is None or not is_visible(call, BY_ID[link.type]):
        raise ApiError("Not Found", f"a {definition.id} has no link {name[:60]}")
    target, followed = BY_ID[link.type], await follow(call, link, row)
    if link.many:
        self_url = f"{render(call, definition, row)['links']['self']}/{link.name.lower()}"
        return await list_rows(call, target, followed, params, self_url)
    if followed is None or not target.may_see(call, followed):
        raise ApiError("Not Found")
    return render(call, target, followed, only=chosen_fields(call, target, values_named(params, "fields")))


def _headers_of(file: File) -> tuple[tuple[str, str], ...]:
    disposition = f'attachment; filename="{file.file_name}"'
    return (("Content-Type", file.media_type), ("Content-Disposition", disposition), ("Cache-Control", "private"))


def plan_create(call: Call, record: Recorder, definition: Definition, data: Mapping[str, Any]) -> Submission:
    """Plan POST /TYPE: validate the body, and return the Submission that creates the resource."""
    record(definition, "create", None)
    require_permission(call, definition, "c", "POST")
    if definition.create is None:
        not_allowed("POST", definition)
    _check_confinement(call, definition, "create")
    creation: Creation = definition.create(call, read_input(definition, data, "create", as_role(call, definition)))
    return Submission(creation.command, definition, None, 201, creation.reveal, creation.identity)


def plan_create_child(
    call: Call, record: Recorder, definition: Definition, text: str, name: str, data: Mapping[str, Any]
) -> Submission:
    """Plan POST /TYPE/ID/LINK, which creates a resource of the type that the link `name` leads to.

    The new resource's reference to its parent is set to the resource in the URL.
    """
    row = find_row(call, definition, text)
    link = link_named(definition, name)
    if link is None:
        raise ApiError("Not Found", f"a {definition.id} has no link {name[:60]}")
    if link.reference is None:
        not_allowed("POST", BY_ID[link.type])
    return plan_create(
        call, record, BY_ID[link.type], {**data, link.reference: str(render(call, definition, row)["id"])}
    )


def plan_update(
    call: Call, record: Recorder, definition: Definition, text: str, data: Mapping[str, Any]
) -> Submission | Json:
    """Plan PUT /TYPE/ID. If the body sets no writable field, return the unchanged resource as the response."""
    require_permission(call, definition, "u", "PUT")
    row = find_row(call, definition, text)
    definition = definition_for_changes(row, definition)
    record(definition, "update", row)
    if definition.update is None:
        not_allowed("PUT", definition)
    _check_may_change(call, definition, row)
    _check_confinement(call, definition, "update", row)
    wanted = read_input(definition, data, "update", as_role(call, definition))
    if not wanted:
        return render(call, definition, row)
    return Submission(definition.update(call, row, wanted), definition, row, 200, {})


def plan_delete(call: Call, record: Recorder, definition: Definition, text: str) -> Submission | Json:
    """Plan DELETE /TYPE/ID. If the resource's removal has already begun, return the resource as the response."""
    require_permission(call, definition, "d", "DELETE")
    row = find_row(call, definition, text)
    definition = definition_for_changes(row, definition)
    record(definition, "delete", row)
    if definition.delete is None:
        not_allowed("DELETE", definition)
    _check_may_change(call, definition, row)
    _check_confinement(call, definition, "remove", row)
    resource = render(call, definition, row)
    if resource.get("state") in ("removing", "removed"):
        return resource
    if definition.delete_states is not None and resource["state"] not in definition.delete_states:
        allowed = ", ".join(sorted(definition.delete_states))
        detail = f"this {definition.id} is {resource['state']}; it can be deleted when it is {allowed}"
        raise ApiError("Method not allowed", detail)
    return Submission(definition.delete(call, row), definition, row, 200, {})


def plan_action(
    call: Call, record: Recorder, definition: Definition, text: str, name: str, data: Mapping[str, Any]
) -> Submission | Operation | Json:
    """Plan POST /TYPE/ID?action=NAME.

    Return a Submission if the action is carried out by a command, the finished response if it only grants access to a
    websocket, and otherwise an Operation.
    """
    require_permission(call, definition, "r", "GET")
    row = find_row(call, definition, text)
    definition = definition_of_row(row, definition)
    action = next((one for one in definition.actions if one.name == name.lower()), None)
    if action is None:
        raise ApiError("InvalidAction", f"a {definition.id} has no action {name[:60]}")
    record(definition, action.name, row)
    _check_may_act(call, definition, action, row)
    if action.later is not None:
        raise ApiError("ActionNotAvailable", f"{name}: {action.later}")
    state = render(call, definition, row).get("state", "active")
    if action not in available_actions(call, definition, row, state):
        states = ", ".join(sorted(action.states))
        detail = f"{action.name} is possible on some {definition.plural} in state {states}; this one is {state}"
        raise ApiError("Conflict", detail)
    wanted = _action_input(call, definition, action, data)
    if action.command is not None:
        changed = None if action.creates else row
        return Submission(action.command(call, row, wanted), definition, changed, action.status, {})
    if action.access is not None:
        return render(call, BY_ID[action.output or ""], action.access(call, row, wanted))
    return Operation(action, wanted, definition, row)


async def plan_spec(call: Call, record: Recorder, name: str, data: Mapping[str, Any]) -> Submission | Operation:
    """Plan POST /environments?action=NAME, whose input is a stack spec.

    `apply` needs the right to change the stack, or to create it. `plan` only compares what the caller may read.
    """
    require_permission(call, STACK, "r", "GET")
    action = next((one for one in STACK.collection_actions if one.name == name.lower()), None)
    if action is None:
        raise ApiError("InvalidAction", f"the collection of stacks has no action {name[:60]}")
    if (row := find_stack(call, data.get("name"))) is not None:
        row = find_row(call, STACK, format_id(STACK.id, row.id) or "")
    record(STACK, action.name, row)
    if action.command is not None and row is not None:
        _check_may_act(call, STACK, action, row)
    elif action.command is not None:
        require_permission(call, STACK, "c", "POST")
        _check_confinement(call, STACK, "create")
    wanted = await off_loop(lambda: _action_input(call, STACK, action, data))
    if action.command is None:
        return Operation(action, wanted, STACK, row)
    return Submission(action.command(call, row, wanted), STACK, row, action.status, {})


def _check_may_act(call: Call, definition: Definition, action: Action, row: Any) -> None:
    if action.local_only and not call.caller.is_local:
        raise ApiError("Forbidden", f"{action.name} is possible on the host itself only, over the unix socket")
    if action.name not in ACTIONS_FOR_ALL_ROLES:
        _check_may_change(call, definition, row)
    if not may_act(definition, action, role_for(call, definition)):
        raise ApiError("Forbidden", f"your role here does not include {action.name} of {definition.plural}")
    if (why := action.why_forbidden(call, row)) is not None:
        raise ApiError("Forbidden", why)
    _check_confinement(call, definition, action.name, row)


def _check_confinement(call: Call, definition: Definition, operation: str, row: Any = None) -> None:
    if (why := why_confined(call, definition.id, operation, row)) is not None:
        raise ApiError("Forbidden", why)


def _check_may_change(call: Call, definition: Definition, row: Any) -> None:
    if not definition.may_change(call, row):
        raise ApiError("Forbidden", f"this {definition.id} is changed by its owners and by administrators only")
    if (why := why_read_only(call, row)) is not None:
        raise ApiError("Forbidden", why)


def _action_input(call: Call, definition: Definition, action: Action, data: Mapping[str, Any]) -> Input:
    if action.name == "update":
        return read_input(definition, data, "update", as_role(call, definition))
    if action.input is not None:
        return read_input(BY_ID[action.input], data, "create", as_role(call, definition))
    return {}


async def operate(call: Call, operation: Operation) -> Json | Response:
    """Run an Operation on this node, and return its response."""
    action = operation.action
    if action.answer is not None:
        found = await action.answer(call, operation.row, operation.data)
        return found if isinstance(found, Response) else render(call, BY_ID[action.output or ""], found)
    assert action.operate is not None
    answer = await action.operate(call.node.operations, operation.data)
    return answer or render(call, operation.definition, operation.row)


def explain_refusal(call: Call, command: Any, refused: RefusedError) -> RefusedError:
    """Return the error to show to this caller for a command that the state machine has refused.

    The error for a duplicate host or environment name says who has that name. Only administrators may know this, so
    other callers get a generic message.
    """
    what = _UNIQUE_IN_CLUSTER.get(type(command))
    if call.caller.kind == "admin" or what is None or refused.code != "NotUnique":
        return refused
    return RefusedError(refused.code, f"the cluster has another {what} of this name: choose another one", refused.field)


async def render_changed(call: Call, change: Submission, made_id: int) -> Json:
    """Render the resource after its command was applied; if the row was purged, render the old row.

    `made_id` is the id of the row that the command has created, if any.
    """
    definition, row = change.definition, change.row
    assert definition.find is not None
    if row is None:
        text = change.identity or format_id(definition.id, made_id) or ""
    else:
        text = str(id_of(definition_of_row(row, definition), row))
    if definition.prepare is not None:
        await finish(definition.prepare(call, text))
    return render(call, definition, definition.find(call, text) or row, change.reveal)


def require_permission(call: Call, definition: Definition, letter: str, method: str) -> None:
    """Raise 404 if the type is hidden from the caller, or 405 if the caller lacks the permission `letter`.

    `letter` is one of `crud`. The HTTP `method` only appears in the error message.
    """
    if not is_visible(call, definition):
        raise ApiError("Not Found", definition.access_hint)
    if letter not in rights(call, definition):
        not_allowed(method, definition)


def not_allowed(method: str, definition: Definition) -> NoReturn:
    """Raise the 405 error for an HTTP method on this type."""
    reason = "for you" if definition.later is None else f"here: {definition.later}"
    raise ApiError("Method not allowed", f"{method} is not permitted on {definition.plural} {reason}")
