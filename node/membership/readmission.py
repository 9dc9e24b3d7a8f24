"""Readmission of a host whose certificate has expired or is from a replaced CA: both sides of protocol.readmission.

A host without a leader checks whether its certificate is the cause, and requests a new one.  The leader signs it after
an administrator approves.  The host trusts only members whose certificate is from a CA that it already trusts, or from
the CA that its root user has specified.
"""

import hmac
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

import trio
from msgspec.structs import replace

from node.consensus.driver import Consensus
from node.membership.admission import Admission, RenewalRequest
from node.membership.certificate_renewal import CertificateRenewal
from node.membership.conversation import AnonymousConnection, OtherCaError
from node.model import Host, RefusedError, host_of_node
from node.model.sealing import seal_bytes
from node.parts import Part
from node.peers.link import Link
from node.peers.outbox import NETWORK_ERRORS
from node.peers.rpc import PeerCaller, Rpc, msgpack_codec
from node.plan.authority import is_readmitted, trusted_cas
from node.replica_ports import Unavailable
from node.runtime.wakeup import Wakeup
from protocol import pki
from protocol.errors import AuthenticityError, ProtocolError
from protocol.ids import NodeId
from protocol.join import Endpoint
from protocol.messages import Kind
from protocol.readmission import ReadmitReply, ReadmitRequest, challenge_context
from protocol.seal import open_sealed

Connect = Callable[[Sequence[Endpoint], str], Awaitable[AnonymousConnection]]
"""Connects to one of the endpoints without a client certificate, trusting the CAs in the given PEM text."""

NO_LEADER_GRACE = 3.0
"""Seconds without a leader before a host looks for the reason."""
REQUEST_INTERVAL = 5.0
"""Seconds between two rounds of readmission requests while this host has no leader."""
REQUEST_TIMEOUT = 10.0
REQUEST_ALARM_SECONDS = 60.0
"""How long a member shows an alarm after a host's latest readmission request."""
MAX_QUERIED_HOSTS = 16
IDLE_INTERVAL = 3600.0
"""The most seconds between two checks while this host has a leader."""

log = logging.getLogger("corral.certificate")


READMIT = Rpc(
    Kind.READMIT,
    msgpack_codec(ReadmitRequest),
    msgpack_codec(ReadmitReply),
    timeout=REQUEST_TIMEOUT,
)
"""The RPC with which a host that has no valid certificate asks for a new one."""


