"""The messages of gossip (SWIM), and the datagrams that carry them.

A datagram is a protocol.wire envelope around [sender, messages]. Decoding is strict on types and bounds, but tolerates
trailing fields, which a newer release may add once all members support them.

An *incarnation* is a counter that a member raises to override older messages about itself. A *push/pull* (sync) is an
exchange of whole member tables.
"""

import ipaddress
from collections.abc import Sequence
from enum import IntEnum
from typing import Annotated, Final, NamedTuple

import msgspec

from protocol.errors import DecodeError
from protocol.ids import Incarnation, NodeId
from protocol.wire import Frame, decode_envelope, encode_envelope

GOSSIP_KIND: Final = 1
"""The wire kind of gossip datagrams."""
MAX_DATAGRAM_BYTES: Final = 1200
"""Maximum size of a datagram before encryption, so that it crosses any usual network path unfragmented."""
PACKET_OVERHEAD_BYTES: Final = 48
"""Envelope (7), sender (34) and array headers (4) of a datagram, rounded up."""
BODY_BUDGET_BYTES: Final = MAX_DATAGRAM_BYTES - PACKET_OVERHEAD_BYTES
"""The room for encoded messages in one datagram."""
SYNC_OVERHEAD_BYTES: Final = 24
"""The room reserved for the fields of a SyncRequest or SyncReply other than its records."""
MAX_META_BYTES: Final = 512
MAX_PACKET_MESSAGES: Final = 128
MAX_INCARNATION: Final = 2**63 - 1
MAX_SYNC_DATAGRAMS: Final = 32
"""Maximum number of datagrams in each direction of a push/pull.

That is enough for about 200 members. Of a larger table, a random sample is sent each time.
"""

type _NodeId = Annotated[NodeId, msgspec.Meta(pattern=r"\A[0-9a-f]{32}\Z")]
type _Incarnation = Annotated[Incarnation, msgspec.Meta(ge=0, le=MAX_INCARNATION)]
type _Seq = Annotated[int, msgspec.Meta(ge=0, lt=2**32)]
type _Port = Annotated[int, msgspec.Meta(ge=1, le=65535)]
type _Level = Annotated[int, msgspec.Meta(ge=0, lt=2**32)]
type _Part = Annotated[int, msgspec.Meta(ge=0, le=MAX_SYNC_DATAGRAMS)]
type _Name = Annotated[str, msgspec.Meta(pattern=r"\A[\x21-\x7e]{1,128}\Z")]
type _Version = Annotated[str, msgspec.Meta(pattern=r"\A[\x21-\x7e]{0,32}\Z")]
type _Key = Annotated[str, msgspec.Meta(min_length=1, max_length=64)]
type _Value = Annotated[str, msgspec.Meta(max_length=128)]
type _Labels = Annotated[dict[_Key, _Value], msgspec.Meta(max_length=16)]


class Address(NamedTuple):
    """Where datagrams go: an IP address and a UDP port."""

    ip: str
    port: int


class MemberState(IntEnum):
    """The state of a member; within one incarnation the higher value wins."""

    ALIVE = 0
    SUSPECT = 1
    DEAD = 2
    LEFT = 3


class Meta(msgspec.Struct, frozen=True, array_like=True):
    """A member's metadata about itself; at most MAX_META_BYTES encoded."""

    name: _Name
    address: str
    """An IPv4 or IPv6 address, under which the member receives gossip and peer links."""
    port: _Port
    api_port: _Port
    feature_level: _Level = 0
    """The highest version of the cluster's feature set that the member's release supports."""
    environment: _Level = 0
    """The id of the environment (group of hosts) that the member belongs to."""
    version: _Version = ""
    labels: _Labels = {}


