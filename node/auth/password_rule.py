"""Which passwords may be set.  Pure.  Passwords that were set before are never judged again."""

from collections.abc import Mapping

SETTING = "password.min.length"
"""The fewest characters of a new password.  Below DEFAULT, which is for old scripts, it may also be the login."""
DEFAULT = 8
MOST = 128


def read_length(value: str) -> int | None:
    """Return the length in a value of SETTING, or None if it is no number from 1 to MOST."""
    is_number = value.isascii() and value.isdecimal() and len(value) <= len(str(MOST))
    return int(value) if is_number and 1 <= int(value) <= MOST else None


def why_weak(password: str, login: str, settings: Mapping[str, str]) -> tuple[str, str] | None:
    """Return the API's error code and the reason why a new password is refused, or None."""
    fewest = read_length(settings.get(SETTING, "")) or DEFAULT
    if len(password) < fewest:
        return "MinLengthExceeded", f"a password has at least {fewest} characters (setting {SETTING})"
    if fewest >= DEFAULT and password.strip().lower() == login.strip().lower():
        return "InvalidOption", "a password must not be the login: choose another"
    return None
