"""Calls providers in threads of their own, so that one that is slow or hangs delays nothing else."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from threading import Semaphore
from typing import Any, Literal, Protocol, TypeVar
from weakref import WeakValueDictionary

import trio

from node.auth.providers.kinds import make_provider
from node.auth.providers.provider import Person, Provider, ProviderError, ProviderIdentity
from node.auth.sessions import SESSION_MS
from node.auth.throttle import address_key
from node.model import ExternalAccount, ExternalIdentity, LoginProvider, ProviderConfig, ProviderKind, SealedSecret
from node.model.secret_purposes import person_purpose, provider_purpose
from node.state.tables.login_providers import MAX_IDENTITIES, MAX_TEXT
from protocol.errors import AuthenticityError

T = TypeVar("T")
CallLane = Literal["login", "search", "confirm", "set-up"]
"""Strangers who fill the lane of logins take nothing from the others."""

AT_ONCE = 8
"""Threads of one lane, including those whose callers have given up."""
TIMEOUT = 25.0
VALID_MS = SESSION_MS
"""For how long a login or a confirmation lets an account in."""


class SealsForProviders(Protocol):
    """node.capabilities.keys.cluster_secrets."""

    async def seal(self, text: str, purpose: str) -> SealedSecret: ...

    def open(self, secret: SealedSecret, purpose: str) -> str: ...


@dataclass(slots=True)
class ProviderCalls:
    """One object for each node."""

    secrets: SealsForProviders
    make: Callable[[ProviderKind, str, str], Provider] = make_provider
    timeout: float = TIMEOUT
    found: dict[tuple[int | None, str], Sequence[ProviderIdentity]] = field(default_factory=dict)
    """The answers to the latest searches, by who has asked for what, until the API has shown them."""
    _lanes: dict[CallLane, tuple[trio.CapacityLimiter, Semaphore]] = field(default_factory=dict)
    _shares: WeakValueDictionary[str, trio.CapacityLimiter] = field(default_factory=WeakValueDictionary)

    async def call(
        self,
        config: ProviderConfig | LoginProvider,
        lane: CallLane,
        use: Callable[[Any], T],
        secret: str = "",
        *,
        address: str = "",
    ) -> T:
        """Return what `use` does with the provider; raises ProviderError and LoginRefused.

        `secret` is that of settings which are not saved yet.  A stranger's `address` gets only one round of places in
        the queue, so that its flood delays others by no more.
        """
        secret = secret or self.secret_of(config)
        callers, threads = self._lanes.setdefault(lane, (trio.CapacityLimiter(AT_ONCE), Semaphore(AT_ONCE)))

        def run() -> T:
            if not threads.acquire(blocking=False):
                raise ProviderError("connection", "the provider has not answered earlier requests: try again later")
            try:
                return use(self.make(config.kind, config.settings, secret))
            finally:
                threads.release()

        share = self._shares.setdefault(f"{lane} {address_key(address)}", trio.CapacityLimiter(AT_ONCE))
        with trio.move_on_after(self.timeout):
            async with share, callers:
                return await trio.to_thread.run_sync(run, abandon_on_cancel=True, limiter=trio.CapacityLimiter(1))
        raise ProviderError("connection", f"the provider has not answered in {self.timeout:.0f} s: try again later")

    def secret_of(self, config: ProviderConfig | LoginProvider) -> str:
        """Raises ProviderError."""
        return self._open(config.secret, provider_purpose(config.kind, config.settings))

    def token_of(self, row: ExternalAccount | None) -> str:
        """Return the token of an account; raises ProviderError."""
        return "" if row is None else self._open(row.secret, row.secret_purpose)

    async def seal_token(self, realm: str, person: Person) -> SealedSecret | None:
        if not person.token:
            return None
        return await self.secrets.seal(person.token, person_purpose(realm, person.identity.id))

    def _open(self, secret: SealedSecret | None, purpose: str) -> str:
        try:
            return "" if secret is None else self.secrets.open(secret, purpose)
        except AuthenticityError:
            raise ProviderError("token", "this host cannot read the cluster's secrets yet: try again") from None


def stored(identity: ProviderIdentity) -> ExternalIdentity:
    """Return an identity as the state has it.  Ids are never cut: the state refuses long ones."""
    login, name = (text[:MAX_TEXT].encode(errors="replace").decode() for text in (identity.login, identity.name))
    return ExternalIdentity(type=identity.type, id=identity.id, login=login, name=name)


def stored_groups(person: Person) -> tuple[ExternalIdentity, ...]:
    """Return the groups in a fixed order, without those for which the state has no room."""
    groups = {(each.type, each.id): stored(each) for each in person.groups if 0 < len(each.id) <= MAX_TEXT}
    return tuple(groups[key] for key in sorted(groups)[:MAX_IDENTITIES])
