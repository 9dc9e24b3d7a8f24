"""Provides this host's current cluster-wide keys, which encrypt gossip and private texts, and sign login sessions.

The keys are stored encrypted in a *rotation*: the cluster state's record of the latest key change. While this host is
not caught up with a leader, gossip may use a newer rotation from disk or from a peer. Signing keys always come from the
state.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import get_args

import msgspec

from node.auth.ring import SIGNING, RingOwner, open_ring, ring_of
from node.commands import SealedRing
from node.consensus.local_replica import LocalReplica
from node.model import Host, KeyRotation, KeyStep, State
from node.state.texts.cipher import TextCipher
from node.store.files import CorruptFileError, read_checked
from protocol.seal import Keyring, derive_key

NO_ROTATION = KeyRotation()
"""Stands for a cluster whose keys were never rotated."""
_STEPS = get_args(KeyStep)


def progress_of_rotation(rotation: KeyRotation) -> tuple[int, int]:
    """Return a sort key that orders rotations by number, then by step."""
    return rotation.number, _STEPS.index(rotation.step)


@dataclass(frozen=True, slots=True, repr=False)
class _SigningKeys:
    """The signing keys in the box of one rotation."""

    box: tuple[bytes, bytes | None]
    """The rotation's box, and this host's copy."""
    newest: bytes
    fading: tuple[tuple[bytes, int], ...]
    """Retired keys that still verify, each with its expiry time in milliseconds."""
    lasting: bytes
    first: bytes


class SharedKeys:
    """Provides the current gossip and signing keys, decrypting each rotation only once.

    `owner` is this host's identity, with its private key. `path` is the file in which the last known rotation was
    saved.
    """

    def __init__(
        self, owner: RingOwner, path: Path, replica: Callable[[], LocalReplica], now_ms: Callable[[], int]
    ) -> None:
        self._owner, self._replica, self._now_ms = owner, replica, now_ms
        self._ahead = NO_ROTATION
        self._gossip: tuple[KeyRotation, Keyring] | None = None
        self._opened: _SigningKeys | None = None
        self._texts: tuple[object, TextCipher | None] = (None, None)
        with suppress(OSError, CorruptFileError, msgspec.MsgspecError):  # The log has it too.
            self.offer(msgspec.msgpack.decode(read_checked(path), type=KeyRotation))

    @property
    def applied(self) -> KeyRotation:
        """The key rotation recorded in this host's copy of the cluster state; NO_ROTATION if there is none."""
        replica = self._replica()
        return (replica.state.cluster.key_rotation if replica.has_state else None) or NO_ROTATION

    @property
    def latest(self) -> KeyRotation:
        """The rotation whose keys gossip uses: `applied`, or a newer one from `offer` until this host has caught up."""
        if self._ahead is NO_ROTATION:
            return self.applied
        if self._replica().is_current and self._replica().stale_since is None:
            self._ahead = NO_ROTATION
        return max(self.applied, self._ahead, key=progress_of_rotation)

    def offer(self, rotation: KeyRotation) -> None:
        """Remember a rotation from disk or from a peer, if it is the newest so far and this host can decrypt it."""
        if progress_of_rotation(rotation) > progress_of_rotation(self._ahead) and open_ring(self._owner, rotation):
            self._ahead = rotation

    def gossip(self) -> Keyring:
        """Return the keys with which gossip messages are now encrypted and decrypted."""
        rotation = self.latest
        if self._gossip is None or self._gossip[0] is not rotation:
            self._gossip = rotation, ring_of(self._owner, rotation).gossip(rotation.step)
        return self._gossip[1]

    @property
    def signing(self) -> tuple[bytes, ...]:
        """The signing keys: sign with the first, verify with any."""
        opened, now = self._open(), self._now_ms()
        return (opened.newest, *(key for key, expires_at in opened.fading if now < expires_at))

    def lasting(self) -> bytes:
        """Return the key from which the API keys of containers are derived. It ends with all sessions."""
        return self._open().lasting

    def first(self) -> bytes:
        """Return the key for the tokens of services and the hashes of passwords, which never changes."""
        return self._open().first

    def text_cipher(self, state: State) -> TextCipher | None:
        """Return this host's keys for the private texts in `state`, or None. It is one object until they change."""
        rotation = state.cluster.key_rotation or NO_ROTATION
        box, cipher = (rotation.box, rotation.copies.get(self._owner.node)), self._texts[1]
        if self._texts[0] != box:
            ring = open_ring(self._owner, rotation) if rotation.number else ring_of(self._owner, rotation)
            if ring is None:
                cipher = None
            elif cipher is None or (cipher.keys, cipher.workers_of) != ((ring.first, *ring.sealing), ring.workers_of):
                cipher = TextCipher((ring.first, *ring.sealing), ring.workers_of)
            self._texts = box, cipher
        return cipher

    def seal_for(self, host: Host, *, is_worker: bool, rng: Random) -> SealedRing:
        """Return the keys that a host needs in a role. This host must be a manager."""
        box = ring_of(self._owner, self.applied).seal_for(
            host.seal_key, host.environment_id if is_worker else None, rng
        )
        return SealedRing(rotation=self.applied.number, box=box)

    def _open(self) -> _SigningKeys:
        rotation = self.applied
        box = rotation.box, rotation.copies.get(self._owner.node)
        if self._opened is None or self._opened.box != box:
            ring = ring_of(self._owner, rotation)
            newest, first = (derive_key(each, SIGNING) for each in (ring.newest, ring.first))
            self._opened = _SigningKeys(box, newest, ring.fading, ring.lasting, first)
        return self._opened
