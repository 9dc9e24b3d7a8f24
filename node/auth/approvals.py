"""CLI logins approved in a browser, like RFC 8628's device flow but with no server state before the approval.

Pure. The CLI keeps a secret; the approval page's URL contains only its hash, the request id.
"""

from hashlib import sha256

REQUEST_CHARS = 32
"""Length of a request id, in hex digits."""
APPROVAL_MS = 120_000
"""Milliseconds after the approval during which the CLI can exchange its secret for a session."""
PAGE = "/cli-login"
"""The path of the approval page in the web UI."""
PENDING = "AuthorizationPending"
"""The API error code that the polling CLI gets until the login is approved."""


def request_of(secret: str) -> str:
    """Return the id of the login request that the user approves: a hash of the CLI's secret."""
    return sha256(secret.encode(errors="replace")).hexdigest()[:REQUEST_CHARS]


def short_code(request: str) -> str:
    """Return the confirmation code that both the CLI and the approval page display."""
    return f"{request[:4]}-{request[4:8]}".upper()
