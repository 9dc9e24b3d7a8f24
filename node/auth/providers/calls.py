"""Runs the blocking calls to login providers in dedicated threads, so that a slow provider delays nothing else."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from threading import Semaphore
from typing import Any, Literal, Protocol
from weakref import WeakValueDictionary

import trio

from node.auth.providers.kinds import make_provider
from node.auth.providers.provider import Provider, ProviderError, ProviderIdentity, ProviderUser
from node.auth.sessions import SESSION_MS
from node.auth.throttle import address_key
from node.model import ExternalAccount, ExternalIdentity, LoginProvider, ProviderConfig, ProviderKind, SealedSecret
from node.model.secret_purposes import person_purpose, provider_purpose
from node.state.tables.login_providers import MAX_IDENTITIES, MAX_TEXT
from protocol.errors import AuthenticityError

CallLane = Literal["login", "search", "confirm", "set-up"]
"""Names a separate thread pool, so that a flood of anonymous logins cannot starve the other calls."""

THREADS_PER_LANE = 8
"""Threads of one lane, including those whose callers have given up."""
TIMEOUT = 25.0
"""Seconds after which a call to a provider fails, including the time spent waiting for a thread."""
VALID_MS = SESSION_MS
"""Milliseconds for which an external account keeps its access after the provider last confirmed the user."""


class ProviderSecretSealer(Protocol):
    """Encrypts and decrypts provider secrets; implemented by node.capabilities.keys.cluster_secrets.

    A secret can be opened only with the same `purpose` text that it was sealed with.
    """

    async def seal(self, text: str, purpose: str) -> SealedSecret: ...

    def open(self, secret: SealedSecret, purpose: str) -> str: ...


@dataclass(slots=True)
class ProviderCalls:
    """Calls login providers with concurrency limits and a timeout; one instance per node."""

    secrets: ProviderSecretSealer
    make: Callable[[ProviderKind, str, str], Provider] = make_provider
    """Builds a provider from its kind, its settings as JSON, and its decrypted secret."""
    timeout: float = TIMEOUT
    found: dict[tuple[int | None, str], Sequence[ProviderIdentity]] = field(default_factory=dict)
    """Results of recent searches by account id and search text, held until the API has returned them."""
    _lanes: dict[CallLane, tuple[trio.CapacityLimiter, Semaphore]] = field(default_factory=dict)
    _shares: WeakValueDictionary[str, trio.CapacityLimiter] = field(default_factory=WeakValueDictionary)

    async def call[T](
        self,
        config: ProviderConfig | LoginProvider,
        lane: CallLane,
        use: Callable[[Any], T],
        secret: str = "",
        *,
        address: str = "",
    ) -> T:
        """Build the provider for `config`, run `use(provider)` in a thread, and return the result.

        `secret` replaces the stored secret, for settings that are not saved yet. Each client IP `address` may have only
        THREADS_PER_LANE calls in the lane's queue, so a flood from one address delays others by at most that many
        calls. Raises ProviderError and LoginRefused.
        """
        secret = secret or self.secret_of(config)
        callers, threads = self._lanes.setdefault(
            lane, (trio.CapacityLimiter(THREADS_PER_LANE), Semaphore(THREADS_PER_LANE))
        )

        def run() -> T:
            if not threads.acquire(blocking=False):
                raise ProviderError("connection", "the provider has not answered earlier requests: try again later")
            try:
                return use(self.make(config.kind, config.settings, secret))
            finally:
                threads.release()

        share = self._shares.setdefault(f"{lane} {address_key(address)}", trio.CapacityLimiter(THREADS_PER_LANE))
        with trio.move_on_after(self.timeout):
            async with share, callers:
                return await trio.to_thread.run_sync(run, abandon_on_cancel=True, limiter=trio.CapacityLimiter(1))
        raise ProviderError("connection", f"the provider has not answered in {self.timeout:.0f} s: try again later")

    def secret_of(self, config: ProviderConfig | LoginProvider) -> str:
        """Return the provider's decrypted secret; raises ProviderError."""
        return self._open(config.secret, provider_purpose(config.kind, config.settings))

    def token_of(self, row: ExternalAccount | None) -> str:
        """Return an account's decrypted OAuth token, or "" if it has none; raises ProviderError."""
        return "" if row is None else self._open(row.secret, row.secret_purpose)

    async def seal_token(self, realm: str, person: ProviderUser) -> SealedSecret | None:
        """Encrypt a user's OAuth token for storage; return None if the user has no token.

        The result is bound to the user's id and to `realm`, the provider's namespace of user ids.
        """
        if not person.token:
            return None
        return await self.secrets.seal(person.token, person_purpose(realm, person.identity.id))

    def _open(self, secret: SealedSecret | None, purpose: str) -> str:
        try:
            return "" if secret is None else self.secrets.open(secret, purpose)
        except AuthenticityError:
            raise ProviderError("token", "this host cannot read the cluster's secrets yet: try again") from None


def stored_identity(identity: ProviderIdentity) -> ExternalIdentity:
    """Convert an identity to its form in the cluster state, truncating the login and the name.

    The id is never truncated: the state machine rejects an id that is too long.
    """
    login, name = (text[:MAX_TEXT].encode(errors="replace").decode() for text in (identity.login, identity.name))
    return ExternalIdentity(type=identity.type, id=identity.id, login=login, name=name)


def stored_groups(person: ProviderUser) -> tuple[ExternalIdentity, ...]:
    """Convert a user's groups for storage: sorted, at most MAX_IDENTITIES, and without empty or overlong ids."""
    groups = {(each.type, each.id): stored_identity(each) for each in person.groups if 0 < len(each.id) <= MAX_TEXT}
    return tuple(groups[key] for key in sorted(groups)[:MAX_IDENTITIES])
