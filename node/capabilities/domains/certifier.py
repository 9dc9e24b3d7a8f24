"""Obtains and renews the TLS certificates of an environment's domains, as node.capabilities.domains.plan decides.

A certificate is either *signed* by the environment's own CA or *ordered* through ACME. Runs on every host, and does
nothing without domains. Private keys leave this module only encrypted, except the ACME account's key and a DNS
provider's token, which are passed to a child process.

The cluster's CA signs none of them, since its certificates admit nodes. The `acme` library cannot name the replaced
certificate in an order, so renewals by RFC 9773 count towards Let's Encrypt's limits like others.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from random import Random

import msgspec
import trio

from node.capabilities.domains import plan as plan
from node.capabilities.domains.acme.internet import AcmeNetwork, AcmeOrder, AcmeOutcome, DnsChallenge, RenewalQuery
from node.capabilities.domains.plan import CertificateDuty
from node.commands import (
    AddDomainIssuer,
    ClaimDomainOrder,
    DropDomainCertificate,
    StoreDomainCertificate,
    SuggestDomainRenewal,
)
from node.model import DomainCertificate, DomainIssuer, RefusedError, SealedSecret, host_of_node
from node.model.sealing import open_bytes, open_key, seal_secret
from node.model.secret_purposes import domain_purpose, issuer_purpose
from node.parts import Part
from node.plan.internal_networks import admin_only_networks
from node.replica_ports import Replica, Unavailable
from node.runtime.wakeup import Wakeup
from node.state.rules.domains import is_wildcard
from node.state.secrets import keys_of
from node.state.tables.domain_certificates import check_record_is_free
from node.state.traffic.certificates import (
    CA_SETTING,
    EMAIL_SETTING,
    acme_directory,
    certificate_of,
    dns_providers_of,
    issuer_of,
)
from protocol.errors import AuthenticityError
from protocol.ids import NodeId
lazy from node.capabilities.domains.acme import keys
lazy from node.capabilities.domains.certificates import BadCertificate, describe

MAX_POLL_INTERVAL = 60.0
"""Longest time between two passes of the certifier's loop, in seconds."""
RETRY = 2.0
"""Seconds before a step is tried again, after a failure or while there is no leader."""
MAX_CHECKS = 16
"""Maximum number of domains that this host tests for reachability, or orders, at a time."""
MAX_ORDERS = 2
"""Limit of concurrent orders; each runs in its own process."""
MAX_RENEWAL_QUERIES = 100
"""Maximum number of certificates about which one child process asks the ACME server."""
STORE_TIMEOUT = 600.0
"""Seconds during which this host keeps trying to save a newly issued certificate in the cluster state.

Saving fails, for example, while there is no leader. The time is shorter than the shortest back-off after which another
host would order again.
"""

log = logging.getLogger("corral.domains")


