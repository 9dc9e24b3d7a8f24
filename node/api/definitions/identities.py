"""The API resource `identity`: the cluster's accounts, and the users and groups of its login provider."""

import logging
from collections.abc import Sequence
from urllib.parse import quote

from node.api.calls.access import login_of
from node.api.calls.call import Call, Urls
from node.api.calls.ids import parse_id
from node.api.definitions.definition import Definition, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED
from node.auth.providers.calls import stored_identity
from node.auth.providers.provider import LoginRefused, Provider, ProviderError, ProviderIdentity
from node.model import ADMIN_ACCOUNT_ID, Account, ExternalIdentity, State
from node.state.site_access import ACCOUNT_TYPE, active_provider, identity_key, is_type_of
from node.state.tables.login_providers import MAX_TEXT
from node.state.tables.members import all_accounts, find_account, is_member

MAX_FOUND = 100
"""The most identities in one answer to a search."""
MAX_SEARCHES = 64
"""Most searches at the login provider whose results are held in memory until their response is built."""

log = logging.getLogger(__name__)


def _of_account(state: State, account: Account) -> ExternalIdentity:
    login = login_of(state, account.id) or account.name or ""
    return ExternalIdentity(type=ACCOUNT_TYPE, id=f"1a{account.id}", login=login, name=account.name or "")


def _id_of(row: ExternalIdentity) -> str:
    return f"{row.type}:{row.id}"


def external_values(row: ExternalIdentity, urls: Urls) -> Values:
    """Render a user or group as a complete `identity` resource, including `id`, `type` and `links`."""
    return {
        "id": _id_of(row),
        "type": "identity",
        "links": {"self": f"{urls.collection('identities')}/{quote(_id_of(row), safe=':')}"},
        "actions": {},
        "all": None,
        "externalId": row.id,
        "externalIdType": row.type,
        "login": row.login or row.name or None,
        "name": row.name or None,
        "profilePicture": None,
        "profileUrl": None,
        "projectId": None,
        "role": None,
        "user": row.type == ACCOUNT_TYPE or row.type.endswith("_user"),
    }


def identities_of(state: State, account: Account) -> list[ExternalIdentity]:
    """Return an account's identities: its own, then its user and groups at the login provider."""
    external = state.external_accounts.get(account.id)
    return [_of_account(state, account), *(() if external is None else (external.identity, *external.groups))]


def _may_look_up(call: Call) -> bool:
    """Whether the caller may learn of other people, which an account without any role may not."""
    return call.caller.kind != "user" or is_member(call.state, call.caller.account_id or 0)


def _search_text(call: Call) -> str:
    return (call.query.get("name") or call.query.get("all") or "") if _may_look_up(call) else ""


async def _search_provider(call: Call, identity_id: str | None) -> None:
    """Search at the provider, or look up one id.  If it fails, the answer has what the cluster knows."""
    row, text = active_provider(call.state), identity_id or _search_text(call)
    type_, _, external_id = text.partition(":")
    if row is None or not 0 < len(text) <= 2 * MAX_TEXT or call.caller.kind not in ("admin", "user"):
        return
    if not _may_look_up(call):
        return
    if identity_id is not None and (not is_type_of(row.kind, type_) or _find(call, text) is not None):
        return
    calls, requester = call.node.access.providers, call.state.external_accounts.get(call.caller.account_id or 0)

    def ask(provider: Provider, token: str) -> Sequence[ProviderIdentity]:
        if identity_id is None:
            return provider.search(text, token)
        return [each for each in [provider.find(type_, external_id, token)] if each is not None]

    try:
        token = calls.token_of(requester if requester is not None and requester.realm == row.realm else None)
        calls.found[call.caller.account_id, text] = await calls.call(row, "search", lambda each: ask(each, token))
    except (ProviderError, LoginRefused) as error:
        log.info("the login provider cannot be searched: %s", error)
    while len(calls.found) > MAX_SEARCHES:
        del calls.found[next(iter(calls.found))]


def _known_identities(call: Call) -> list[ExternalIdentity]:
    """Return the provider's users who have logged in, and the caller's groups."""
    if (provider := active_provider(call.state)) is None:
        return []
    rows = [row for row in call.state.external_accounts.values() if row.realm == provider.realm]
    return [
        *(row.identity for row in rows),
        *(each for row in rows if row.id == call.caller.account_id for each in row.groups),
    ]


def _pop_search_results(call: Call, text: str) -> list[ExternalIdentity]:
    """Return and forget the results that `_search_provider` has stored."""
    if active_provider(call.state) is None:
        return []
    return [*map(stored_identity, call.node.access.providers.found.pop((call.caller.account_id, text), ()))]


def _is_person(row: Account | None) -> bool:
    return row is not None and row.kind in ("admin", "user") and row.removed is None


def _rows(call: Call) -> Sequence[ExternalIdentity]:
    """Return the caller's own identities, or those whose login or name contains the search text."""
    state, text = call.state, _search_text(call)
    if not text:
        mine = find_account(state, call.caller.account_id or (ADMIN_ACCOUNT_ID if call.caller.kind == "admin" else 0))
        return identities_of(state, mine) if mine is not None and _is_person(mine) else []
    local = [
        _of_account(state, row)
        for row in all_accounts(state)
        if _is_person(row) and row.id not in state.external_accounts
    ]
    external = _known_identities(call) if call.caller.kind in ("admin", "user") else []
    known = [row for row in (*local, *external) if text.lower() in f"{row.login}\0{row.name}".lower()]
    found = {identity_key(row): row for row in (*known, *_pop_search_results(call, text))}.values()
    return sorted(found, key=lambda row: row.login.lower() != text.lower())[:MAX_FOUND]


def _find(call: Call, text: str) -> ExternalIdentity | None:
    kind, _, external_id = text.partition(":")
    if not _may_look_up(call):
        return next((row for row in _rows(call) if identity_key(row) == (kind, external_id)), None)
    if kind != ACCOUNT_TYPE:
        return next(
            (
                row
                for row in (*_pop_search_results(call, text), *_known_identities(call))
                if identity_key(row) == (kind, external_id)
            ),
            None,
        )
    row = find_account(call.state, parse_id(external_id) or 0)
    return _of_account(call.state, row) if row is not None and _is_person(row) else None


IDENTITY = Definition(
    id="identity",
    plural="identities",
    fields={
        "all": define("string", CREATE | NULLABLE, is_filter=False),
        "externalId": define("string", CREATE | REQUIRED, is_filter=False),
        "externalIdType": define("string", CREATE | REQUIRED, is_filter=False),
        "id": define("string", NULLABLE, is_filter=False),
        "login": define("string", CREATE | NULLABLE, is_filter=False),
        "name": define("string", CREATE | NULLABLE, is_filter=False),
        "profilePicture": define("string", CREATE | NULLABLE, is_filter=False),
        "profileUrl": define("string", CREATE | NULLABLE, is_filter=False),
        "projectId": define("reference[project]", CREATE | NULLABLE, is_filter=False),
        "role": define("string", CREATE | NULLABLE, is_filter=False),
        "user": define("boolean", is_filter=False),
    },
    acl={"admin": "r", "project": "r"},
    rows=_rows,
    find=_find,
    refresh=_search_provider,
    values=lambda call, row: external_values(row, call.urls),
    identify=_id_of,
)
