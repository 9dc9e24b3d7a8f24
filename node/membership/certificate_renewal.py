"""Renews this host's certificate when two thirds of its time are over, and warns before it expires.

Also the only place where this host's certificate, or the CAs that it trusts, change while it runs.

Readmission gives a new certificate to a host without a valid one, after an administrator approves.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass, field

import trio

from node.consensus.driver import Consensus
from node.consensus.ports import Transport
from node.membership.admission import RENEW, Admission, RenewalRequest
from node.membership.local_identity import LocalIdentity
from node.membership.preflight import DAY_SECONDS, check_certificate
from node.model import RefusedError
from node.peers.credentials import TlsContexts
from node.peers.rpc import RpcError
from node.replica_ports import Unavailable
from protocol.errors import ProtocolError
from protocol.pki import (
    Certificate,
    ca_digest,
    certificate_from_der,
    certificate_from_pem,
    certificate_to_pem,
    certificates_from_pem,
    is_issued_by,
    key_from_pem,
    new_csr,
    node_id_of,
    renew_at,
    utc,
    verify_issued_by,
    verify_key,
)
from protocol.readmission import ReadmitReply

CHECK_INTERVAL = 3600.0
"""Seconds between two checks whether the certificate is due for renewal."""
RENEW_RETRY = 60.0
"""Seconds before a failed renewal is retried."""
WARN_INTERVAL = DAY_SECONDS

log = logging.getLogger("corral.certificate")


@dataclass(slots=True, eq=False)
class CertificateRenewal:
    """Asks the leader for certificates: for this host, and for its API."""

    identity: LocalIdentity
    consensus: Consensus
    transport: Transport
    admission: Admission
    credentials: TlsContexts
    now: Callable[[], float]
    on_trust: Callable[[], None] = lambda: None
    """Called after the set of trusted CAs has changed."""
    known_step: int = 0
    """The CA rotation counter (`Cluster.ca_step`) that the leader reported at readmission. The local state may lag."""
    _warn_again_at: float = 0.0
    _changing: trio.Lock = field(default_factory=trio.Lock)

    @property
    def certificate(self) -> Certificate:
        """This host's current peer certificate."""
        return certificate_from_pem(self.identity.current.certificate_pem.encode())

    def is_trusted(self, certificate: Certificate) -> bool:
        """Whether `certificate` was signed by a CA that this host trusts."""
        return any(is_issued_by(certificate, ca) for ca in certificates_from_pem(self.identity.current.ca_pem))

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Check the certificate once an hour and renew it when due, until cancelled. Failures are retried sooner."""
        task_status.started()
        while True:
            due = renew_at(self.certificate)
            wait = CHECK_INTERVAL
            if self.now() >= due:
                try:
                    await self.renew()
                except (ProtocolError, RpcError, Unavailable) as error:
                    log.warning("this host's certificate is due for renewal and could not be renewed: %s", error)
                    wait = RENEW_RETRY
            self._warn_before_expiry()
            await trio.sleep(wait)

    async def request_certificate(self, renewal: RenewalRequest) -> bytes:
        """Ask the leader to sign a certificate, and return it as DER. Raises Unavailable or RpcError."""
        me, leader = self.identity.current.node, self.consensus.raft.leader
        if leader is None:
            raise Unavailable("no leader is known")
        if leader == me:
            return self.admission.renew(renewal, me)
        return await RENEW.call(self.transport, leader, renewal)

    async def renew(self) -> None:
        """Get a new certificate from the leader, and use it."""
        certificate = await self.request_certificate(self._request())
        async with self._changing:
            await self._install(certificate, self.identity.current.ca_pem)

    async def sign_own(self) -> None:
        """Renew without a leader; RefusedError unless this host holds the CA key."""
        me = self.identity.current.node
        if me not in self.consensus.state.sealed_ca_keys:
            raise RefusedError("Conflict", "only voters sign for themselves: `node host readmit` brings back others")
        async with self._changing:
            await self._install(self.admission.renew(self._request(), me), self.identity.current.ca_pem)

    async def trust(self, ca_pem: str) -> None:
        """Replace the trusted CAs by those in `ca_pem`. The first must be the CA that currently signs."""
        async with self._changing:
            await self._save(ca_pem)

    async def take_readmission(self, reply: ReadmitReply, ca_pem: str) -> None:
        """Apply the leader's `reply` to this host's readmission request. `ca_pem` has the CAs that verified the peer.

        If the reply has a new certificate, install it. Its issuer must be in `ca_pem`, and becomes the only trusted CA.

        If the reply says that the current certificate is still valid, keep it, and add `ca_pem` to the trusted CAs.
        """
        async with self._changing:
            if reply.verdict == "valid":
                if ca_pem not in self.identity.current.ca_pem:
                    await self._save(ca_pem + self.identity.current.ca_pem)
            else:
                certificate = certificate_from_der(reply.certificate)
                issuer = next((ca for ca in certificates_from_pem(ca_pem) if is_issued_by(certificate, ca)), None)
                if issuer is None:
                    raise ProtocolError("the leader sent a certificate of another CA")
                await self._install(reply.certificate, certificate_to_pem(issuer).decode())
            self.known_step = reply.ca_step

    def _request(self) -> RenewalRequest:
        identity = self.identity.current
        return RenewalRequest(new_csr(identity.node, key_from_pem(identity.key_pem.encode())))

    async def _install(self, certificate: bytes, ca_pem: str) -> None:
        identity, parsed = self.identity.current, certificate_from_der(certificate)
        verify_issued_by(parsed, certificate_from_pem(ca_pem.encode()), utc(self.now()))
        verify_key(parsed, key_from_pem(identity.key_pem.encode()))
        if node_id_of(certificate) != identity.node:
            raise ProtocolError("the leader sent a certificate of another node")
        await self._save(ca_pem, certificate_pem=certificate_to_pem(parsed).decode())
        log.info("renewed this host's certificate, in force until %s", f"{parsed.not_valid_after_utc:%Y-%m-%d}")

    async def _save(self, ca_pem: str, **changes: str) -> None:
        before = self.identity.current.ca_pem
        with trio.CancelScope(shield=True):  # What is on the disk must also be in use.
            if (signer := certificate_from_pem(before.encode())) != certificate_from_pem(ca_pem.encode()):
                await self.identity.note_former_ca(ca_digest(signer))
            await self.identity.save(ca_pem=ca_pem, **changes)
        if ca_pem == before:
            self.credentials.reload()
            return
        self.credentials.trust(ca_pem)
        self.on_trust()
        digests = (f"sha256:{ca_digest(ca).hex()[:16]}" for ca in certificates_from_pem(ca_pem))
        log.info("this host now trusts the CA %s", " and ".join(digests))

    def _warn_before_expiry(self) -> None:
        """Log once a day that the certificate expires soon: the warnings of failed attempts are easily missed."""
        finding = check_certificate(self.certificate, self.now())
        if finding.level != "ok" and self.now() >= self._warn_again_at:
            self._warn_again_at = self.now() + WARN_INTERVAL
            log.error("this host's certificate: %s; %s", finding.detail, finding.try_)
