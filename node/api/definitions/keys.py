"""The API resources `apiKey` and `registrationToken` (join token).

A key's secret is shown only once; administrators can see a token's secret again, unless it is for managers
and its environment has workers, which could decrypt it.
"""

import hashlib
from collections.abc import Callable
from typing import Literal

import msgspec

from node.api.calls.access import Access
from node.api.calls.browser import API_HOST
from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.common import (
    CREDENTIAL_STATES,
    account_of,
    common_fields,
    common_values,
    environment_for_new,
    find_in,
    may_see_owned,
    rows_of,
    text_or_keep,
)
from node.api.definitions.definition import Action, Creation, Definition, Input, Relationship, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, FieldFlag
from node.api.definitions.host_roles import NEW_HOSTS_ROLE, joins_as_worker, role_name
from node.api.definitions.settings import read_api_host
from node.auth.access import issuer_role, key_caller
from node.auth.keys import new_api_key
from node.commands import AnyCommand, CreateApiKey, CreateToken, SetTokenState, UpdateApiKey
from node.config import api_url
from node.http.server.errors import ApiError
from node.installation.archives import own_digest
from node.membership.join_script.script import render_join_command
from node.membership.join_script.user_data import render_user_data
from node.model import Account, ApiKey, Environment, Issuer, JoinToken, MemberRole, host_of_node
from node.model.accounts import ADMIN_ACCOUNT_ID
from node.model.secret_purposes import token_purpose
from node.plan.tokens import TokenCreator, new_token_uuid, why_invalid
from node.replica_ports import Unavailable
from node.state.tables.environments import has_workers
from node.state.tables.members import find_account
from node.state.traffic.domains import api_domains
from protocol.tokens import DIGEST_BYTES, ParsedToken, new_join_token, render_token, token_secret_hash

KEY_TIMEOUT = 1.0
"""Seconds to wait for a new environment's encryption key when a join token is created.

After that, the token still works, but its secret is shown only once.
"""
MAX_USES = 100_000
"""The highest limit that can be set on how many hosts may join with one token."""
_LOOPBACK = ("localhost", "127.", "[::1]")


def _key_values(call: Call, row: ApiKey) -> Values:
    owner, holder = row.environment_id or row.account_id, key_caller(row, call.state, call.now)
    why = _why_refused(call, row) if holder is None and row.state == "active" else None
    return {
        **common_values(row, kind="apiKey", owner=owner, state=row.state),
        "createdBy": row.issuer
        and (format_id("apiKey", row.issuer.key_id) or format_id("account", row.issuer.account_id)),
        "expires": row.expires,
        "metricsOnly": row.metrics_only,
        "publicValue": row.public,
        "role": (holder or row).role,
        "secretValue": None,
        "stackId": format_id("environment", row.stack_id),
        "whyRefused": why,
    }


def _key_owner(call: Call, row: ApiKey) -> Account | Environment | None:
    if row.environment_id is not None:
        return call.state.environments.get(row.environment_id)
    return find_account(call.state, row.account_id or ADMIN_ACCOUNT_ID)


def _why_refused(call: Call, row: ApiKey) -> str:
    if row.expires is not None and call.now >= row.expires:
        return "it has expired"
    if issuer_role(row, call.state, call.now) is None:
        return "its creator has no access any more"
    return "its account, environment or stack is not active"


def why_no_delegation(call: Call, what: str) -> str | None:
    """Return why the caller may not create credentials, which the message calls `what`; None if it may."""
    if call.caller.container_id is not None:
        return f"the key of a container makes no {what}, which would outlive it: ask a member"
    if call.caller.deployment is not None:
        return f"the key of a deployment makes no {what}"
    key = call.state.api_keys.get(call.caller.key_id or 0)
    if key is not None and (key.expires or key.stack_id or (key.issuer and key.issuer.key_id)):
        return f"a key that expires, is for one stack or was made by a key makes no {what}: log in, or ask a member"
    return None


