"""The API resource `loginApproval`, with which a logged-in user approves a CLI login (node.auth.approvals)."""

from node.api.calls.call import Call
from node.api.definitions.definition import Creation, Definition, Input, define
from node.api.definitions.field_flags import CREATE, REQUIRED
from node.auth.approvals import APPROVAL_MS, REQUEST_CHARS
from node.auth.sessions import cluster_session_counter
from node.commands import ApproveLogin
from node.http.server.errors import ApiError
from node.model import LoginApproval
from node.state.tables.members import find_account


def _approve(call: Call, data: Input) -> Creation:
    account = find_account(call.state, call.caller.account_id or 0)
    if call.caller.session is None or account is None:
        raise ApiError("Forbidden", "only a person who is logged in can approve a login, not a key")
    approval = LoginApproval(
        data["request"], account.sessions + cluster_session_counter(call.state), call.now + APPROVAL_MS
    )
    return Creation(ApproveLogin(account_id=account.id, approval=approval), identity=approval.request)


LOGIN_APPROVAL = Definition(
    id="loginApproval",
    plural="loginApprovals",
    fields={"request": define("string", CREATE | REQUIRED, max_length=REQUEST_CHARS, valid_chars="0-9a-f")},
    acl={"admin": "c", "user": "c"},
    find=lambda call, text: text,
    values=lambda call, row: {"request": row},
    create=_approve,
    identify=lambda row: None,
    is_ephemeral=True,
    keeps_admin_rights=True,
)
