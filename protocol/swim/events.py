"""The membership events that the SWIM failure detector emits."""

import msgspec

from protocol.swim.members import GossipMember


class MemberJoined(msgspec.Struct, frozen=True):
    """A new member, or one that is back after leaving."""

    member: GossipMember


class MemberUpdated(msgspec.Struct, frozen=True):
    """A member's metadata changed: address, labels or release."""

    member: GossipMember


class MemberSuspected(msgspec.Struct, frozen=True):
    """A member is suspected to be dead; it still counts as alive."""

    member: GossipMember


class MemberCleared(msgspec.Struct, frozen=True):
    """A suspected member refuted the suspicion."""

    member: GossipMember


class MemberDied(msgspec.Struct, frozen=True):
    """This host declared a member dead."""

    member: GossipMember


class MemberRevived(msgspec.Struct, frozen=True):
    """A member that was declared dead is alive again."""

    member: GossipMember


class MemberLeft(msgspec.Struct, frozen=True):
    """A member left the group gracefully."""

    member: GossipMember


class MemberForgotten(msgspec.Struct, frozen=True):
    """A dead or departed member was dropped from the member table."""

    member: GossipMember


type Event = (
    MemberJoined
    | MemberUpdated
    | MemberSuspected
    | MemberCleared
    | MemberDied
    | MemberRevived
    | MemberLeft
    | MemberForgotten
)
