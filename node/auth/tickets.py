"""Tickets: short-lived tokens that authorize one websocket or download, on any node of the cluster.

A client requests a ticket from the API; a socket that takes tickets accepts no other credentials. A ticket is a JWT in
the query, signed with HS256 and the cluster's signing key; the client can read its claims. Pure.
"""

from collections.abc import Mapping
from typing import Any

lazy import jwt

from node.auth.ring import SigningKeys
from node.auth.sessions import as_jwk

LIFETIME_MS = 300_000
MAX_TOKEN_CHARS = 8192
AUDIENCE = "socket"
"""Separates tickets from session tokens, which are signed with the same key."""


def issue(keys: SigningKeys, claims: Mapping[str, Any], now: int) -> str:
    """Return a ticket that is valid for five minutes from `now`, in milliseconds since the epoch."""
    times = {"iat": now // 1000, "exp": (now + LIFETIME_MS) // 1000}
    return jwt.encode({**claims, **times, "aud": AUDIENCE}, as_jwk(keys.signing[0]), algorithm="HS256")


def read(keys: SigningKeys, token: str, now: int) -> Mapping[str, Any] | None:
    """Verify a ticket and return its claims; None if it is invalid, or expired at `now` (epoch milliseconds)."""
    if len(token) > MAX_TOKEN_CHARS:
        return None
    for key in keys.signing:
        try:
            # PyJWT checks everything but the time, which is an argument here.
            claims: dict[str, Any] = jwt.decode(
                token,
                as_jwk(key),
                algorithms=["HS256"],
                audience=AUDIENCE,
                options={"verify_exp": False, "verify_iat": False, "verify_nbf": False, "require": ["exp", "aud"]},
            )
        except jwt.PyJWTError, ValueError, TypeError, RecursionError:
            continue
        expires = claims["exp"]
        is_good = isinstance(expires, int) and not isinstance(expires, bool) and now < expires * 1000
        return claims if is_good else None
    return None
