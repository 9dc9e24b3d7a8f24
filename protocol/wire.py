"""The outer envelope of all messages between nodes, both on TLS streams and in datagrams. Does no I/O.

An envelope is the msgpack array [version, kind, number, payload bytes]. On a stream it is prefixed with its length, as
four big-endian bytes. The length is checked before decoding, so a peer cannot make a node buffer more than one frame
per connection. The payload is opaque here; the module that handles a kind defines it.
"""

from typing import Final

import msgspec

from protocol.errors import DecodeError

WIRE_VERSION: Final = 1
MAX_FRAME_BYTES: Final = 4 * 1024 * 1024
"""Maximum size of an envelope on a stream, not counting its length prefix."""
MAX_KIND: Final = 255
MAX_NUMBER: Final = 2**64 - 1
"""The largest value of `Frame.number`."""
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
    """Encode `frame` without a length prefix, for a datagram; raise ValueError if a field exceeds its limit."""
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
    """Decode `data`, which must be exactly one envelope without a length prefix, or raise DecodeError."""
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
    """Splits a byte stream into frames, buffering at most one incomplete frame between calls.

    After a DecodeError the frame boundaries are unknown: every later `feed` raises too, and the caller must disconnect.
    """

    __slots__ = ("_broken", "_buffer", "_limit")

    def __init__(self, max_frame_bytes: int = MAX_FRAME_BYTES) -> None:
        """`max_frame_bytes` can only lower the limit, as for a link whose peer is unauthenticated."""
        self._buffer = bytearray()
        self._broken = False
        self._limit = min(max_frame_bytes, MAX_FRAME_BYTES)

    @property
    def pending_bytes(self) -> int:
        """The buffered size of an incomplete frame. If it is not 0 when the stream ends, the stream was truncated."""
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
