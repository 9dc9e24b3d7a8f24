"""Data types of the problem list: a problem, its subject, and the node-local inputs for finding problems. Pure."""

from collections.abc import Collection, Mapping
from heapq import nsmallest
from typing import Literal
from zlib import crc32

import msgspec

from node.model import Remedy
from node.model.hosts import HostAlarm
from node.plan.leader.quotas.limits import QuotaAlarm
from node.replica_ports import MemberView, Replica
from protocol.ids import NodeId

MAX_AFFECTED = 10
"""Maximum number of names in `Problem.affects`."""

Severity = Literal["critical", "warning", "notice"]
"""`critical` means that something is down or accepts no changes; `warning` means that this may happen.

A `notice` is only advice: it causes no alert, and the cluster counts as well.
"""
ProblemKind = Literal[
    "no-leader", "paused", "host-down", "docker-down", "tunnel-down", "disk-full", "host-fault", "unreachable",
    "orchestrator", "pool", "service-down", "service-degraded", "upgrade-stuck", "job-failed", "targets-refuse",
    "server-errors", "release-failed", "drained", "old-files",
    "seed-retired", "container-failed", "out-of-memory", "no-spare-voter", "certificate", "standby", "backup",
    "machine", "quota", "receiver", "roles", "alarm",
]  # fmt: skip
"""The kinds of problems in display order: causes before their effects."""


class ProblemSubject(msgspec.Struct, frozen=True, gc=False):
    """The resource that a problem is about."""

    type: Literal[
        "cluster", "project", "host", "environment", "service", "container", "certificate", "domain", "machine"
    ]
    """The resource type, as the API names it."""
    id: int | None
    """The resource's numeric id; None for the cluster and for a domain."""
    name: str
    """The display name; for a service, `stack/service`."""


class Problem(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """Something that is wrong now."""

    key: str
    """Stable identifier: the same on every host while the problem lasts, even if kind, severity or text change."""
    kind: ProblemKind
    severity: Severity
    environment_id: int | None
    """The environment that the problem belongs to; None for a cluster-wide problem."""
    subject: ProblemSubject
    what: str
    """A sentence that says what is wrong, including the subject's name."""
    since: int
    """When the problem began, in milliseconds since the epoch."""
    advice: str
    """What to try, with commands in backticks; empty if `what` says it."""
    remedies: tuple[Remedy, ...] = ()
    """The actions that may end the problem, the preferred one first."""
    affects: tuple[str, ...] = ()
    """Names of services or domains; the last one may be `and 3 more`."""
    cause: str | None = None
    """The key of the problem that is the root cause of this one, if any. Causes are never chained."""
    is_public: bool = False
    """Whether a cluster-wide problem is shown to all users, instead of only to administrators."""

    @property
    def text(self) -> str:
        return f"{self.what}: {self.advice}" if self.advice else self.what

    def concerns(self, environment_id: int | None, *, is_admin: bool) -> bool:
        """Whether the problem is shown to a user who is looking at this environment.

        Pass None for the view of the whole cluster, in which administrators see every problem.
        """
        if self.environment_id is None:
            return is_admin or self.is_public
        return self.environment_id == environment_id or (is_admin and environment_id is None)


class LocalView(msgspec.Struct, frozen=True, kw_only=True):
    """One node's observations that are not in the replicated state. Times are milliseconds since the epoch."""

    node: NodeId
    voters: tuple[NodeId, ...] = ()
    members: Mapping[NodeId, MemberView] = {}
    stale_since: int | None = None
    """When this node lost contact with the leader; None while it has a leader."""
    is_fenced: bool = False
    """Whether this node knows that the cluster has replaced its host."""
    why_not_halted: str = ""
    """If this host is fenced, why its workloads may still run; empty once all are halted."""
    lost: frozenset[NodeId] = frozenset()
    """The nodes whose whole machine is unreachable, not only their daemon."""
    alarms: tuple[HostAlarm, ...] = ()
    """The faults that this node has detected itself, whether or not they are in the state yet."""
    onsets: Mapping[str, int] = {}
    """By problem key, when this node first saw each problem whose start time cannot be derived from the state."""
    quotas: tuple[QuotaAlarm, ...] = ()
    certificate_ends: Mapping[int, int] = {}
    """Expiry time of each uploaded certificate, by id."""
    ca_ends: int | None = None
    """Expiry time of the cluster's CA, if known."""

    @classmethod
    def of(cls, replica: Replica) -> LocalView:
        """Build a view from a replica's Raft and gossip status."""
        group = replica.consensus
        return cls(node=group.node, voters=group.voters, members=dict(replica.members), stale_since=group.stale_since)

    @property
    def silent(self) -> frozenset[NodeId]:
        """The nodes that do not answer this node while the cluster has no leader.

        The set is empty while there is a leader, because the leader then marks such hosts as down in the state.
        """
        if self.stale_since is None:
            return frozenset()
        return self.lost | {node for node, member in self.members.items() if member.status in ("dead", "left")}


def key_of_text(text: str) -> str:
    """Return a short hash of a message, for use in a problem's key.

    Only the letters before the first semicolon count, so the hash is stable when numbers or trailing advice change.
    """
    letters = "".join(filter(str.isalpha, text.partition(";")[0].replace(" once", " times")))
    return f"{crc32(letters.encode()):08x}"


def abbreviate_names(names: Collection[str]) -> tuple[str, ...]:
    """Return the first MAX_AFFECTED names in sorted order, followed by `and N more` if any are left out."""
    more = len(names) - MAX_AFFECTED
    return (*nsmallest(MAX_AFFECTED, names), *([f"and {more} more"] if more > 0 else []))
