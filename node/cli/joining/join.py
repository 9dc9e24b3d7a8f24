"""The joining host's side of a join: verify the cluster, run the checks of both sides, then ask to be admitted.

Nothing is written before all checks have passed, so a failed check leaves no trace. The token carries the digest of the
cluster's CA; its secret is sent only over TLS, to a member with a certificate of that CA.

A member is a host that is already in the cluster. It sends probes (test messages) to the joining host's ports. The
overlay is the container network between hosts. The identity is a host's id, certificates and keys.
"""

import os
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from ipaddress import ip_address

import msgspec
import trio

from node.cli.joining import nat
from node.cli.joining.host_io import THIS_HOST, JoinHostIO
from node.config import DEFAULT_API_TLS, FEATURE_LEVEL, OVERLAY_PORTS, VERSION, ApiTls, Folders
from node.membership.conversation import AnonymousConnection, WrongTimeError
from node.membership.preflight import (
    ORCHESTRATION,
    LocalRequirements,
    PairReport,
    ProbeTarget,
    ask_docker,
    merge_directions,
)
from node.peers.outbox import NETWORK_ERRORS
from node.plan.host import firewall_advice
from node.plan.host.firewall_advice import advise_ports
from node.ports import EngineVersion
from node.store.errors import StoreFailedError
from node.store.identity import DataFolder, Identity
from protocol.admission import check_info, check_served_ca, proof_of, refusal_of
from protocol.errors import AuthenticityError, DecodeError, ProtocolError
from protocol.ids import NodeId, new_node_id
from protocol.join import (
    Finding,
    JoinFacts,
    JoinInfo,
    JoinRefused,
    JoinReply,
    JoinRequest,
    KernelFeatures,
    PreflightReply,
    PreflightRequest,
    TokenProof,
    decode_join_info,
)
from protocol.messages import Kind
from protocol.pki import (
    ca_digest,
    certificate_from_der,
    certificate_from_pem,
    certificate_to_pem,
    key_to_pem,
    new_csr,
    new_key,
    node_id_of,
    utc,
    verify_issued_by,
    verify_key,
)
from protocol.probe import ProbeKeys, derive_probe_key
from protocol.seal import new_private_key, public_of
from protocol.tokens import parse_token
lazy from node.cli.joining.leftovers import Leftovers, LeftoversError

PROBE_SECONDS = 60.0
"""Seconds for which this host accepts the probes of one preflight check."""
NONCE_BYTES = 16
"""Length of the nonce from which, with the token's secret, the key for probes is derived."""


class JoinRefusedError(Exception):
    """The join was refused or has failed; `findings` holds the related check results, if any.

    If it fails after the checks, leftovers may already be removed, and the cluster may have admitted this host.
    """

    def __init__(self, message: str, try_: str, findings: Sequence[Finding] = ()) -> None:
        super().__init__(message)
        self.try_ = try_
        """Advice on what the user should do next."""
        self.findings = tuple(findings)


@dataclass(frozen=True, slots=True)
class JoinSettings:
    """The settings of the joining host, and facts about it."""

    name: str
    address: str
    """The address to advertise; empty to use the source address that the cluster observes."""
    underlay_mtu: int
    """The MTU of the real network between the hosts."""
    addresses: tuple[str, ...]
    """All IP addresses of this host's interfaces."""
    api_port: int
    peer_port: int
    overlay_port: int | None
    """The overlay's UDP port; None for the default of the overlay mode."""
    labels: dict[str, str]
    kernel: KernelFeatures
    range_in_use: Callable[[str], tuple[str, ...]]
    """Takes a CIDR, and returns a description of each route on this host that overlaps it."""
    bind: str = "0.0.0.0"
    """The address that the daemon will listen on."""
    api_tls: ApiTls = DEFAULT_API_TLS
    dns_listen: tuple[str, ...] = ()
    """Where the DNS server will listen."""
    has_overlay: bool = True
    """Whether the overlay is needed; false with the simulated container engine, which needs no kernel features."""
    leftovers: Leftovers | None = None
    """Containers and networks from an earlier cluster membership, which are removed before this host is admitted."""
    mtu_at: Callable[[str], int] | None = None
    """A function that takes an address to advertise, and returns the `underlay_mtu` that goes with it.

    It is called when the join falls back from `address` to the source address that the cluster observes, as behind NAT.
    None disables that fallback, because the user has chosen `address` explicitly.
    """


