"""The latest rotation of the keys that all hosts share: that of gossip, and those that sign sessions."""

from typing import Literal

import msgspec

from protocol.ids import NodeId

KeyStep = Literal["install", "use", "done"]
"""Gossip opens with both keys and seals with the old one; seals with the new one; knows only the new one."""
KeyCause = Literal["", "removal", "gossip", "sessions"]
"""Why keys are replaced; each does all that those before it do."""


class KeyRotation(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Until the first one, the cluster has the key that its first host drew; node.auth.ring opens the later ones."""

    number: int = 0
    cause: KeyCause = ""
    step: KeyStep = "done"
    copies: dict[NodeId, bytes] = {}
    """The new gossip key, sealed to each host of that time.  Later hosts get it when they join."""
    box: bytes = b""
    """The other keys, sealed with the new gossip key."""
    confirmed: tuple[NodeId, ...] = ()
    """The hosts that have taken this step."""
    due: KeyCause = ""
    """Why another rotation has to follow."""
    sessions: int = 0
    """How many rotations have ended all sessions."""
