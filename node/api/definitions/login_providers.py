"""The API resources with which administrators configure login providers.

Each kind of provider has one type, generated from its Settings struct.  New settings are saved as a draft, which
becomes active with the first successful login through it.
"""

from functools import partial
from typing import Any, Literal, get_args, get_origin

import msgspec

from node.api.calls.access import Access, provider_failure
from node.api.calls.call import Call
from node.api.definitions.definition import Action, Creation, Definition, Field, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED
from node.api.definitions.identities import external_values
from node.api.definitions.keys import url_for_hosts
from node.auth.browser_logins import setup_url
from node.auth.providers.kinds import DIRECTORIES, KINDS, settings_of, site_url_of
from node.auth.providers.provider import ProviderError
from node.commands import AnyCommand, DisableProvider, DraftProvider, SetSiteAccess
from node.http.server.errors import ApiError
from node.model import ExternalIdentity, LoginProvider, ProviderConfig, ProviderKind
from node.model.secret_purposes import provider_purpose
from node.state.site_access import active_provider, draft_provider
from node.state.tables.login_providers import MAX_IDENTITIES

DRAFT = "draft"
"""The resource id that addresses a provider's draft settings, even while it also has active settings."""


class ShownProvider(msgspec.Struct, frozen=True):
    """One kind of login provider, as the API shows it."""

    id: str
    """The resource id: the kind of provider, or DRAFT."""
    row: LoginProvider | None
    """The stored settings; None if this kind of provider is not configured."""


def _find(kind: ProviderKind, call: Call, text: str) -> ShownProvider | None:
    active, draft = (
        row if row and row.kind == kind else None for row in (active_provider(call.state), draft_provider(call.state))
    )
    if text == DRAFT:
        return None if draft is None else ShownProvider(DRAFT, draft)
    return ShownProvider(kind, active or draft) if text == kind else None


def _values(kind: ProviderKind, call: Call, shown: ShownProvider) -> Values:
    row, fields = shown.row, msgspec.structs.fields(KINDS[kind].settings)
    defaults = {each.encode_name: None if each.required else each.default for each in fields}
    return {
        **(msgspec.to_builtins(row and settings_of(kind, row.settings)) or defaults),
        KINDS[kind].secret_field: None,
        "name": kind,
        "enabled": row is not None and row.state == "active",
        "accessMode": "restricted" if row is None else row.access_mode,
        "allowedIdentities": [external_values(each, call.urls) for each in (row.allowed if row else ())],
        **({} if kind in DIRECTORIES else {"setUpUrl": _setup_url(call, row), "uuid": row and row.uuid}),
    }


def _setup_url(call: Call, row: LoginProvider | None) -> str | None:
    if row is None or row.state != "draft":
        return None
    here = url_for_hosts(call) if call.caller.is_local else call.urls.base
    return setup_url(call.keys.signing, site_url_of(row.kind, row.settings) or here, row.uuid, call.caller, call.now)


def _read_config(kind: ProviderKind, data: Input) -> ProviderConfig:
    given = {name: value for name, value in data.items() if value is not None}
    try:
        settings = msgspec.convert(given, KINDS[kind].settings)
    except msgspec.ValidationError as error:
        name, colon, _ = str(error).partition(":")
        raise ApiError("InvalidOption", str(error), field=name if colon and name in data else None) from None
    allowed = {
        ExternalIdentity(
            type=each["externalIdType"],
            id=each["externalId"],
            login=each.get("login") or "",
            name=each.get("name") or "",
        ): None
        for each in given.get("allowedIdentities", ())
    }
    return ProviderConfig(
        kind=kind,
        settings=msgspec.json.encode(settings).decode(),
        realm=f"{kind} {KINDS[kind].realm(settings)}",
        access_mode=data["accessMode"],
        allowed=tuple(allowed),
    )