def issuer_of(call: Call, account_id: int | None = None) -> Issuer | None:
    """Return the source of the rights of a key or a webhook that the caller creates.

    `account_id` is the account of the new key, if it has one. A key that a session creates for its own account has no
    other source than that account.
    """
    caller = call.caller
    if caller.kind == "admin" and caller.account_id is None:
        return None
    if caller.session is not None and caller.account_id == account_id:
        return None
    return Issuer(account_id=caller.account_id, key_id=caller.key_id)


def _read_role(call: Call, wanted: MemberRole | None) -> MemberRole | None:
    if call.role == "restricted" and wanted == "member":
        raise ApiError(
            "Forbidden", "a key has at most the role of its creator: choose restricted or readonly", field="role"
        )
    return wanted or ("restricted" if call.role == "restricted" else None)


def _check_limits(call: Call, environment_id: int | None, data: Input) -> None:
    for field in ("role", "stackId") if environment_id is None else ():
        if data.get(field) is not None:
            why = f"the key of an account has all its rights: create a key in an environment to set {field}"
            raise ApiError("InvalidOption", why, field=field)
    if data.get("stackId") is not None:
        stack = call.state.stacks.get(data["stackId"])
        if stack is None or stack.removed is not None or stack.environment_id != environment_id:
            raise ApiError("InvalidReference", "there is no such stack: see `node stack ls`", field="stackId")


def _create_key(call: Call, data: Input) -> Creation:
    """Create a key of the request's environment, or else of the caller's account.

    Outside of environments, administrators may name another account or an environment.
    """
    if (why := why_no_delegation(call, "keys")) is not None:
        raise ApiError("Forbidden", why)
    key = new_api_key(call.rng)
    environment_id, account_id = call.scope, None
    if call.scope is None:
        wanted = data.get("accountId") if call.caller.kind == "admin" else None
        environment_id = wanted if wanted in call.state.environments else None
        account_id = None if environment_id is not None else wanted or call.caller.account_id
    _check_limits(call, environment_id, data)
    command = CreateApiKey(
        uuid=call.new_uuid(),
        environment_id=environment_id,
        account_id=account_id,
        name=data.get("name"),
        description=data.get("description"),
        public=key.access,
        secret_hash=key.stored,
        role=_read_role(call, data.get("role")),
        expires=_check_expiry(call, data.get("expires")),
        stack_id=data.get("stackId"),
        issuer=issuer_of(call, account_id),
        metrics_only=bool(data.get("metricsOnly")),
    )
    return Creation(command, {"secretValue": key.secret})


def _may_see_key(call: Call, row: ApiKey) -> bool:
    """Whether the caller may see a key: inside a project its keys, outside its own; administrators see all."""
    if call.scope is not None or call.caller.kind == "admin":
        return call.owns(row.environment_id)
    return row.account_id is not None and row.account_id == call.caller.account_id


def _update_key(call: Call, row: ApiKey, data: Input) -> UpdateApiKey:
    return UpdateApiKey(id=row.id, name=data.get("name"), description=text_or_keep(data, "description"))


def _remove_key(call: Call, row: ApiKey, data: Input | None = None) -> UpdateApiKey:
    return UpdateApiKey(id=row.id, state="removed")


def _token_values(call: Call, row: JoinToken) -> Values:
    """Return a token's fields.  A spent token shows as inactive, because Rancher's clients offer any active one."""
    state = "inactive" if row.state == "active" and _is_spent(call, row) else row.state
    values = common_values(row, kind="registrationToken", owner=row.environment_id, state=state)
    why = None
    if row.state == "active":
        why = why_invalid(call.state, row) or ("has expired" if _is_spent(call, row) else None)
    secret = call.node.join_secrets.latest(row)
    shown = {}
    if secret is not None and row.state == "active" and why is None and not why_no_delegation(call, "join tokens"):
        environment, digest = format_id("project", row.environment_id) or "", ca_digest(call)
        token = ParsedToken(environment, digest[:DIGEST_BYTES], row.token_id, secret)
        shown = _join_instructions(call, token, row.uses_left)
    return {
        **values,
        "expires": row.expires,
        "role": role_name(row.is_worker),
        "usesLeft": row.uses_left,
        "description": why and f"refused: it {why}",
        **shown,
    }


