"""A blocking LDAP client connection (RFC 4511). A ProviderError names the step that failed, such as `bind`.

ldap3 only encodes and decodes. TLS is the standard library's, which checks the certificate and its name. Referrals and
aliases are never followed, so passwords go only to the configured servers.
"""

import ssl
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from typing import Literal

import ldap3
from ldap3.core.exceptions import LDAPCommunicationError

from node.auth.providers.provider import LoginRefused, ProviderError
from node.runtime.logs import describe_error
from node.runtime.tls import client_context

Encryption = Literal["ldaps", "starttls", "plain"]
RESPONSE_TIMEOUT = 5
"""Seconds to wait for a response from the LDAP server."""
_START_TLS = "1.3.6.1.4.1.1466.20037"
_SIZE_LIMIT_EXCEEDED = 4
_NEEDS_TLS = (8, 13)
_BUSY = (51, 52)
_REFUSALS = (19, 48, 49, 50, 53)
"""Results of a bind that are about the account, not about the server."""


@dataclass(frozen=True, slots=True)
class LdapEntry:
    """A search result: an entry's DN, and its values by lower-case attribute name."""

    dn: str
    values: Mapping[str, Sequence[bytes]]

    def texts(self, attribute: str) -> list[str]:
        return [value.decode(errors="replace") for value in self.values.get(attribute.lower(), ())]

    def text(self, attribute: str) -> str:
        """Return the attribute's first value, or "" if it is missing."""
        return next(iter(self.texts(attribute)), "")

    def number(self, attribute: str) -> int:
        """Return the attribute's first value as an integer, or 0 if it is missing; raises ProviderError."""
        try:
            return int(self.text(attribute) or 0)
        except ValueError:
            raise ProviderError("search", f"{attribute} of {self.dn} is no number: check the settings") from None


