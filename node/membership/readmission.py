"""Brings back a host whose certificate has ended, or is of a CA that was replaced: both sides of protocol.readmission.

A host without a leader looks whether that is the reason, and asks.  The leader signs after an administrator's yes.  The
host believes only members with a certificate of a CA that it trusts, or of the one that root on it has named.
"""

import hmac
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

import trio
from msgspec.structs import replace

from node.consensus.driver import Consensus
from node.membership.admission import Admission, Renewal
from node.membership.certificate_renewal import CertificateRenewal
from node.membership.conversation import Conversation, OtherCaError
from node.model import Host, RefusedError, host_of_node
from node.model.sealing import seal_bytes
from node.parts import Part
from node.peers.link import Link
from node.peers.outbox import NETWORK_ERRORS
from node.peers.rpc import PeerCaller, Rpc, Senders, msgpack_codec
from node.plan.authority import is_readmitted, trusted_cas
from node.ports import Unavailable
from node.runtime.wakeup import Wakeup
from protocol import pki
from protocol.errors import AuthenticityError, ProtocolError
from protocol.ids import NodeId
from protocol.join import Endpoint
from protocol.messages import Kind
from protocol.readmission import ReadmitReply, ReadmitRequest, challenge_context
from protocol.seal import open_sealed

Connect = Callable[[Sequence[Endpoint], str], Awaitable[Conversation]]

PATIENCE = 3.0
"""Seconds without a leader before a host looks for the reason."""
ASK_EVERY = 5.0
ASK_TIMEOUT = 10.0
SHOWN = 60.0
"""Seconds for which a member shows that a host asks."""
MAX_ASKED = 16
AT_REST = 3600.0

log = logging.getLogger("corral.certificate")


READMIT = Rpc(
    Kind.READMIT,
    msgpack_codec(ReadmitRequest),
    msgpack_codec(ReadmitReply),
    timeout=ASK_TIMEOUT,
    senders=Senders.HOSTS_AND_STRANGERS,
)


@dataclass(slots=True, eq=False)
class Readmission:
    """The members' side: the leader decides, and the others pass requests on."""

    consensus: Consensus
    link: Link
    admission: Admission
    _asking: dict[NodeId, tuple[str, float]] = field(default_factory=dict)
    """Hosts that have proved who they are: from where, and when."""

    @property
    def part(self) -> Part:
        return Part("readmission", handlers=READMIT.serve(self.answer), alarms=lambda: self.alarms)

    @property
    def alarms(self) -> list[str]:
        """The hosts that wait for a yes, and those that have another CA."""
        if not (self._asking or self.link.with_other_ca) or self.consensus.raft.leader is None:
            return []
        state = self.consensus.state
        others = [host_of_node(state, node) for node in sorted(self.link.with_other_ca - {*self._asking})]
        return self._describe_asking() + [
            f"{host.name} has another CA: if it has missed a rotation, see `node host readmit {host.name}`; "
            "if `node recover` ran there, this host was given up"
            for host in others
            if host is not None
        ]

    def _describe_asking(self) -> list[str]:
        return [
            f"{host.name} at {address} has no valid certificate, and asks to return: `node host readmit {host.name}`"
            for node, (address, at) in self._asking.items()
            if trio.current_time() < at + SHOWN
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
            self._asking[node] = (request.address, trio.current_time())
        elif reply.verdict == "granted":
            self._asking.pop(node, None)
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
        certificate = self.admission.renew(Renewal(request.csr), node)
        log.info("readmitted %s at %s", host.name, request.address)
        return ReadmitReply("granted", certificate=certificate, ca_step=state.cluster.ca_step)

    def _seal(self, host: Host, proof: bytes, context: bytes) -> bytes:
        try:
            return seal_bytes(host.seal_key, proof, context, self.admission.rng)
        except ValueError:
            raise AuthenticityError("this host has no key by which it could be recognised") from None


@dataclass(slots=True, eq=False)
class Rejoiner:
    """The side of the host that is locked out."""

    consensus: Consensus
    renewal: CertificateRenewal
    connect: Connect
    wakeup: Wakeup = field(default_factory=Wakeup)
    has_met_leader: bool = False
    """Whether a leader has turned down the latest request."""
    _named: tuple[str, tuple[Endpoint, ...]] | None = None
    """The CA that root on this host has named, and where members are."""
    _alarm: str = ""

    @property
    def part(self) -> Part:
        return Part("rejoining", self.run, wakes_on=("group",), wake=self.wakeup.set, alarms=lambda: self.alarms)

    @property
    def alarms(self) -> tuple[str, ...]:
        """Why this host is locked out, and what to run."""
        return (self._alarm,) if self._alarm and self.consensus.raft.leader is None else ()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Ask whenever this host has no leader, until cancelled."""
        task_status.started()
        while True:
            if self.consensus.raft.leader is not None:
                self._alarm, self._named, self.has_met_leader = "", None, False
                await self.wakeup.wait(at_most=AT_REST)
                await trio.sleep(PATIENCE)
                continue
            await self.ask_members()
            await self.wakeup.wait(at_most=ASK_EVERY, apart=1.0)

    async def rejoin(self, ca_pem: str | None, peers: Sequence[Endpoint]) -> None:
        """Root's word on this host: believe the members with this CA; without one, sign with this host's own key."""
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
        """Ask all at once: each then shows that this host asks."""
        me, verdicts = self.renewal.identity.current, set[str]()
        hosts = [host for host in self.consensus.state.hosts.values() if host.removed is None and host.node != me.node]
        hosts.sort(key=lambda host: host.node not in self.consensus.raft.config.voters)
        ca_pem, peers = self._named or (me.ca_pem, [Endpoint(host.address, host.peer_port) for host in hosts])

        async def ask(peer: Endpoint) -> None:
            with trio.move_on_after(ASK_TIMEOUT), suppress(ProtocolError, trio.TooSlowError, *NETWORK_ERRORS):
                verdicts.add(await self._ask(peer, ca_pem))

        async with trio.open_nursery() as nursery:
            for peer in peers[:MAX_ASKED]:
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
            # A certificate of the only CA that both sides know needs no question.
            if not (self._named or self._has_ended or len(pki.certificates_from_pem(ca_pem)) > 1):
                return "valid"
            return await self._converse(conversation, ca_pem)
        finally:
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(conversation.stream)

    async def _converse(self, conversation: Conversation, ca_pem: str) -> str:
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
    def _has_ended(self) -> bool:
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
        if self._has_ended:
            own = "`node cluster rejoin` on each voter if their certificates have ended too"
            return f"THIS HOST'S CERTIFICATE HAS ENDED, or its clock is wrong: {readmit}; first {own}"
        return ""