def _is_spent(call: Call, row: JoinToken) -> bool:
    return row.is_used_up or (row.expires is not None and call.now >= row.expires)


def ca_digest(call: Call) -> bytes:
    """Return the SHA-256 of the cluster's CA certificate."""
    return hashlib.sha256(call.state.cluster.ca).digest()


def _join_instructions(call: Call, token: ParsedToken, uses: int | None) -> Values:
    """Return the token, command, URL and user data for a new host; `own_digest` must have been called in a thread.

    Most clouds show user data to the machine's containers, so only a token whose `uses` end with that join has any.
    """
    text, url, ca = render_token(token), url_for_hosts(call), call.state.cluster.ca
    command = render_join_command(url, text, own_digest(), ca)
    user_data = render_user_data(url, text, own_digest(), ca) if uses == 1 else None
    return {"token": text, "command": command, "registrationUrl": f"{url}/v1/scripts/{text}", "userData": user_data}


async def _open_tokens(call: Call, text: str | None) -> None:
    """Decrypt the secrets of the tokens that the response will show."""
    rows = rows_of("tokens")(call) if text is None else [find_in("tokens")(call, text)]
    shown = [
        row for row in rows if row and row.state == "active" and not _is_spent(call, row) and may_see_owned(call, row)
    ]
    if shown:
        await call.node.offload(own_digest)
    await call.node.join_secrets.refresh(shown)


def _create_token(call: Call, data: Input) -> Creation:
    if (why := why_no_delegation(call, "join tokens")) is not None:
        raise ApiError("Forbidden", why)
    environment_id = environment_for_new(call) if data.get("accountId") is None else int(data["accountId"])
    token = new_join_token(format_id("project", environment_id) or "", ca_digest(call), call.rng)
    command = CreateToken(
        uuid=new_token_uuid(_token_creator(call), call.rng),
        environment_id=environment_id,
        token_id=token.token_id,
        secret_hash=token_secret_hash(token.secret),
        expires=_check_expiry(call, data.get("expires")),
        uses_left=data.get("usesLeft"),
        is_worker=joins_as_worker(data, environment_id),
    )
    shown: dict[str, object] = {}

    async def seal(access: Access) -> AnyCommand:
        await call.node.offload(own_digest)
        shown.update(_join_instructions(call, token, data.get("usesLeft")))
        if not command.is_worker and has_workers(access.state, environment_id):
            return command
        try:
            secret = await access.seal(environment_id, token.secret, token_purpose(token.token_id), timeout=KEY_TIMEOUT)
        except Unavailable:
            return command  # The token works, and is shown only now.
        call.node.join_secrets.note(command.secret_hash, token.secret)
        return msgspec.structs.replace(command, secret=secret)

    return Creation(seal, shown)


def _token_creator(call: Call) -> TokenCreator:
    caller = call.caller
    if caller.account_id is not None and caller.key_id is None:
        return TokenCreator("account", caller.account_id)
    return TokenCreator() if caller.key_id is None else TokenCreator("key", caller.key_id)


def _check_expiry(call: Call, expires: int | None) -> int | None:
    if expires is not None and expires <= call.now:
        raise ApiError(
            "InvalidOption", "expires lies in the past: name a time to come, or leave it out", field="expires"
        )
    return expires


def url_for_hosts(call: Call) -> str:
    """Return the API URL that other hosts should use to join the cluster.

    This is the setting `api.host` if it is set, else the URL that the client used.  Without the setting, a client that
    came through loopback, the unix socket or the built-in balancer gets this host's own address.
    """
    if (url := read_api_host(call.state.settings.get(API_HOST, ""))) is not None:
        return url
    place = call.urls.base.partition("://")[2]
    if not call.caller.is_local and not place.startswith(_LOOPBACK) and place not in api_domains(call.state).values():
        return call.urls.base
    host = host_of_node(call.state, call.consensus.node)
    return call.urls.base if host is None else api_url(host.address, host.api_port, call.node.plain_http)


def _set_token(state: Literal["active", "inactive", "removed"]) -> Callable[[Call, JoinToken, Input], AnyCommand]:
    def command(call: Call, row: JoinToken, data: Input) -> SetTokenState:
        return SetTokenState(id=row.id, state=state)

    return command


