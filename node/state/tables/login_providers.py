"""Command handlers for the external login provider and the accounts that come from it.

A provider, such as GitHub or LDAP, is first saved as a *draft*. It becomes active by a successful login through it.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from node.commands import AdmitPerson, ConfirmPerson, DisableProvider, DraftProvider, EndAllSessions, SetSiteAccess
from node.model import (
    CLUSTER_WIDE,
    Account,
    Done,
    ExternalAccount,
    ExternalIdentity,
    LoginProvider,
    RefusedError,
    State,
)
from node.state.handlers import handles
from node.state.secrets import check_secret, drop_unused_keys
from node.state.site_access import (
    RESTRICTED,
    active_provider,
    draft_provider,
    find_external_account,
    has_site_access,
    identity_key,
    is_type_of,
)
from node.state.tables.accounts import (
    LOCAL_AUTH,
    PROVIDER_SETTING,
    assign_missing_owners,
    end_sessions,
    retire_provider,
)
from node.state.tables.members import find_account, live_account
from node.state.txn import Txn

MAX_IDENTITIES = 1024
"""Maximum number of groups per user, and of a provider's allowed identities."""
MAX_TEXT = 255
"""Maximum length of an identity's type, id, login and name, in characters each."""
MAX_SETTINGS = 128 * 1024
"""Maximum length of a provider's settings, in characters; they may contain CA certificates."""


def _check_identities(kind: str, identities: Sequence[ExternalIdentity], field: str) -> None:
    if len(identities) > MAX_IDENTITIES:
        raise RefusedError("MaxLimitExceeded", f"{field} has at most {MAX_IDENTITIES} entries", field)
    for each in identities:
        if not each.id or max(map(len, (each.type, each.id, each.login, each.name))) > MAX_TEXT:
            raise RefusedError("MaxLengthExceeded", f"an id or a name has 1 to {MAX_TEXT} characters", field)
        if not is_type_of(kind, each.type):
            raise RefusedError("InvalidOption", f"{kind} has no identities of the type {each.type!a}", field)


def _provider(txn: Txn, provider_id: int, state: str) -> LoginProvider:
    row = txn.table(LoginProvider).get(provider_id)
    if row is None or row.state != state:
        raise RefusedError("Conflict", "the provider's settings have just been changed: try again")
    return row


@handles(DraftProvider)
def save_draft(txn: Txn, command: DraftProvider) -> Done:
    if len(command.settings) > MAX_SETTINGS or not 0 < len(command.realm) <= MAX_SETTINGS:
        raise RefusedError("MaxLengthExceeded", f"a provider's settings have at most {MAX_SETTINGS} characters")
    _check_identities(command.kind, command.allowed, "allowedIdentities")
    check_secret(txn, CLUSTER_WIDE, command.secret)
    if (old := draft_provider(txn)) is not None:
        txn.drop(LoginProvider, old.id)
    row = txn.new_row(LoginProvider, command)
    txn.put(row)
    drop_unused_keys(txn, CLUSTER_WIDE)
    return Done("loginProvider", row.id)


@handles(SetSiteAccess)
def set_site_access(txn: Txn, command: SetSiteAccess) -> Done:
    """Set who may log in through the active provider: its access mode and its allowed users and groups."""
    row = _provider(txn, command.id, "active")
    _check_identities(row.kind, command.allowed, "allowedIdentities")
    txn.put(replace(row, access_mode=command.access_mode, allowed=command.allowed))
    return Done("loginProvider", row.id)


def check_local_administrator(state: State) -> None:
    """Raise RefusedError unless an administrator can log in with a password that the cluster stores."""
    accounts = (find_account(state, row.account_id) for row in state.passwords.values() if row.state == "active")
    if not any(row is not None and (row.kind, row.state) == ("admin", "active") for row in accounts):
        raise RefusedError("Conflict", "no one could log in any more: first run `node access-control enable local`")


