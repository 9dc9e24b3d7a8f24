"""The cluster's shared key ring: the gossip key, and the keys derived from it to sign tokens and to seal (encrypt).

A rotation generates a new gossip key. The cluster state stores one *copy* of that key per host, encrypted to the host's
public key, and one *box*: the whole ring, encrypted under the new key. New signatures use the newest key; earlier keys
still verify for the lifetime of a login session.

Only managers have this ring. A worker gets one that is derived from it for its environment, and that signs nothing
which a manager accepts as a session. Pure.
"""

from contextlib import suppress
from dataclasses import dataclass
from random import Random
from typing import Protocol

import msgspec

from node.auth.sessions import MAX_AHEAD_MS, SESSION_MS
from node.model import KeyRotation, KeyStep
from node.model.sealing import seal_bytes
from protocol.errors import AuthenticityError
from protocol.ids import NodeId
from protocol.roles import key_of_workers
from protocol.seal import (
    KEY_BYTES,
    NONCE_BYTES,
    Keyring,
    derive_key,
    open_sealed,
    open_stored,
    seal_stored,
)

SIGNING = b"sign tokens"
"""The label with which the key for signing tokens is derived from a gossip key."""
SEALING = b"seal secrets at rest"
"""The label with which the key for encrypting the ring is derived from a gossip key."""
MAX_RETIRED_KEYS = 32
"""Maximum number of retired signing keys that are kept; sessions signed with older keys end early."""

_CONTEXT = b"corral shared keys"


class SigningKeys(Protocol):
    """Provides the keys that sign session tokens and tickets."""

    @property
    def signing(self) -> tuple[bytes, ...]:
        """The valid keys, newest first. The first signs new tokens, and any of them verifies."""


class RingOwner(Protocol):
    """The parts of a host's identity that are needed to decrypt the ring."""

    @property
    def node(self) -> NodeId: ...

    @property
    def seal_private(self) -> bytes:
        """The private key that decrypts this host's copy."""

    @property
    def gossip_key(self) -> bytes:
        """The gossip key that was current when the host joined."""


@dataclass(frozen=True, slots=True, repr=False)
class Ring:
    """The shared keys after one rotation."""

    newest: bytes
    """The gossip key that this rotation has generated; `previous` is the key that it replaces."""
    previous: bytes
    first: bytes
    """The cluster's original key; tokens of services, hashes of passwords and the first sealed texts depend on it."""
    fading: tuple[tuple[bytes, int], ...] = ()
    """Retired signing keys, newest first, each with its expiry time in milliseconds since the epoch."""
    issuing: bytes = b""
    """The key for the API keys of containers and deployments since sessions last ended; before, that is `first`."""
    sealing: tuple[bytes, ...] = ()
    """The keys for private texts that demotions have added after `first`."""
    workers_of: int | None = None
    """The environment whose workers have this ring; None for that of the managers."""

    @property
    def lasting(self) -> bytes:
        """The key from which the API keys of containers and deployments are derived. Few rotations change it."""
        return derive_key(self.issuing or self.first, SIGNING)

    def of_workers(self, environment_id: int) -> Ring:
        """Return the ring of an environment's workers."""
        newest, previous, first, issuing = (
            key_of_workers(each, environment_id) for each in (self.newest, self.previous, self.first, self.lasting)
        )
        sealing = tuple(key_of_workers(each, environment_id) for each in self.sealing)
        return Ring(newest, previous, first, issuing=issuing, sealing=sealing, workers_of=environment_id)

    def gossip(self, step: KeyStep) -> Keyring:
        """Return the keys with which gossip sends and receives during a step of the rotation.

        The steps are `install`, `use` and `done`, in this order. In `install`, gossip sends with the previous key and
        accepts both keys. In `use`, it sends with the newest key and still accepts both. In `done`, only the newest key
        is left.
        """
        if step == "install":
            return Keyring(self.previous, (self.newest,))
        return Keyring(self.newest, (self.previous,) if step == "use" else ())

    def rotate(self, rng: Random, now_ms: int, *, ends_sessions: bool, after_demotion: bool = False) -> Ring:
        """Return the ring with a new gossip key; `rng` must be a SystemRandom.

        With `ends_sessions`, all earlier signing keys are dropped, which logs everybody out, and containers and
        deployments get new API keys. With `after_demotion`, private texts get a new key.
        """
        latest = (derive_key(self.newest, SIGNING), now_ms + SESSION_MS + MAX_AHEAD_MS)
        fading = () if ends_sessions else (latest, *(each for each in self.fading if now_ms < each[1]))
        issuing = rng.randbytes(KEY_BYTES) if ends_sessions else self.issuing
        sealing = (*self.sealing, rng.randbytes(KEY_BYTES)) if after_demotion else self.sealing
        return Ring(rng.randbytes(KEY_BYTES), self.newest, self.first, fading[:MAX_RETIRED_KEYS], issuing, sealing)

    def seal_box(self, rng: Random) -> bytes:
        """Return the whole ring, encrypted with a key derived from the newest key."""
        key, nonce = derive_key(self.newest, SEALING), rng.randbytes(NONCE_BYTES)
        return seal_stored(key, msgspec.msgpack.encode(self), nonce=nonce, context=_CONTEXT)

    def seal_copy(self, seal_key: bytes, rng: Random) -> bytes:
        """Return the newest key encrypted to a host's `seal_key`; empty if that key is invalid."""
        try:
            return seal_bytes(seal_key, self.newest, _CONTEXT, rng)
        except ValueError:
            return b""

    def seal_for(self, seal_key: bytes, workers_of: int | None, rng: Random) -> bytes:
        """Return the whole ring, or that of an environment's workers, encrypted as `seal_copy` does."""
        ring = self if workers_of is None else self.of_workers(workers_of)
        try:
            return seal_bytes(seal_key, msgspec.msgpack.encode(ring), _CONTEXT, rng)
        except ValueError:
            return b""


def lasting_of_workers(lasting: bytes, environment_id: int) -> bytes:
    """Return `Ring.lasting` of an environment's workers, given that of the managers."""
    return derive_key(key_of_workers(lasting, environment_id), SIGNING)


def open_ring(owner: RingOwner, rotation: KeyRotation | None) -> Ring | None:
    """Decrypt the ring stored in `rotation`, using the host's copy or else the gossip key that it joined with.

    Return None if the keys were never rotated, or if the ring cannot be decrypted.
    """
    if rotation is None or not (rotation.number or owner.node in rotation.copies):
        return None
    key = owner.gossip_key
    with suppress(AuthenticityError):
        key = open_sealed(owner.seal_private, rotation.copies.get(owner.node, b""), context=_CONTEXT)
    try:
        is_whole = len(key) > KEY_BYTES
        opened = key if is_whole else open_stored((derive_key(key, SEALING),), rotation.box, context=_CONTEXT)
        ring = msgspec.msgpack.decode(opened, type=Ring)
        ring.gossip("use")  # Checks the keys.
    except AuthenticityError, msgspec.MsgspecError, ValueError:
        return None
    return ring


def ring_of(owner: RingOwner, rotation: KeyRotation | None) -> Ring:
    """Like `open_ring`, but instead of None return a ring that has only the gossip key that the host joined with."""
    return open_ring(owner, rotation) or Ring(owner.gossip_key, owner.gossip_key, owner.gossip_key)