_ACTIVE = frozenset({"active"})
_INACTIVE = frozenset({"inactive"})
_ACCOUNT = define("reference[account]", CREATE | NULLABLE, max_length=255, admin_create=True)

API_KEY = Definition(
    id="apiKey",
    prefix="1c",
    plural="apiKeys",
    fields={
        **common_fields(CREDENTIAL_STATES),
        "accountId": _ACCOUNT,
        "createdBy": define(
            "string", NULLABLE, description="the id of the account or key whose current rights limit this key"
        ),
        "expires": define("date", CREATE | NULLABLE, description="when the key stops working; null for never"),
        "role": define(
            "enum",
            CREATE | NULLABLE,
            options=("member", "restricted", "readonly"),
            description="the role of an environment's key, never above its creator's; null for no limit",
        ),
        "stackId": define(
            "reference[environment]",
            CREATE | NULLABLE,
            description="the only stack that the key may change; it can still read the whole environment",
        ),
        "whyRefused": define("string", NULLABLE, description="why an active key does not work; null if it does"),
        "metricsOnly": define("boolean", CREATE, default=False, description="whether the key can only read /metrics"),
        "publicValue": define("string", NULLABLE, max_length=4096),
        "secretValue": define("password", NULLABLE, max_length=4096, is_once=True),
    },
    links=(Relationship("account", "account", _key_owner),),
    actions=(
        Action("update", _ACTIVE | _INACTIVE, output="credential", command=_update_key),
        Action(
            "activate",
            _INACTIVE,
            output="credential",
            command=lambda call, row, data: UpdateApiKey(id=row.id, state="active"),
        ),
        Action(
            "deactivate",
            _ACTIVE,
            output="credential",
            command=lambda call, row, data: UpdateApiKey(id=row.id, state="inactive"),
        ),
        Action("remove", _INACTIVE, output="credential", command=_remove_key),
    ),
    acl={"admin": "crud", "project": "crud", "user": "crud"},
    rows=rows_of("api_keys"),
    find=find_in("api_keys"),
    may_see=_may_see_key,
    may_change=lambda call, row: call.caller.container_id is None,
    values=_key_values,
    create=_create_key,
    update=_update_key,
    delete=_remove_key,
)

REGISTRATION_TOKEN = Definition(
    id="registrationToken",
    prefix="1c",
    plural="registrationTokens",
    fields={
        **common_fields(CREDENTIAL_STATES, writable=FieldFlag.READ_ONLY),
        "accountId": _ACCOUNT,
        "expires": define("date", CREATE | NULLABLE, description="when the token expires; null for never"),
        "usesLeft": define(
            "int",
            CREATE | NULLABLE,
            min=1,
            max=MAX_USES,
            description="how many more hosts may join with the token; null for no limit",
        ),
        "role": NEW_HOSTS_ROLE,
        "command": define("string", is_private=True, is_filter=False),
        "image": define("string", is_filter=False, description="always null: there is no agent image"),
        "registrationUrl": define("string", is_private=True, is_filter=False),
        "token": define("string", is_private=True, is_filter=False),
        "userData": define(
            "string",
            NULLABLE,
            is_private=True,
            is_filter=False,
            description="the cloud-init user data that installs Corral and joins; null unless `usesLeft` is 1",
        ),
    },
    links=(Relationship("account", "project", account_of),),
    actions=(
        Action(
            "activate",
            _INACTIVE,
            output="credential",
            command=_set_token("active"),
            when=lambda call, row: not _is_spent(call, row),
        ),
        Action("deactivate", _ACTIVE, output="credential", command=_set_token("inactive")),
        Action("remove", _INACTIVE, output="credential", command=_set_token("removed")),
    ),
    acl={"admin": "cr"},
    keeps_admin_rights=True,
    access_hint="only administrators make and see join tokens, since a new host can read secrets: "
    "ask one to add the host",
    rows=rows_of("tokens"),
    refresh=_open_tokens,
    find=find_in("tokens"),
    may_see=may_see_owned,
    values=_token_values,
    create=_create_token,
)
