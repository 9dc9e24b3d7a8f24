"""Messages of the join protocol, between a member and a host that has no certificate yet, with bounds and codec.

The joiner fetches JoinInfo from the API and checks its CA against the token. Only then does it send the secret to the
peer port, over TLS verified with that CA. protocol/admission decides on the requests. Does no I/O; times are seconds
since the epoch.
"""

from ipaddress import IPv4Network
from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from protocol.errors import DecodeError

MAX_JOIN_BYTES = 128 * 1024
"""Maximum encoded size of a JoinMessage."""
MAX_INFO_BYTES = 256 * 1024
"""Maximum size of a JoinInfo as JSON."""

Word = Annotated[str, Meta(max_length=128)]
Text = Annotated[str, Meta(max_length=1024)]
JoinLabels = Annotated[dict[Word, Text], Meta(max_length=64)]
Pem = Annotated[str, Meta(max_length=16 * 1024)]
HostName = Annotated[str, Meta(pattern=r"^[A-Za-z0-9]([A-Za-z0-9.-]{0,61}[A-Za-z0-9])?\Z", max_length=63)]
NodeIdText = Annotated[str, Meta(pattern=r"^[0-9a-f]{32}\Z", max_length=32)]
Port = Annotated[int, Meta(ge=1, le=65535)]
Key32 = Annotated[bytes, Meta(min_length=32, max_length=32)]
Seconds = Annotated[float, Meta(ge=0, le=1e11)]
Mtu = Annotated[int, Meta(ge=0, le=65536)]
OverlayMode = Literal["wireguard", "vxlan"]


