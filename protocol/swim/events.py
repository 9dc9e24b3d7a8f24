"""The events of the failure detector, in the order in which they happened."""

from typing import TypeAlias

import msgspec

from protocol.swim.members import Member


class MemberJoined(msgspec.Struct, frozen=True):
    """A new member, or one that is back after leaving."""

    member: Member


class MemberUpdated(msgspec.Struct, frozen=True):
    """Its metadata changed: address, labels, release."""

    member: Member


class MemberSuspected(msgspec.Struct, frozen=True):
    """It may be dead; it still counts as alive."""

    member: Member


class MemberCleared(msgspec.Struct, frozen=True):
    """It refuted the suspicion."""

    member: Member


class MemberDied(msgspec.Struct, frozen=True):
    """It is dead, as far as this host knows."""

    member: Member


class MemberRevived(msgspec.Struct, frozen=True):
    """It was declared dead and is alive."""

    member: Member


class MemberLeft(msgspec.Struct, frozen=True):
    """It has left."""

    member: Member


class MemberForgotten(msgspec.Struct, frozen=True):
    """It was gone for so long that it is forgotten."""

    member: Member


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
