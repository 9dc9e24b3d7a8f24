"""Authenticates a caller from its credentials and the replicated state.

Pure.  Decides nothing about single resources: the API finds those within what the caller may see.  The kinds of
credentials are in docs/reference/api.md, "Authentication".
"""

import base64
import binascii
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from node.auth.container_keys import authenticate_container, key_holder
from node.auth.deployment_keys import ACCESS_KEY, authenticate_deployment, deploying_source
from node.auth.keys import SALT_BYTES, hash_certificate, hash_secret, secret_matches
from node.auth.sessions import MAX_TOKEN_CHARS, Session, account_of, read_session
from node.model import Account, ApiKey, AuthType, Confinement, Container, GitSource, Issuer, MemberRole, State
from node.state.confinement import allows_host_privileges
from node.state.site_access import has_site_access
from node.state.tables.members import find_account, roles_in, strongest

MAX_AUTHORIZATION_CHARS = 4096
BEARER_USER = "X-API-BEARER="
"""Marks a Basic user name of the form `X-API-BEARER=ENVIRONMENT_ID`, whose password is a session token."""

_DUMMY_HASH = hash_secret("", bytes(SALT_BYTES))


@dataclass(frozen=True, slots=True)
class Credentials:
    """The credentials in a request."""

    authorization: str | None = None
    """The value of the Authorization header."""
    is_local: bool = False
    """Whether the request came over the unix socket, which only root can open."""
    enforce: bool = False
    """X-ENFORCE-AUTHENTICATION: require credentials even if access control is off."""
    token: str | None = None
    """The session token from the query or the cookie; ignored if there is an Authorization header or a certificate."""
    certificate: bytes | None = None
    """The TLS client certificate (node.auth.client_certificates); ignored if there is an Authorization header."""
    is_for_metrics: bool = False
    """Whether the request reads metrics; only then are metrics-only keys and `Bearer ACCESS:SECRET` accepted.

    Such a request needs a stored API key: sessions, client certificates and the keys of containers do not count.
    """


@dataclass(frozen=True, slots=True)
class Caller:
    """The authenticated caller: an administrator, an account, the holder of an environment's key, or anonymous."""

    kind: Literal["admin", "user", "environment", "anonymous"]
    environment_id: int | None = None
    """The environment to which the API key is confined; set only for the kind `environment`."""
    is_local: bool = False
    """Whether the caller is root on this host, connected over the unix socket."""
    key_id: int | None = None
    account_id: int | None = None
    """The account of the session or key; None for an administrator without an account."""
    session: Session | None = None
    project: str | None = None
    """The environment id that followed BEARER_USER in the user name, not yet validated."""
    role: MemberRole | None = None
    """The member role that limits a caller of the kind `environment`; None if it has no limit, or is another kind."""
    container_id: int | None = None
    """The container whose API key was presented."""
    stack_id: int | None = None
    """The only stack that a caller of the kind `environment` may change; None if it has no such limit."""
    deployment: tuple[int, int] | None = None
    """The stack id and the number of the git deployment whose API key was presented."""

    @property
    def is_unproven(self) -> bool:
        """Whether the caller counts as an administrator only because access control is off."""
        has_credentials = self.is_local or any(
            each is not None for each in (self.key_id, self.account_id, self.deployment)
        )
        return self.kind == "admin" and not has_credentials

    @property
    def auth_type(self) -> AuthType:
        """The authentication method, as the audit log names it."""
        if self.session is not None:
            return "TokenAuth"
        return "AdminAuth" if self.key_id is None and self.container_id is None and not self.deployment else "BasicAuth"


ANONYMOUS = Caller("anonymous")


def authenticate_caller(
    credentials: Credentials, state: State, keys: Sequence[bytes] = (), now_ms: int = 0, *, lasting: bytes = b""
) -> Caller:
    """Return the caller that the credentials identify. A wrong secret takes as long to reject as an unknown key.

    `keys` verify session tokens. `lasting` is the key from which the API keys of containers are derived.

    A request over the unix socket is always from an administrator, whatever it presents. For other requests without
    valid credentials, the result is ANONYMOUS or, if access control is off and not enforced, an administrator.
    """
    if credentials.is_local:
        return Caller("admin", is_local=True)
    proven = _verify_credentials(credentials, state, keys, now_ms, lasting)
    if proven is not None:
        return proven
    if state.cluster.open_access and not credentials.enforce:
        return Caller("admin")
    return ANONYMOUS