class LdapConnection:
    """A connection to one LDAP server, bound as the service account, or anonymously if there is none.

    `account` is the service account's name and password, and `timeout` is the connect timeout in seconds.
    """

    def __init__(self, host: str, port: int, timeout: float, account: tuple[str, str]) -> None:
        self._host, self._account = host, account
        self._where = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        with self._translate_errors():
            self._ldap = ldap3.Connection(
                ldap3.Server(host, port, get_info=ldap3.NONE, connect_timeout=timeout),
                auto_referrals=False,
                auto_range=False,
                auto_escape=False,
                check_names=False,
                receive_timeout=RESPONSE_TIMEOUT,
            )

    def open(self, encryption: Encryption, context: ssl.SSLContext) -> None:
        """Connect, set up TLS unless `encryption` is `plain`, and bind as the service account."""
        with self._translate_errors():
            self._ldap.open(read_server_info=False)
            if encryption == "starttls" and not self._ldap.extended(_START_TLS):
                advice = "give the server a certificate, or set tls for LDAPS"
                raise ProviderError("connection", f"{self._where} refuses StartTLS ({self._result()}): {advice}")
            if encryption != "plain":
                self._ldap.socket = context.wrap_socket(self._ldap.socket, server_hostname=self._host)
        self._bind_service_account()

    def close(self) -> None:
        with suppress(Exception):
            self._ldap.unbind()
        if self._ldap.socket:
            self._ldap.socket.close()

    def verify_password(self, dn: str, password: str) -> None:
        """Verify a password by binding as `dn`, then rebind as the service account; raises LoginRefused."""
        if not dn or not password:
            raise LoginRefused("the bind would be anonymous")
        code = self._bind(dn, password)
        if code in _REFUSALS:
            raise LoginRefused(f"the directory refuses {dn}: {self._result()}")
        if code:
            raise ProviderError("bind", f"{self._where} cannot check the password ({self._result()}): see its log")
        self._bind_service_account()

    def search(self, base: str, filter: str, attributes: Sequence[str], limit: int) -> list[LdapEntry]:
        """Return at most `limit` entries below the DN `base` that match `filter`; raises ProviderError."""
        with self._translate_errors():
            self._ldap.search(
                base, filter, dereference_aliases=ldap3.DEREF_NEVER, attributes=attributes, size_limit=limit
            )
        entries = [
            LdapEntry(found["dn"], {name.lower(): values or () for name, values in found["raw_attributes"].items()})
            for found in self._ldap.response
            if found["type"] == "searchResEntry"
        ]
        code = self._ldap.result["result"]
        # A server's own limit may be lower than ours; then what is missing could be anything.
        if code and not (code == _SIZE_LIMIT_EXCEEDED and len(entries) >= limit):
            advice = "check domain, and the service account's rights and limits"
            raise ProviderError("search", f"{self._where} cannot search {base} ({self._result()}): {advice}")
        return entries[:limit]

    def _bind_service_account(self) -> None:
        name, password = self._account
        if name and not password:
            raise ProviderError("bind", "the service account has no password: give serviceAccountPassword")
        if code := self._bind(name, password):
            advice = "check serviceAccountUsername (a whole DN always works) and its password"
            advice = "set tls or startTls" if code in _NEEDS_TLS else advice
            raise ProviderError("bind", f"{self._where} refuses the service account ({self._result()}): {advice}")

    def _bind(self, name: str, password: str) -> int:
        # ldap3 would connect again by itself, without TLS.
        if self._ldap.closed:
            raise ProviderError("connection", f"{self._where} has closed the connection: try again")
        with self._translate_errors():
            self._ldap.authentication = ldap3.SIMPLE if name else ldap3.ANONYMOUS
            # Bytes are sent as they are; a text would be normalised.
            self._ldap.user, self._ldap.password = name, password.encode()
            self._ldap.bind(read_server_info=False)
        code: int = self._ldap.result["result"]
        if code in _BUSY:
            raise ProviderError("connection", f"{self._where} is busy ({self._result()}): try again")
        return code

    def _result(self) -> str:
        result = self._ldap.result
        return _printable(f"{result['description']} {result['message'] or ''}")

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except ProviderError:
            raise
        except ssl.SSLCertVerificationError as error:
            advice = "give its authority as certificateAuthority, and as server a name that it has"
            problem = f"the certificate of {self._where} is not trusted ({error.verify_message})"
            raise ProviderError("certificate", f"{problem}: {advice}") from None
        except LDAPCommunicationError as error:
            reason = str(error).replace("invalid server address", "the name does not resolve")
            raise self._no_answer(reason) from None
        except Exception as error:  # ldap3 raises all kinds on bytes that are not LDAP; they may quote a password.
            raise self._no_answer(describe_error(error)) from None

    def _no_answer(self, reason: str) -> ProviderError:
        advice = "check server and port; tls is for LDAPS (636), and must be off for StartTLS (389)"
        return ProviderError("connection", f"no answer from {self._where} ({_printable(reason)}): {advice}")


@contextmanager
def connect(
    addresses: Sequence[tuple[str, int]],
    encryption: Encryption,
    authority: str,
    timeout: float,
    account: tuple[str, str],
) -> Iterator[LdapConnection]:
    """Connect to the first server that works. A rejected bind is not retried, since that would hasten a lockout.

    `authority` is the CA certificate in PEM, or empty for the host's trust store. `timeout` and `account` are as for
    LdapConnection.
    """
    try:
        context = client_context(authority or None)
    except ssl.SSLError, TypeError, ValueError:
        raise ProviderError("certificate", "certificateAuthority is no certificate: give it in PEM") from None
    errors = []
    for host, port in addresses:
        with closing(LdapConnection(host, port, timeout, account)) as connection:
            try:
                connection.open(encryption, context)
            except ProviderError as error:
                if error.step == "bind":
                    raise
                errors.append(error)
                continue
            yield connection
            return
    raise ProviderError(errors[0].step, "; ".join(map(str, errors)))


def _printable(text: str) -> str:
    return "".join(filter(str.isprintable, text[:200])).strip()
