"""Admission of new hosts, the cluster's side of a join: checks a host's token and facts, probes it, and admits it.

Any node handles the requests; only the leader signs certificates, both new and renewed.  The CA's key is in the
replicated state, sealed to each voter, and is decrypted only for the moment of signing.
"""

import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from random import Random, SystemRandom

import msgspec
import trio

from node.auth.ring import ring_of
from node.commands import AdmitHost, SealCaKey, SealedRing
from node.config import VERSION
from node.consensus.driver import Consensus
from node.consensus.ports import Transport
from node.membership.preflight import ORCHESTRATION, PairReport, ProbeTarget, no_firewall, probe_pair, target_of
from node.membership.probes import ProbeService
from node.model import AuditEntry, HostFacts, JoinToken, NextCa, RefusedError, State, host_of_node
from node.model.sealing import seal_bytes
from node.parts import Part
from node.peers.rpc import BYTES, PeerCaller, Rpc, RpcError, msgpack_codec
from node.plan.api_names import api_names
from node.plan.facts import cluster_facts, join_entry
from node.plan.leader import seals
from node.plan.tokens import token_of, why_token_refused
from node.replica_ports import MemberView, Unavailable
from node.store.identity import Identity
from protocol.admission import ClusterFacts, check_facts, refusal_of
from protocol.errors import AuthenticityError, DecodeError, ProtocolError
from protocol.ids import NodeId, parse_node_id
from protocol.join import (
    Endpoint,
    Finding,
    GossipKey,
    JoinInfo,
    JoinRefused,
    JoinReply,
    JoinRequest,
    OverlaySettings,
    PreflightReply,
    PreflightRequest,
    decode_join,
    encode_join,
    encode_join_info,
)
from protocol.messages import Kind
from protocol.pki import (
    WORKER_ROLE,
    Certificate,
    PrivateKey,
    certificate_from_der,
    certificate_to_der,
    certificate_to_pem,
    cross_sign,
    issue,
    issue_api,
    key_from_pem,
    key_to_pem,
    new_ca,
    new_key,
    utc,
)
from protocol.probe import derive_probe_key
from protocol.seal import open_sealed
from protocol.swim.messages import Address
lazy from node.model.kubernetes_release import release_of

PROBE_SECONDS = 30.0
"""Seconds for which this node answers a joining host's network probes."""
MAX_JOINS_AT_ONCE = 4
FORWARD_TIMEOUT = 15.0
"""Seconds that a member waits for the leader's reply to a forwarded join request."""
MAX_ENDPOINTS = 64
"""The most member addresses that a joining host is given."""
ROLE = "host"
"""The role written into a manager's certificate."""
CA_CONTEXT = b"corral cluster CA key"
"""The associated data with which the CA's key is encrypted."""

log = logging.getLogger("corral.admission")


class RenewalRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A member's request for a new certificate for its key."""

    csr: bytes
    for_api: bool = False
    """Whether the certificate is for its API, and not for the peer link."""


RENEW = Rpc(Kind.RENEW, msgpack_codec(RenewalRequest), BYTES)
"""The RPC that asks the leader to sign a certificate. The reply is the certificate as DER."""
SEEN_FROM = Rpc(Kind.SEEN_FROM, BYTES, BYTES)
"""The RPC that tells the caller its own IP address, as this node sees it."""
# These carry the messages of protocol.join.  A member forwards a JOIN to the leader as an ADMIT, without reading it.
PREFLIGHT = Rpc(Kind.PREFLIGHT, BYTES, BYTES)
JOIN = Rpc(Kind.JOIN, BYTES, BYTES)
ADMIT = Rpc(Kind.ADMIT, BYTES, BYTES, timeout=FORWARD_TIMEOUT)


def seal_ca_key(ca_key_pem: bytes, seal_key: bytes, rng: Random) -> bytes:
    """Seal the CA key: only the holder of the private half of `seal_key` can open it."""
    return seal_bytes(seal_key, ca_key_pem, CA_CONTEXT, rng)


