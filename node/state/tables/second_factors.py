"""Command handlers for two-factor authentication and login approvals. Each code and each approval works once.

With a *login approval*, a logged-in user lets another client, which holds a certain secret, log in to the account.
"""

from msgspec.structs import replace

from node.commands import AddSecondFactor, ApproveLogin, RemoveSecondFactor, TrySecondFactor, UseLoginApproval
from node.model import CLUSTER_WIDE, Done, RefusedError, SecondFactor, State
from node.state.handlers import handles
from node.state.secrets import check_secret, drop_unused_keys
from node.state.tables.members import live_account
from node.state.txn import Txn


def factor_of(tables: Txn | State, account_id: int) -> SecondFactor | None:
    """Return the second factor of an account, or None."""
    return next((row for row in tables.table(SecondFactor).values() if row.account_id == account_id), None)


def drop_factor(txn: Txn, account_id: int) -> None:
    """Drop the second factor of an account, if it has one."""
    if (row := factor_of(txn, account_id)) is not None:
        txn.drop(SecondFactor, row.id)
        drop_unused_keys(txn, CLUSTER_WIDE)


@handles(AddSecondFactor)
def add_factor(txn: Txn, command: AddSecondFactor) -> Done:
    """Enable TOTP for an account, and end all of its sessions except `command.spared_session`."""
    account = live_account(txn, command.account_id)
    if factor_of(txn, account.id) is not None:
        raise RefusedError("Conflict", "the account has a second factor already: disable that first")
    check_secret(txn, CLUSTER_WIDE, command.secret)
    txn.put(txn.new_row(SecondFactor, command))
    txn.put(replace(account, sessions=account.sessions + 1, spared_session=command.spared_session))
    return Done("account", account.id)


@handles(RemoveSecondFactor)
def remove_factor(txn: Txn, command: RemoveSecondFactor) -> Done:
    drop_factor(txn, command.account_id)
    return Done("account", command.account_id)


@handles(TrySecondFactor)
def try_factor(txn: Txn, command: TrySecondFactor) -> Done:
    """Record an attempt to pass the second factor. The sender of the command has already verified the code.

    A correct recovery code or TOTP time step is marked as used. A wrong code increments the count of failures, and also
    returns Done. RefusedError means that the code was used before, or that a concurrent attempt was recorded first.
    """
    row = txn.table(SecondFactor).get(command.id)
    if row is None or row.failures != command.failures:
        raise RefusedError("Conflict", "another code was tried at the same moment: try again")
    if command.recovery_hash in row.recovery_hashes:
        left = tuple(each for each in row.recovery_hashes if each != command.recovery_hash)
        txn.put(replace(row, recovery_hashes=left, failures=0))
    elif command.step is not None and command.step > row.step:
        txn.put(replace(row, step=command.step, failures=0))
    elif command.step is None and command.recovery_hash is None:
        txn.put(replace(row, failures=row.failures + 1, failed=txn.at))
    else:
        raise RefusedError("Conflict", "this code has just been used: try the next one")
    return Done("account", row.account_id)


@handles(ApproveLogin)
def approve_login(txn: Txn, command: ApproveLogin) -> Done:
    """Store an account's approval of a login request, replacing any earlier approval."""
    txn.put(replace(live_account(txn, command.account_id), approval=command.approval))
    return Done("account", command.account_id)


@handles(UseLoginApproval)
def use_approval(txn: Txn, command: UseLoginApproval) -> Done:
    """Consume the account's approval of `command.request`; refused if there is no such approval."""
    account = live_account(txn, command.account_id)
    if account.approval is None or account.approval.request != command.request:
        raise RefusedError("Conflict", "this approval has been used: log in again")
    txn.put(replace(account, approval=None))
    return Done("account", account.id)
