"""The password policy for new passwords; existing ones are never checked again. Pure."""

from collections.abc import Mapping

SETTING = "password.min.length"
"""The name of the cluster setting for the minimum password length.

Setting it below DEFAULT_MIN_LENGTH has a second effect, meant for old scripts: a password may then equal the login
name.
"""
DEFAULT_MIN_LENGTH = 8
MAX_MIN_LENGTH = 128
"""The highest value that SETTING may have."""


def read_length(value: str) -> int | None:
    """Parse a value of SETTING; return None unless it is a number from 1 to MAX_MIN_LENGTH."""
    is_number = value.isascii() and value.isdecimal() and len(value) <= len(str(MAX_MIN_LENGTH))
    return int(value) if is_number and 1 <= int(value) <= MAX_MIN_LENGTH else None


def why_weak(password: str, login: str, settings: Mapping[str, str]) -> tuple[str, str] | None:
    """Return the API's error code and the reason why a new password is refused, or None."""
    min_length = read_length(settings.get(SETTING, "")) or DEFAULT_MIN_LENGTH
    if len(password) < min_length:
        return "MinLengthExceeded", f"a password has at least {min_length} characters (setting {SETTING})"
    if min_length >= DEFAULT_MIN_LENGTH and password.strip().lower() == login.strip().lower():
        return "InvalidOption", "a password must not be the login: choose another"
    return None