class DomainCertifier:
    """The loop that signs, orders and drops certificates when it is this host's turn.

    `seal_private` is this host's private key for decrypting secrets. If `internet` is None, nothing is ordered.
    """

    def __init__(
        self,
        me: NodeId,
        seal_private: bytes,
        replica: Replica,
        internet: AcmeNetwork | None,
        now_ms: Callable[[], int],
        rng: Random,
    ) -> None:
        self._me, self._seal_private, self._replica, self._internet = me, seal_private, replica, internet
        self._now_ms, self._rng = now_ms, rng
        self._since: dict[CertificateDuty, float] = {}
        """When each duty was first seen."""
        self._busy: set[str] = set()
        """The names that are being checked or ordered here."""
        self._orders = trio.CapacityLimiter(MAX_ORDERS)
        self.wakeup = Wakeup()

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "domain certificates",
            self.run,
            wakes_on=(
                "services",
                "hosts",
                "environment_keys",
                "domain_issuers",
                "domain_certificates",
                "dns_providers",
                "environments",
            ),
            wake=self.wakeup.set,
        )

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Issue and renew certificates until cancelled."""
        task_status.started()
        async with trio.open_nursery() as nursery:
            if self._internet is not None:
                nursery.start_soon(self._follow_renewal_information, self._internet)
            while True:
                wait = await self._reconcile(nursery) if self._replica.stale_since is None else RETRY
                await self.wakeup.wait(at_most=wait, debounce=0.02, min_interval=0.5)

    async def _follow_renewal_information(self, internet: AcmeNetwork) -> None:
        """Ask the ACME server regularly when to renew. It brings the time forward before it revokes a certificate."""
        offset = self._rng.randrange(plan.HOUR)  # So that not all clusters ask at once.
        while True:
            await trio.sleep((plan.RENEWAL_QUERY_MS - (self._now_ms() - offset) % plan.RENEWAL_QUERY_MS) / 1000)
            rows = plan.pick_renewal_queries(self._replica.state, self._me, self._now_ms())
            for start in range(0, len(rows), MAX_RENEWAL_QUERIES):
                await self._record_renewal_times(rows[start : start + MAX_RENEWAL_QUERIES], internet)

    async def _record_renewal_times(self, rows: list[DomainCertificate], internet: AcmeNetwork) -> None:
        ca = self._replica.state.settings.get(CA_SETTING, "")
        query = RenewalQuery(directory=rows[0].directory, ca=ca, chains=[row.chain for row in rows])
        for row, at in zip(rows, await internet.renewal_times(query), strict=False):
            if at is not None:
                with suppress(RefusedError, Unavailable):  # The next query brings it again.
                    await self._replica.submit(
                        SuggestDomainRenewal(
                            environment_id=row.environment_id, name=row.name, revision=row.revision, renew_at=at
                        )
                    )

    async def _reconcile(self, nursery: trio.Nursery) -> float:
        """Begin the duties whose turn has come to this host; return how long to wait if nothing changes."""
        now, now_ms = trio.current_time(), self._now_ms()
        planned = plan.plan_certificates(self._replica.state, self._me, now_ms)
        self._since = {duty: self._since.get(duty, now) for duty in planned.duties}
        waits = [MAX_POLL_INTERVAL, (planned.wake_at - now_ms) / 1000]
        for duty, since in self._since.items():
            if (wait := since + duty.turn * plan.TURN_MS / 1000 - now) > 0:
                waits.append(wait)
            elif duty.step != "order":
                waits.append(MAX_POLL_INTERVAL if await self._try(duty) else RETRY)
            elif self._internet is not None and duty.name not in self._busy and len(self._busy) < MAX_CHECKS:
                self._busy.add(duty.name)
                nursery.start_soon(self._try_in_background, duty)
        return min(waits)

    async def _try_in_background(self, duty: CertificateDuty) -> None:
        try:
            if not await self._try(duty):
                await trio.sleep(RETRY)
        finally:
            self._busy.discard(duty.name)
            self.wakeup.set()

    async def _try(self, duty: CertificateDuty) -> bool:
        host = host_of_node(self._replica.state, self._me)
        try:
            if host is not None:
                await self._do(duty, host.environment_id)
        except (RefusedError, Unavailable, AuthenticityError) as error:
            log.debug("certificate of %s, step %s: %s", duty.name or "the authority", duty.step, error)
            return False
        return True

    async def _do(self, duty: CertificateDuty, environment_id: int) -> None:
        if duty.step == "issuer":
            await self._replica.submit(self._new_issuer(environment_id))
        elif duty.step == "drop":
            await self._replica.submit(
                DropDomainCertificate(environment_id=environment_id, name=duty.name, revision=duty.revision)
            )
        elif duty.step == "sign":
            (issuer, issuer_keys), key = self._open_issuer(environment_id), keys.new_key(self._rng)
            chain = keys.sign_domain(duty.name, key, (issuer.cert, issuer_keys.authority), self._now_ms(), self._rng)
            await self._replica.submit(self._store_command(environment_id, duty, chain, key))
        elif (row := certificate_of(self._replica.state, environment_id, duty.name)) and row.revision == duty.revision:
            await self._check_and_order(row, duty)

    async def _check_and_order(self, row: DomainCertificate, duty: CertificateDuty) -> None:
        assert self._internet is not None
        issuer, issuer_keys = self._open_issuer(row.environment_id)
        challenge = await self._find_dns_challenge(row, self._internet)
        uses_http = challenge is None and not is_wildcard(row.name)
        answers = await self._internet.check(row.name, self._uuid(), issuer.thumbprint) if uses_http else {}
        problem = "" if challenge else plan.check_problem(self._replica.state, row, answers)
        command = plan.after_check(row, problem, resolves=bool(answers), now=self._now_ms())
        if not isinstance(command, ClaimDomainOrder):
            await self._replica.submit(command)
            log.log(logging.DEBUG if problem == row.problem else logging.INFO, "no certificate yet: %s", problem)
            return
        async with self._orders:
            settings, key = self._replica.state.settings, keys.new_key(self._rng)
            if not (directory := acme_directory(self._replica.state)):
                return
            command = msgspec.structs.replace(command, challenge_record=challenge.record if challenge else "")
            check_record_is_free(self._replica.state, command, self._now_ms())  # Keeps retries out of the log.
            await self._replica.submit(command)
            outcome = await self._internet.order(
                AcmeOrder(
                    directory=directory,
                    ca=settings.get(CA_SETTING, ""),
                    email=settings.get(EMAIL_SETTING, ""),
                    account_key=issuer_keys.account,
                    request=keys.make_csr(row.name, key),
                    challenge=challenge,
                )
            )
        if outcome.chain:
            try:
                await self._store(row, duty, keys.accept_chain(outcome.chain, row.name, key), key, directory)
                return
            except (BadCertificate, RefusedError) as error:
                outcome = AcmeOutcome(
                    problem=f"the certificate from {directory} is no use: {error}", may_be_issued=True
                )
        await self._report(row, command, outcome, problem)

    async def _find_dns_challenge(self, row: DomainCertificate, internet: AcmeNetwork) -> DnsChallenge | None:
        """Return the parameters of dns-01 for a name, or None if no DNS provider has its record."""
        state = self._replica.state
        if not (providers := dns_providers_of(state, row.environment_id)):
            return None
        dns, own = internet.dns_client(), f"{plan.CHALLENGE_LABEL}.{row.name.removeprefix('*.')}"
        chain = await trio.to_thread.run_sync(dns.cname_chain, own, abandon_on_cancel=True)
        record, provider = plan.pick_challenge_record(providers, chain)
        if provider is None or provider.secret is None:
            return None
        private = open_key(self._seal_private, state.environment_keys[provider.secret.key_id])
        token = open_bytes(private, provider.secret, provider.secret_purpose).decode()
        closed = admin_only_networks(state) if provider.url and not provider.is_by_admin else None
        return DnsChallenge(record=record, provider=provider, token=token, closed_networks=closed, dns=dns)

    async def _store(self, row: DomainCertificate, duty: CertificateDuty, chain: str, key: str, directory: str) -> None:
        """Store a certificate from an ACME server, also if the leader or the environment's key changes meanwhile."""
        ends_at = trio.current_time() + STORE_TIMEOUT
        while True:
            try:
                await self._replica.submit(self._store_command(row.environment_id, duty, chain, key, directory))
                break
            except (RefusedError, Unavailable) as error:
                if trio.current_time() > ends_at or (isinstance(error, RefusedError) and error.code != "Conflict"):
                    raise
            await trio.sleep(RETRY)
        log.info("%s has a new certificate from %s", row.name, directory)

    async def _report(self, row: DomainCertificate, claim: ClaimDomainOrder, outcome: AcmeOutcome, check: str) -> None:
        problem = f"{check}; {outcome.problem}" if check else outcome.problem
        report = plan.after_failure(
            row, claim, problem, retry_after_ms=outcome.retry_after_ms, may_be_issued=outcome.may_be_issued
        )
        log.warning("the order for %s has failed: %s", row.name, report.problem)
        await self._replica.submit(report)

    def _new_issuer(self, environment_id: int) -> AddDomainIssuer:
        uuid, made = self._uuid(), keys.IssuerKeys(keys.new_key(self._rng), keys.new_key(self._rng))
        return AddDomainIssuer(
            uuid=uuid,
            environment_id=environment_id,
            cert=keys.make_authority(made.authority, uuid, self._now_ms(), self._rng),
            thumbprint=keys.thumbprint_of(made.account),
            secret=self._seal(environment_id, msgspec.json.encode(made), issuer_purpose(uuid)),
        )

    def _open_issuer(self, environment_id: int) -> tuple[DomainIssuer, keys.IssuerKeys]:
        """Return the issuer and its decrypted keys; AuthenticityError if this host lacks the key to open them."""
        state = self._replica.state
        issuer = issuer_of(state, environment_id)
        if issuer is None or issuer.secret is None:
            raise AuthenticityError("the keys of the authority are lost")
        private = open_key(self._seal_private, state.environment_keys[issuer.secret.key_id])
        opened = open_bytes(private, issuer.secret, issuer.secret_purpose)
        return issuer, msgspec.json.decode(opened, type=keys.IssuerKeys)

    def _store_command(
        self, environment_id: int, duty: CertificateDuty, chain: str, key: str, directory: str = ""
    ) -> StoreDomainCertificate:
        described = describe(chain)
        return StoreDomainCertificate(
            uuid=self._uuid(),
            environment_id=environment_id,
            name=duty.name,
            revision=duty.revision,
            chain=chain,
            secret=self._seal(environment_id, key, domain_purpose(duty.name)),
            begins=int(described.begins.timestamp()) * 1000,
            ends=int(described.ends.timestamp()) * 1000,
            directory=directory,
        )

    def _seal(self, environment_id: int, text: str | bytes, purpose: str) -> SealedSecret:
        if not (found := keys_of(self._replica.state, environment_id)):
            raise RefusedError("Conflict", "the environment has no key")
        return seal_secret(found[-1], text, purpose, self._rng)

    def _uuid(self) -> str:
        return f"{self._rng.getrandbits(128):032x}"
