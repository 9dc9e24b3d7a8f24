"""Verifies second-factor codes (TOTP, recovery) and login approvals, and consumes them through the Raft log."""

from collections.abc import Callable

from node.auth import approvals, totp
from node.auth.sessions import cluster_session_counter
from node.commands import TrySecondFactor, UseLoginApproval
from node.http.server.errors import ApiError
from node.model import Account, SealedSecret, SecondFactor
from node.ports import Replica, Unavailable
from node.state.tables.second_factors import factor_of
from protocol.errors import AuthenticityError

FIELD = "secondFactor"
OpenSecret = Callable[[SealedSecret, str], str]


def wrong_code(status: int) -> ApiError:
    """Return the error for a code that does not fit."""
    detail = "the code is wrong or has been used: wait for the next one, and check the clocks of phone and host"
    return ApiError("SecondFactorWrong", detail, field=FIELD, status=status)


async def use_code(replica: Replica, open_: OpenSecret, account_id: int, code: str, now: int, status: int) -> None:
    """Verify and consume a second-factor code, if the account needs one; raise ApiError if it is missing or wrong.

    Only for callers who have given the password.  Right and wrong codes are both committed before the response, so
    nobody learns the result of a guess that was not counted.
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
    """Consume the approval of the login with this secret, and return the approving account as it was before.

    A pending approval raises ApiError with status 400, as in RFC 8628, which keeps polling out of the audit log.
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
