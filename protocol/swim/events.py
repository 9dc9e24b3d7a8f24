"""The events of the failure detector, in the order in which they happened."""

from typing import TypeAlias

import msgspec

from protocol.swim.members import GossipMember


class MemberJoined(msgspec.Struct, frozen=True):
    """A new member, or one that is back after leaving."""

    member: GossipMember


class MemberUpdated(msgspec.Struct, frozen=True):
    """Its metadata changed: address, labels, release."""

    member: GossipMember


class MemberSuspected(msgspec.Struct, frozen=True):
    """It may be dead; it still counts as alive."""

    member: GossipMember


class MemberCleared(msgspec.Struct, frozen=True):
    """It refuted the suspicion."""

    member: GossipMember


class MemberDied(msgspec.Struct, frozen=True):
    """It is dead, as far as this host knows."""

    member: GossipMember


class MemberRevived(msgspec.Struct, frozen=True):
    """It was declared dead and is alive."""

    member: GossipMember


class MemberLeft(msgspec.Struct, frozen=True):
    """It has left."""

    member: GossipMember


class MemberForgotten(msgspec.Struct, frozen=True):
    """It was gone for so long that it is forgotten."""

    member: GossipMember


Event: TypeAlias = (
    MemberJoined
    | MemberUpdated
    | MemberSuspected
    | MemberCleared
    | MemberDied
    | MemberRevived
    | MemberLeft
    | MemberForgotten
)