@dataclass(slots=True, eq=False)
class Admission:
    """The handlers of SEEN_FROM, PREFLIGHT, JOIN, ADMIT and RENEW, and the planner that seals the CA key to voters."""

    identity: Identity
    consensus: Consensus
    transport: Transport
    probes: ProbeService
    overlay_port: int | None
    """The port that a joining host may probe; None without an overlay."""
    now: Callable[[], float]
    limit: trio.Semaphore
    """Limits how many pre-flight checks run at once."""
    audit: Callable[[AuditEntry], None] = lambda entry: None
    """Called with an audit entry for each host that joined, and for each refused token."""
    probe: Callable[[str, ProbeTarget, bytes], Awaitable[PairReport]] = probe_pair
    rng: Random = field(default_factory=SystemRandom)
    describe_firewall: Callable[[], Awaitable[tuple[Finding, ...]]] = no_firewall

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "admission",
            handlers={
                **SEEN_FROM.serve(self.answer_seen_from),
                **PREFLIGHT.serve(self.answer_preflight),
                **JOIN.serve(self.answer_join),
                **ADMIT.serve(self.answer_admit),
                **RENEW.serve(self.answer_renew),
            },
        )

    def join_info(self) -> bytes:
        """Return the body of GET /v1/join, which needs no token."""
        state = self.consensus.state
        alive = [m for m in self._managers() if m.status in ("alive", "suspect")]
        mine = [m for m in alive if m.node == self.identity.node]
        others = [m for m in alive if m.node != self.identity.node]
        info = JoinInfo(
            cluster_id=state.cluster.id,
            ca=certificate_to_pem(certificate_from_der(state.cluster.ca)).decode(),
            peers=tuple(Endpoint(m.address, m.peer_port) for m in (*mine, *others)[:MAX_ENDPOINTS]),
            version=VERSION,
            feature_level=state.feature_level,
            overlay_mode=state.cluster.overlay_mode,
            overlay_network=state.cluster.overlay_network,
            clock=self.now(),
        )
        return encode_join_info(info)

    async def answer_seen_from(self, caller: PeerCaller, payload: bytes) -> bytes:
        """Return the caller's source address as this host sees it."""
        return caller.address.encode()

    async def answer_preflight(self, caller: PeerCaller, payload: bytes) -> bytes:
        """Check the new host's facts, and probe its ports from here."""
        request = decode_join(payload)
        if not isinstance(request, PreflightRequest):
            raise DecodeError("expected a pre-flight request")
        refused = why_token_refused(self.consensus.state, request.token, self.now())
        if refused is not None:
            self.audit(join_entry(self.consensus.state, request.token, caller.address, None, round(self.now() * 1000)))
            return encode_join(refused)
        key = derive_probe_key(request.token.secret.encode(), request.nonce)
        if not self.probes.expect(key, PROBE_SECONDS):
            return encode_join(JoinRefused("busy", "too many hosts are joining just now", "try again in a minute"))
        choice = orchestration_findings(self.consensus.state, int(request.token.environment_id.removeprefix("1a")))
        async with self.limit:
            findings = check_facts(request.facts, self._facts(), self.now())
            if not any(each.check == "address" and not each.ok for each in findings):
                # Probe only if the address is usable.
                findings += (await self.probe(self.identity.name, target_of(request.facts), key)).findings
            findings += await self.describe_firewall()
        findings += choice
        log.info("pre-flight of %s at %s", request.facts.name, caller.address)
        return encode_join(PreflightReply(self.identity.name, findings, self.overlay_port))

    async def answer_join(self, caller: PeerCaller, payload: bytes) -> bytes:
        """Handle a new host's join request: admit the host if this node leads, or else forward it to the leader."""
        if self.consensus.is_leader:
            return await self.answer_admit(caller, payload)
        leader = self.consensus.raft.leader
        if leader is None:
            return encode_join(_no_leader("no leader is known here"))
        try:
            return await ADMIT.call(self.transport, leader, payload)
        except RpcError as error:
            return encode_join(_no_leader(str(error)))

    async def answer_admit(self, caller: PeerCaller, payload: bytes) -> bytes:
        """Admit the host in a join request, and return the encoded reply or refusal. Runs on the leader."""
        request = decode_join(payload)
        if not isinstance(request, JoinRequest):
            raise DecodeError("expected a join request")
        try:
            return encode_join(await self._admit(request))
        except Unavailable as error:
            return encode_join(_no_leader(str(error)))
        except RefusedError as error:
            return encode_join(JoinRefused("bad_request", str(error)))
        except ProtocolError as error:
            return encode_join(JoinRefused("bad_request", f"the certificate request is not good: {error}"))

    async def answer_renew(self, caller: PeerCaller, renewal: RenewalRequest) -> bytes:
        """Sign a new certificate for a member, which has shown its current one."""
        return self.renew(renewal, caller.host(self.consensus.state).node)

    def renew(self, renewal: RenewalRequest, node: NodeId) -> bytes:
        """Return a new certificate, as DER, for an authenticated member."""
        state = self.consensus.state
        host = host_of_node(state, node)
        if not renewal.for_api:
            environment_id, is_worker = (host.environment_id, host.is_worker) if host else (None, False)
            return certificate_to_der(self._sign(renewal.csr, node, environment_id, is_worker=is_worker))
        if host is None or host.is_worker:
            raise AuthenticityError("only the managers of the cluster have an API")
        ca, ca_key = self._authority(state)
        names = api_names(state, host)
        now = utc(self.now())
        return certificate_to_der(issue_api(renewal.csr, node_id=node, names=names, ca=ca, ca_key=ca_key, now=now))

    def plan_seals(self, state: State) -> tuple[SealCaKey, ...]:
        """Return commands that seal the CA key to each voter, or remove the copies of hosts that no longer vote."""
        voters = self.consensus.raft.config.voters
        plan = seals.plan_seals(state, voters, self.identity.node, leads=self.consensus.is_leader)
        step = state.cluster.ca_step
        if plan.take_back:
            return tuple(SealCaKey(node=node, sealed=None, ca_step=step) for node in plan.take_back)
        if not plan.give:
            return ()
        key = self._ca_key_pem(state)
        sealed = {host.node: seal_ca_key(key, host.seal_key, self.rng) for host in plan.give}
        return tuple(SealCaKey(node=node, sealed=copy, ca_step=step) for node, copy in sealed.items())

    def generate_ca(self, state: State, *, has_key: bool) -> NextCa:
        """Return a new CA whose key is encrypted for each voter.

        Pass `has_key` if this node holds the current CA's key. The new CA is then cross-signed with that key.
        """
        key, voters = new_key(), self.consensus.raft.config.voters
        ca = new_ca(state.cluster.id, key, utc(self.now()))
        hosts = [host for host in state.hosts.values() if host.removed is None and host.node in voters]
        return NextCa(
            certificate=certificate_to_der(ca),
            cross=certificate_to_der(cross_sign(ca, *self._authority(state))) if has_key else b"",
            sealed_keys={host.node: seal_ca_key(key_to_pem(key), host.seal_key, self.rng) for host in hosts},
        )

    async def _admit(self, request: JoinRequest) -> JoinReply | JoinRefused:
        state = self.consensus.state
        refused = why_token_refused(state, request.token, self.now())
        refused = refused or refusal_of(check_facts(request.facts, self._facts(), self.now()))
        if refused is not None:
            return refused
        node = parse_node_id(request.facts.node_id)
        environment = state.environments[int(request.token.environment_id.removeprefix("1a"))]
        token = token_of(state, request.token)
        certificate = self._sign(request.csr, node, environment.id, is_worker=token.is_worker)
        command = _admit_command(request, node, token, state)
        if token.is_worker:
            rotation = state.cluster.key_rotation
            box = ring_of(self.identity, rotation).seal_for(request.seal_key, environment.id, self.rng)
            keys = SealedRing(rotation=rotation.number if rotation else 0, box=box)
            command = msgspec.structs.replace(command, worker_keys=keys)
        done = await self.consensus.submit(command)
        log.info("admitted %s (%s) to %s", request.facts.name, node[:8], environment.name)
        now = round(self.now() * 1000)
        self.audit(join_entry(self.consensus.state, request.token, request.facts.advertise, done.id, now))
        # After the admission: each later rotation has a copy for the new host.
        ring = ring_of(self.identity, self.consensus.state.cluster.key_rotation)
        ring = ring.of_workers(environment.id) if token.is_worker else ring
        return JoinReply(
            certificate=certificate_to_der(certificate),
            ca=state.cluster.ca,
            gossip_keys=(GossipKey(ring.newest),),
            cluster_id=state.cluster.id,
            environment_id=f"1a{environment.id}",
            environment_name=environment.name,
            host_id=f"1h{done.id}",
            members=tuple(Endpoint(*address) for address in self._gossip_addresses()),
            overlay=OverlaySettings(
                state.cluster.overlay_mode, state.cluster.overlay_network, request.facts.overlay_port
            ),
        )

    def _facts(self) -> ClusterFacts:
        alive = {m.node for m in self.consensus.members.values() if m.status in ("alive", "suspect")}
        return cluster_facts(self.consensus.state, alive=alive, version=VERSION)

    def _sign(self, csr: bytes, node: NodeId, environment_id: int | None, *, is_worker: bool) -> Certificate:
        ca, ca_key = self._authority(self.consensus.state)
        where = None if environment_id is None else f"1a{environment_id}"
        role = WORKER_ROLE if is_worker else ROLE
        return issue(csr, node_id=node, role=role, environment_id=where, ca=ca, ca_key=ca_key, now=utc(self.now()))

    def _authority(self, state: State) -> tuple[Certificate, PrivateKey]:
        return certificate_from_der(state.cluster.ca), key_from_pem(self._ca_key_pem(state))

    def _ca_key_pem(self, state: State) -> bytes:
        sealed = state.sealed_ca_keys.get(self.identity.node)
        if sealed is None:
            raise Unavailable("the leader has not received the cluster's signing key yet; try again in a moment")
        return open_sealed(self.identity.seal_private, sealed, context=CA_CONTEXT)

    def _managers(self) -> list[MemberView]:
        """Only they may see a token, and only with them can every host gossip."""
        workers = {host.node for host in self.consensus.state.hosts.values() if host.is_worker}
        return [member for member in self.consensus.members.values() if member.node not in workers]

    def _gossip_addresses(self) -> list[Address]:
        alive = [m for m in self._managers() if m.status == "alive"]
        return [Address(member.address, member.peer_port) for member in alive[:MAX_ENDPOINTS]]


