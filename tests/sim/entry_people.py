"""Who wants to come in, in scene `entry`: with good tokens and bad ones, through good answers and altered ones."""

from contextlib import suppress
from dataclasses import replace
from random import Random
from typing import TYPE_CHECKING, Any

import msgspec
import trio
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from node.cli.joining.join import JoinRefusedError, JoinSettings, join_cluster
from node.config import FEATURE_LEVEL, VERSION
from node.engine.memory import MemoryEngine
from node.membership.conversation import AnonymousConnection
from node.model import host_of_node
from node.peers.outbox import NETWORK_ERRORS
from protocol.admission import proof_of, refusal_of
from protocol.errors import DecodeError, ProtocolError
from protocol.ids import NodeId, new_node_id
from protocol.join import (
    Endpoint,
    JoinFacts,
    JoinMessage,
    JoinReply,
    JoinRequest,
    KernelFeatures,
    PreflightReply,
    PreflightRequest,
    decode_join,
    decode_join_info,
    encode_join,
    encode_join_info,
)
from protocol.messages import Kind
from protocol.pki import new_csr, new_key
from protocol.tokens import ParsedToken, parse_token, render_token
from protocol.wire import Frame, encode_frame
from tests.sim.entry_api import LABELS
from tests.sim.entry_check import Attempt
from tests.sim.entry_hosts import Newcomer
from tests.sim.mangling import mangle

if TYPE_CHECKING:
    from tests.sim.entry_scene import EntryStory

KERNEL = KernelFeatures(wireguard_kernel=True, wireguard_go=False, vxlan=True, tun=True, nft=True)
OLD_KERNEL = KernelFeatures(wireguard_kernel=False, wireguard_go=True, vxlan=True, tun=True, nft=True)
"""Both will do."""
UNFIT: tuple[dict[str, Any], ...] = (
    *({"docker_api": ""}, {"docker_api": "1.20"}, {"docker_api": "new"}, {"feature_level": 0}, {"clock": 0.0}),
    {"kernel": KernelFeatures(wireguard_kernel=False, wireguard_go=True, vxlan=False, tun=False, nft=True)},
    {"kernel": KernelFeatures(wireguard_kernel=False, wireguard_go=False, vxlan=False, tun=True, nft=True)},
    {"kernel": msgspec.structs.replace(KERNEL, nft=False)},
    {"range_in_use": ("docker0 has 10.42.0.1/16",)},
    *({"advertise": advertise} for advertise in ("nowhere", "0.0.0.0", "10.42.3.4")),
)
"""What a host may lack; none of them may come in."""
URL = "http://192.0.2.1:8080"
MAX_HOSTS = 6
PATIENCE = 10
"""Attempts of somebody with a good token before something is wrong."""


