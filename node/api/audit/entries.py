"""Makes audit log entries from requests: who did what, from where, and with which result (docs/reference/api.md).

Pure.  Entries are made for changes that took effect or may have (5xx), and for requests that were refused for missing
rights or credentials; not for reads and invalid requests.  Input of unknown callers is not kept.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

import msgspec

from node.api.audit.names import affected_services, resource_name
from node.api.audit.redaction import HIDDEN, is_sensitive_name, to_bounded_json, without_secrets
from node.api.calls.access import login_of
from node.api.calls.call import Call
from node.api.calls.ids import format_id, parse_id
from node.api.definitions import BY_ID, definition_of_row
from node.api.definitions.definition import Definition
from node.api.definitions.stack_plans import STACK_PLAN
from node.api.definitions.stacks import STACK
from node.api.resources.parse import ResourcePath, parse_body
from node.auth.access import ANONYMOUS, Caller
from node.http.server.errors import ApiError
from node.http.server.messages import Request, Response
from node.model import ADMIN_ACCOUNT_ID, AuditedService, AuditEntry, Host, Issuer, State
from node.state.tables.audit import LOGIN, LOGOUT, MAX_TEXT, MAX_WORD
from node.state.tables.members import find_account

UI_NAMES = {"environment": "stack", "project": "environment"}
"""Types that have another name in the UI than in the API."""
UNAUDITED_TYPES = ("publish", "scripts", "userPreference")
"""The API resource types for which no request is logged."""
UNAUDITED_ACTIONS = (
    "exportconfig",
    "images",
    "logs",
    "lookup",
    "plan",
    "planclone",
    "planrescue",
    "planvolumemoves",
    "volumes",
)
"""Actions that change nothing, give no access and test no secret.  All others are logged."""
MAX_MAKER = 128
"""Most characters of the name of a key's maker.  The key's own name gives way to it."""

_ID = re.compile(r"[\w.:!-]{1,100}\Z")


@dataclass(slots=True)
class AuditedRequest:
    """A request other than GET, with the context that its audit entry needs."""

    request: Request
    method: str
    """The effective HTTP method, which the query parameter `_method` may have overridden."""
    path: ResourcePath
    params: list[tuple[str, str]] = field(default_factory=list)
    caller: Caller = ANONYMOUS
    call: Call | None = None
    """The request's context, with the cluster state from before the change; None for an unknown caller."""
    definition: Definition | None = None
    """The type that the operation applies to; None if the request names no type."""
    verb: str = ""
    """`create`, `update`, `delete` or the name of an action."""
    row: Any = None
    """The row before the operation; None for `create`, and if the request has ended before the row was found."""

    def record(self, definition: Definition, verb: str, row: Any) -> None:
        """Note the operation that the dispatcher is about to authorize and run."""
        self.definition = definition if row is None else definition_of_row(row, definition)
        self.verb, self.row = verb, row


def is_audited_status(status: int) -> bool:
    """Return whether a response with this HTTP status is logged."""
    return status < 400 or status in (401, 403, 429) or status >= 500


