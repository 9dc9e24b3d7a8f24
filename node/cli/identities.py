"""Resolves a name to an identity: a local account, or a user or group of the login provider.

The login provider is the external service that authenticates users: LDAP, GitHub or OpenID Connect (OIDC).
"""

import re
from collections.abc import Sequence
from typing import Any
from urllib.parse import quote

from node.cli.errors import CliError
from node.cli.output import clean
from node.cli.session import ApiSession
lazy from node.cli.client import ApiFailure

Json = dict[str, Any]
_ACCOUNT_ID = re.compile(r"1a[1-9][0-9]{0,18}\Z")
_TYPES = ("rancher_id:", "openldap_", "ldap_", "github_", "oidc_")
_ANY_NAME = "with OpenID Connect any name may be a group or a person: a person is oidc_user:SUB, by their provider's id"


def fetch_identity(session: ApiSession, kind: str, external_id: str) -> Json:
    """Fetch the API's identity of the type `kind`, such as `github_user`, with the provider's id `external_id`.

    If the identity is unknown or the provider is down, returns a stub whose `login` is None.
    """
    try:
        return session.client.get(f"/v1/identities/{quote(f'{kind}:{external_id}', safe=':')}")
    except ApiFailure as failure:
        if failure.status != 404:
            raise
        return {"externalIdType": kind, "externalId": external_id, "login": None}


def find_identity(session: ApiSession, text: str, listed: Sequence[Json], *, removes: bool = False) -> Json:
    """Return the identity that the user means by `text`, in order to grant or revoke its access.

    `text` is a full login name, an account id, `TYPE:ID`, or the id of a row in `listed`.

    `listed` holds the identities that already have the access that is being changed. Set `removes` when revoking
    access: a login is then looked up in `listed` first.

    Raises CliError unless a login matches exactly one identity. When granting access, OIDC logins are refused too,
    because users can choose them freely.
    """
    if row := next((row for row in listed if row.get("id") == text), None):
        return {**row, "login": row["login"] or text}
    if _ACCOUNT_ID.match(text):
        return session.client.get(f"/v1/identities/rancher_id:{text}")
    if text.startswith(_TYPES) and ":" in text:
        found = fetch_identity(session, *text.split(":", 1))
        return {**found, "login": found["login"] or text}
    named = _named(listed, text)
    if not (named and removes):
        named |= _named(session.client.list("/v1/identities", name=text), text)
    if not named:
        why = "the name is mistyped, or it is of a login provider that is off or does not answer"
        try_ = "see `node account ls` and `node status`, or give the ID that `node env members` shows"
        raise CliError(f"no account or group with the name {clean(text[:100])!r} is found", why, try_)
    is_chosen = not removes and any(row["externalIdType"].startswith("oidc_") for row in named.values())
    if len(named) > 1 or is_chosen:
        why = _ANY_NAME if is_chosen else ""
        candidates = ", ".join(f"{key} ({_describe(row)})" for key, row in named.items())
        raise CliError(f"{clean(text[:100])!r} may mean several", why or None, f"name one of {clean(candidates)}")
    return next(iter(named.values()))


def _describe(row: Json) -> str:
    kind = row["externalIdType"]
    what = "local account" if kind == "rancher_id" else "person" if kind.endswith("_user") else "group"
    return f"{what} {(row.get('name') or row['login'])[:60]!a}"


def _named(rows: Sequence[Json], text: str) -> dict[str, Json]:
    same = (row for row in rows if (row["login"] or "").lower() == text.lower())
    return {f"{row['externalIdType']}:{row['externalId']}": row for row in same}
