"""Renews this host's certificate when two thirds of its time are over, and warns before it expires."""

import logging
from collections.abc import Callable
from dataclasses import dataclass

import trio

from node.consensus.driver import Consensus, Transport
from node.host.local_identity import LocalIdentity
from node.joining.admission import Admission, Renewal, encode_renewal
from node.joining.preflight import DAY_SECONDS, check_certificate
from node.peers.credentials import TlsContexts
from node.peers.link import LinkDownError, RequestFailedError
from node.ports import Unavailable
from protocol.errors import ProtocolError
from protocol.messages import Kind
from protocol.pki import (
    certificate_from_der,
    certificate_from_pem,
    certificate_to_pem,
    key_from_pem,
    new_csr,
    node_id_of,
    renew_at,
    utc,
    verify_issued_by,
    verify_key,
)

CHECK_EVERY = 3600.0
RENEW_RETRY = 60.0
WARN_EVERY = DAY_SECONDS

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
    _warn_again_at: float = 0.0

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Check the certificate once an hour until cancelled."""
        task_status.started()
        while True:
            due = renew_at(certificate_from_pem(self.identity.current.certificate_pem.encode()))
            wait = CHECK_EVERY
            if self.now() >= due:
                try:
                    await self._renew()
                except (ProtocolError, LinkDownError, RequestFailedError, Unavailable) as error:
                    log.warning("this host's certificate is due for renewal and could not be renewed: %s", error)
                    wait = RENEW_RETRY
            self._warn_before_expiry()
            await trio.sleep(wait)

    async def ask_certificate(self, renewal: Renewal) -> bytes:
        """Have the leader sign a certificate; return it as DER, or raise Unavailable or an error of the link."""
        me, leader = self.identity.current.node, self.consensus.raft.leader
        if leader is None:
            raise Unavailable("no leader is known")
        if leader == me:
            return self.admission.renew(renewal, me)
        return await self.transport.request(leader, Kind.RENEW, encode_renewal(renewal), timeout=10)

    async def _renew(self) -> None:
        identity = self.identity.current
        key = key_from_pem(identity.key_pem.encode())
        certificate = await self.ask_certificate(Renewal(new_csr(identity.node, key)))
        parsed = certificate_from_der(certificate)
        verify_issued_by(parsed, certificate_from_pem(identity.ca_pem.encode()), utc(self.now()))
        verify_key(parsed, key)
        if node_id_of(certificate) != identity.node:
            raise ProtocolError("the leader sent a certificate of another node")
        await self.identity.save(certificate_pem=certificate_to_pem(parsed).decode())
        self.credentials.reload()
        log.info("renewed this host's certificate, in force until %s", f"{parsed.not_valid_after_utc:%Y-%m-%d}")

    def _warn_before_expiry(self) -> None:
        """Log once a day that the certificate expires soon: the warnings of failed attempts are easily missed."""
        finding = check_certificate(certificate_from_pem(self.identity.current.certificate_pem.encode()), self.now())
        if finding.level != "ok" and self.now() >= self._warn_again_at:
            self._warn_again_at = self.now() + WARN_EVERY
            log.error("this host's certificate: %s; %s", finding.detail, finding.try_)