def reauthenticate(caller: Caller, state: State, now_ms: int) -> Caller:
    """Authenticate an earlier caller again; return ANONYMOUS if its session, key or account has ended."""
    if caller.is_local:
        return caller
    if caller.session is not None:
        account = account_of(caller.session, state) if now_ms < caller.session.ends else None
        return (
            ANONYMOUS
            if account is None
            else _account_caller(account, state, now_ms, session=caller.session) or ANONYMOUS
        )
    if caller.container_id is not None:
        return _container_caller(key_holder(state, caller.container_id), state) or ANONYMOUS
    if caller.deployment is not None:
        return _deployment_caller(deploying_source(state, *caller.deployment), state, now_ms)
    if caller.key_id is not None:
        return key_caller(state.api_keys.get(caller.key_id), state, now_ms) or ANONYMOUS
    return caller if state.cluster.open_access else ANONYMOUS


def authenticate_issuer(issuer: Issuer | None, state: State, now_ms: int) -> Caller:
    """Return the creator of a key or a webhook as it would call now; ANONYMOUS if its account or key has ended."""
    if issuer is None:
        return Caller("admin")
    if issuer.key_id is not None:
        return key_caller(state.api_keys.get(issuer.key_id), state, now_ms) or ANONYMOUS
    account = find_account(state, issuer.account_id or 0)
    return (account and _account_caller(account, state, now_ms)) or ANONYMOUS


def effective_role(caller: Caller, state: State, environment_id: int) -> MemberRole | None:
    """Return a caller's role in an environment, or None.  Administrators and keys without a role count as owners."""
    if caller.kind == "admin" or (caller.kind == "environment" and caller.environment_id == environment_id):
        return caller.role or "owner"
    return None if caller.account_id is None else strongest(roles_in(state, caller.account_id, environment_id))


def issuer_role(key: ApiKey, state: State, now_ms: int) -> MemberRole | None:
    """Return the role to which a key's creator limits the key now; None if the creator has lost access.

    An account and the administrators count as owners of that account's keys.
    """
    creator = authenticate_issuer(key.issuer, state, now_ms)
    if key.account_id is not None and key.account_id == creator.account_id:
        return "owner"
    return effective_role(creator, state, key.environment_id or 0)


def confinement_of(caller: Caller, state: State, environment_id: int | None) -> Confinement | None:
    """Return a caller's limits in an environment; None if it may have privileges on hosts, or acts outside of any."""
    if caller.kind == "admin" or environment_id is None:
        return None
    environment = state.environments.get(environment_id)
    if caller.stack_id is None and environment is not None and allows_host_privileges(state, environment):
        return None
    return Confinement(stack_id=caller.stack_id)


def _verify_credentials(
    credentials: Credentials, state: State, keys: Sequence[bytes], now_ms: int, lasting: bytes
) -> Caller | None:
    scheme, _, value = (credentials.authorization or "").partition(" ")
    if len(value) > MAX_AUTHORIZATION_CHARS:
        return None
    project, token = None, credentials.token
    if credentials.is_for_metrics:
        access, _, secret = value.strip().partition(":")
        pair = (access, secret) if scheme.lower() == "bearer" else _parse_basic(scheme, value)
        return pair and key_caller(_verify_api_key(pair, state, reads_metrics=True), state, now_ms)
    if scheme.lower() == "bearer":
        token = value.strip()
    elif credentials.authorization is not None:
        pair = _parse_basic(scheme, value)
        if pair is None:
            return None
        if not pair[0].startswith(BEARER_USER):
            return _pair_caller(pair, state, now_ms, lasting)
        project, token = pair[0].removeprefix(BEARER_USER), pair[1]
    elif credentials.certificate is not None:
        stored = hash_certificate(credentials.certificate)
        key = next(
            (row for row in state.api_keys.values() if row.secret_hash == stored and row.state == "active"), None
        )
        return key_caller(key, state, now_ms)
    if not token or len(token) > MAX_TOKEN_CHARS:
        return None
    session = read_session(keys, token, cluster_id=state.cluster.id, now_ms=now_ms)
    account = None if session is None else account_of(session, state)
    return None if account is None else _account_caller(account, state, now_ms, session=session, project=project)


