"""The record of a problem, and what a node knows besides the state.  Pure."""

from collections.abc import Collection, Mapping
from heapq import nsmallest
from typing import Literal
from zlib import crc32

import msgspec

from node.model.hosts import HostAlarm
from node.plan.leader.quotas.limits import QuotaAlarm
from node.ports import MemberView, Replica
from protocol.ids import NodeId

MAX_AFFECTED = 10

Severity = Literal["critical", "warning"]
"""`critical`: something does not serve, or takes no changes.  `warning`: it may come to that."""
ProblemKind = Literal[
    "no-leader", "paused", "host-down", "docker-down", "tunnel-down", "disk-full", "host-fault", "unreachable",
    "orchestrator", "service-down", "service-degraded", "upgrade-stuck", "job-failed", "targets-refuse",
    "container-failed", "no-spare-voter", "certificate", "backup", "machine", "quota", "receiver", "alarm",
]  # fmt: skip
"""Causes come before their effects."""


class ProblemSubject(msgspec.Struct, frozen=True, gc=False):
    """What has a problem."""

    type: Literal["cluster", "project", "host", "service", "container", "certificate", "domain", "machine"]
    """As the API calls it."""
    id: int | None
    name: str
    """For a service `stack/service`."""


class Problem(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """Something that is wrong now."""

    key: str
    """The same on every host for as long as the problem lasts, also if its kind, severity or words change."""
    kind: ProblemKind
    severity: Severity
    environment_id: int | None
    """None: it is the cluster's, and for administrators unless it `is_public`."""
    subject: ProblemSubject
    what: str
    """A sentence that names the subject."""
    since: int
    """In milliseconds since the epoch."""
    advice: str
    """What to try, with commands in backticks; empty if `what` says it."""
    affects: tuple[str, ...] = ()
    """Names of services or domains; the last one may be `and 3 more`."""
    cause: str | None = None
    """The key of the problem from which this one follows; that one has no cause itself."""
    is_public: bool = False

    @property
    def text(self) -> str:
        return f"{self.what}: {self.advice}" if self.advice else self.what

    def concerns(self, environment_id: int | None, *, is_admin: bool) -> bool:
        """Whether it is shown in an environment; None: outside of all, where administrators see everything."""
        if self.environment_id is None:
            return is_admin or self.is_public
        return self.environment_id == environment_id or (is_admin and environment_id is None)


class LocalView(msgspec.Struct, frozen=True, kw_only=True):
    """What a node knows besides the state."""

    node: NodeId
    voters: tuple[NodeId, ...] = ()
    members: Mapping[NodeId, MemberView] = {}
    stale_since: int | None = None
    """When it has lost the leader."""
    lost: frozenset[NodeId] = frozenset()
    """The members of which not even the kernel answers."""
    alarms: tuple[HostAlarm, ...] = ()
    """Its own."""
    onsets: Mapping[str, int] = {}
    """When it has first seen the undated problems."""
    quotas: tuple[QuotaAlarm, ...] = ()
    certificate_ends: Mapping[int, int] = {}
    """Of the uploaded ones, by id."""
    ca_ends: int | None = None

    @classmethod
    def of(cls, replica: Replica) -> "LocalView":
        """Return what a replica tells."""
        group = replica.consensus
        return cls(node=group.node, voters=group.voters, members=dict(replica.members), stale_since=group.stale_since)

    @property
    def silent(self) -> frozenset[NodeId]:
        """The hosts that do not answer while there is no leader to mark them down."""
        if self.stale_since is None:
            return frozenset()
        return self.lost | {node for node, member in self.members.items() if member.status in ("dead", "left")}


def key_of_text(text: str) -> str:
    """Return a key that stays when the figures in a text change, or what follows its first semicolon."""
    letters = "".join(filter(str.isalpha, text.partition(";")[0].replace(" once", " times")))
    return f"{crc32(letters.encode()):08x}"


def some_of(names: Collection[str]) -> tuple[str, ...]:
    more = len(names) - MAX_AFFECTED
    return (*nsmallest(MAX_AFFECTED, names), *([f"and {more} more"] if more > 0 else []))