class Endpoint(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The address and port at which a member accepts TLS connections from other nodes (its peer port)."""

    address: Word
    port: Port


Endpoints = Annotated[tuple[Endpoint, ...], Meta(max_length=256)]


class JoinInfo(msgspec.Struct, frozen=True):
    """The cluster's public description, served without authentication at GET /v1/join.

    It is untrusted until its CA matches the token's digest. It is the only message that may gain fields freely: a
    joiner of any release reads it first.
    """

    cluster_id: Word
    ca: Pem
    peers: Endpoints
    version: Word
    feature_level: Annotated[int, Meta(ge=0)]
    """The version of the feature set that the cluster uses. The joiner's release must support it."""
    overlay_mode: OverlayMode
    overlay_network: Word
    clock: Seconds
    """The member's current time, for detecting clock skew."""


class KernelFeatures(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Which of the kernel features and programs for the overlay network are available on a host."""

    wireguard_kernel: bool
    wireguard_go: bool
    vxlan: bool
    tun: bool
    nft: bool


class JoinFacts(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Facts that a joining host reports about itself; the member checks them where it can."""

    name: HostName
    node_id: NodeIdText
    version: Word
    feature_level: Annotated[int, Meta(ge=0, le=1_000_000)]
    """The highest version of the feature set that the host's release supports."""
    clock: Seconds
    """The host's current time, for detecting clock skew."""
    docker_api: Word
    """The engine's API version, "1.41"; empty when it could not be asked."""

    docker_version: Word
    kernel: KernelFeatures
    addresses: Annotated[tuple[Word, ...], Meta(max_length=128)]
    """The IP addresses of the host's interfaces."""
    advertise: Word
    """The IP address at which other hosts are to reach this host."""
    api_port: Port
    peer_port: Port
    overlay_port: Port
    range_in_use: Annotated[tuple[Text, ...], Meta(max_length=32)]
    """What on the host overlaps the overlay's range, in words: "10.42.7.0/24 on eth1"."""

    underlay_mtu: Mtu
    """The MTU of the network between the hosts, over which the overlay runs; 0 if unknown."""


class TokenProof(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The part of the join token a member needs; its secret never shows in a log."""

    environment_id: Word
    token_id: Word
    secret: Word

    def __repr__(self) -> str:
        return f"TokenProof(environment_id={self.environment_id!r}, token_id={self.token_id!r}, secret=…)"


class PreflightRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="preflight"):
    """Asks a member to check a host's facts and to probe its ports, with a probe key derived from `nonce`."""

    token: TokenProof
    facts: JoinFacts
    nonce: Annotated[bytes, Meta(min_length=16, max_length=64)]


class Finding(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The result of one check, with advice if it did not pass."""

    check: Text
    """The name of the check, such as "clock"."""
    level: Literal["ok", "warn", "fail"]
    detail: Text = ""
    try_: Text = msgspec.field(default="", name="try")
    """Advice on what the operator should try; empty if there is none."""

    @property
    def ok(self) -> bool:
        """Whether the check allows the join; a warning does."""
        return self.level != "fail"


Findings = Annotated[tuple[Finding, ...], Meta(max_length=128)]


class PreflightReply(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="preflight-reply"):
    """A member's findings, including those of its probes of the joiner. `name` is the member's name."""

    name: Word
    findings: Findings
    overlay_port: Port | None
    """The member's overlay port, for the joiner to probe; None if the member builds no overlay."""


class JoinRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="join"):
    """Ask to become a host of the token's environment."""

    token: TokenProof
    csr: Annotated[bytes, Meta(max_length=4096)]
    facts: JoinFacts
    wireguard_key: Key32
    """The host's WireGuard public key."""

    seal_key: Key32
    """The host's X25519 public key, to which other hosts encrypt (seal) secrets for it."""

    labels: JoinLabels


class GossipKey(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A symmetric key that encrypts gossip (see protocol.seal). Its repr hides the key."""

    key: Key32

    def __repr__(self) -> str:
        return "GossipKey(…)"


class OverlaySettings(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """How this cluster's overlay is built; the host's own subnet follows through replicated state."""

    mode: OverlayMode
    network: Word
    port: Port


class JoinReply(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="joined"):
    """The response to a successful join: everything that the host needs to communicate with the other members."""

    certificate: Annotated[bytes, Meta(max_length=8192)]
    """The new node's certificate, in DER."""

    ca: Annotated[bytes, Meta(max_length=8192)]
    """The cluster's CA certificate, in DER."""

    gossip_keys: Annotated[tuple[GossipKey, ...], Meta(min_length=1, max_length=8)]
    """The gossip keyring: the first key encrypts, and all of them decrypt."""

    cluster_id: Word
    environment_id: Word
    environment_name: Word
    host_id: Word
    members: Endpoints
    overlay: OverlaySettings


RefusalCode = Literal[
    "token_malformed",
    "token_unknown",
    "token_expired",
    "token_rotated",
    "wrong_cluster",
    "already_member",
    "name_taken",
    "preflight_failed",
    "bad_request",
    "no_leader",
    "busy",
]


class JoinRefused(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="refused"):
    """The response to a refused request, with advice in `try_`. The cluster's state is unchanged."""

    code: RefusalCode
    message: Text
    try_: Text = msgspec.field(default="", name="try")


JoinMessage = PreflightRequest | PreflightReply | JoinRequest | JoinReply | JoinRefused

_DECODE_ERRORS = (msgspec.MsgspecError, ValueError, OverflowError, RecursionError)
_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[JoinMessage] = msgspec.msgpack.Decoder(JoinMessage)
_json_encoder = msgspec.json.Encoder()
_info_decoder = msgspec.json.Decoder(JoinInfo)


def encode_join(message: JoinMessage) -> bytes:
    """Return the message as the payload of one frame."""
    payload = _encoder.encode(message)
    if len(payload) > MAX_JOIN_BYTES:
        raise ValueError(f"expected a join message of at most {MAX_JOIN_BYTES} bytes, made one of {len(payload)}")
    return payload


def decode_join(payload: bytes) -> JoinMessage:
    """Return the message, or raise DecodeError naming the field that is wrong."""
    if len(payload) > MAX_JOIN_BYTES:
        raise DecodeError(f"expected a join message of at most {MAX_JOIN_BYTES} bytes, got {len(payload)}")
    try:
        return _decoder.decode(payload)
    except _DECODE_ERRORS as error:
        raise DecodeError(f"expected a join message: {error}") from error


def encode_join_info(info: JoinInfo) -> bytes:
    """Return the JSON body of GET /v1/join."""
    return _json_encoder.encode(info)


def decode_join_info(body: bytes) -> JoinInfo:
    """Parse the body of GET /v1/join; DecodeError means that the URL is not a Corral node's."""
    if len(body) > MAX_INFO_BYTES:
        raise DecodeError(f"expected at most {MAX_INFO_BYTES} bytes from /v1/join, got {len(body)}")
    try:
        info = _info_decoder.decode(body)
        IPv4Network(info.overlay_network)
        return info
    except _DECODE_ERRORS as error:
        raise DecodeError(f"the answer is not a Corral node's: {error}") from error