def _pair_caller(pair: tuple[str, str], state: State, now_ms: int, lasting: bytes) -> Caller | None:
    """Return the caller that holds a stored or a derived API key."""
    if ACCESS_KEY.fullmatch(pair[0]):  # Such a key ends even if access control is off.
        return _deployment_caller(authenticate_deployment(*pair, state, lasting), state, now_ms)
    holder = key_caller(_verify_api_key(pair, state), state, now_ms)
    return holder or _container_caller(authenticate_container(*pair, state, lasting), state)


def _deployment_caller(source: GitSource | None, state: State, now_ms: int) -> Caller:
    """Return the caller for the open deployment of a source: a member's key for one stack, while the issuer is one.

    With privileges on hosts it is an administrator, since root on a host can become one anyway.
    """
    if source is None:
        return ANONYMOUS
    issuer, deployment = authenticate_issuer(source.issuer, state, now_ms), (source.id, source.deployments[-1].number)
    if source.has_host_privileges and issuer.kind == "admin":
        return Caller("admin", deployment=deployment)
    if effective_role(issuer, state, source.scope) not in ("owner", "member"):
        return ANONYMOUS
    return Caller("environment", source.scope, role="member", stack_id=source.id, deployment=deployment)


def _account_caller(account: Account, state: State, now_ms: int, **more: object) -> Caller | None:
    """Return the caller for an account; None for internal accounts, which cannot act, and if its provider objects."""
    if (
        account.kind not in ("admin", "user")
        or account.state != "active"
        or not has_site_access(state, account, now_ms)
    ):
        return None
    return Caller("admin" if account.kind == "admin" else "user", account_id=account.id, **more)  # type: ignore[arg-type]


def key_caller(key: ApiKey | None, state: State, now_ms: int) -> Caller | None:
    """Return the caller that holds an API key, or None if the key does not work now.

    An environment's key has its own role or its issuer's current one, whichever is weaker.
    """
    if key is None or key.state != "active" or (key.expires is not None and now_ms >= key.expires):
        return None
    if (limit := issuer_role(key, state, now_ms)) is None:
        return None
    if key.account_id is not None:
        account = find_account(state, key.account_id)
        return None if account is None else _account_caller(account, state, now_ms, key_id=key.id)
    if key.environment_id is None:
        return Caller("admin", key_id=key.id)
    environment = state.environments.get(key.environment_id)
    if environment is None or environment.state != "active":
        return None
    stack = state.stacks.get(key.stack_id or 0)
    if key.stack_id is not None and (stack is None or stack.removed is not None):
        return None
    role = key.role if strongest([limit, key.role or "owner"]) == limit else limit
    return Caller("environment", key.environment_id, key_id=key.id, role=role, stack_id=key.stack_id)


def _container_caller(row: Container | None, state: State) -> Caller | None:
    if row is None or state.environments[row.environment_id].state != "active":
        return None
    return Caller("environment", row.environment_id, role="member", container_id=row.id)


def _verify_api_key(pair: tuple[str, str], state: State, *, reads_metrics: bool = False) -> ApiKey | None:
    access, secret = pair
    key = next((row for row in state.api_keys.values() if row.public == access and row.state == "active"), None)
    stored = _DUMMY_HASH if key is None else key.secret_hash
    is_right = secret_matches(stored, secret)
    if key is None or not is_right:
        return None
    is_for_other_use = key.proxy_for is not None if reads_metrics else key.metrics_only
    return None if is_for_other_use else key


def _parse_basic(scheme: str, token: str) -> tuple[str, str] | None:
    if scheme.lower() != "basic":
        return None
    try:
        text = base64.b64decode(token.strip(), validate=True).decode()
    except binascii.Error, ValueError:
        return None
    access, colon, secret = text.partition(":")
    return (access, secret) if colon else None
