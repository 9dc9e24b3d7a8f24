"""The destination of an alert receiver (URL and credentials).

No error message repeats the URL, since for most services the URL is the password.
"""

import re
from urllib.parse import urlsplit

import msgspec

from node.model import AlertFormat, RefusedError

PORTS = {"http": 80, "https": 443, "smtp": 587, "smtps": 465, "smtp+plain": 25}
"""The supported URL schemes with their default ports."""
_URL = re.compile(r"[a-z+]{4,10}://(?:[A-Za-z0-9_.-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\])(?::[0-9]{1,5})?(?:[/?][!-~]*)?")
_MAILBOX = re.compile(r"[A-Za-z0-9_.+=-]{1,64}@[A-Za-z0-9.-]{1,190}")


class DeliveryError(Exception):
    """An alert could not be delivered. The text may be shown to every member of the receiver's environment."""


class PartialDeliveryError(DeliveryError):
    """A mail has reached only some of its recipients. It is not sent again, because they would get it twice."""


class PermanentDeliveryError(DeliveryError):
    """The receiver refuses this message for good: by a status 4xx other than 408 and 429, or an SMTP reply 5xx."""


class Destination(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The URL, credentials and mail addresses of a webhook or mailbox; stored together, encrypted."""

    url: str
    username: str = ""
    password: str = ""
    sender: str = ""
    recipients: tuple[str, ...] = ()
    authority: str = ""
    """The CA certificate in PEM; empty to use the host's trust store."""

    def __repr__(self) -> str:
        return f"<destination at {self.host}>"

    @property
    def scheme(self) -> str:
        return self.url.partition(":")[0]

    @property
    def host(self) -> str:
        return urlsplit(self.url).hostname or ""

    @property
    def port(self) -> int:
        return urlsplit(self.url).port or PORTS[self.scheme]

    def check(self, form: AlertFormat) -> None:
        """Validate the fields for the alert format `form`, such as `mail` or `slack`; raises RefusedError. No I/O."""
        is_mail = form == "mail"
        try:
            is_valid = _URL.fullmatch(self.url) and self.scheme in PORTS and self.host.encode("idna") and self.port
        except ValueError:
            is_valid = False
        if not is_valid or self.scheme.startswith("smtp") != is_mail:
            kinds = "smtp://HOST[:PORT], smtps://… or smtp+plain://…" if is_mail else "https://… or http://…"
            raise RefusedError("InvalidFormat", f"expected {kinds}; give a login apart from the URL", "url")
        for field, text in (("username", self.username), ("password", self.password)):
            if not (text.isascii() and text.isprintable()):
                raise RefusedError("InvalidFormat", "expected one line of ASCII characters", field)
        for field, boxes in (("to", self.recipients), ("from", (self.sender,) if self.sender else ())):
            if bool(boxes) != is_mail or not all(map(_MAILBOX.fullmatch, boxes)):
                why = f"a mail needs `{field}`, such as ops@example.org" if is_mail else f"only mail has `{field}`"
                raise RefusedError("InvalidFormat", why, field)
        if (self.username and not self.password) or (is_mail and self.password and not self.username):
            raise RefusedError("MissingRequired", "a login has a user name and a password", "password")
        if self.password and self.scheme == "smtp+plain":
            raise RefusedError("InvalidOption", "a password is sent only with TLS: use smtp:// or smtps://", "url")
