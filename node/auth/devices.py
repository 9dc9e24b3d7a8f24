"""Device cookies: they prove to any node that an account has logged in from this browser before.

A device cookie does not authenticate, and outlives sessions. The login rate limiter counts such a browser separately
from unknown clients, so that attackers who guess a password do not lock out its owner (OWASP: slow down online guessing
attacks with device cookies). Pure.
"""

import hmac
import re
from collections.abc import Sequence

import msgspec

COOKIE = "DEVICE"
MAX_AGE = 90 * 24 * 3600
"""Lifetime of the cookie in seconds."""
NONCE_BITS = 64

_PURPOSE = b"device cookie:"
"""Separates these signatures from others with the same key."""
_SHAPE = re.compile(r"([0-9]{1,12})-([0-9a-f]{16})-([0-9a-f]{32})\Z")


class Device(msgspec.Struct, frozen=True):
    """The contents of the cookie."""

    account_id: int
    nonce: str
    """Random hex digits that tell one account's browsers apart."""


def sign_device(keys: Sequence[bytes], device: Device) -> str:
    """Return the cookie's value, signed with the first of the cluster's signing `keys`."""
    return f"{device.account_id}-{device.nonce}-{_mac(keys[0], device)}"


def read_device(keys: Sequence[bytes], text: str | None) -> Device | None:
    """Return the contents of a cookie, or None if no key of the cluster signed it."""
    match = _SHAPE.match(text or "")
    if match is None:
        return None
    device = Device(int(match[1]), match[2])
    return device if any(hmac.compare_digest(_mac(key, device), match[3]) for key in keys) else None


def _mac(key: bytes, device: Device) -> str:
    message = _PURPOSE + f"{device.account_id}-{device.nonce}".encode()
    return hmac.new(key, message, "sha256").hexdigest()[:32]
