"""Host problems (such as a full disk) that are announced by gossip, and their messages for users.  Pure.

A host announces a short code in a gossip label; without the label it is healthy. The host that displays the problem
turns the code into text.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from math import inf
from typing import Literal

import msgspec

from node.model import Host, State
from node.replica_ports import MemberView
from protocol.ids import NodeId

LABEL = "corral.trouble"
Problem = Literal["log-entry", "disk", "release", "room", "names", "copy"]
"""The problem codes that a host can announce.

- `log-entry`: its daemon keeps crashing on one Raft log entry.
- `disk`: its disk is full or failing.
- `release`: its release cannot read what the leader sends.
- `room`: it lacks disk space for a snapshot.
- `names`: its DNS server does not work.
- `copy`: another machine tried to run with a copy of its data folder.
"""
READ_ONLY: Collection[str] = ("log-entry", "disk", "release")
"""Problems with which a host cannot save what the leader sends: its vote is useless."""
NON_RAFT_PROBLEMS: Collection[str] = ("names", "copy")
"""Problems that do not concern a host's part in the Raft group."""
HEALTHY_AFTER = 20.0
"""Seconds that a host must be free of problems before it reports itself as healthy again.

The delay keeps a disk that fails every few seconds reported as broken throughout.
"""

_MESSAGES: Mapping[str, tuple[str, str]] = {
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
"""Problem code → description and advice."""
_UNKNOWN = ("says that it is in trouble", "`node status` there says more")
"""The message for a code that only a later release knows."""


@dataclass(slots=True, eq=False)
class ProblemNotice:
    """Debounces this host's problem label: it is set at once, and cleared only after HEALTHY_AFTER seconds."""

    _announced: str = ""
    _last_at: float = -inf

    def labels(self, problem: Problem | None, now: float) -> dict[str, str]:
        """Return the labels to gossip at `now` (seconds), given the present problem."""
        if problem is not None:
            self._announced, self._last_at = problem, now
        elif now - self._last_at >= HEALTHY_AFTER:
            self._announced = ""
        return {LABEL: self._announced} if self._announced else {}


class HostProblem(msgspec.Struct, frozen=True):
    """A problem that another host reports."""

    host: Host
    part: str
    """The name of the `node doctor` check under which the problem is shown."""
    detail: str
    advice: str

    @property
    def text(self) -> str:
        return f"{self.host.name} {self.detail}: {self.advice}"


def read_only_nodes(members: Mapping[NodeId, MemberView]) -> set[NodeId]:
    """Return the living members that report to be read-only."""
    return {node for node, member in members.items() if _problem_of(member) in READ_ONLY}


def nodes_with_problems(members: Mapping[NodeId, MemberView]) -> set[NodeId]:
    """Return the living members that report any problem other than NON_RAFT_PROBLEMS."""
    return {node for node, member in members.items() if _problem_of(member) not in ("", *NON_RAFT_PROBLEMS)}


def problem_text(member: MemberView | None) -> str | None:
    """Return what a living member reports as its problem, with advice; None if it is healthy."""
    problem = _problem_of(member) if member is not None else ""
    return ": ".join(_MESSAGES.get(problem, _UNKNOWN)) if problem else None


def orchestrator_problem(host: Host) -> str | None:
    """Return the Kubernetes or Swarm error that a host reports, or None if it has none or is down."""
    status = host.orchestrator
    return status.message if host.up and status is not None and status.phase == "problem" else None


def host_problems(
    state: State, members: Mapping[NodeId, MemberView], voters: Collection[NodeId], me: NodeId
) -> list[HostProblem]:
    """Return the problems that other hosts announce, ordered by host id.

    This node (`me`) is skipped, since it raises its own alarms. A read-only host among the Raft `voters` gets an added
    warning about reduced fault tolerance.
    """
    failing = {node for node, member in members.items() if _problem_of(member)} - {me}
    if not failing:
        return []
    hosts = [host for host in state.hosts.values() if host.node in failing and host.state != "removed"]
    return [_describe(host, _problem_of(members[host.node]), has_vote=host.node in voters) for host in hosts]


def _describe(host: Host, problem: str, *, has_vote: bool) -> HostProblem:
    detail, advice = _MESSAGES.get(problem, _UNKNOWN)
    if problem in READ_ONLY and has_vote:
        detail += "; until another host has its vote, the cluster survives one failure less"
    return HostProblem(host, problem if problem in NON_RAFT_PROBLEMS else "part in the group", detail, advice)


def _problem_of(member: MemberView) -> str:
    return member.problem if member.status in ("alive", "suspect") else ""