def _configure(kind: ProviderKind, call: Call, data: Input) -> Creation:
    """With `enabled`, change the site access of the active provider; without, try the settings and save a draft."""
    config, active = _read_config(kind, data), active_provider(call.state)
    secret = data.get(KINDS[kind].secret_field) or ""
    if not data.get("enabled"):
        return Creation(partial(_draft, call, config, secret), identity=DRAFT)
    if active is None or not _is_same(active, config) or (secret and secret != _secret_of(call, active)):
        advice = "send them with `enabled: false`, then log in through the provider with `setUp`"
        raise ApiError("Conflict", f"new settings take effect only by a login: {advice}", field="enabled")
    return Creation(SetSiteAccess(id=active.id, access_mode=config.access_mode, allowed=config.allowed), identity=kind)


def _is_same(row: LoginProvider, config: ProviderConfig) -> bool:
    return row.kind == config.kind and settings_of(row.kind, row.settings) == settings_of(row.kind, config.settings)


def _secret_of(call: Call, row: LoginProvider) -> str:
    try:
        return call.node.access.providers.secret_of(row)
    except ProviderError as error:
        raise provider_failure(error, sets_up=True) from None


async def _draft(call: Call, config: ProviderConfig, secret: str, access: Access) -> AnyCommand:
    """Test the settings and return the command that saves them as a draft.

    A stored secret is reused only with identical settings, so that it is never sent elsewhere.
    """
    known = next((row for row in call.state.login_providers.values() if _is_same(row, config)), None)
    secret = secret or ("" if known is None else _secret_of(call, known))
    try:
        await access.providers.call(config, "set-up", lambda provider: provider.check(), secret)
    except ProviderError as error:
        raise provider_failure(error, sets_up=True) from None
    if secret:
        sealed = await access.providers.secrets.seal(secret, provider_purpose(config.kind, config.settings))
        config = msgspec.structs.replace(config, secret=sealed)
    return DraftProvider(uuid=call.new_uuid(), **msgspec.structs.asdict(config))


def _disable(call: Call, shown: ShownProvider, data: Input) -> AnyCommand:
    return DisableProvider()


def _field(setting: msgspec.structs.FieldInfo) -> Field:
    options = get_args(setting.type) if get_origin(setting.type) is Literal else ()
    type_ = "enum" if options else {bool: "boolean", int: "int"}.get(setting.type, "string")
    default = None if setting.required else setting.default
    return define(
        type_,
        CREATE | REQUIRED if setting.required else CREATE | NULLABLE,
        default=default,
        options=options,
        is_filter=False,
    )


def _definition(kind: ProviderKind) -> Definition:
    modes: dict[str, Any] = {"options": ("restricted", "unrestricted"), "default": "restricted"}
    return Definition(
        id=kind,
        plural=f"{kind}s",
        fields={
            **{each.encode_name: _field(each) for each in msgspec.structs.fields(KINDS[kind].settings)},
            KINDS[kind].secret_field: define(
                "password", CREATE | NULLABLE, max_length=4096, is_once=True, is_filter=False
            ),
            "accessMode": define("enum", CREATE | REQUIRED, is_filter=False, **modes),
            "allowedIdentities": define(
                "array[identity]", CREATE | NULLABLE, max_items=MAX_IDENTITIES, is_filter=False
            ),
            "enabled": define("boolean", CREATE | NULLABLE, is_filter=False),
            "name": define("string", is_filter=False),
            **({} if kind in DIRECTORIES else {"setUpUrl": define("string", is_private=True, is_filter=False)}),
            **({} if kind in DIRECTORIES else {"uuid": define("string", NULLABLE, is_filter=False)}),
        },
        actions=(
            Action(
                "disable",
                frozenset({"active"}),
                output=kind,
                command=_disable,
                when=lambda call, shown: shown.row is not None and shown.row.state == "active",
                status=200,
            ),
        ),
        acl={"admin": "cr"},
        rows=lambda call: [_find(kind, call, kind)],
        find=partial(_find, kind),
        identify=lambda shown: shown.id,
        values=partial(_values, kind),
        create=partial(_configure, kind),
        keeps_admin_rights=True,
        access_hint="only administrators see and change the login provider",
    )


LOGIN_PROVIDERS = tuple(map(_definition, KINDS))
"""The API types for the settings of login providers, one type for each kind of provider."""
