"""How a host tells the others by gossip that it has a problem, and what they tell users about it.  Pure.

The problem is a label of the member in gossip.  A host without this label is healthy.  The label is a short word; the
host that shows it to users has the text.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from math import inf
from typing import Literal

import msgspec

from node.model import Host, State
from node.ports import MemberView
from protocol.ids import NodeId

LABEL = "corral.trouble"
Trouble = Literal["log-entry", "disk", "release", "room", "names", "copy"]
READ_ONLY: Collection[str] = ("log-entry", "disk", "release")
"""Problems with which a host cannot save what the leader sends: its vote is useless."""
BESIDE_GROUP: Collection[str] = ("names", "copy")
"""Problems that do not concern a host's part in the Raft group."""
WELL_AFTER = 20.0
"""Seconds without problems before a host reports that it is healthy: a disk that fails every few seconds counts as
broken, and a disk that failed once soon counts as healthy again."""

_WORDS: Mapping[str, tuple[str, str]] = {
    "log-entry": (
        "is READ-ONLY: its daemon ended again and again while it applied one entry of the log",
        "upgrade that host; `node status` there names the entry",
    ),
    "disk": (
        "is READ-ONLY: its disk is full or fails",
        "make room on that disk or repair it; the host goes on by itself",
    ),
    "release": (
        "is READ-ONLY: its release cannot read what the leader sends",
        "upgrade that host to the release that the leader runs",
    ),
    "room": (
        "has too little room on its disk for a snapshot, and its log grows",
        "make room on that disk; the host goes on by itself",
    ),
    "names": (
        "gives its containers wrong names or none: its DNS server fails, or another program has port 53",
        "`node doctor` on that host says more",
    ),
    "copy": (
        "was copied: another machine with its data folder was refused",
        "`node status` on that host says where; delete the folder there",
    ),
}
"""What is wrong, and what to do."""
_UNKNOWN = ("says that it is in trouble", "`node status` there says more")
"""A later release may know more words."""


@dataclass(slots=True, eq=False)
class TroubleNotice:
    """What this host reports about itself: a problem at once, its end only after WELL_AFTER seconds."""

    _said: str = ""
    _last_at: float = -inf

    def labels(self, trouble: Trouble | None, now: float) -> dict[str, str]:
        """Return the labels to gossip at `now` (seconds), given the present trouble."""
        if trouble is not None:
            self._said, self._last_at = trouble, now
        elif now - self._last_at >= WELL_AFTER:
            self._said = ""
        return {LABEL: self._said} if self._said else {}


class TroubledHost(msgspec.Struct, frozen=True):
    """Another host that reports a problem."""

    host: Host
    part: str
    """What the problem concerns, as `node doctor` names its checks."""
    detail: str
    advice: str

    @property
    def text(self) -> str:
        return f"{self.host.name} {self.detail}: {self.advice}"


def read_only_nodes(members: Mapping[NodeId, MemberView]) -> set[NodeId]:
    """Return the living members that report to be read-only."""
    return {node for node, member in members.items() if _trouble_of(member) in READ_ONLY}


def troubled_nodes(members: Mapping[NodeId, MemberView]) -> set[NodeId]:
    """Return the living members that report a problem with their part in the Raft group."""
    return {node for node, member in members.items() if _trouble_of(member) not in ("", *BESIDE_GROUP)}


def trouble_text(member: MemberView | None) -> str | None:
    """Return what a living member reports as its problem, with advice; None if it is healthy."""
    trouble = _trouble_of(member) if member is not None else ""
    return ": ".join(_WORDS.get(trouble, _UNKNOWN)) if trouble else None


def troubled_hosts(
    state: State, members: Mapping[NodeId, MemberView], voters: Collection[NodeId], me: NodeId
) -> list[TroubledHost]:
    """Return the other hosts that report a problem, in order of their ids; `me` has its own alarms."""
    troubled = {node for node, member in members.items() if _trouble_of(member)} - {me}
    if not troubled:
        return []
    hosts = [host for host in state.hosts.values() if host.node in troubled and host.state != "removed"]
    return [_describe(host, _trouble_of(members[host.node]), has_vote=host.node in voters) for host in hosts]


def _describe(host: Host, trouble: str, *, has_vote: bool) -> TroubledHost:
    detail, advice = _WORDS.get(trouble, _UNKNOWN)
    if trouble in READ_ONLY and has_vote:
        detail += "; until another host has its vote, the cluster survives one failure less"
    return TroubledHost(host, trouble if trouble in BESIDE_GROUP else "part in the group", detail, advice)


def _trouble_of(member: MemberView) -> str:
    return member.trouble if member.status in ("alive", "suspect") else ""
