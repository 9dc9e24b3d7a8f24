"""Probe datagrams, which test whether packets of a given size get from one host to another.

Both sides share a key for some seconds, derived from a secret and a nonce sent over a verified link. Every probe
carries an HMAC under that key, and unknown or forged probes are ignored. A response is never longer than its request,
so no host can be used to amplify traffic. Does no I/O; times are on the caller's clock.
"""

import hashlib
import hmac
import struct
from dataclasses import dataclass

import msgspec

MAGIC = b"\xc0CPr"
"""The prefix of every probe. WireGuard and VXLAN both drop packets that begin with its first byte."""
_HEADER = struct.Struct(">4sBB8sHH")
_TAG_BYTES = 16
RESPONSE_BYTES = _HEADER.size + _TAG_BYTES
"""Size of every response, and of the smallest request."""

MAX_PROBE_BYTES = 9600
MAX_KEYS = 64
"""Maximum number of keys for which a host answers probes at the same time."""
MAX_RESPONSES_PER_KEY = 256
_VERSION = 1
_REQUEST, _RESPONSE = 1, 2


def derive_probe_key(secret: bytes, nonce: bytes) -> bytes:
    """Return the key both sides use for one round of probes."""
    if len(nonce) < 16:
        raise ValueError(f"expected a nonce of at least 16 bytes, got {len(nonce)}")
    return hmac.digest(secret, b"corral probe 1" + nonce, hashlib.sha256)


def is_probe(packet: bytes) -> bool:
    """Say whether a datagram on a shared port is meant for `ProbeKeys.answer`."""
    return packet.startswith(MAGIC)


class ProbeResponse(msgspec.Struct, frozen=True):
    """The response to a probe: which request arrived at the other side, and at what size."""

    sequence: int
    arrived_bytes: int


def encode_probe_request(key: bytes, sequence: int, size: int = RESPONSE_BYTES) -> bytes:
    """Return a probe of exactly `size` bytes. The response echoes the 16-bit number `sequence`."""
    if not RESPONSE_BYTES <= size <= MAX_PROBE_BYTES:
        raise ValueError(f"expected a probe of {RESPONSE_BYTES} to {MAX_PROBE_BYTES} bytes, got {size}")
    return _seal(key, _REQUEST, sequence, size).ljust(size, b"\0")


def decode_probe_response(key: bytes, packet: bytes) -> ProbeResponse | None:
    """Return the response, or None if the holder of `key` did not send it."""
    opened = _open(packet, {_key_id(key): key}, _RESPONSE)
    return None if opened is None else ProbeResponse(opened[1], opened[2])


def _key_id(key: bytes) -> bytes:
    return hmac.digest(key, b"id", hashlib.sha256)[:8]


def _seal(key: bytes, kind: int, sequence: int, size: int) -> bytes:
    head = _HEADER.pack(MAGIC, _VERSION, kind, _key_id(key), sequence, size)
    return head + hmac.digest(key, head, hashlib.sha256)[:_TAG_BYTES]


def _open(packet: bytes, keys: dict[bytes, bytes], wanted_kind: int) -> tuple[bytes, int, int] | None:
    if not RESPONSE_BYTES <= len(packet) <= MAX_PROBE_BYTES:
        return None
    magic, version, kind, key_id, sequence, size = _HEADER.unpack_from(packet)
    if magic != MAGIC or version != _VERSION or kind != wanted_kind or (key := keys.get(key_id)) is None:
        return None
    head, tag = packet[: _HEADER.size], packet[_HEADER.size : RESPONSE_BYTES]
    if not hmac.compare_digest(tag, hmac.digest(key, head, hashlib.sha256)[:_TAG_BYTES]):
        return None
    return key_id, sequence, size


@dataclass(slots=True)
class _Expected:
    until: float
    answers_left: int = MAX_RESPONSES_PER_KEY


class ProbeKeys:
    """The keys for which a host answers probes now; there are usually none, and all probes are ignored."""

    def __init__(self) -> None:
        self._keys: dict[bytes, bytes] = {}
        self._expected: dict[bytes, _Expected] = {}

    def expect(self, key: bytes, now: float, until: float) -> bool:
        """Respond to probes under `key` up to the time `until`. Return False if MAX_KEYS other keys are active."""
        self._forget(now)
        key_id = _key_id(key)
        if len(self._keys) >= MAX_KEYS and key_id not in self._keys:
            return False
        self._keys[key_id], self._expected[key_id] = key, _Expected(until)
        return True

    def answer(self, packet: bytes, now: float) -> bytes | None:
        """Return the response to a probe, or None if it is unknown or forged, or its key is expired or used up."""
        if not self._keys:
            return None
        self._forget(now)
        opened = _open(packet, self._keys, _REQUEST)
        if opened is None:
            return None
        key_id, sequence, size = opened
        expected = self._expected[key_id]
        if size != len(packet) or expected.answers_left <= 0:
            return None
        expected.answers_left -= 1
        return _seal(self._keys[key_id], _RESPONSE, sequence, size)

    def _forget(self, now: float) -> None:
        for key_id in [each for each, expected in self._expected.items() if now >= expected.until]:
            del self._keys[key_id], self._expected[key_id]