class Newcomers:
    """All who try."""

    def __init__(self, story: EntryStory) -> None:
        self._story, self._rng = story, story.rng
        self._count = 1

    async def join(self) -> None:
        """Have somebody try to join while other things go on."""
        if len(self._story.up()) < MAX_HOSTS:
            self._story.nursery.start_soon(self._try, self._name(), self._token_text(), self._skew())

    async def join_well(self) -> bool:
        """Join with a token and a clock that are good."""
        story = self._story
        for _ in range(PATIENCE):
            rows = story.world.council.state.tokens.values()
            tokens = (story.check.tokens[row.token_id] for row in rows if not row.is_used_up)
            good = next((issued for issued in tokens if story.check.is_good(issued, story.wall() + 60)), None)
            if good is None:
                await story.make_token(3650.0, is_sure=True)
            elif await self._try(self._name(), render_token(good.token), 0.0):
                return True
            await trio.sleep(1.0)  # Not every host may know of a new token yet.
        return False

    def _name(self) -> str:
        self._count += 1
        return f"h{self._count}"

    def _skew(self) -> float:
        return self._rng.choice([0.0, 1.0, -2.0, 2.0, 2.0, 100.0])

    def _token(self) -> ParsedToken:
        return self._rng.choice(list(self._story.check.tokens.values())).token

    def _token_text(self) -> str:
        """Some token of the cluster, whether it has ended or not, or one that is nearly it."""
        token, other = self._token(), self._token()
        match self._rng.randrange(12):
            case 0:
                token = replace(token, secret=token.secret[::-1])
            case 1:
                token = replace(token, secret=other.secret)
            case 2:
                token = replace(token, environment_id="1a7" if token.environment_id == "1a5" else "1a5")
            case 3:
                token = replace(token, token_id=token.token_id[::-1])
            case 4:
                token = replace(token, ca_digest=token.ca_digest[::-1])
            case 5:
                return self._mistype(render_token(token))
        return render_token(token)

    def _mistype(self, text: str) -> str:
        """Paste or copy a token wrongly."""
        place = self._rng.randrange(len(text))
        return self._rng.choice(
            [
                text[:-9],
                "",
                text.replace("_", " ", 1),
                text.partition("_")[2],
                URL,
                f"{text}{text[-6:]}",
                f"{text} {text}",
                text * 9,
                text[1:],
                f"{text[:place]}{'x' if text[place] != 'x' else 'y'}{text[place + 1 :]}",
            ]
        )

    async def _try(self, name: str, text: str, skew: float) -> bool:
        story = self._story
        try:
            token = parse_token(text)
        except DecodeError:
            token = None
        story.check.attempts[name] = Attempt(token)
        address = f"192.0.2.{name[1:]}"
        newcomer = Newcomer(story.world, address, lambda: story.wall() + skew, Random(f"{story.seed} {name}"))
        joining = JoinSettings(
            name=name,
            address=address,
            underlay_mtu=1500,
            addresses=(address,),
            api_port=8080,
            peer_port=8090,
            overlay_port=None,
            labels=self._rng.choice(LABELS),
            kernel=self._rng.choice([KERNEL, OLD_KERNEL]),
            range_in_use=lambda network: (),
            bind=address,
        )
        try:
            await join_cluster(
                story.folder_of(name),
                joining,
                url=URL,
                token_text=text,
                fetch=self._fetch,
                ask_version=MemoryEngine(lambda: 0).version,
                say=lambda findings: None,
                now=newcomer.now,
                host_io=newcomer,
            )
        except JoinRefusedError as refused:
            story.note(name, "is refused")
            story.tell(str(refused))
            return False
        story.note(name, "has joined")
        await story.welcome(name, skew)
        return True

    async def _fetch(self, url: str) -> bytes:
        """Ask a member's API, in clear: whoever sits in between may change the answer."""
        story, rng = self._story, self._rng
        await trio.sleep(story.world.wires.latency())
        members = [host for host in story.up() if story.is_member(host)]
        if not members:
            raise DecodeError("no answer")
        body = rng.choice(members).admission.join_info()
        story.check.said_openly(body)
        info, trap = decode_join_info(body), Endpoint(story.impostor.name, 8090)
        match 9 if story.world.wires.are_good else rng.randrange(10):
            case 0:
                return body[: len(body) // 2]
            case 1:
                info = msgspec.structs.replace(info, ca=story.impostor.ca_pem, peers=(trap,))
            case 2:
                info = msgspec.structs.replace(info, peers=(trap, *info.peers))
        return encode_join_info(info)

    # Those who know the protocol and keep to none of its rules.

    async def _converse(self) -> tuple[Newcomer, AnonymousConnection] | None:
        story = self._story
        newcomer = Newcomer(story.world, "203.0.113.9", story.wall, self._rng)
        peers = [Endpoint(host.identity.address, 8090) for host in story.up()]
        try:
            return newcomer, await newcomer.connect(peers, story.hosts[0].identity.ca_pem)
        except DecodeError:
            return None

    async def forge(self) -> None:
        """Ask for a certificate for somebody else's key, or with a request that is none, with a good token."""
        name, token = self._name(), self._token()
        self._story.check.attempts[name] = Attempt(token, holds_key=False)
        node, mine = new_node_id(self._rng), new_key()
        theirs = self._rng.choice(self._story.hosts).certificate.public_key()
        sound = new_csr(node, mine)
        csr = self._rng.choice(
            [sound.replace(_point(mine.public_key()), _point(theirs)), sound[:-1], bytes(5000), _other_curve(node)]
        )
        request = JoinRequest(proof_of(token), csr, _facts(name, node, self._story.wall()), b"w" * 32, b"s" * 32, {})
        reply = await self._say(Kind.JOIN, request)
        self._story.check.require(not isinstance(reply, JoinReply), "a certificate for a key that the asker lacks")

    async def inquire(self) -> None:
        """Ask for a host that does not fit, first whether it may join, and then to let it in all the same."""
        story, rng = self._story, self._rng
        name, token, node = self._name(), self._token(), new_node_id(rng)
        story.check.attempts[name] = Attempt(token)
        member = rng.choice(list(story.world.council.state.hosts.values()))
        unfit = rng.choice([*UNFIT, {"name": member.name}, {"node_id": member.node}])
        facts = msgspec.structs.replace(_facts(name, node, story.wall()), **unfit)
        found = await self._say(Kind.PREFLIGHT, PreflightRequest(proof_of(token), facts, rng.randbytes(16)))
        is_over = host_of_node(story.world.council.state, member.node) is None  # Then its name is free again.
        if "name" in unfit or "node_id" in unfit:
            is_refused = not isinstance(found, PreflightReply) or refusal_of(found.findings) is not None
            story.check.require(is_refused or is_over, f"nothing is found wrong with {unfit}")
            return
        request = JoinRequest(proof_of(token), new_csr(node, new_key()), facts, b"w" * 32, b"s" * 32, {})
        reply = await self._say(Kind.JOIN, request)
        story.check.require(not isinstance(reply, JoinReply), f"a host has joined that does not fit: {unfit}")

    async def _say(self, kind: Kind, message: JoinMessage) -> JoinMessage | None:
        met = await self._converse()
        if met is None:
            return None
        try:
            return await met[1].ask(kind, message)
        except (ProtocolError, trio.TooSlowError, *NETWORK_ERRORS):
            return None

    def _question(self) -> bytes:
        facts = _facts("h0", new_node_id(self._rng), self._story.wall())
        return encode_join(PreflightRequest(proof_of(self._token()), facts, self._rng.randbytes(16)))

    async def babble(self) -> None:
        """Say what no stranger should, or nobody at all."""
        met = await self._converse()
        if met is None:
            return
        rng, question = self._rng, self._question()
        for _ in range(5):
            with suppress(DecodeError):
                decode_join(mangle(question, rng))
        junk = (
            encode_frame(Frame(rng.choice([*Kind, 77]), rng.randrange(9), rng.randbytes(rng.choice([0, 30])))),
            rng.randbytes(40),
            encode_frame(Frame(Kind.JOIN, 1, bytes(200_000))),
            encode_frame(Frame(Kind.PREFLIGHT, 1, b"\x93\x01"))[:-1],
            mangle(encode_frame(Frame(Kind.PREFLIGHT, 1, b"")), rng),
            encode_frame(Frame(Kind.PREFLIGHT, 1, mangle(question, rng))),
        )
        try:
            for _ in range(3):
                await met[1].stream.send_all(rng.choice(junk))
                with trio.move_on_after(0.5):
                    self._story.check.said_openly(bytes(await met[1].stream.receive_some()))
        except NETWORK_ERRORS:
            return
        finally:
            await trio.aclose_forcefully(met[1].stream)


def _other_curve(node: NodeId) -> bytes:
    """A sound request for a key of a kind that the cluster does not use."""
    return new_csr(node, ec.generate_private_key(ec.SECP384R1()))


def _point(key: CertificatePublicKeyTypes) -> bytes:
    """The key as it stands in requests and certificates."""
    return key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


def _facts(name: str, node: str, clock: float) -> JoinFacts:
    return JoinFacts(
        name=name,
        node_id=node,
        version=VERSION,
        feature_level=FEATURE_LEVEL,
        clock=clock,
        docker_api="1.41",
        docker_version="20.10",
        kernel=KERNEL,
        addresses=("203.0.113.9",),
        advertise="203.0.113.9",
        api_port=8080,
        peer_port=8090,
        overlay_port=51820,
        range_in_use=(),
        underlay_mtu=1500,
    )
