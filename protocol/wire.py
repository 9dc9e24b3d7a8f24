"""The outer envelope of all messages between nodes: frames on the peer link, and datagrams.

An envelope is the msgpack array [version, kind, number, payload bytes]; on a stream it follows its length as four
big-endian bytes. Decodes under bounds before anything typed is built, so that no peer can make a node hold more
than one frame per link. The owner of each kind defines its payload.  Never does I/O.
"""

from typing import Final

import msgspec

from protocol.errors import DecodeError

WIRE_VERSION: Final = 1
OLDEST_FEATURE_LEVEL: Final = 4
"""The lowest feature level of a cluster that this release can be part of."""
MAX_FRAME_BYTES: Final = 4 * 1024 * 1024
"""Longest envelope on a stream, its four length bytes not counted; a longer one is refused by its length alone."""
MAX_KIND: Final = 255
MAX_NUMBER: Final = 2**64 - 1
LENGTH_BYTES: Final = 4
ENVELOPE_BYTES: Final = 19
"""The most that an envelope adds to its payload."""
MAX_PAYLOAD_BYTES: Final = MAX_FRAME_BYTES - ENVELOPE_BYTES

_encoder = msgspec.msgpack.Encoder()
_envelopes = msgspec.msgpack.Decoder(tuple[int, int, int, bytes])


class Frame(msgspec.Struct, frozen=True):
    """One message of some kind; `number` pairs a reply with its request where the kind has replies."""

    kind: int
    number: int
    payload: bytes


def encode_envelope(frame: Frame) -> bytes:
    """Return the envelope alone, as datagrams carry it; raises ValueError for what no peer would accept."""
    if not 0 <= frame.kind <= MAX_KIND:
        raise ValueError(f"expected a kind of 0 to {MAX_KIND}, got {frame.kind}")
    if not 0 <= frame.number <= MAX_NUMBER:
        raise ValueError(f"expected a number of 0 to 2**64 - 1, got {frame.number}")
    if len(frame.payload) > MAX_PAYLOAD_BYTES:
        raise ValueError(f"expected a payload of at most {MAX_PAYLOAD_BYTES} bytes, got {len(frame.payload)}")
    return _encoder.encode((WIRE_VERSION, frame.kind, frame.number, frame.payload))


def encode_frame(frame: Frame) -> bytes:
    """Return `frame` as it goes onto a stream: length, then envelope."""
    body = encode_envelope(frame)
    return len(body).to_bytes(LENGTH_BYTES, "big") + body


def decode_envelope(data: bytes | bytearray) -> Frame:
    """Return the one envelope that `data` is, or raise DecodeError."""
    try:
        version, kind, number, payload = _envelopes.decode(data)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise DecodeError(
            f"expected an envelope [version, kind, number, payload] and got {len(data)} bytes that are none: {error}"
        ) from None
    if version != WIRE_VERSION:
        raise DecodeError(
            f"expected wire version {WIRE_VERSION}, got {version}; is that host's release too far from ours?"
        )
    if not 0 <= kind <= MAX_KIND:
        raise DecodeError(f"expected a kind of 0 to {MAX_KIND}, got {kind}")
    if not 0 <= number <= MAX_NUMBER:
        raise DecodeError(f"expected a number of 0 to 2**64 - 1, got {number}")
    if len(payload) > MAX_PAYLOAD_BYTES:
        raise DecodeError(f"expected a payload of at most {MAX_PAYLOAD_BYTES} bytes, got {len(payload)}")
    return Frame(kind, number, payload)


class FrameReader:
    """Cuts a stream into frames; holds at most one unfinished frame between calls.

    After a DecodeError the stream has lost its place: every later `feed` raises again, and the link is to be closed.
    """

    __slots__ = ("_broken", "_buffer", "_limit")

    def __init__(self, max_frame_bytes: int = MAX_FRAME_BYTES) -> None:
        """`max_frame_bytes` can only lower the limit, as for a link whose peer is unauthenticated."""
        self._buffer = bytearray()
        self._broken = False
        self._limit = min(max_frame_bytes, MAX_FRAME_BYTES)

    @property
    def pending_bytes(self) -> int:
        """How much of an unfinished frame is held; not 0 at the end of the stream means it was cut short."""
        return len(self._buffer)

    def feed(self, data: bytes) -> list[Frame]:
        """Return the frames that `data` completes, in order."""
        if self._broken:
            raise DecodeError("this stream lost its place at an earlier frame; close the link")
        try:
            return self._cut(data)
        except DecodeError:
            self._broken = True
            self._buffer = bytearray()
            raise

    def _cut(self, data: bytes) -> list[Frame]:
        stream: bytes | bytearray = data
        if self._buffer:
            self._buffer += data
            stream = self._buffer
        frames: list[Frame] = []
        start = 0
        while len(stream) - start >= LENGTH_BYTES:
            length = int.from_bytes(stream[start : start + LENGTH_BYTES], "big")
            if not 0 < length <= self._limit:
                raise DecodeError(f"expected a frame of 1 to {self._limit} bytes, its length says {length}")
            end = start + LENGTH_BYTES + length
            if len(stream) < end:
                break
            frames.append(decode_envelope(stream[start + LENGTH_BYTES : end]))
            start = end
        if stream is self._buffer:
            del self._buffer[:start]
        else:
            self._buffer += stream[start:]
        return frames