def entry_of(
    audited: AuditedRequest, response: Response, state: State, host: Host | None, now: int
) -> AuditEntry | None:
    """Return the audit entry for a request and its response, or None if such a request is not logged.

    `host` is the host that served the request, and `now` is in epoch milliseconds.
    """
    if not is_audited_status(response.status):
        return None
    if (audited.path.type or "").lower() in ("token", "tokens"):
        return _entry_of_login(audited, _object(response.body), response.status, state, now)
    definition, verb, caller, call = audited.definition, audited.verb, audited.caller, audited.call
    if not definition or definition.id in UNAUDITED_TYPES or verb in UNAUDITED_ACTIONS:
        return None
    if (body := _object(response.body)).get("type") == STACK_PLAN.id:
        return None
    action = next(
        (each for each in (*definition.actions, *definition.collection_actions) if each.name == verb != "update"), None
    )
    input_type = definition if action is None else BY_ID.get(action.input or "")
    old = definition.values(call, audited.row) if call and definition.values and audited.row is not None else {}
    resource_id = _resource_id(audited.path, body)
    is_known = caller.kind != "anonymous"
    shown = body if resource_id is not None and body.get("id") == resource_id else old
    return AuditEntry(
        created=now,
        event=f"api.{UI_NAMES.get(definition.id, definition.id)}.{verb}",
        who=with_key_maker(name_caller(caller, state, host), caller, call.state if call else state),
        account_id=account_of_caller(caller),
        issuer_id=issuing_account(call.state if call else state, Issuer(key_id=caller.key_id)),
        auth_type=caller.auth_type if is_known else None,
        client=audited.request.client or (host.address if host else ""),
        environment_id=_environment(audited, definition, old or body, resource_id, state) if is_known else None,
        resource_type=definition.id,
        resource_id=resource_id,
        resource_name=resource_name(state, definition.id, shown),
        services=_services(audited, resource_id, response.status, state),
        code=response.status,
        request=_redacted_json(input_type, _request_body(audited), resource_id) if is_known else "",
        response=_redacted_json(BY_ID.get(str(body.get("type"))), body, resource_id) if is_known else "",
        before=_redacted_json(definition, _previous_values(audited, old, body), resource_id)
        if response.status < 400
        else "",
    )


def _services(
    audited: AuditedRequest, resource_id: str | None, status: int, state: State
) -> tuple[AuditedService, ...]:
    """Return the services for which the entry counts besides its resource; `state` is that after the request."""
    if audited.call is None:
        return ()
    is_stack_changed = audited.definition is STACK and status < 400
    row = state.stacks.get(parse_id(resource_id or "") or 0) if is_stack_changed else audited.row
    before = audited.call.state
    return affected_services(before, state if is_stack_changed else before, row)


def _object(body: bytes) -> Mapping[str, Any]:
    try:
        value = msgspec.json.decode(body)
    except msgspec.DecodeError, UnicodeDecodeError:  # A file, or an empty body.
        return {}
    return value if isinstance(value, dict) else {}


