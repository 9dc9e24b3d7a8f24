"""Signing keys that never change, for tests without a cluster."""

from dataclasses import dataclass

from node.auth.ring import SIGNING
from protocol.seal import Keyring, derive_key


@dataclass(frozen=True)
class FixedKeys:
    """A `Signing`."""

    signing: tuple[bytes, ...]


def derive_keys(ring: Keyring) -> FixedKeys:
    return FixedKeys(tuple(derive_key(key, SIGNING) for key in ring.keys))