def probe_address(joining: JoinSettings) -> str:
    """Return the address on which to answer probes until the daemon listens.

    The prober ignores answers from other addresses than the one it asked.  A socket bound to all addresses answers from
    an address that the kernel picks, so bind to the advertised one if it is on this host.
    """
    if ip_address(joining.bind).is_unspecified and joining.address in joining.addresses:
        return joining.address
    return joining.bind


class JoinResult(msgspec.Struct, frozen=True):
    """The result of a join."""

    identity: Identity
    environment: str
    """The environment's name."""
    host_id: str
    """The new host's API id, such as `1h2`."""


async def join_cluster(
    folders: Folders,
    joining: JoinSettings,
    *,
    url: str,
    token_text: str,
    fetch: Callable[[str], Awaitable[bytes]],
    ask_version: Callable[[], Awaitable[EngineVersion]],
    say: Callable[[Sequence[Finding]], None],
    now: Callable[[], float],
    host_io: JoinHostIO = THIS_HOST,
) -> JoinResult:
    """Run the preflight checks, join the cluster at the API `url`, and write this host's identity.

    The caller must hold the data folder's lock. `token_text` is the join token. `fetch` downloads the cluster's join
    information, given `url`. `ask_version` returns the Docker engine's version, `say` shows check results to the user,
    and `now` returns Unix time in seconds.

    Raises JoinRefusedError if the join fails. A failed check leaves everything as it was. Once all checks have passed,
    `joining.leftovers` are removed, even if the cluster then refuses this host.
    """
    try:
        token = parse_token(token_text)
        info = decode_join_info(await fetch(url))
        ca = certificate_from_pem(info.ca.encode())
    except ProtocolError as error:
        raise JoinRefusedError(str(error), "see that URL and token are those printed by `node token create`") from None
    if refused := check_served_ca(token, ca_digest(ca), url):
        raise JoinRefusedError(refused.message, refused.try_)
    node = new_node_id(host_io.rng)
    facts, own = await _check_this_host(folders, joining, node, info, ask_version, now(), host_io=host_io)
    say(own)
    _stop_if_refused(refusal_of(own), own)
    attempt = _Attempt(joining, node, facts, own=own, now=now, host_io=host_io)
    # Trust only the certificate that the digest covers: a man in the middle could have appended a CA of its own.
    connect = partial(_conversation, host_io, info, certificate_to_pem(ca).decode(), own)
    found = await attempt.settle_address(connect, proof_of(token), info)
    choice = next((each.detail for each in found if each.check == ORCHESTRATION), None)
    if choice is not None and joining.has_overlay:
        found += await host_io.check_orchestrator(choice, info.overlay_network)
    say(found)
    _stop_if_refused(refusal_of(found), found)
    if joining.leftovers is not None and (cleared := await _clear(joining.leftovers)) is not None:
        say((cleared,))
    # Use a new connection: members do not keep one open for as long as the cleanup takes.
    async with connect() as conversation:
        joined = await attempt.join(conversation, proof_of(token), ca_digest(ca))
    try:
        await host_io.write(DataFolder(folders.data), joined.identity)
    except (OSError, StoreFailedError) as error:
        advice = f"make room, `node host rm {joining.name}` on a member, and join again"
        why = f"the cluster admitted this host, and that could not be written down here: {error}"
        raise JoinRefusedError(why, advice) from None
    return joined


@asynccontextmanager
async def _conversation(
    host_io: JoinHostIO, info: JoinInfo, ca_pem: str, own: tuple[Finding, ...]
) -> AsyncIterator[AnonymousConnection]:
    """Connect to a member; errors in between become a JoinRefusedError."""
    try:
        conversation = await host_io.connect(info.peers, ca_pem)
    except WrongTimeError as error:
        raise JoinRefusedError(
            str(error), "set the clock; if it is right, run `node doctor` on that member", own
        ) from None
    except ProtocolError as error:
        advice = (
            "open the peer port (TCP 8090) on the members and see that they are up: `node status` there; "
            "behind the same NAT as they, this host needs hairpin NAT"
        )
        raise JoinRefusedError(str(error), advice, own) from None
    try:
        yield conversation
    except (ProtocolError, trio.TooSlowError, *NETWORK_ERRORS) as error:
        raise JoinRefusedError(
            f"the conversation with {conversation.address} broke off: {error}", "try again"
        ) from None
    finally:
        with trio.CancelScope(shield=True):
            await trio.aclose_forcefully(conversation.stream)


