"""Raft log commands that rotate the gossip key, from which the keys that sign login sessions are derived.

Rotations are counted by `number`, and each has three steps. In `install`, hosts accept both keys and send with the old
one. In `use`, they send with the new one. In `done`, the old key is dropped.
"""

from typing import Literal

from node.commands.command import Command
from node.model import Change, KeyCause, KeyStep
from protocol.ids import NodeId


class RotateKeys(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Request a key rotation. With the `cause` "sessions", it also ends all login sessions."""

    SUBMITTED_BY = "user"

    cause: Literal["gossip", "sessions"]


class InstallKeys(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Begin a requested rotation by distributing the new key."""

    SUBMITTED_BY = "leader"

    node: NodeId
    """The leader that generated the keys."""
    number: int
    cause: KeyCause
    copies: dict[NodeId, bytes]
    """The new gossip key, encrypted for each host. Refused unless these are exactly the cluster's current hosts."""
    box: bytes
    """The earlier keys that are still needed, encrypted with the new gossip key."""
    workers: tuple[NodeId, ...] = ()
    """The hosts whose copies have a worker's keys. Refused unless these are exactly the cluster's workers."""


class ConfirmKeyStep(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report that a host has completed a step of a key rotation."""

    SUBMITTED_BY = "host"

    node: NodeId
    number: int
    step: KeyStep


class EndKeyStep(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """End `step` and advance to the next, once the rotation waits for no more hosts."""

    SUBMITTED_BY = "leader"

    number: int
    step: KeyStep


class ResealTexts(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace private texts of some rows by the same texts, sealed with the newest key: see node.state.texts."""

    SUBMITTED_BY = "leader"

    rows: tuple[Change, ...] = ()
    texts: dict[bytes, str] = {}
    """Each sealed text, by the digest of the one that it replaces."""


class EndResealing(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report that all private texts are sealed with the newest key of the rotation with this number."""

    SUBMITTED_BY = "leader"

    rotation: int