class Ping(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """A liveness probe. A receiver other than `target`, which may have taken over its address, does not answer."""

    seq: _Seq
    target: _NodeId


class PingRequest(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Asks the receiver to ping `target`, and to reply with a ProbeAck or else a Nack."""

    seq: _Seq
    target: _NodeId


class ProbeAck(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """`node` answered the probe that carried `seq`."""

    seq: _Seq
    node: _NodeId


class Nack(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """The reply to a PingRequest whose target has not answered yet. It shows that the helper itself is reachable."""

    seq: _Seq


class Alive(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """The member itself says that it is alive."""

    node: _NodeId
    incarnation: _Incarnation
    meta: Meta


class Suspect(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """`accuser` got no answer to its probe of the member."""

    node: _NodeId
    incarnation: _Incarnation
    accuser: _NodeId


class Dead(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """`accuser` declares `node` dead, because its suspicion expired without a refutation."""

    node: _NodeId
    incarnation: _Incarnation
    accuser: _NodeId


class Left(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """The member itself says that it leaves."""

    node: _NodeId
    incarnation: _Incarnation


class Record(msgspec.Struct, frozen=True, array_like=True):
    """One row of a member table, as a push/pull carries it."""

    node: _NodeId
    state: MemberState
    incarnation: _Incarnation
    meta: Meta


type _Records = Annotated[tuple[Record, ...], msgspec.Meta(max_length=MAX_PACKET_MESSAGES)]


class SyncRequest(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """Part `part` of `parts` of the sender's table; part 0 also asks for the receiver's table."""

    seq: _Seq
    part: _Part
    parts: _Part
    records: _Records


class SyncReply(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """The table that the SyncRequest with this `seq` asked for."""

    seq: _Seq
    part: _Part
    parts: _Part
    records: _Records


type Claim = Alive | Suspect | Dead | Left
"""A message that asserts the state of a member."""
type Message = Ping | PingRequest | ProbeAck | Nack | Alive | Suspect | Dead | Left | SyncRequest | SyncReply
type _Messages = Annotated[tuple[Message, ...], msgspec.Meta(max_length=MAX_PACKET_MESSAGES)]


class Packet(msgspec.Struct, frozen=True, array_like=True):
    """The content of one datagram."""

    sender: _NodeId
    messages: _Messages


_encode = msgspec.msgpack.Encoder().encode
_decode_packet = msgspec.msgpack.Decoder(Packet).decode


def encode_message(message: Message | Record) -> bytes:
    """Return one message or record as it stands inside a datagram."""
    return _encode(message)


def encode_sync(
    message: type[SyncRequest] | type[SyncReply], seq: int, part: int, parts: int, rows: Sequence[bytes]
) -> bytes:
    """Encode a SyncRequest or SyncReply whose `records` are `rows`, each already encoded by `encode_message`."""
    return _encode([message.__struct_config__.tag, seq, part, parts, [msgspec.Raw(row) for row in rows]])


def encode_packet(sender: NodeId, bodies: Sequence[bytes]) -> bytes:
    """Return a datagram with encoded messages in it; raises ValueError if it would be longer than allowed."""
    payload = _encode([sender, [msgspec.Raw(body) for body in bodies]])
    data = encode_envelope(Frame(GOSSIP_KIND, 0, payload))
    if len(data) > MAX_DATAGRAM_BYTES or len(bodies) > MAX_PACKET_MESSAGES:
        raise ValueError(f"expected a datagram of at most {MAX_DATAGRAM_BYTES} bytes, got {len(data)}")
    return data


def decode_packet(data: bytes) -> Packet:
    """Return what a datagram holds, or raise DecodeError."""
    if len(data) > MAX_DATAGRAM_BYTES:
        raise DecodeError(f"expected a datagram of at most {MAX_DATAGRAM_BYTES} bytes, got {len(data)}")
    frame = decode_envelope(data)
    if frame.kind != GOSSIP_KIND:
        raise DecodeError(f"expected a datagram of kind {GOSSIP_KIND} (gossip), got kind {frame.kind}")
    try:
        packet = _decode_packet(frame.payload)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise DecodeError(f"expected gossip messages: {error!s:.200}") from None
    for message in packet.messages:
        # One request per datagram: with many, a small datagram could cause a flood of replies.
        if isinstance(message, SyncRequest | SyncReply) and len(packet.messages) > 1:
            raise DecodeError("expected a part of a push/pull to travel alone")
        _check_metas(message)
    return packet


def _check_metas(message: Message) -> None:
    match message:
        case Alive(meta=meta):
            check_meta(meta)
        case SyncRequest() | SyncReply():
            for record in message.records:
                check_meta(record.meta)
        case _:
            pass


def check_meta(meta: Meta) -> None:
    """Raise DecodeError if received metadata is too large or lacks a unicast IP address."""
    size = len(_encode(meta))
    if size > MAX_META_BYTES:
        raise DecodeError(f"expected a member's own words to fit {MAX_META_BYTES} bytes, got {size}")
    try:
        address = ipaddress.ip_address(meta.address)
    except ValueError:
        raise DecodeError(f"expected an IP address, got {meta.address[:60]!r}") from None
    if address.is_unspecified or address.is_multicast:
        raise DecodeError(f"expected an address others can send to, got {meta.address}")


def validate_meta(meta: Meta) -> None:
    """Raise ValueError if locally built metadata violates a field's bounds or would fail `check_meta`."""
    try:
        check_meta(msgspec.msgpack.decode(_encode(meta), type=Meta))
    except (msgspec.MsgspecError, DecodeError) as error:
        raise ValueError(f"not fit to be gossiped: {error}") from None