def orchestration_findings(state: State, environment_id: int) -> tuple[Finding, ...]:
    """Return a finding that names the environment's orchestrator, if that is Kubernetes or Swarm.

    The joining host then checks its own prerequisites with node.capabilities.orchestrators.checks.
    """
    choice: str = state.environments[environment_id].orchestration
    if choice == "kubernetes":
        choice += f" {release_of(state, environment_id).version}"
    return () if choice == "cattle" else (Finding(ORCHESTRATION, "ok", choice),)


def _no_leader(why: str) -> JoinRefused:
    return JoinRefused("no_leader", why, "see `node status` on a member; a majority of the voters must be up")


def _admit_command(request: JoinRequest, node: NodeId, token: JoinToken, state: State) -> AdmitHost:
    """Return the command that admits a host."""
    facts = request.facts
    return AdmitHost(
        uuid=f"{node[:8]}-{node[8:12]}-{node[12:16]}-{node[16:20]}-{node[20:]}",
        environment_id=token.environment_id,
        node=node,
        name=facts.name,
        address=facts.advertise,
        peer_port=facts.peer_port,
        api_port=facts.api_port,
        overlay_port=facts.overlay_port,
        overlay_key=request.wireguard_key,
        seal_key=request.seal_key,
        labels=dict(request.labels),
        facts=HostFacts(docker_version=facts.docker_version, docker_api=facts.docker_api, node_version=facts.version),
        ca_step=state.cluster.ca_step,
        counted_token=None if token.uses_left is None else token.id,
    )
