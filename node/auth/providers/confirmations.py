"""Periodic revalidation of external accounts: the leader checks each with the login provider, and records changes.

If the provider fails, nothing is written, and the account's access expires at `confirmed_until`
(docs/guides/access.md).
"""

import logging
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf

import trio

from node.auth.providers.calls import THREADS_PER_LANE, VALID_MS, ProviderCalls, stored_groups, stored_identity
from node.auth.providers.provider import ClientRefusedError, LoginRefused, ProviderError, ProviderIdentity, ProviderUser
from node.commands import ConfirmPerson
from node.model import ExternalAccount, ExternalIdentity, LoginProvider, RefusedError
from node.parts import Part
from node.replica_ports import Replica, Unavailable
from node.runtime.wakeup import Wakeup
from node.state.site_access import active_provider
from protocol.ids import NodeId

INTERVAL = 300.0
"""Seconds between two rounds, each of which revalidates (confirms) all accounts."""
RENEW_MS = 4 * 3600 * 1000
"""Minimum time between two extensions of `confirmed_until` for an account that has not changed."""
MAX_FAILURES = 32
"""Number of consecutive connection failures after which a round skips the remaining accounts."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class AccountConfirmer:
    """The background task that revalidates external accounts and their groups while this node is the leader."""

    me: NodeId
    replica: Replica
    calls: ProviderCalls
    now_ms: Callable[[], int]
    interval: float = INTERVAL
    _wakeup: Wakeup = field(default_factory=Wakeup)
    _alarms: tuple[str, ...] = ()
    _failures: list[ProviderError] = field(default_factory=list)
    _client_refusal: ClientRefusedError | None = None
    _has_confirmed: bool = False
    """Whether the provider has answered about any account in this round, which proves the client's secret."""
    _rotated: dict[int, dict[str, str]] = field(default_factory=dict, repr=False)
    """Account id → its stored OAuth token → the token that has replaced it at the provider, and is not stored yet."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "confirmations", self.run, wakes_on=("login_providers",), wake=self._wakeup.set, alarms=lambda: self._alarms
        )

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run a round every `interval` seconds while leading. A new leader starts within a tenth of that time."""
        task_status.started()
        while True:
            provider = active_provider(self.replica.state)
            if provider is not None and self.replica.consensus.leader == self.me:
                await self.confirm_all(provider)
                await self._wakeup.wait(at_most=self.interval)
            else:
                self._alarms = ()
                await self._wakeup.wait(at_most=inf if provider is None else self.interval / 10)

    async def confirm_all(self, provider: LoginProvider) -> None:
        """Revalidate every account of the provider once, then check the provider's settings."""
        self._failures, self._client_refusal, self._has_confirmed = [], None, False
        account_ids = iter(list(self.replica.state.external_accounts))
        async with trio.open_nursery() as nursery:
            for _ in range(THREADS_PER_LANE):
                nursery.start_soon(self._work, provider, account_ids)
        try:
            await self._check(provider)
            self._alarms = ()
        except ProviderError as error:
            self._alarms = (f"the login provider fails at the step {error.step}: {error}; local logins still work",)

    async def _check(self, provider: LoginProvider) -> None:
        if self._client_refusal and not self._has_confirmed:
            raise self._client_refusal
        await self.calls.call(provider, "confirm", lambda each: each.check())

    async def _work(self, provider: LoginProvider, account_ids: Iterator[int]) -> None:
        for number in account_ids:
            await trio.lowlevel.checkpoint()
            if len(self._failures) >= MAX_FAILURES or self.replica.consensus.leader != self.me:
                return
            row = self.replica.state.external_accounts.get(number)
            if row is None or row.realm != provider.realm:
                continue
            try:
                with suppress(RefusedError, Unavailable):  # The next round does it.
                    await self._confirm(provider, row)
                self._failures.clear()
                self._has_confirmed = True
            except ProviderError as error:
                log.debug("account 1a%d is not confirmed: %s", number, error)
                self._client_refusal = error if isinstance(error, ClientRefusedError) else self._client_refusal
                self._failures += [error] if error.step in ("connection", "certificate", "bind") else []

    async def _confirm(self, provider: LoginProvider, row: ExternalAccount) -> None:
        stored = self.calls.token_of(row)
        token = self._rotated.get(row.id, {}).get(stored, stored)
        before = ProviderUser(_identity(row.identity), tuple(map(_identity, row.groups)), token)
        try:
            person = await self.calls.call(provider, "confirm", lambda each: each.confirm(before))
        except ProviderError as error:
            self._rotated[row.id] = {stored: error.new_token or token}
            raise
        except LoginRefused as refused:
            if row.confirmed_until:
                log.info("account 1a%d loses its access: %s", row.id, refused)
                await self.replica.submit(
                    ConfirmPerson(id=row.id, before=row.confirmed_until, identity=row.identity, valid_ms=0)
                )
            return
        self._rotated[row.id] = {stored: person.token}
        identity, groups = stored_identity(person.identity), stored_groups(person)
        secret = None if person.token == stored else await self.calls.seal_token(row.realm, person)
        is_due = row.confirmed_until - self.now_ms() < VALID_MS - RENEW_MS
        if is_due or secret is not None or (identity, groups) != (row.identity, row.groups):
            await self.replica.submit(
                ConfirmPerson(
                    id=row.id,
                    before=row.confirmed_until,
                    identity=identity,
                    groups=groups,
                    secret=secret,
                    valid_ms=VALID_MS,
                )
            )
        del self._rotated[row.id]


def _identity(row: ExternalIdentity) -> ProviderIdentity:
    return ProviderIdentity(row.type, row.id, row.login, row.name)
