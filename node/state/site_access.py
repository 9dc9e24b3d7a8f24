"""Site access: whether an account from an external login provider may use the cluster (docs/guides/access.md).

Also looks up the active provider, external accounts and their memberships in environments.

A provider's *realm* names the server that issues its user and group ids. An id is valid only in its realm.
"""

from collections.abc import Iterator, Sequence
from itertools import chain

from node.model import Account, Environment, ExternalAccount, ExternalIdentity, LoginProvider, ProjectMember, State
from node.state.txn import Txn

ACCOUNT_TYPE = "rancher_id"
"""The identity type of the cluster's own accounts, as opposed to a provider's users and groups."""
RESTRICTED = "site access is restricted: ask to be made a member of an environment"
"""The error message for a user who is denied site access."""
CREATORS_SETTING = "environment.creators"
"""The name of the setting that says who may create environments: one of CREATORS."""
CREATORS = ("admins", "users")
"""The values of that setting, the default first.  With `users`, every account may, as in Rancher."""


def may_users_create_environments(state: State) -> bool:
    """Return whether accounts other than administrators may create environments, and get one at their first login."""
    return state.settings.get(CREATORS_SETTING) == "users"


def active_provider(tables: State | Txn) -> LoginProvider | None:
    """Return the external login provider that is enabled, or None."""
    return next((row for row in tables.table(LoginProvider).values() if row.state == "active"), None)


def draft_provider(tables: State | Txn) -> LoginProvider | None:
    """Return the login provider that is configured but not enabled, or None."""
    return next((row for row in tables.table(LoginProvider).values() if row.state == "draft"), None)


def is_type_of(kind: str, identity_type: str) -> bool:
    """Whether an identity type belongs to a kind of provider, as `ldap_user` belongs to `ldapconfig`."""
    return identity_type.startswith(f"{kind.removesuffix('config')}_")


def identity_key(identity: ExternalIdentity) -> tuple[str, str]:
    """Return `(type, id)`, which identifies an external user or group within its provider's realm."""
    return identity.type, identity.id


def find_external_account(tables: State | Txn, realm: str, key: tuple[str, str]) -> ExternalAccount | None:
    """Return the external account with this `(type, id)` key in a provider's realm, or None."""
    rows = tables.table(ExternalAccount).values()
    return next(
        (row for row in rows if row.identity.id == key[1] and (row.identity.type, row.realm) == (key[0], realm)), None
    )


def memberships_of(tables: State | Txn, account_id: int, environment_id: int | None = None) -> Iterator[ProjectMember]:
    """Yield an account's memberships in the environment `environment_id`, or in all environments if None.

    Memberships granted to the account's external identity or to its groups are included.
    """
    keys = {("", ACCOUNT_TYPE, f"1a{account_id}")}
    if (external := tables.table(ExternalAccount).get(account_id)) is not None:
        keys.update((external.realm, each.type, each.id) for each in (external.identity, *external.groups))
    for row in tables.table(ProjectMember).values():
        is_there = environment_id in (None, row.environment_id) and row.removed is None
        if is_there and (row.realm, row.external_id_type, row.external_id) in keys:
            yield row


def is_unlisted_user(state: State, provider: LoginProvider, identities: Sequence[ExternalIdentity]) -> bool:
    """Return whether site access is restricted and the cluster knows none of a user's `identities`.

    `identities` are the user and their groups. An identity is known if it is on the provider's allow list, has an
    account, or is a member of an environment.
    """
    keys = {*map(identity_key, identities)}
    named = chain(
        map(identity_key, provider.allowed),
        (identity_key(row.identity) for row in state.external_accounts.values()),
        ((row.external_id_type, row.external_id) for row in state.members.values() if row.removed is None),
    )
    return provider.access_mode == "restricted" and keys.isdisjoint(named)


def has_site_access(tables: State | Txn, account: Account, now_ms: int) -> bool:
    """Return whether `account` may use the cluster at `now_ms` (epoch ms). Always True for a local account.

    An external account needs an unexpired confirmation from the active provider. If access is restricted, it must also
    be an administrator, on the allow list, or a member of an environment that it did not create.
    """
    if (external := tables.table(ExternalAccount).get(account.id)) is None:
        return True
    provider = active_provider(tables)
    if provider is None or provider.realm != external.realm or now_ms >= external.confirmed_until:
        return False
    if provider.access_mode == "unrestricted" or account.kind == "admin":
        return True
    if {*map(identity_key, provider.allowed)} & {*map(identity_key, (external.identity, *external.groups))}:
        return True
    # Users may be allowed to create environments, so their own do not count.
    environments = tables.table(Environment)
    return any(environments[row.environment_id].creator != account.id for row in memberships_of(tables, account.id))
