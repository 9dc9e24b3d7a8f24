"""Rotates the cluster's CA in phases: hosts trust the new CA, get certificates from it, then drop the old CA.

Each host reports a phase as done only once the result is on its disk, and the leader then starts the next phase. The
rules are in node.plan.authority and node.state.tables.authority. A host whose role has changed gets its new
certificate here too.

A host follows the record only when its state is current: an old state would bring back an old CA.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass, field

import trio

from node.commands import AnnounceCa, FinishCaStep, ReportCaStep
from node.consensus.driver import Consensus
from node.membership.admission import Admission
from node.membership.certificate_renewal import CertificateRenewal
from node.model import CaRotation, Host, RefusedError, State, host_of_node
from node.parts import Part
from node.peers.link import Link
from node.peers.rpc import RpcError
from node.plan.authority import plan_ca, trusted_cas
from node.replica_ports import Unavailable
from node.runtime.wakeup import Wakeup
from protocol.errors import ProtocolError
from protocol.pki import (
    certificate_from_der,
    certificate_to_pem,
    is_issued_by,
    is_worker_certificate,
    key_digest,
    node_id_of,
)

SETTLE = 0.05
"""Seconds to wait after a wakeup, so that a burst of changes causes only one pass."""
RETRY = 1.0
"""Seconds between passes while this host has unfinished work; otherwise IDLE_INTERVAL applies."""
IDLE_INTERVAL = 3600.0
"""Longest time between two passes while this host has nothing left to do, in seconds."""

log = logging.getLogger("corral.certificate")


@dataclass(slots=True, eq=False)
class CaRotator:
    """Performs this host's steps of a CA rotation and, on the leader, advances the phases."""

    consensus: Consensus
    link: Link
    admission: Admission
    """Generates the new CA when this node is the leader."""
    renewal: CertificateRenewal
    """Updates this host's certificate and its trusted CAs."""
    is_api_renewed: Callable[[], bool] = lambda: True
    """Returns False while the API server still needs a certificate from the new CA."""
    wakeup: Wakeup = field(default_factory=Wakeup)
    _problem: str = ""
    _closed_for: str = ""
    """PEM of the sole trusted CA when connections with certificates of other CAs were last closed."""
    _shown_as_worker: bool = field(init=False)
    """Whether the open connections were made with a worker's certificate."""

    def __post_init__(self) -> None:
        self._shown_as_worker = self.renewal.identity.has_worker_certificate

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("CA rotation", self.run, wakes_on=("cluster", "hosts", "group"), wake=self.wakeup.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Watch the cluster state for CA rotations and take part in them, until cancelled."""
        task_status.started()
        while True:
            is_done = False
            try:
                if self._is_state_recent:
                    await self._lead(self.consensus.state)
                    is_done = await self._follow(self.consensus.state)
            except (ProtocolError, RpcError, RefusedError, Unavailable) as error:
                level = logging.DEBUG if str(error) == self._problem else logging.INFO
                log.log(level, "a step in the rotation of the CA is tried again: %s", error)
                self._problem = str(error)
            await self.wakeup.wait(at_most=IDLE_INTERVAL if is_done else RETRY, debounce=SETTLE)

    @property
    def _is_state_recent(self) -> bool:
        """Whether the state may be followed: an old one would bring back the trust in an old CA."""
        consensus = self.consensus
        is_in_touch = consensus.is_current and consensus.raft.leader is not None
        return is_in_touch and consensus.state.cluster.ca_step >= self.renewal.known_step

    async def _lead(self, state: State) -> None:
        consensus, step = self.consensus, state.cluster.ca_step
        if not consensus.is_leader:
            return
        planned = plan_ca(state, consensus.raft.config, self.renewal.identity.current.node)
        if planned == "finish":
            await consensus.submit(FinishCaStep(step=step))
        elif planned is not None:
            new = self.admission.generate_ca(state, has_key=planned == "announce")
            await consensus.submit(AnnounceCa(step=step, next=new))
            if not new.cross:
                log.warning("no host has the key of the CA: the cluster gets a new CA, and needs new join tokens")

    async def _follow(self, state: State) -> bool:
        """Do what the phase asks of this host; return whether nothing is left to do."""
        rotation, renewal = state.cluster.ca_rotation, self.renewal
        if (host := host_of_node(state, renewal.identity.current.node)) is None:
            return True
        if rotation is None:
            return await self._take_role(host)
        trusted = [certificate_from_der(each) for each in trusted_cas(state.cluster)]
        ca_pem = b"".join(map(certificate_to_pem, trusted)).decode()
        if ca_pem != renewal.identity.current.ca_pem:
            await renewal.trust(ca_pem)
        if len(trusted) == 1 and self._closed_for != ca_pem:
            self._close_old_connections(rotation)
            self._closed_for = ca_pem
        if rotation.phase != "trust" and not is_issued_by(renewal.certificate, trusted[0]):
            await renewal.renew()
        if not await self._take_role(host) or (rotation.phase == "issue" and not self.is_api_renewed()):
            return False
        is_due = rotation.phase not in ("asked", "done") and str(host.id) not in rotation.ready
        if host.id in rotation.without or is_due:
            key = key_digest(renewal.certificate)
            await self.consensus.submit(ReportCaStep(node=host.node, step=rotation.step, key=key))
        return True

    async def _take_role(self, host: Host) -> bool:
        """Have peers see a certificate for this host's role; return False while a demoted host must still vote."""
        if host.is_worker != self.renewal.identity.has_worker_certificate:
            if host.is_worker and host.node in self.consensus.raft.config.voters:
                return False
            await self.renewal.renew()
        if self._shown_as_worker != (is_worker := self.renewal.identity.has_worker_certificate):
            self._shown_as_worker = is_worker
            self.link.reconnect()
        return True

    def _close_old_connections(self, rotation: CaRotation) -> None:
        """Close what was opened with a certificate of the old CA, unless a host has one of the new CA for that key."""

        def is_accepted(der: bytes) -> bool:
            certificate = certificate_from_der(der)
            is_demoted = node_id_of(der) in self.consensus.workers and not is_worker_certificate(der)
            is_renewed = key_digest(certificate) in rotation.host_keys and not is_demoted
            return is_renewed or self.renewal.is_trusted(certificate)

        self.link.accept_only(is_accepted)
