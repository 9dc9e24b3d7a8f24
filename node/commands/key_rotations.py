"""Commands that replace the keys of gossip and sessions."""

from typing import Literal

from node.commands.command import Command
from node.model import KeyCause, KeyStep
from protocol.ids import NodeId


class RotateKeys(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Ask for new keys; with `sessions`, all sessions end."""

    BY = "people"

    cause: Literal["gossip", "sessions"]


class InstallKeys(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Planner: begin the rotation that is due; refused unless the copies are for exactly the present hosts."""

    BY = "leader"

    node: NodeId
    """The leader that generated the keys."""
    number: int
    cause: KeyCause
    copies: dict[NodeId, bytes]
    box: bytes
    """The other keys, sealed with the new gossip key."""


class ConfirmKeyStep(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report that a host has completed a step of a key rotation."""

    BY = "host"

    node: NodeId
    number: int
    step: KeyStep


class EndKeyStep(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Advance a key rotation to its next step, once it waits for no more hosts."""

    BY = "leader"

    number: int
    step: KeyStep
