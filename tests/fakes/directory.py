"""A directory in memory, at the port of login providers."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from threading import Event

from node.auth.providers.provider import LoginRefused, ProviderError, ProviderIdentity, ProviderUser

OPS = ProviderIdentity("openldap_group", "g-1", "ops", "Operations")
SERVICE_PASSWORD = "of the service account"


@dataclass
class FakeDirectory:
    """The password of each person is their login, backwards."""

    people: dict[str, ProviderUser] = field(default_factory=dict)
    failure: ProviderError | None = None
    hangs_until: Event | None = None
    passwords_seen: list[str] = field(default_factory=list)
    secret: str = ""

    def add(self, login: str, *groups: ProviderIdentity, id: str = "", token: str = "") -> None:
        self.people[login] = ProviderUser(
            ProviderIdentity("openldap_user", id or f"id-{login}", login, login.title()), groups, token
        )

    def make(self, kind: str, settings: str, secret: str) -> FakeDirectory:
        self.secret = secret
        return self

    def check(self) -> None:
        if self.hangs_until is not None:
            self.hangs_until.wait(60)
        if self.failure is not None:
            raise self.failure
        if self.secret != SERVICE_PASSWORD:
            raise ProviderError("bind", "the service account's password is wrong")

    def log_in(self, login: str, password: str) -> ProviderUser:
        self.passwords_seen.append(password)
        self.check()
        if login not in self.people or password != login[::-1]:
            raise LoginRefused("wrong password")
        return self.people[login]

    def confirm(self, person: ProviderUser) -> ProviderUser:
        self.check()
        for each in self.people.values():
            if each.identity.id == person.identity.id:
                return each
        raise LoginRefused("gone")

    def search(self, text: str, token: str) -> Sequence[ProviderIdentity]:
        self.check()
        return [each for each in (OPS, *(one.identity for one in self.people.values())) if each.login.startswith(text)]

    def find(self, type: str, id: str, token: str) -> ProviderIdentity | None:
        return next((each for each in self.search("", token) if (each.type, each.id) == (type, id)), None)


class AnyProvider(FakeDirectory):
    """Accepts all settings, and knows nobody."""

    def check(self) -> None:
        pass
