"""Verifies second-factor codes (TOTP, recovery) and login approvals, and consumes them through the Raft log.

With a login approval, a user who is logged in in a browser lets a waiting client log in to the same account.  `now` is
always in epoch milliseconds.
"""

from collections.abc import Callable

from node.auth import approvals, totp
from node.auth.sessions import cluster_session_counter
from node.commands import TrySecondFactor, UseLoginApproval
from node.http.server.errors import ApiError
from node.model import Account, SealedSecret, SecondFactor
from node.replica_ports import Replica, Unavailable
from node.state.tables.second_factors import factor_of
from protocol.errors import AuthenticityError

FIELD = "secondFactor"
"""The request field that carries the code."""
OpenSecret = Callable[[SealedSecret, str], str]
"""Decrypts a stored secret, given the purpose string with which it was encrypted."""


def wrong_code(status: int) -> ApiError:
    """Return the error, with the HTTP status `status`, for a wrong or already used code."""
    detail = "the code is wrong or has been used: wait for the next one, and check the clocks of phone and host"
    return ApiError("SecondFactorWrong", detail, field=FIELD, status=status)


async def use_code(replica: Replica, open_: OpenSecret, account_id: int, code: str, now: int, status: int) -> None:
    """Verify and consume a second-factor code, if the account needs one; raise ApiError if it is missing or wrong.

    Only for callers who have given the password.  Right and wrong codes are both committed before the response, so
    nobody learns the result of a guess that was not counted.

    `open_` decrypts the account's TOTP secret.  `status` is the HTTP status of the error.
    """
    if (row := factor_of(replica.state, account_id)) is None:
        return
    if not code:
        detail = "this account also needs the code of its authenticator app, or a recovery code"
        raise ApiError("SecondFactorRequired", detail, field=FIELD, status=status)
    recovery_hash = totp.recovery_hash_of(row, code)
    step = None if recovery_hash else _step_of(row, open_, code, now)
    await replica.submit(TrySecondFactor(id=row.id, failures=row.failures, step=step, recovery_hash=recovery_hash))
    if step is None and recovery_hash is None:
        raise wrong_code(status)


def _step_of(row: SecondFactor, open_: OpenSecret, code: str, now: int) -> int | None:
    if wait := totp.seconds_to_wait(row, now):
        detail = f"too many wrong codes: try again in {wait + 0.5:.0f} s, or use a recovery code"
        raise ApiError("TooManyRequests", detail, status=429, retry_after=wait)
    if row.secret is None:
        return None
    try:
        return totp.step_of(open_(row.secret, row.secret_purpose), code, now, after=row.step)
    except AuthenticityError:
        raise Unavailable("this host does not have the key for second factors yet: try another one", 2.0) from None


async def use_approval(replica: Replica, secret: str, now: int) -> Account:
    """Consume the approval of the login that the waiting client identifies by `secret`.

    Returns the approving account, as read before the approval was consumed.  Without a valid approval, raises ApiError
    with status 400, as in RFC 8628, which keeps polling out of the audit log.
    """
    request, ended = approvals.request_of(secret), cluster_session_counter(replica.state)
    for account in replica.state.accounts.values():
        approval = account.approval
        if approval is None or approval.request != request:
            continue
        if now < approval.ends and approval.sessions == account.sessions + ended:
            await replica.submit(UseLoginApproval(account_id=account.id, request=request))
            return account
    raise ApiError(approvals.PENDING, "nobody has approved this login yet", status=400)