async def _clear(leftovers: Leftovers) -> Finding | None:
    try:
        return await leftovers.remove()
    except LeftoversError as error:
        raise JoinRefusedError(f"a former membership is in the way: {error}", "that, then join again") from None


@dataclass(slots=True)
class _Attempt:
    """One attempt to join."""

    joining: JoinSettings
    node: NodeId
    facts: JoinFacts
    own: tuple[Finding, ...]
    """Findings that were already shown to the user."""
    now: Callable[[], float]
    host_io: JoinHostIO

    def _facts_now(self) -> JoinFacts:
        """Return the facts with the current time; the member would mistake an old reading for clock skew."""
        return msgspec.structs.replace(self.facts, clock=self.now())

    async def settle_address(
        self, connect: Callable[[], AbstractAsyncContextManager[AnonymousConnection]], proof: TokenProof, info: JoinInfo
    ) -> tuple[Finding, ...]:
        """Choose the address to advertise, and return the preflight findings for it.

        If this host has no address or is unreachable at it, try the source address that the member observes.
        """
        own, mtu_at = self.joining.address, self.joining.mtu_at
        async with connect() as conversation:
            observed = await nat.fetch_observed_address(conversation) if mtu_at is not None else None
            found = await self.preflight(conversation, proof) if own else ()
        if observed is None or mtu_at is None:
            why = "the cluster did not tell this host its address"
            return found if own else (Finding("address", "fail", why, "give --advertise ADDRESS"),)
        if own and observed in (own, *self.joining.addresses):
            return found
        if own and not nat.is_unreachable(self.facts, found):
            return (*found, nat.private_address_warning(own, observed))
        self.joining = replace(self.joining, address=observed, underlay_mtu=mtu_at(observed))
        self.facts = msgspec.structs.replace(self.facts, advertise=observed, underlay_mtu=self.joining.underlay_mtu)
        async with connect() as conversation:
            found = await self.preflight(conversation, proof)
        return (*nat.assess_observed_address(self.facts, found), await nat.check_members(info.peers))

    async def preflight(self, conversation: AnonymousConnection, proof: TokenProof) -> tuple[Finding, ...]:
        """Answer the member's probes while it checks this host, then probe the member."""
        nonce = secrets.token_bytes(NONCE_BYTES)
        key = derive_probe_key(proof.secret.encode(), nonce)
        keys = ProbeKeys()
        keys.expect(key, trio.current_time(), trio.current_time() + PROBE_SECONDS)
        listener = self.host_io.listener(keys, self.facts, probe_address(self.joining))
        failure: Exception | None = None
        async with trio.open_nursery() as nursery:
            # Raised outside the nursery, which would wrap it into a group.
            try:
                await nursery.start(listener.run)
                request = PreflightRequest(proof, self._facts_now(), nonce)
                reply, report = await self._exchange(conversation, request, key)
            except (JoinRefusedError, ProtocolError, trio.TooSlowError, *NETWORK_ERRORS) as error:
                failure = error
            nursery.cancel_scope.cancel()
        if failure is not None:
            raise failure
        shown = {(finding.check, finding.level) for finding in self.own}
        # "Free on this host" and "reachable from the member" have the same title; the second is news.
        shown -= {(finding.check, "ok") for finding in report.findings}
        news = [finding for finding in reply.findings if (finding.check, finding.level) not in shown or not finding.ok]
        news = [finding for finding in news if finding.check != firewall_advice.CHECK]
        here = advise_ports(news, self.own, self.joining.name)
        return merge_directions(here, advise_ports(report.findings, reply.findings, reply.name))

    async def _exchange(
        self, conversation: AnonymousConnection, request: PreflightRequest, key: bytes
    ) -> tuple[PreflightReply, PairReport]:
        reply = await conversation.ask(Kind.PREFLIGHT, request)
        if isinstance(reply, JoinRefused):
            raise JoinRefusedError(reply.message, reply.try_)
        if not isinstance(reply, PreflightReply):
            raise DecodeError("the member answered something else than a pre-flight")
        target = ProbeTarget(
            reply.name,
            conversation.address,
            conversation.port,
            reply.overlay_port if self.joining.has_overlay else None,
            mtu=self.joining.underlay_mtu,
        )
        return reply, await self.host_io.probe(self.joining.name, target, key)

    async def join(self, conversation: AnonymousConnection, proof: TokenProof, digest: bytes) -> JoinResult:
        """Ask to be admitted, and verify the certificates in the reply."""
        key = new_key()
        overlay_private = new_private_key(secrets.token_bytes(32))
        seal_private = new_private_key(secrets.token_bytes(32))
        request = JoinRequest(
            token=proof,
            csr=new_csr(self.node, key),
            facts=self._facts_now(),
            wireguard_key=public_of(overlay_private),
            seal_key=public_of(seal_private),
            labels=self.joining.labels,
        )
        reply = await conversation.ask(Kind.JOIN, request)
        if isinstance(reply, JoinRefused):
            raise JoinRefusedError(reply.message, reply.try_)
        if not isinstance(reply, JoinReply):
            raise DecodeError("the member answered something else than a join")
        ca, certificate = certificate_from_der(reply.ca), certificate_from_der(reply.certificate)
        if ca_digest(ca) != digest or node_id_of(reply.certificate) != self.node:
            raise AuthenticityError("the member handed out a certificate of another cluster or for another node")
        verify_issued_by(certificate, ca, utc(self.now()))
        verify_key(certificate, key)
        identity = Identity(
            node=self.node,
            name=self.facts.name,
            cluster_id=reply.cluster_id,
            environment_id=int(reply.environment_id.removeprefix("1a")),
            ca_pem=certificate_to_pem(ca).decode(),
            certificate_pem=certificate_to_pem(certificate).decode(),
            key_pem=key_to_pem(key).decode(),
            gossip_key=reply.gossip_keys[0].key,
            overlay_private=overlay_private,
            seal_private=seal_private,
            overlay_network=reply.overlay.network,
            overlay_mode=reply.overlay.mode,
            address=self.facts.advertise,
            address_is_own=self.facts.advertise in self.facts.addresses,
            peer_port=self.facts.peer_port,
            api_port=self.joining.api_port,
            overlay_port=self.facts.overlay_port,
            api_tls=self.joining.api_tls,
            seeds=tuple((member.address, member.port) for member in reply.members),
        )
        return JoinResult(identity, reply.environment_name, reply.host_id)


