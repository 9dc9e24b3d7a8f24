"""The private keys that a backup needs, who holds them, and how a holder passes one on.  Pure.

A request carries the holder's own copy from the backup's state, so the key fits that state even if the holder's is
newer.  The holder opens it only as a CA key or the key of an environment.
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


class HeldKey(msgspec.Struct, frozen=True):
    """A private key, and the copy of each host that holds it; hosts that are up come first."""

    name: str
    title: str
    copies: tuple[tuple[Host, bytes], ...]

    @property
    def described(self) -> str:
        return f"{self.title} (held by {', '.join(host.name for host, _ in self.copies[:5]) or 'no host'})"


class KeyRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    """A request that a host decrypt its sealed `copy` of a key, and seal the key to a backup's recipient."""

    name: Annotated[str, msgspec.Meta(max_length=256)]
    copy: Annotated[bytes, msgspec.Meta(max_length=4096)]
    recipient: Annotated[bytes, msgspec.Meta(max_length=256)]


def held_keys(state: State) -> list[HeldKey]:
    """Return all keys of a state that only some hosts can open."""
    hosts = sorted((host for host in state.hosts.values() if host.removed is None), key=lambda host: not host.up)
    voters = tuple((host, state.sealed_ca_keys[host.node]) for host in hosts if host.node in state.sealed_ca_keys)
    found = [HeldKey(CA, "the key of the cluster's authority", voters)]
    for key in state.environment_keys.values():
        copies = tuple((host, key.copies[host.seal_name]) for host in hosts if host.seal_name in key.copies)
        owner = "the cluster" if key.environment_id == CLUSTER_WIDE else state.environments[key.environment_id].name
        found.append(HeldKey(str(key.id), f"the secrets of {owner}", copies))
    return found


def reseal_for_recipient(request: KeyRequest, seal_private: bytes, rng: Random) -> bytes:
    """Return the key sealed to the recipient; empty if this host cannot open the copy."""
    try:
        if request.name == CA:
            key = open_sealed(seal_private, request.copy, context=CA_CONTEXT)
        else:
            key = open_copy(seal_private, request.copy)
        return seal_text(request.recipient, key, _purpose(request.name), rng)
    except (AuthenticityError, ValueError):
        return b""


def open_keys(boxes: dict[str, bytes], private: bytes) -> dict[str, bytes]:
    """Return the keys in a backup by name, or raise AuthenticityError."""
    return {name: open_sealed(private, box, context=_purpose(name).encode()) for name, box in boxes.items()}


def _purpose(name: str) -> str:
    return f"key {name} in a backup"
