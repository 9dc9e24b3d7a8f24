"""Delivers one alert message by HTTP or SMTP; every function blocks.

Against SSRF, a name is resolved once and the connection goes to the address that was checked; no redirect is followed
and no proxy is used. Errors reveal nothing of the server's response but its status code.

`closed` lists the cluster's networks and addresses, which are forbidden as targets along with other internal addresses.
It is None for a destination that an administrator has configured, and then every address is allowed.
"""

import base64
import io
import smtplib
import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from email.message import EmailMessage
from email.utils import formatdate
from typing import Any

from node.capabilities.alerts.destination import (
    DeliveryError,
    Destination,
    PartialDeliveryError,
    PermanentDeliveryError,
)
from node.capabilities.alerts.wording import request_of, text_of, title_of
from node.http.client import FetchError, fetch, tls_context
from node.http.ssrf import is_internal, resolve_checked
from node.model import AlertFormat, AlertMessage

TIMEOUT = 20.0
"""Timeout for the whole exchange, in seconds."""
MAX_ADDRESSES = 3
"""Maximum number of a destination's IP addresses that are tried."""
MAX_REPLY_BYTES = 64 * 1024
"""Maximum size of an SMTP server's replies."""
_ADVICE = {
    "certificate": "has an untrusted certificate ({}): check the name, or give its authority",
    "timeout": "does not answer in time: check the port and the firewall",
    "unreachable": "cannot be reached ({}): check the port and the firewall",
    "protocol": "does not speak the protocol of the URL: check its scheme and port",
}


def find_addresses(to: Destination, closed: list[str] | None) -> list[str]:
    """Resolve the destination's host and return its allowed IP addresses; raise DeliveryError if there is none."""
    try:
        found, _ = resolve_checked(to.host, lambda address: closed is not None and is_internal(address, closed))
    except OSError:
        raise DeliveryError(f"the name {to.host} is not known: check it, and the hosts' name servers") from None
    if not found:
        where = "the hosts' own, containers', link-local and IPv6 addresses"
        raise DeliveryError(f"only administrators can send to {to.host}: {where} are closed to others")
    return found[:MAX_ADDRESSES]


def check_destination(to: Destination, closed: list[str] | None) -> None:
    """Raise DeliveryError if the receiver's CA is invalid, or if it has no allowed address."""
    try:
        tls_context(to.authority)
    except FetchError as error:
        raise DeliveryError(str(error)) from None
    find_addresses(to, closed)


def _connect(addresses: list[str], port: int, timeout: float) -> socket.socket:
    for address in addresses[:-1]:
        with suppress(OSError):
            return socket.create_connection((address, port), timeout / 4)
    return socket.create_connection((addresses[-1], port), timeout / 4)


@contextmanager
def _connected(to: Destination, addresses: list[str], timeout: float) -> Iterator[socket.socket]:
    """Connect with an overall deadline; a server that trickles bytes would never hit a socket timeout."""
    with _connect(addresses, to.port, timeout) as plain, plain.dup() as handle:
        is_late = threading.Event()

        def cut() -> None:
            is_late.set()
            with suppress(OSError):
                handle.shutdown(socket.SHUT_RDWR)

        timer = threading.Timer(timeout, cut)
        timer.daemon = True
        timer.start()
        try:
            plain.settimeout(None)
            is_tls = to.scheme == "smtps"
            connection = tls_context(to.authority).wrap_socket(plain, server_hostname=to.host) if is_tls else plain
            with connection:
                yield connection
        except OSError:
            if is_late.is_set():
                raise TimeoutError from None
            raise
        finally:
            timer.cancel()


def _post(to: Destination, addresses: list[str], headers: dict[str, str], body: bytes, timeout: float) -> None:
    if to.password:
        login = base64.b64encode(f"{to.username}:{to.password}".encode()).decode()
        headers["Authorization"] = f"Basic {login}" if to.username else f"Bearer {to.password}"
    tls = tls_context(to.authority)
    status = fetch(
        "POST", to.url, headers=headers, body=body, timeout=timeout, max_bytes=0, tls=tls, addresses=addresses
    ).status
    if not 200 <= status < 300:
        advice = "redirects are not followed, give the final URL" if status // 100 == 3 else "check the URL and login"
        is_permanent = status // 100 == 4 and status not in (408, 429)
        raise (PermanentDeliveryError if is_permanent else DeliveryError)(
            f"{to.host} answers with status {status}: {advice}"
        )


