"""Leads an authenticated request of the v1 API to its type: reads from the local replica, or submits a change."""

from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from node.api.audit.entries import AuditedRequest, name_caller
from node.api.callers import Callers
from node.api.calls.call import (
    Call,
)
from node.api.calls.context import Scope
from node.api.compose_projects import check_no_compose_project
from node.api.definitions import BY_PATH, DEFINITIONS, LINKED_ONLY
from node.api.definitions.change_plans import CHANGE_PLAN, has_change_plan, plan_effects
from node.api.definitions.definition import Definition, Effect
from node.api.definitions.projects import PROJECT
from node.api.definitions.stack_plans import (
    DRY_RUN,
    IF_PLAN,
    STACK_PLAN,
    asks_for_plan,
    plan_stack,
    plan_unsupported_error,
)
from node.api.definitions.stacks import STACK
from node.api.exchange import Exchange
from node.api.required_volumes import check_required_volumes
from node.api.resources import methods, schemas
from node.api.resources.command_line import read_command_line
from node.api.resources.listing import Params, empty_collection
from node.api.resources.output import Json, check_revision, is_listable, is_visible, render, role_for
from node.api.resources.parse import ResourcePath, parse_body, parse_spec
from node.api.resources.transform import transform
from node.commands import AnyCommand, Batch
from node.http.server.errors import ApiError
from node.http.server.messages import Request, Response
from node.model import RefusedError, host_of_node
from node.runtime.checkpoints import off_loop

Answer = tuple[int, Json | bytes | Response]
"""An HTTP status with a JSON body, which may be serialized already, or with a complete response, such as a file."""


async def dispatch(
    callers: Callers, exchange: Exchange, call: Call, path: ResourcePath, method: str, params: Params
) -> Answer:
    """Read what the path names, or change it; raises ApiError, RefusedError or Unavailable."""
    name, request = path.type or "", exchange.request
    if (read := _NON_RESOURCE_HANDLERS.get(name.lower())) is not None:
        return 200, read(call, path, method, request)
    if name.lower() == "commandline":
        return 200, await read_command_line(call, path, method)
    definition = BY_PATH.get(name.lower())
    if _linked_only(name) is not None and (definition is None or not is_visible(call, definition)):
        return 200, _read_linked_only(call, path, method)
    if definition is None:
        raise ApiError("Not Found", f"there is no type {name[:60]}; see {call.urls.collection('schemas')}")
    call = await methods.prepare(call, definition, path.id, method)
    if method == "GET":
        return 200, await _read(call, definition, path, params)
    if (wanted := request.header("if-match")) is not None and path.id is not None:
        check_revision(call, definition, methods.find_row(call, definition, path.id), wanted)
    action = path.action or next((value for name, value in params if name == "action"), None)
    assert exchange.audited is not None
    planned = await _plan(call, exchange.audited, definition, action)
    _check_has_plan(call, planned)
    if isinstance(planned, methods.Operation):
        answer = await methods.operate(call, planned)
        return (200 if planned.action.output != definition.id else 202), answer
    if isinstance(planned, methods.Submission):
        return await _submit(callers, exchange, call, planned)
    return 200, planned


async def _submit(callers: Callers, exchange: Exchange, call: Call, change: methods.Submission) -> Answer:
    if isinstance(change.command, Effect):
        return change.status, render(call, change.definition, await change.command.run())
    command = await change.command(callers.node.access) if callable(change.command) else change.command
    who = name_caller(call.caller, call.state, host_of_node(call.state, callers.node.replica.consensus.node))
    is_restricted = role_for(call, change.definition) == "restricted"
    # An environment is not inside the request's scope, and its definition judges the changes to it.
    confinement = call.confinement if change.definition is not PROJECT else None
    command = _with_fields(command, who=who, is_restricted=is_restricted, confinement=confinement)
    try:
        is_privileged = not is_restricted and confinement is None
        await check_required_volumes(call, command, is_privileged=is_privileged)
        if DRY_RUN in call.query and has_change_plan(command):
            exchange.audited = None
            return 200, render(call, CHANGE_PLAN, await plan_effects(call, change.row, command))
        if asks_for_plan(call):
            plan = await plan_stack(call, command)
            if DRY_RUN in call.query:
                return 200, render(call, STACK_PLAN, plan)
        await check_no_compose_project(call, command, is_privileged=is_privileged)
        done = await callers.node.replica.submit(command)
    except RefusedError as refused:
        raise methods.explain_refusal(call, command, refused) from None
    scope = Scope(call.scope, call.urls.scope)
    after = exchange.call = callers.call(call.caller, scope, call.urls, call.role)
    return change.status, await methods.render_changed(after, change, done.id)


