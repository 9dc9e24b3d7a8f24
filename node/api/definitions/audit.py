"""The read-only API resource `auditLog`.  Only nodes write entries."""

from node.api.calls.call import Call
from node.api.calls.ids import ADMIN_ACCOUNT, format_id
from node.api.definitions.common import account_of, find_in
from node.api.definitions.definition import Definition, Relationship, Values, define
from node.api.definitions.field_flags import NULLABLE, REQUIRED
from node.model import AuditRow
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
        "requestObject": row.request,
        "resourceId": row.resource_id,
        "resourceType": row.resource_type,
        "responseCode": str(row.code),
        "responseObject": row.response,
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
        "requestObject": define("string", is_filter=False),
        "resourceId": define("int", NULLABLE, max_length=255),
        "resourceType": define("string", NULLABLE, max_length=255),
        "responseCode": define("string"),
        "responseObject": define("string", is_filter=False),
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
    rows=lambda call: call.index.rows("audit_log"),
    find=find_in("audit_log"),
    may_see=_may_see,
    values=_values,
)