@dataclass(slots=True, eq=False)
class Readmission:
    """Serves readmission requests: the leader decides, and other members forward to it."""

    consensus: Consensus
    link: Link
    admission: Admission
    _pending: dict[NodeId, tuple[str, float]] = field(default_factory=dict)
    """Authenticated hosts that await approval, with the address and time of their latest request."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("readmission", handlers=READMIT.serve(self.answer), alarms=lambda: self.alarms)

    @property
    def alarms(self) -> list[str]:
        """Alarms for hosts that await approval, and for hosts that use another CA."""
        if not (self._pending or self.link.with_other_ca) or self.consensus.raft.leader is None:
            return []
        state = self.consensus.state
        others = [host_of_node(state, node) for node in sorted(self.link.with_other_ca - {*self._pending})]
        return self._describe_pending() + [
            f"{host.name} has another CA: if it has missed a rotation, see `node host readmit {host.name}`; "
            "if `node recover` ran there, this host was given up"
            for host in others
            if host is not None
        ]

    def _describe_pending(self) -> list[str]:
        return [
            f"{host.name} at {address} has no valid certificate, and asks to return: `node host readmit {host.name}`"
            for node, (address, at) in self._pending.items()
            if trio.current_time() < at + REQUEST_ALARM_SECONDS
            and (host := host_of_node(self.consensus.state, node)) is not None
            and not is_readmitted(host, round(self.admission.now() * 1000))
        ]

    async def answer(self, caller: PeerCaller, request: ReadmitRequest) -> ReadmitReply:
        """Decide on a READMIT request, or forward it to the leader."""
        leader = self.consensus.raft.leader
        node = pki.node_id_of(request.certificate)
        if caller.node is None:
            request = replace(request, address=caller.address)
        if self.consensus.leads_currently:
            reply = self._decide(node, request)
        elif leader is None or self.consensus.is_leader or caller.node is not None:
            raise Unavailable("no leader is known")
        else:
            reply = await READMIT.call(self.link, leader, request)
        if reply.verdict == "waiting":
            self._pending[node] = (request.address, trio.current_time())
        elif reply.verdict == "granted":
            self._pending.pop(node, None)
        return reply

    def _decide(self, node: NodeId, request: ReadmitRequest) -> ReadmitReply:
        state, now = self.consensus.state, self.admission.now()
        if (host := host_of_node(state, node)) is None:
            return ReadmitReply("removed")
        shown, trusted = pki.certificate_from_der(request.certificate), trusted_cas(state.cluster)
        if any(pki.is_issued_by(shown, pki.certificate_from_der(ca), pki.utc(now)) for ca in trusted):
            return ReadmitReply("valid", ca_step=state.cluster.ca_step)
        context = challenge_context(request.csr)
        proof = hmac.digest(self.admission.identity.seal_private, node.encode() + context, "sha256")
        if not hmac.compare_digest(proof, request.proof):
            return ReadmitReply("challenge", challenge=self._seal(host, proof, context))
        if not is_readmitted(host, round(now * 1000)):
            return ReadmitReply("waiting")
        certificate = self.admission.renew(RenewalRequest(request.csr), node)
        log.info("readmitted %s at %s", host.name, request.address)
        return ReadmitReply("granted", certificate=certificate, ca_step=state.cluster.ca_step)

    def _seal(self, host: Host, proof: bytes, context: bytes) -> bytes:
        try:
            return seal_bytes(host.seal_key, proof, context, self.admission.rng)
        except ValueError:
            raise AuthenticityError("this host has no key by which it could be recognised") from None


@dataclass(slots=True, eq=False)
class Rejoiner:
    """Requests readmission for this host while it is locked out of the cluster."""

    consensus: Consensus
    renewal: CertificateRenewal
    connect: Connect
    wakeup: Wakeup = field(default_factory=Wakeup)
    has_met_leader: bool = False
    """Whether the latest request reached a leader but was not granted.

    This shows that the cluster still has a quorum.
    """
    _named: tuple[str, tuple[Endpoint, ...]] | None = None
    """The CA that root on this host has named, and where members are."""
    _alarm: str = ""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("rejoining", self.run, wakes_on=("group",), wake=self.wakeup.set, alarms=lambda: self.alarms)

    @property
    def alarms(self) -> tuple[str, ...]:
        """Why this host is locked out, and what to run."""
        return (self._alarm,) if self._alarm and self.consensus.raft.leader is None else ()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Contact the members whenever this host has no leader, until cancelled."""
        task_status.started()
        while True:
            if self.consensus.raft.leader is not None:
                self._alarm, self._named, self.has_met_leader = "", None, False
                await self.wakeup.wait(at_most=IDLE_INTERVAL)
                await trio.sleep(NO_LEADER_GRACE)
                continue
            await self.ask_members()
            await self.wakeup.wait(at_most=REQUEST_INTERVAL, min_interval=1.0)

    async def rejoin(self, ca_pem: str | None, peers: Sequence[Endpoint]) -> None:
        """Handle `node cluster rejoin`: make `run` request readmission from `peers`, trusting `ca_pem`.

        This does not wait for the outcome. Without `ca_pem`, it instead signs a new certificate with this host's own
        copy of the CA key. Raises RefusedError if this host has a leader.
        """
        if self.consensus.raft.leader is not None:
            raise RefusedError("Conflict", "this host has a leader, so it is not locked out: see `node status`")
        if ca_pem is None:
            await self.renewal.sign_own()
            return
        ca = pki.certificate_from_pem(ca_pem.encode())
        if ca.subject != self.renewal.certificate.issuer:
            raise RefusedError("Conflict", "this is the CA of another cluster: use the URL of a host of this one")
        self._named = (pki.certificate_to_pem(ca).decode(), tuple(peers))
        self.wakeup.set()

    async def ask_members(self) -> None:
        """Request readmission from several members concurrently, so that each of them shows the alarm."""
        me, verdicts = self.renewal.identity.current, set[str]()
        hosts = [host for host in self.consensus.state.hosts.values() if host.removed is None and host.node != me.node]
        hosts.sort(key=lambda host: host.node not in self.consensus.raft.config.voters)
        ca_pem, peers = self._named or (me.ca_pem, [Endpoint(host.address, host.peer_port) for host in hosts])

        async def ask(peer: Endpoint) -> None:
            with trio.move_on_after(REQUEST_TIMEOUT), suppress(ProtocolError, trio.TooSlowError, *NETWORK_ERRORS):
                verdicts.add(await self._ask(peer, ca_pem))

        async with trio.open_nursery() as nursery:
            for peer in peers[:MAX_QUERIED_HOSTS]:
                nursery.start_soon(ask, peer)
        if (alarm := self._describe(verdicts)) not in ("", self._alarm):
            log.error("%s", alarm)
        self._alarm, self.has_met_leader = alarm, not verdicts.isdisjoint(("waiting", "removed", "unknown"))

    async def _ask(self, peer: Endpoint, ca_pem: str) -> str:
        try:
            conversation = await self.connect([peer], ca_pem)
        except OtherCaError:
            return "other CA"
        try:
            # No request is needed if our certificate is unexpired and the peer uses the only CA that we trust.
            if not (self._named or self._has_expired or len(pki.certificates_from_pem(ca_pem)) > 1):
                return "valid"
            return await self._request_readmission(conversation, ca_pem)
        finally:
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(conversation.stream)

    async def _request_readmission(self, conversation: AnonymousConnection, ca_pem: str) -> str:
        me = self.renewal.identity.current
        csr = pki.new_csr(me.node, pki.key_from_pem(me.key_pem.encode()))
        request = ReadmitRequest(pki.certificate_to_der(self.renewal.certificate), csr)
        reply = READMIT.reply.decode(await conversation.exchange(Kind.READMIT, READMIT.request.encode(request)))
        if reply.verdict == "challenge":
            try:
                proof = open_sealed(me.seal_private, reply.challenge, context=challenge_context(csr))
            except AuthenticityError:
                return "unknown"
            payload = READMIT.request.encode(replace(request, proof=proof))
            reply = READMIT.reply.decode(await conversation.exchange(Kind.READMIT, payload))
        if reply.verdict == "granted" or (reply.verdict == "valid" and self._named):
            await self.renewal.take_readmission(reply, ca_pem)
        return reply.verdict

    @property
    def _has_expired(self) -> bool:
        return self.renewal.now() > self.renewal.certificate.not_valid_after_utc.timestamp()

    def _describe(self, verdicts: set[str]) -> str:
        readmit = f"run `node host readmit {self.renewal.identity.current.name}` on a host of the cluster"
        if "granted" in verdicts:
            return ""
        if "removed" in verdicts:
            return "THIS HOST WAS REMOVED from the cluster: `node leave --force` here, then join again"
        if "unknown" in verdicts:
            return "THIS HOST HAS OTHER KEYS than the cluster knows: `node leave --force` here, then join again"
        if "waiting" in verdicts:
            return f"THIS HOST HAS NO VALID CERTIFICATE, and asks to return: {readmit}"
        if "other CA" in verdicts and "valid" not in verdicts:
            return f"THE OTHER HOSTS HAVE ANOTHER CA: {readmit}, and then here the command that it prints"
        if self._has_expired:
            own = "`node cluster rejoin` on each voter if their certificates have ended too"
            return f"THIS HOST'S CERTIFICATE HAS ENDED, or its clock is wrong: {readmit}; first {own}"
        return ""