@handles(DisableProvider)
def disable_provider(txn: Txn, command: DisableProvider) -> Done:
    """Turn the active provider back into the draft, leaving only logins with local passwords; refused if none works."""
    if (row := active_provider(txn)) is None:
        raise RefusedError("Conflict", "no provider is on: see `node access-control status`")
    check_local_administrator(txn.view())
    retire_provider(txn)
    txn.set_setting(PROVIDER_SETTING, LOCAL_AUTH)
    return Done("loginProvider", row.id)


@handles(AdmitPerson)
def admit_person(txn: Txn, command: AdmitPerson) -> Done:
    """Record a login through the provider, creating the account if needed; refused if the user has no access.

    With `command.sets_up`, the login is through the draft: it replaces the active provider, and access control is
    turned on. The user becomes an administrator, and the owner of every environment without one.
    """
    provider = _provider(txn, command.provider_id, "draft" if command.sets_up else "active")
    row = find_external_account(txn, provider.realm, identity_key(command.identity)) or _new_account(
        txn, provider, command
    )
    _record(txn, provider, row, command)
    account = txn.table(Account)[row.id]
    if account.state != "active":
        raise RefusedError("Forbidden", "your account is deactivated: ask an administrator")
    if command.sets_up:
        _activate(txn, provider, account, command.uuid)
    elif not has_site_access(txn, account, txn.at):
        raise RefusedError("Forbidden", RESTRICTED)
    return Done("account", account.id)


def _new_account(txn: Txn, provider: LoginProvider, command: AdmitPerson) -> ExternalAccount:
    who, common = command.identity, {"id": txn.next_id(Account), "uuid": command.uuid, "created": txn.at}
    txn.put(Account(**common, name=who.name or who.login or None, external_id=who.id, external_id_type=who.type))  # type: ignore[arg-type]
    return ExternalAccount(**common, realm=provider.realm, identity=who)  # type: ignore[arg-type]


def _record(txn: Txn, provider: LoginProvider, row: ExternalAccount, command: AdmitPerson | ConfirmPerson) -> None:
    _check_identities(provider.kind, (command.identity,), "identity")
    _check_identities(provider.kind, command.groups, "groups")
    check_secret(txn, CLUSTER_WIDE, command.secret)
    until = txn.deadline(command.valid_ms) if command.valid_ms > 0 else 0
    txn.put(
        replace(
            row,
            identity=command.identity,
            groups=command.groups,
            secret=command.secret or row.secret,
            confirmed_until=until,
        )
    )
    drop_unused_keys(txn, CLUSTER_WIDE)


def _activate(txn: Txn, draft: LoginProvider, account: Account, seed: str) -> None:
    txn.put(replace(account, kind="admin"))
    if (old := active_provider(txn)) is not None:
        txn.drop(LoginProvider, old.id)
    txn.put(replace(draft, state="active"))
    assign_missing_owners(txn, seed, account.id)
    txn.set_cluster(replace(txn.cluster, open_access=False))
    txn.set_setting(PROVIDER_SETTING, draft.kind)
    drop_unused_keys(txn, CLUSTER_WIDE)


@handles(ConfirmPerson)
def confirm_person(txn: Txn, command: ConfirmPerson) -> Done:
    """Store the result of revalidating a user with the provider, and revoke the sessions if it was negative.

    The result is ignored if a login or another revalidation was recorded after this one began.
    """
    row, provider = txn.table(ExternalAccount).get(command.id), active_provider(txn)
    if (
        row is None
        or provider is None
        or provider.realm != row.realm
        or identity_key(row.identity) != identity_key(command.identity)
    ):
        raise RefusedError("Not Found", f"the provider has no account 1a{command.id}")
    if row.confirmed_until == command.before:
        _record(txn, provider, row, command)
        if command.valid_ms <= 0:
            end_sessions(txn, row.id)
    return Done("account", row.id)


@handles(EndAllSessions)
def end_all_sessions(txn: Txn, command: EndAllSessions) -> Done:
    """Revoke all sessions of one account."""
    end_sessions(txn, live_account(txn, command.id).id)
    return Done("account", command.id)
