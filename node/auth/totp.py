"""Two-factor authentication: TOTP (RFC 6238), recovery codes, and backoff after wrong codes. Pure; times in ms."""

import hmac
from base64 import b32decode, b32encode
from random import Random
from urllib.parse import quote

lazy from cryptography.hazmat.primitives.hashes import SHA1
lazy from cryptography.hazmat.primitives.twofactor.hotp import HOTP

from node.auth.keys import SALT_BYTES, hash_secret, secret_matches
from node.auth.throttle import BackoffRule
from node.model import SecondFactor

KEY_CHARS = 32
"""Length of a TOTP key in base 32: 160 bits, as RFC 4226 recommends."""
DIGITS = 6
STEP_MS = 30_000
RECOVERY_CODES = 10
"""Number of recovery codes that an account gets."""
GUESSES = BackoffRule(free=5, longest=3600.0)
"""The backoff after wrong codes, in seconds."""


def new_key(rng: Random) -> str:
    """Return a new TOTP key in base 32."""
    return b32encode(rng.randbytes(KEY_CHARS * 5 // 8)).decode()


def key_uri(key: str, login: str) -> str:
    """Return the `otpauth://` URI that an authenticator app reads from a QR code."""
    return f"otpauth://totp/Corral:{quote(login, safe='')}?secret={key}&issuer=Corral"


def code_at(key: str, step: int) -> str:
    """Return the TOTP code for a time step, which is the time since the epoch divided by STEP_MS."""
    return HOTP(b32decode(key), DIGITS, SHA1()).generate(step).decode()


def step_of(key: str, code: str, now: int, *, after: int = -1) -> int | None:
    """Verify a TOTP code; return the time step that it matches, or None if it is wrong.

    The current step and the steps just before and after it are accepted. To prevent replay, pass the last used step as
    `after`: only later steps then match.
    """
    typed, present = _normalize(code).encode(errors="replace"), now // STEP_MS
    steps = range(present + 1, max(after, present - 2), -1)
    return next((step for step in steps if hmac.compare_digest(code_at(key, step).encode(), typed)), None)


def new_recovery_codes(rng: Random) -> dict[str, bytes]:
    """Return new recovery codes, each mapped to the hash to store. With 80 random bits they need no slow hash."""
    texts = [b32encode(rng.randbytes(10)).decode().lower() for _ in range(RECOVERY_CODES)]
    return {
        "-".join(text[at : at + 4] for at in range(0, len(text), 4)): hash_secret(text, rng.randbytes(SALT_BYTES))
        for text in texts
    }


def recovery_hash_of(row: SecondFactor, code: str) -> bytes | None:
    """Return the stored hash that matches an unused recovery code, or None."""
    return next((each for each in row.recovery_hashes if secret_matches(each, _normalize(code))), None)


def seconds_to_wait(row: SecondFactor, now: int) -> float:
    """Return for how many more seconds an account's TOTP codes are refused after wrong guesses; 0 if they are not."""
    pause = GUESSES.pause(row.failures)
    return max(0.0, min(pause, pause - (now - row.failed) / 1000))


def _normalize(code: str) -> str:
    return code.replace(" ", "").replace("-", "").lower()
