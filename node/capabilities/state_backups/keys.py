"""Finds the private keys that a backup needs, and re-encrypts them for the backup. Pure.

The cluster state stores the CA key, and the keys for secrets, only as copies that are sealed (encrypted) to the
individual hosts that hold them. A holder reseals its copy to the recipient, the public key of the backup.

A request carries the copy from the state being backed up, so the key fits that state even if the holder's state is
newer. The holder decrypts nothing but these two kinds of keys.
"""

from random import Random
from typing import Annotated

import msgspec

from node.membership.admission import CA_CONTEXT
from node.model import CLUSTER_WIDE, Host, State
from node.model.sealing import open_copy, seal_text
from protocol.errors import AuthenticityError
from protocol.seal import open_sealed

CA = "ca"
"""The name of the CA's private key in a backup."""


class HeldKey(msgspec.Struct, frozen=True):
    """A private key that a backup must include, described by the encrypted copies that hosts hold of it."""

    name: str
    """The key's name in the backup: CA, or the id of a key for secrets."""
    title: str
    """A description of the key, for messages."""
    copies: tuple[tuple[Host, bytes], ...]
    """Each host that holds the key, with the copy that is sealed to that host. Hosts that are up come first."""

    @property
    def described(self) -> str:
        """The title followed by the names of up to five holders."""
        return f"{self.title} (held by {', '.join(host.name for host, _ in self.copies[:5]) or 'no host'})"


class KeyRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    """A request that a host decrypt its sealed `copy` of a key, and seal the key to a backup's recipient."""

    name: Annotated[str, msgspec.Meta(max_length=256)]
    copy: Annotated[bytes, msgspec.Meta(max_length=4096)]
    recipient: Annotated[bytes, msgspec.Meta(max_length=256)]


def held_keys(state: State) -> list[HeldKey]:
    """Return the private keys that a backup of `state` needs: the CA key, and every key for secrets."""
    hosts = sorted((host for host in state.hosts.values() if host.removed is None), key=lambda host: not host.up)
    voters = tuple((host, state.sealed_ca_keys[host.node]) for host in hosts if host.node in state.sealed_ca_keys)
    found = [HeldKey(CA, "the key of the cluster's authority", voters)]
    for key in state.environment_keys.values():
        copies = tuple((host, key.copies[host.seal_name]) for host in hosts if host.seal_name in key.copies)
        owner = "the cluster" if key.environment_id == CLUSTER_WIDE else state.environments[key.environment_id].name
        found.append(HeldKey(str(key.id), f"the secrets of {owner}", copies))
    return found


def reseal_for_recipient(request: KeyRequest, seal_private: bytes, rng: Random) -> bytes:
    """Decrypt `request.copy` with this host's private key `seal_private`, and return it sealed to the recipient.

    Returns empty bytes if that fails.
    """
    try:
        if request.name == CA:
            key = open_sealed(seal_private, request.copy, context=CA_CONTEXT)
        else:
            key = open_copy(seal_private, request.copy)
        return seal_text(request.recipient, key, _purpose(request.name), rng)
    except AuthenticityError, ValueError:
        return b""


def open_keys(boxes: dict[str, bytes], private: bytes) -> dict[str, bytes]:
    """Decrypt a backup's sealed keys `boxes`, by name, with the recipient's `private` key; raises AuthenticityError."""
    return {name: open_sealed(private, box, context=_purpose(name).encode()) for name, box in boxes.items()}


def _purpose(name: str) -> str:
    return f"key {name} in a backup"