def _with_fields(command: AnyCommand, **fields: Any) -> AnyCommand:
    if isinstance(command, Batch):
        return Batch(commands=tuple(msgspec.structs.replace(each, **fields) for each in command.commands))
    return msgspec.structs.replace(command, **fields)


def _run_script(call: Call, path: ResourcePath, method: str, request: Request) -> Json:
    if (path.id or "").lower() != "transform" or path.link is not None:
        raise ApiError("Not Found")
    if method != "POST":
        raise ApiError("Method not allowed")
    return transform(parse_body(request, []))


async def _read(call: Call, definition: Definition, path: ResourcePath, params: Params) -> Json | bytes | Response:
    if definition.refresh is not None and path.link is None:
        await definition.refresh(call, path.id)
    if path.id is None:
        return await methods.read_collection(call, definition, params)
    if path.link is None:
        return await methods.read_one(call, definition, path.id, params)
    return await methods.read_link(call, definition, path.id, path.link, params)


async def _plan(
    call: Call, audited: AuditedRequest, definition: Definition, action: str | None
) -> methods.Submission | methods.Operation | Json:
    path, method, record = audited.path, audited.method, audited.record
    if definition is STACK and method == "POST" and path.id is None and action is not None:
        spec = await off_loop(lambda: parse_spec(audited.request))
        return await methods.plan_spec(call, record, action, spec)
    data = parse_body(audited.request, list(audited.params))
    if method == "POST" and path.id is None:
        return methods.plan_create(call, record, definition, data)
    if path.id is None:
        methods.not_allowed(method, definition)
    if method == "POST" and path.link is None and action is not None:
        return methods.plan_action(call, record, definition, path.id, action, data)
    if method == "POST" and path.link is not None:
        return methods.plan_create_child(call, record, definition, path.id, path.link, data)
    if path.link is not None or method == "POST":
        methods.not_allowed(method, definition)
    if method == "PUT":
        return methods.plan_update(call, record, definition, path.id, data)
    return methods.plan_delete(call, record, definition, path.id)


def _check_has_plan(call: Call, planned: methods.Submission | methods.Operation | Json) -> None:
    if not asks_for_plan(call):
        return
    if not isinstance(planned, methods.Submission):
        raise plan_unsupported_error()
    is_supported = IF_PLAN not in call.query if has_change_plan(planned.command) else planned.definition is STACK
    if not is_supported:
        raise plan_unsupported_error()


def _read_root(call: Call, path: ResourcePath, method: str, request: Request) -> Json:
    if method != "GET":
        raise ApiError("Method not allowed")
    self_url = f"{call.urls.base}/v1"
    if path.version is not None:
        listable = sorted(definition.plural for definition in DEFINITIONS if is_listable(call, definition))
        links = {name: call.urls.collection(name) for name in listable}
        return {"id": "v1", "type": "apiVersion", "links": {"self": self_url, **links}, "actions": {}}
    version = {"id": "v1", "type": "apiVersion", "links": {"self": self_url}, "actions": {}}
    collection = empty_collection("apiVersion", f"{call.urls.base}/")
    links = {"latest": self_url, "self": f"{call.urls.base}/"}
    return {**collection, "links": links, "data": [version], "pagination": None}


def _read_schemas(call: Call, path: ResourcePath, method: str, request: Request) -> Json:
    if method != "GET":
        raise ApiError("Method not allowed")
    if path.link is not None:
        raise ApiError("Not Found")
    return schemas.render_schemas(call) if path.id is None else schemas.find_schema(call, path.id)


_NON_RESOURCE_HANDLERS: Mapping[str, Callable[[Call, ResourcePath, str, Request], Json]] = {
    "": _read_root,
    "schema": _read_schemas,
    "schemas": _read_schemas,
    "scripts": _run_script,
}
"""By the type in the path, in lower case: things that are not resources."""


def _linked_only(name: str) -> str | None:
    return next((link for link in LINKED_ONLY if link.lower() == name.lower()), None)


def _read_linked_only(call: Call, path: ResourcePath, method: str) -> Json:
    name = _linked_only(path.type or "")
    assert name is not None
    if method != "GET":
        raise ApiError("Method not allowed", f"{name} are not built yet")
    if path.id is not None or path.scope is None:
        raise ApiError("Not Found", f"{name} are not built yet")
    return empty_collection(LINKED_ONLY[name], call.urls.collection(name))
