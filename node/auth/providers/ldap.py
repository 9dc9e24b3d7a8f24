"""LDAP login providers (OpenLDAP, Active Directory): find the user with a service account, then bind as the user.

Users and groups are identified by `entryUUID` (RFC 4530) or `objectGUID`. Filter values are escaped (RFC 4515), and
attribute names are validated with the settings. Importing this module does not import the LDAP library.
"""

import re
import time
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import ClassVar
from urllib.parse import urlsplit
from uuid import UUID

import msgspec

from node.auth.providers.provider import LoginRefused, ProviderError, ProviderIdentity, ProviderUser
lazy from node.auth.providers.ldap_connection import LdapConnection, LdapEntry, connect

MAX_SERVERS = 5
MAX_GROUPS = 500
"""Maximum number of groups that are read for one user."""
MAX_FOUND = 50
"""Maximum number of search results."""
_NAME = re.compile(r"[A-Za-z][A-Za-z0-9-]{0,63}")
_IN_CHAIN = "member:1.2.840.113556.1.4.1941:"
"""Active Directory's rule for members at any depth."""
_SECONDS_FROM_1601_TO_1970 = 11_644_473_600


class LdapSettings(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Settings shared by OpenLDAP and Active Directory; the defaults are Rancher's for OpenLDAP.

    Each `…_field` and `…_attribute` is the name of an LDAP attribute.
    """

    server: str
    """Names or addresses, each with an optional port, separated by commas; the first that answers is used."""
    domain: str
    """The search base."""
    port: int = 0
    """The port for servers that name none; 0 means 636 with `tls`, and 389 without."""
    tls: bool = False
    """Whether to connect with TLS from the start (LDAPS)."""
    start_tls: bool = True
    """Whether to use StartTLS; ignored if `tls` is set."""
    allow_plaintext: bool = False
    certificate_authority: str = ""
    """In PEM; if empty, the host's authorities are trusted."""
    connection_timeout: int = 1000
    """In milliseconds."""
    service_account_username: str = ""
    login_domain: str = ""
    """Active Directory only: the domain that may prefix login names, and that qualifies the service account."""
    user_object_class: str = "inetOrgPerson"
    user_login_field: str = "uid"
    user_name_field: str = "givenName"
    user_search_field: str = "uid"
    user_member_attribute: str = "gidNumber"
    """The attribute of a user that names their groups."""
    user_enabled_attribute: str = ""
    user_disabled_bit_mask: int = 0
    """The bits of `user_enabled_attribute` that mark a user as disabled.

    If the mask is 0, the attribute is read as text instead, and values such as `false` or `disabled` mark the user.
    """
    group_object_class: str = "posixGroup"
    group_name_field: str = "cn"
    group_search_field: str = "cn"
    group_member_mapping_attribute: str = "memberUid"
    """The attribute of a group that lists its members."""

    def __post_init__(self) -> None:
        if not 0 < len(self.addresses()) <= MAX_SERVERS:
            raise ValueError(f"server: give 1 to {MAX_SERVERS} names or addresses, separated by commas")
        if "=" not in self.domain:
            raise ValueError("domain: give the search base as a DN, such as dc=example,dc=com")
        if not (self.tls or self.start_tls or self.allow_plaintext):
            raise ValueError("passwords would be sent unencrypted: set tls or startTls, or else allowPlaintext")
        if not (0 <= self.port < 65536 and 0 < self.connection_timeout <= 10_000):
            raise ValueError("port is at most 65535, and connectionTimeout is 1 to 10000 milliseconds")
        for field, name in zip(self.__struct_fields__, self.__struct_encode_fields__, strict=True):
            value = getattr(self, field)
            is_name = field.endswith(("_field", "_class")) or (field.endswith("_attribute") and value)
            if is_name and not _NAME.fullmatch(value):
                raise ValueError(f"{name}: give one name from the directory's schema, in letters, digits and hyphens")

    def addresses(self) -> list[tuple[str, int]]:
        """Return the host and port of each server."""
        found = []
        for text in self.server.replace(",", " ").split():
            try:
                parts = urlsplit(f"//{text}")
                if not parts.hostname or parts.netloc != text or "@" in text:
                    raise ValueError
                found.append((parts.hostname, parts.port or self.port or (636 if self.tls else 389)))
            except ValueError:
                raise ValueError("server: give HOST or HOST:PORT, not a URL; for ldaps:// set tls") from None
        return found


class OpenLdapSettings(LdapSettings, frozen=True, kw_only=True):
    """OpenLDAP settings; `openldapconfig` in the API."""


class ActiveDirectorySettings(LdapSettings, frozen=True, kw_only=True):
    """Active Directory settings; `ldapconfig` in the API."""

    user_object_class: str = "person"
    user_login_field: str = "sAMAccountName"
    user_name_field: str = "name"
    user_search_field: str = "sAMAccountName"
    user_member_attribute: str = "memberOf"
    user_enabled_attribute: str = "userAccountControl"
    user_disabled_bit_mask: int = 2
    group_object_class: str = "group"
    group_name_field: str = "name"
    group_search_field: str = "sAMAccountName"
    group_member_mapping_attribute: str = "memberOf"


def equals(attribute: str, value: str | bytes, wildcard: str = "") -> str:
    """Return an LDAP equality filter with every byte of the value escaped.

    `wildcard` is appended unescaped: `*` makes it a prefix match.
    """
    raw = value.encode(errors="replace") if isinstance(value, str) else value
    escaped = "".join(f"\\{byte:02x}" for byte in raw)
    return f"({attribute}={escaped}{wildcard})"


@dataclass(frozen=True, slots=True)
class _EntryKind:
    """The filter and attribute names for one kind of entry: users or groups."""

    type: str
    filter: str
    login: str
    name: str
    search: str
    further: tuple[str, ...] = ()


class _LdapProvider(ABC):
    """Logic shared by OpenLDAP and Active Directory. Each call opens its own connection."""

    PREFIX: ClassVar[str]
    """The prefix of this provider's identity types, as in `openldap_user`."""
    ID: ClassVar[str]
    """The attribute with an entry's permanent id."""
    ATTRIBUTES: ClassVar[tuple[str, ...]]
    """Further attributes to read for each user."""
    USER_FILTER: ClassVar[str] = ""
    """An additional LDAP filter that users must match."""

    def __init__(self, settings: LdapSettings, secret: str) -> None:
        self._settings, self._secret = settings, secret
        self._users = _EntryKind(
            f"{self.PREFIX}_user",
            equals("objectClass", settings.user_object_class) + self.USER_FILTER,
            settings.user_login_field,
            settings.user_name_field,
            settings.user_search_field,
            (*self.ATTRIBUTES, settings.user_enabled_attribute, settings.user_member_attribute),
        )
        self._groups = _EntryKind(
            f"{self.PREFIX}_group",
            equals("objectClass", settings.group_object_class),
            settings.group_search_field,
            settings.group_name_field,
            settings.group_search_field,
        )

    def check(self) -> None:
        """Test the settings: raise ProviderError unless the service account can connect and find a user."""
        with self._connect() as connection:
            self._require_users(connection)

    def log_in(self, login: str, password: str) -> ProviderUser:
        """Verify a login name and password, and return the user with their groups; raises LoginRefused."""
        # A bind without a password is anonymous, and succeeds (RFC 4513, 5.1.2).
        if not login or not password or "\0" in password:
            raise LoginRefused("the name or the password is empty")
        with self._connect() as connection:
            entry = self._entry_of(connection, self._login_values(login))
            connection.verify_password(entry.dn, password)
            return self._person(connection, entry)

    def confirm(self, person: ProviderUser) -> ProviderUser:
        """Return a user's current identity and groups; raise LoginRefused if they are deleted or disabled."""
        with self._connect() as connection:
            if entry := self._by_id(connection, self._users, person.identity.id):
                return self._person(connection, entry)
            self._require_users(connection)
        raise LoginRefused("the person is no longer in the directory")

    def search(self, text: str, token: str) -> Sequence[ProviderIdentity]:
        """Return the users and groups whose names start with `text`; `token` is unused."""
        if not text:
            return []
        found = set[ProviderIdentity]()
        with self._connect() as connection:
            # Whole names are asked for by themselves, so that longer ones cannot crowd them out.
            for kind in (self._users, self._groups):
                for wildcard in ("", "*"):
                    names = "".join(equals(name, text, wildcard) for name in (kind.search, kind.login, kind.name))
                    entries = self._entries(connection, kind, f"(|{names})", MAX_FOUND)
                    found.update(self._identity(kind, entry) for entry in entries)
        return sorted(found, key=lambda one: (one.login.lower() != text.lower(), one.login, one.type))[:MAX_FOUND]

    def find(self, type: str, id: str, token: str) -> ProviderIdentity | None:
        """Look up a user or group by identity type and permanent id; `token` is unused."""
        for kind in (self._users, self._groups):
            if kind.type == type:
                with self._connect() as connection:
                    entry = self._by_id(connection, kind, id)
                return self._identity(kind, entry) if entry else None
        return None

    def _connect(self) -> AbstractContextManager[LdapConnection]:
        settings = self._settings
        return connect(
            settings.addresses(),
            "ldaps" if settings.tls else "starttls" if settings.start_tls else "plain",
            settings.certificate_authority,
            settings.connection_timeout / 1000,
            (self._service_account(), self._secret),
        )

    def _entries(self, connection: LdapConnection, kind: _EntryKind, filter: str, limit: int) -> list[LdapEntry]:
        attributes = sorted({self.ID, kind.login, kind.name, *kind.further} - {""})
        return connection.search(self._settings.domain, f"(&{kind.filter}({kind.login}=*){filter})", attributes, limit)

    def _by_id(self, connection: LdapConnection, kind: _EntryKind, id: str) -> LdapEntry | None:
        try:
            value = self._encode_id(UUID(id))
        except ValueError:
            return None
        return next(iter(self._entries(connection, kind, equals(self.ID, value), 1)), None)

    def _entry_of(self, connection: LdapConnection, values: Mapping[str, str]) -> LdapEntry:
        names = "".join(equals(attribute, value) for attribute, value in values.items())
        entries = self._entries(connection, self._users, f"(|{names})", 2)
        if len(entries) > 1:
            raise LoginRefused(f"several people have this name: {entries[0].dn} and {entries[1].dn}")
        # Servers ignore spaces and more. Require the exact spelling, or each variant would be throttled separately.
        for entry in entries:
            if any(text.lower() == value.lower() for name, value in values.items() for text in entry.texts(name)):
                return entry
        self._require_users(connection)
        raise LoginRefused(f"nobody below {self._settings.domain} has this {self._users.login}")

    def _require_users(self, connection: LdapConnection) -> None:
        """Raise ProviderError if the search finds no users at all; only otherwise does a miss prove absence."""
        entries = self._entries(connection, self._users, f"({self.ID}=*)", 1)
        if not entries:
            settings = self._settings
            raise ProviderError(
                "search",
                f"no {settings.user_object_class} with {settings.user_login_field} and {self.ID} is found below "
                f"{settings.domain}: check domain, userObjectClass, userLoginField and the service account's rights",
            )
        self._identity(self._users, entries[0])

    def _identity(self, kind: _EntryKind, entry: LdapEntry) -> ProviderIdentity:
        try:
            id = self._decode_id(entry.values[self.ID.lower()][0])
        except LookupError, ValueError:
            raise _unreadable(entry, self.ID) from None
        login = entry.text(kind.login)
        return ProviderIdentity(kind.type, str(id), login, entry.text(kind.name) or login)

    def _person(self, connection: LdapConnection, entry: LdapEntry) -> ProviderUser:
        if self._is_disabled(entry) or self._has_ended(entry, time.time()):
            raise LoginRefused(f"the account {entry.dn} is disabled, locked or expired")
        filter = self._membership(connection, entry)
        entries = self._entries(connection, self._groups, f"(|{filter})", MAX_GROUPS) if filter else []
        groups = sorted((self._identity(self._groups, group) for group in entries), key=lambda group: group.id)
        return ProviderUser(self._identity(self._users, entry), tuple(groups))

    def _is_disabled(self, entry: LdapEntry) -> bool:
        attribute, mask = self._settings.user_enabled_attribute, self._settings.user_disabled_bit_mask
        if mask:
            return bool(entry.number(attribute) & mask)
        return entry.text(attribute).lower() in ("false", "no", "0", "disabled", "inactive")

    def _service_account(self) -> str:
        return self._settings.service_account_username

    def _login_values(self, login: str) -> Mapping[str, str]:
        """Return the attributes that may have a login, each with the value that it would have."""
        return {self._users.login: login}

    def _encode_id(self, id: UUID) -> bytes:
        return str(id).encode()

    def _decode_id(self, value: bytes) -> UUID:
        return UUID(value.decode())

    @abstractmethod
    def _has_ended(self, entry: LdapEntry, now: float) -> bool:
        """Whether the account has expired or is permanently locked.

        A lockout after wrong passwords does not count, since anybody can cause one; the bind enforces it.
        """

    @abstractmethod
    def _membership(self, connection: LdapConnection, entry: LdapEntry) -> str:
        """Return concatenated filters that, joined by OR, match the user's groups."""


def _unreadable(entry: LdapEntry, attribute: str) -> ProviderError:
    return ProviderError("search", f"{entry.dn} shows no {attribute}: let the service account read it")


class OpenLdap(_LdapProvider):
    """OpenLDAP, with the groups and `shadowExpire` of RFC 2307 and the attributes of its password policy."""

    PREFIX = "openldap"
    ID = "entryUUID"
    ATTRIBUTES = ("uid", "shadowExpire", "pwdAccountLockedTime", "pwdEndTime")

    def _has_ended(self, entry: LdapEntry, now: float) -> bool:
        return (
            entry.text("pwdAccountLockedTime") == "000001010000Z"
            or 0 < entry.number("shadowExpire") * 86400 <= now
            or "" < entry.text("pwdEndTime") <= time.strftime("%Y%m%d%H%M%SZ", time.gmtime(now))
        )

    def _membership(self, connection: LdapConnection, entry: LdapEntry) -> str:
        of_group, of_person = self._settings.group_member_mapping_attribute, self._settings.user_member_attribute
        members = entry.texts("uid") if of_group.lower() == "memberuid" else [entry.dn]
        filters = [equals(of_group, member) for member in members if of_group]
        key = "gidNumber" if of_person.lower() == "gidnumber" else "entryDN"
        return "".join(filters + [equals(key, value) for value in entry.texts(of_person)[:MAX_GROUPS]])


class ActiveDirectory(_LdapProvider):
    """One domain of Active Directory (MS-ADTS)."""

    PREFIX = "ldap"
    ID = "objectGUID"
    ATTRIBUTES = ("userPrincipalName", "accountExpires", "objectSid", "primaryGroupID")
    USER_FILTER = "(!(objectClass=computer))"

    def _service_account(self) -> str:
        name, domain = self._settings.service_account_username, self._settings.login_domain
        if not name or not domain or set(name) & set("\\@="):
            return name
        return f"{name}@{domain}" if "." in domain else f"{domain}\\{name}"

    def _login_values(self, login: str) -> Mapping[str, str]:
        domain, _, name = login.partition("\\")
        if name and domain.lower() == self._settings.login_domain.lower():
            return {self._users.login: name}
        return {self._users.login: login} | ({"userPrincipalName": login} if "@" in login else {})

    def _encode_id(self, id: UUID) -> bytes:
        return id.bytes_le

    def _decode_id(self, value: bytes) -> UUID:
        return UUID(bytes_le=value)

    def _has_ended(self, entry: LdapEntry, now: float) -> bool:
        if (attribute := self._settings.user_enabled_attribute) and not entry.text(attribute):
            raise _unreadable(entry, attribute)
        return 0 < entry.number("accountExpires") <= (now + _SECONDS_FROM_1601_TO_1970) * 10_000_000

    def _membership(self, connection: LdapConnection, entry: LdapEntry) -> str:
        filters = equals(_IN_CHAIN, entry.dn)
        # The primary group does not list its members.  Its SID is the person's with another last part.
        for sid in entry.values.get("objectsid", ()):
            primary = equals("objectSid", sid[:-4] + entry.number("primaryGroupID").to_bytes(4, "little"))
            for group in self._entries(connection, self._groups, primary, 1):
                filters += primary + equals(_IN_CHAIN, group.dn)
        return filters
