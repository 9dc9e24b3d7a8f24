"""The read-only API resource `auditLog`.  Only nodes write entries."""

from collections.abc import Iterable, Iterator

from node.api.calls.call import Call
from node.api.calls.ids import ADMIN_ACCOUNT, format_id
from node.api.definitions.common import account_of, find_in
from node.api.definitions.definition import Definition, Relationship, Values, define
from node.api.definitions.field_flags import NULLABLE, REQUIRED
from node.model import AuditRow
from node.runtime.checkpoints import filter_rows
from node.state.tables.audit import LOGIN
from node.state.tables.members import ACCOUNT_TYPE, find_account


def _may_see(call: Call, row: AuditRow) -> bool:
    """Members see the entries of their environment; outside of environments, callers see their own entries."""
    if call.owns(row.environment_id):
        return True
    mine = call.caller.account_id
    # Failed logins have no account, but belong to the owner of the login that was tried.
    is_mine = row.account_id == mine or (row.event == LOGIN and row.resource_id == format_id("account", mine))
    return call.scope is None and mine is not None and is_mine


def _environment_name(call: Call, row: AuditRow) -> str:
    """Return the name of the entry's environment, unless the reader has only been refused there."""
    return row.environment_name if row.code < 400 or call.owns(row.environment_id) else ""


def _search_terms(call: Call, row: AuditRow) -> Iterator[str]:
    """Yield the ids and names by which an entry is found; `web/nginx` is also found as `web` and as `nginx`."""
    yield from (row.resource_id or "", _environment_name(call, row))
    yield from (format_id("service", each.id) or "" for each in row.services)
    for name in (row.resource_name, *(each.name for each in row.services)):
        yield from (name, *name.split("/"))


def _rows(call: Call) -> Iterable[AuditRow | None]:
    """Return all entries, or those of the ids and names in the query parameter `of`."""
    rows: Iterable[AuditRow] = call.index.rows("audit_log")
    if not (wanted := set(call.query.get("of", "").lower().split(",")) - {""}):
        return rows
    return filter_rows(rows, lambda row: any(term.lower() in wanted for term in _search_terms(call, row)))


def _values(call: Call, row: AuditRow) -> Values:
    account = None if row.account_id is None else find_account(call.state, row.account_id)
    times = f", {row.times} times" if row.times > 1 else ""
    return {
        "accountId": format_id("project", row.environment_id or row.account_id) or ADMIN_ACCOUNT,
        "authType": row.auth_type,
        "authenticatedAsAccountId": format_id("account", row.account_id),
        "authenticatedAsIdentityId": account and f"{ACCOUNT_TYPE}:{format_id('account', account.id)}",
        "clientIp": row.client or None,
        "created": row.created,
        "description": f"{row.who}{times}",
        "eventType": row.event,
        "hostId": format_id("host", row.host_id),
        "kind": None,
        "previousObject": row.before,
        "projectName": _environment_name(call, row) or None,
        "requestObject": row.request,
        "resourceId": row.resource_id,
        "resourceName": row.resource_name or None,
        "resourceType": row.resource_type,
        "responseCode": str(row.code),
        "responseObject": row.response,
        "serviceNames": [each.name for each in row.services],
    }


AUDIT_LOG = Definition(
    id="auditLog",
    prefix="1al",
    plural="auditLogs",
    fields={
        "accountId": define("reference[account]", NULLABLE, max_length=255),
        "authType": define(
            "enum",
            NULLABLE | REQUIRED,
            max_length=255,
            options=("AdminAuth", "BasicAuth", "RegistrationToken", "TokenAccount", "TokenAuth"),
        ),
        "authenticatedAsAccountId": define("reference[account]", NULLABLE, max_length=255),
        "authenticatedAsIdentityId": define("reference[identity]", NULLABLE, max_length=255),
        "clientIp": define("string", NULLABLE, max_length=255),
        "created": define("date", NULLABLE, max_length=255),
        "description": define("string", NULLABLE, max_length=1024),
        "eventType": define("string", NULLABLE, max_length=255),
        "hostId": define("reference[host]", NULLABLE, description="the host that answered the request"),
        "id": define("int", NULLABLE),
        "kind": define("string", NULLABLE, max_length=255),
        "previousObject": define(
            "string",
            is_filter=False,
            description="the resource's state and the changed fields as they were before the request",
        ),
        "projectName": define("string", NULLABLE, description="the name that the resource's environment had"),
        "requestObject": define("string", is_filter=False),
        "resourceId": define("int", NULLABLE, max_length=255),
        "resourceName": define(
            "string", NULLABLE, description="the name that the resource had; for a service, STACK/SERVICE"
        ),
        "resourceType": define("string", NULLABLE, max_length=255),
        "responseCode": define("string"),
        "responseObject": define("string", is_filter=False),
        "serviceNames": define(
            "array[string]", description="the services that a request on a stack has changed, or that of a container"
        ),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship(
            "authenticatedAsAccount",
            "account",
            lambda call, row: None if row.account_id is None else find_account(call.state, row.account_id),
        ),
    ),
    acl={"admin": "r", "project": "r"},
    # Not RowsOf: subscribers receive the change itself, and do not need its audit entry as well.
    rows=_rows,
    find=find_in("audit_log"),
    may_see=_may_see,
    values=_values,
)
