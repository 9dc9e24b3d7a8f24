"""Logins of the command line that are approved in a browser: RFC 8628's idea, without state before the approval.

Pure.  The command keeps a secret; the page's address has only its hash, the request.
"""

from hashlib import sha256

REQUEST_CHARS = 32
APPROVAL_MS = 120_000
PAGE = "/cli-login"
PENDING = "AuthorizationPending"


def request_of(secret: str) -> str:
    """Return what the person approves."""
    return sha256(secret.encode(errors="replace")).hexdigest()[:REQUEST_CHARS]


def short_code(request: str) -> str:
    """Return what the command and the page both show."""
    return f"{request[:4]}-{request[4:8]}".upper()
