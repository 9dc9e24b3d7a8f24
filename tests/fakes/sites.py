"""An environment with domains in memory, whose hosts have its key, and an internet in virtual time."""

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from random import Random

import msgspec
import trio
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from node.capabilities.domains.acme import keys
from node.capabilities.domains.acme.internet import AcmeNetwork, AcmeOrder, AcmeOutcome
from node.capabilities.domains.certifier import DomainCertifier
from node.capabilities.keys.secret_keys import command_for
from node.commands import AnyCommand, UpdateService
from node.model import DEFAULT_ENVIRONMENT_ID, Domain, DomainCertificate, Done
from node.plan.host.secret_keys import plan_secrets
from node.state.traffic.certificates import certificate_of
from protocol.seal import new_private_key, public_of
from tests.fakes.replica import START, FakeReplica
from tests.fakes.states import admit, found, node_id, with_service, with_stack

DEV = DEFAULT_ENVIRONMENT_ID
SHOP = "shop.example.com"


def seal_private(number: int) -> bytes:
    return new_private_key(bytes([number * 8]) * 32)


class Site(FakeReplica):
    """The one state that all hosts see; its time is trio's, from `start` on."""

    def __init__(self, hosts: int = 3, start: int = START) -> None:
        super().__init__(with_service(with_stack(found())))
        self._offset = start - int(trio.current_time() * 1000)
        for number in range(1, hosts + 1):
            self.admit(number)

    def now_ms(self) -> int:
        return self._offset + int(trio.current_time() * 1000)

    def apply(self, command: AnyCommand) -> Done:
        self.now = self.now_ms()
        return super().apply(command)

    def admit(self, number: int) -> None:
        self.apply(msgspec.structs.replace(admit(number), seal_key=public_of(seal_private(number))))
        self.settle_keys()

    def settle_keys(self) -> None:
        """Let all hosts do what they would for the environment's key."""
        for number in [row.id for row in self.state.hosts.values() if row.removed is None] * 2:
            while duties := plan_secrets(self.state, node_id(number)):
                command = command_for(self.state, duties[0], seal_private(number), self.rng)
                assert command is not None
                self.apply(command)

    def publish(self, *names: str) -> None:
        self.apply(UpdateService(id=1, domains=tuple(Domain(name=name) for name in names)))

    def row(self, name: str = SHOP) -> DomainCertificate:
        row = certificate_of(self.state, DEV, name)
        assert row is not None
        return row

    def certifier(
        self, number: int, internet: AcmeNetwork | None, now_ms: Callable[[], int] | None = None
    ) -> DomainCertifier:
        me, rng = node_id(number), Random(self.rng.random())
        made = DomainCertifier(me, seal_private(number), self, internet, now_ms or self.now_ms, rng)
        self.listeners.append(lambda state, changes: made.wakeup.set())
        return made

    @asynccontextmanager
    async def running(self, internet: AcmeNetwork | None, *numbers: int) -> AsyncIterator[None]:
        """Run these hosts, or all; they die at the end of the block."""
        async with trio.open_nursery() as nursery:
            for number in numbers or self.state.hosts:
                await nursery.start(self.certifier(number, internet).run)
            yield
            nursery.cancel_scope.cancel()


class FakeInternet(AcmeNetwork):
    """Names lead to `answers`; orders take `seconds` and end with `failure`, or with a certificate of 90 days."""

    def __init__(self, site: Site) -> None:
        super().__init__(order=self._order, renewal_times=self._renewal_times)
        self.site = site
        self.answers = {"192.0.2.1": True}
        self.failure: AcmeOutcome | None = None
        self.seconds = 5.0
        self.orders: list[int] = []
        self.checks = 0
        self.suggested: dict[str, int] = {}
        """The renewal information: a time by certificate chain."""
        self.renewal_queries = 0

    async def check(self, name: str, token: str, thumbprint: str) -> Mapping[str, bool]:
        self.checks += 1
        await trio.sleep(0.1)
        return self.answers

    async def _renewal_times(self, query):
        self.renewal_queries += 1
        return [self.suggested.get(each) for each in query.chains]

    async def _order(self, order: AcmeOrder) -> AcmeOutcome:
        self.orders.append(self.site.now_ms())
        await trio.sleep(self.seconds)
        return self.failure or AcmeOutcome(chain=self._issue(x509.load_pem_x509_csr(order.request.encode())))

    def _issue(self, request: x509.CertificateSigningRequest) -> str:
        now, nobody = datetime.fromtimestamp(self.site.now_ms() // 1000, UTC), x509.Name([])
        builder = x509.CertificateBuilder(nobody, nobody, request.public_key(), 1, now, now + keys.LIFETIME)
        builder = builder.add_extension(request.extensions[0].value, critical=True)
        signed = builder.sign(keys.load_key(keys.new_key(self.site.rng)), hashes.SHA256())
        return signed.public_bytes(serialization.Encoding.PEM).decode()