class _BoundedReader(io.BufferedReader):
    """Limits the size of SMTP replies, which smtplib would read without bound."""

    def readline(self, size: int | None = -1, /) -> bytes:
        self.count: int = getattr(self, "count", 0) + len(line := super().readline(size))
        return line if self.count <= MAX_REPLY_BYTES else b""


class _MailClient(smtplib.SMTP):
    def __init__(self, connection: socket.socket, to: Destination) -> None:
        self._connection = connection
        super().__init__(to.host, to.port, local_hostname=to.sender.partition("@")[2])

    def _get_socket(self, *where: Any) -> socket.socket:
        return self._connection

    def getreply(self) -> tuple[int, bytes]:
        if self.file is None and self.sock is not None:
            self.file = _BoundedReader(self.sock.makefile("rb", buffering=0))
        return super().getreply()


def _mail(connection: socket.socket, to: Destination, message: AlertMessage, cluster: str) -> None:
    mail = EmailMessage()
    mail["From"], mail["To"], mail["Subject"] = to.sender, ", ".join(to.recipients), title_of(message)
    mail["Date"], mail["Auto-Submitted"] = formatdate(message.at / 1000), "auto-generated"
    mail["Message-ID"] = f"<{message.id}@{to.sender.partition('@')[2]}>"
    mail.set_content(text_of(message, cluster), cte="quoted-printable")
    with closing(_MailClient(connection, to)) as client:
        if to.scheme == "smtp":
            client.starttls(context=tls_context(to.authority))
        if to.password:
            client.login(to.username, to.password)
        refused = client.send_message(mail, to.sender, to.recipients)
        with suppress(OSError):
            client.quit()
    if refused:
        raise PartialDeliveryError(f"{to.host} refuses {', '.join(refused)}: only the other recipients got the mail")


def _explain(error: Exception) -> str:
    """Describe an error in our own words, since its message may quote the server or the URL."""
    match error:
        case FetchError():
            return _ADVICE[error.code].format(error)
        case ssl.SSLCertVerificationError():
            return _ADVICE["certificate"].format(error.verify_message)
        case smtplib.SMTPAuthenticationError():
            return "refuses the login: check the user name and the password"
        case smtplib.SMTPNotSupportedError():
            return "offers no STARTTLS, or no login: check the port; smtp+plain:// sends without both"
        case smtplib.SMTPRecipientsRefused():
            return "refuses all recipients: check them, and whether it needs a login"
        case smtplib.SMTPResponseException():
            return f"refuses the mail with code {error.smtp_code}: check the sender, and whether it needs a login"
        case TimeoutError():
            return _ADVICE["timeout"]
        case OSError(strerror=str(why)) if not isinstance(error, ssl.SSLError):
            return _ADVICE["unreachable"].format(why)
    return _ADVICE["protocol"]


def _is_permanent(error: Exception) -> bool:
    if isinstance(error, smtplib.SMTPRecipientsRefused):
        return all(code >= 500 for code, _ in error.recipients.values())
    return isinstance(error, smtplib.SMTPResponseException) and error.smtp_code >= 500


def deliver(
    to: Destination,
    form: AlertFormat,
    message: AlertMessage,
    cluster: str,
    closed: list[str] | None,
    timeout: float = TIMEOUT,
) -> None:
    """Deliver a message in the format `form`, or raise DeliveryError. `cluster` is the cluster id that it shows."""
    try:
        addresses = find_addresses(to, closed)
        if form == "mail":
            with _connected(to, addresses, timeout) as connection:
                _mail(connection, to, message, cluster)
        else:
            _post(to, addresses, *request_of(form, message, cluster), timeout)
    except (OSError, FetchError, ValueError) as error:
        kind = PermanentDeliveryError if _is_permanent(error) else DeliveryError
        raise kind(f"{to.host} {_explain(error)}") from None
