"""Session tokens: valid for 16 hours, verified by any node, and revoked through the state.

Pure, apart from PyJWT.  A token contains the account and its session counter.  Raising that counter ends all sessions
of the account; a logout revokes one session.

`keys` are the cluster's signing keys: the first signs, and any of them verifies.
"""

from base64 import urlsafe_b64encode
from collections.abc import Sequence

import msgspec
lazy import jwt

from node.model import Account, SparedSession, State
from node.state.tables.members import find_account

SESSION_MS = 57_600_000
"""The lifetime of a session token in milliseconds: 16 hours."""
MAX_TOKEN_CHARS = 2048
MAX_AHEAD_MS = 300_000
"""How far in the future a token may be issued, in milliseconds: the clocks of hosts differ."""

_AUDIENCE = "session"
_ALGORITHM = "HS256"


class Session(msgspec.Struct, frozen=True):
    """The contents of a valid token; `account_of` tells whether it is revoked."""

    account_id: int
    sessions: int
    """The sum of the account's and the cluster's session counters when the token was issued.

    The token is revoked when that sum changes, unless it is the account's `spared_session`.
    """
    session_id: str
    ends: int
    """Expiry time, in milliseconds since the epoch."""


def as_jwk(key: bytes) -> jwt.PyJWK:
    """Return a signing key as the symmetric JSON Web Key (RFC 7518, section 6.4) with which PyJWT signs and verifies.

    The JWK is bound to HS256. PyJWT deprecates keys that are passed as plain bytes.
    """
    return jwt.PyJWK({"kty": "oct", "k": urlsafe_b64encode(key).rstrip(b"=").decode()}, _ALGORITHM)


def issue_session(
    keys: Sequence[bytes], account: Account, *, cluster_id: str, session_id: str, now_ms: int, ended: int = 0
) -> tuple[str, Session]:
    """Start a login session for an account; return the signed token and the Session that it encodes.

    `ended` is how often all sessions of the cluster have been revoked, as returned by `cluster_session_counter`.
    """
    session = Session(account.id, account.sessions + ended, session_id, now_ms + SESSION_MS)
    claims = {
        "aud": _AUDIENCE,
        "iss": cluster_id,
        "sub": f"1a{session.account_id}",
        "gen": session.sessions,
        "jti": session.session_id,
        "iat": now_ms // 1000,
        "exp": session.ends // 1000,
    }
    return jwt.encode(claims, as_jwk(keys[0]), algorithm=_ALGORITHM), session


def read_session(keys: Sequence[bytes], token: str, *, cluster_id: str, now_ms: int) -> Session | None:
    """Return the contents of a token, or None if it is not from this cluster or has expired."""
    if len(token) > MAX_TOKEN_CHARS or token.count(".") != 2:
        return None
    for key in keys:
        try:
            claims = jwt.decode(
                token,
                as_jwk(key),
                algorithms=[_ALGORITHM],
                audience=_AUDIENCE,
                issuer=cluster_id,
                # PyJWT would use the host's clock; here the time is an argument.
                options={"verify_exp": False, "verify_iat": False, "require": ["exp", "iat", "aud", "iss"]},
            )
        except jwt.InvalidSignatureError:
            continue
        except jwt.PyJWTError, ValueError:
            return None
        return _session_of(claims, now_ms)
    return None


def _session_of(claims: dict[str, object], now_ms: int) -> Session | None:
    match claims:
        case {"sub": str(subject), "gen": int(sessions), "jti": str(session_id), "iat": int(issued), "exp": int(ends)}:
            number = subject.removeprefix("1a")
            is_now = issued * 1000 <= now_ms + MAX_AHEAD_MS and now_ms < ends * 1000
            if is_now and number.isascii() and number.isdecimal():
                return Session(int(number), sessions, session_id, ends * 1000)
    return None


def cluster_session_counter(state: State) -> int:
    """Return how often a key rotation has revoked all sessions of the cluster.

    Replacing the signing key is not enough: open websockets recheck this counter, but not their token's signature.
    """
    return 0 if state.cluster.key_rotation is None else state.cluster.key_rotation.sessions


def account_of(session: Session, state: State) -> Account | None:
    """Return the session's account; None if the session is revoked, or the account is not active.

    A logout revokes a session, and so does a change of the session counters, as after a new password. Expiry is not
    checked here.
    """
    account = find_account(state, session.account_id)
    if account is None or account.state != "active":
        return None
    counter = account.sessions + cluster_session_counter(state)
    if counter != session.sessions and account.spared_session != SparedSession(session.session_id, counter):
        return None
    return None if session.session_id in state.ended_sessions else account