async def _check_this_host(
    folders: Folders,
    joining: JoinSettings,
    node: NodeId,
    info: JoinInfo,
    ask_version: Callable[[], Awaitable[EngineVersion]],
    now: float,
    *,
    host_io: JoinHostIO = THIS_HOST,
) -> tuple[JoinFacts, tuple[Finding, ...]]:
    """Return this host's facts, and the findings of the checks that need no other host."""
    overlay_port = joining.overlay_port or OVERLAY_PORTS[info.overlay_mode]
    in_use = joining.range_in_use(info.overlay_network) if joining.has_overlay else ()
    local = LocalRequirements(
        data_dir=folders.data,
        api_port=joining.api_port,
        peer_port=joining.peer_port,
        overlay_port=overlay_port if joining.has_overlay else None,
        kernel=joining.kernel,
        overlay_mode=info.overlay_mode,
        overlay_network=info.overlay_network,
        range_in_use=in_use,
        tunnel_port=joining.leftovers.overlay.port if joining.leftovers else None,
        # The in-memory engine needs neither kernel features nor root.
        euid=os.geteuid() if joining.has_overlay else 0,
        address=joining.bind,
        dns_listen=joining.dns_listen,
        dns_socket=folders.dns_socket,
    )
    findings = await host_io.run_preflight(local, ask_version)
    former = joining.leftovers.check(folders.data, is_joining=True) if joining.leftovers else None
    findings = (*findings, *((former,) if former else ()))
    _, version = await ask_docker(ask_version)
    facts = JoinFacts(
        name=joining.name,
        node_id=node,
        version=VERSION,
        feature_level=FEATURE_LEVEL,
        clock=now,
        docker_api=version.api if version else "",
        docker_version=version.version if version else "",
        kernel=joining.kernel,
        addresses=joining.addresses,
        advertise=joining.address,
        api_port=joining.api_port,
        peer_port=joining.peer_port,
        overlay_port=overlay_port,
        range_in_use=in_use,
        underlay_mtu=joining.underlay_mtu,
    )
    known = {finding.check for finding in findings} | (set() if joining.address else {"address"})
    return facts, (*findings, *(f for f in check_info(info, facts, now) if f.check not in known))


def _stop_if_refused(refused: JoinRefused | None, findings: Sequence[Finding]) -> None:
    if refused is not None:
        raise JoinRefusedError(refused.message, refused.try_, findings)