def _previous_values(audited: AuditedRequest, old: Mapping[str, Any], body: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the `old` values of `state` and of the fields that were sent, where the response differs."""
    found = {name: old[name] for name in (*_request_body(audited), "state") if name in old and name in body}
    # Converted to JSON and back, so that tuples compare as lists.
    found = msgspec.json.decode(msgspec.json.encode(found))
    return {name: value for name, value in found.items() if value != body[name]}


def _resource_id(path: ResourcePath, body: Mapping[str, Any]) -> str | None:
    """Return the id of the created or changed resource, from the answer or else from the request."""
    resource_id = body.get("id") if body.get("type") != "error" else None
    audited = path.id if path.link is None else None
    if audited is not None and (resource_id is None or parse_id(audited) != parse_id(str(resource_id))):
        resource_id = audited
    return resource_id if isinstance(resource_id, str) and _ID.match(resource_id) else None


def _environment(
    audited: AuditedRequest, definition: Definition, values: Mapping[str, Any], resource_id: str | None, state: State
) -> int | None:
    """Return the environment whose members may read the entry: that of the resource with these `values`.

    The scope of the request counts only if the resource names no owner, and members can see its type.
    """
    owner = resource_id if definition.id == "project" else values.get("projectId") or values.get("accountId")
    scope = audited.call.scope if audited.call and "project" in definition.acl else None
    number = parse_id(str(owner)) or scope
    return number if number in state.environments else None


def account_of_caller(caller: Caller) -> int | None:
    """Return the id of the account that the caller acts as; for an environment's key, the environment's id."""
    if caller.kind == "admin":
        return caller.account_id or ADMIN_ACCOUNT_ID
    return caller.account_id or caller.environment_id


def issuing_account(state: State, issuer: Issuer | None) -> int | None:
    """Follow keys of environments to their creators, and return the account at the end; None if none is recorded."""
    while issuer is not None and (key := state.api_keys.get(issuer.key_id or 0)) and key.account_id is None:
        issuer = key.issuer
    return None if issuer is None else issuer.account_id


def name_caller(caller: Caller, state: State, host: Host | None) -> str:
    """Return a display name for the caller, such as `alice (key ci)` or `root on h1`.

    `host` is the host that served the request.
    """
    if caller.is_local:
        return f"root on {host.name}" if host else "root"
    if caller.kind == "anonymous":
        return "unknown"
    if (container := state.containers.get(caller.container_id or 0)) is not None:
        return f"container {container.title}"
    if caller.deployment is not None and (stack := state.stacks.get(caller.deployment[0])):
        return f"git deployment {caller.deployment[1]} of {stack.name}"
    key = state.api_keys.get(caller.key_id or 0)
    shown = None if key is None else f"key {key.name or key.public}"
    if caller.account_id is None:
        return shown or "anonymous: access control is off"
    name = _name(state, caller.account_id)
    return name if shown is None else f"{name} ({shown})"


def with_key_maker(who: str, caller: Caller, state: State) -> str:
    """Return the caller's name `who` for an audit entry: for an environment's key, `key ci (made by bob)`."""
    issuer_id = issuing_account(state, Issuer(key_id=caller.key_id)) if caller.account_id is None else None
    maker = "" if issuer_id is None else f" (made by {_name(state, issuer_id)[:MAX_MAKER]})"
    return who[: MAX_WORD - len(maker)] + maker


def _name(state: State, account_id: int | None) -> str:
    if account_id is None:
        return "unknown"
    account = find_account(state, account_id)
    return login_of(state, account_id) or (account and account.name) or format_id("account", account_id) or ""


def _request_body(audited: AuditedRequest) -> Mapping[str, Any]:
    try:
        return parse_body(audited.request, audited.params)
    except ApiError:
        return {}


def _redacted_json(definition: Definition | None, body: Mapping[str, Any], resource_id: str | None) -> str:
    """Return the JSON that the log keeps of a body."""
    if body.get("type") == "error":
        # Without the detail, which may repeat input.
        return to_bounded_json(
            {name: body[name] for name in ("type", "status", "code", "fieldName") if name in body}, MAX_TEXT
        )
    if definition is None:
        return "{}"
    redacted = without_secrets(definition.id, body)
    if definition.id in ("setting", "activeSetting") and is_sensitive_name(resource_id or ""):
        redacted |= {name: HIDDEN for name in ("value", "activeValue") if name in redacted}
    return to_bounded_json(redacted, MAX_TEXT)


def _entry_of_login(
    audited: AuditedRequest, body: Mapping[str, Any], status: int, state: State, now: int
) -> AuditEntry | None:
    """Return the entry for a login, failed login or logout.  A login name that does not exist is not recorded."""
    is_login = audited.method == "POST"
    account_id = parse_id(str(body.get("accountId"))) if is_login else audited.caller.account_id
    login = str(_request_body(audited).get("code")).partition(":")[0].lower()
    row = next((each for each in state.passwords.values() if each.login.lower() == login), None)
    row = row if is_login and account_id in (None, row and row.account_id) else None  # The name is only a claim.
    who = row.login if row else _name(state, account_id)
    target_id = row.account_id if row else account_id
    return AuditEntry(
        created=now,
        event=LOGIN if is_login else LOGOUT,
        who=who[:MAX_WORD],
        account_id=account_id,
        auth_type="TokenAuth" if status < 400 else None,
        client=audited.request.client,
        resource_type="account",
        resource_id=format_id("account", target_id),
        resource_name="" if target_id is None else who[:MAX_WORD],
        code=status,
    )
