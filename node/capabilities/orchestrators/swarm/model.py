"""Data types for Docker Swarm: Docker's view of it, a host's membership note, and the messages between hosts.

The epoch of an environment's swarm is a counter that rises each time a host is named to create or recover the swarm. It
tells a current membership from one that predates a recovery.
"""

from collections.abc import Mapping
from typing import Literal

import msgspec

MANAGER_PORT = 2377
MARK_LABEL = "io.corral.swarm"
"""Swarm label with the `MembershipNote.mark` of the host that created the swarm."""
HOST_LABEL = "io.corral.host"
"""Node label that holds the uuid of the node's Corral host."""
MIRRORED_LABEL = "io.corral.labels"
"""Node label that holds the names of the labels that Corral has copied from the host, as a JSON list."""

Availability = Literal["active", "pause", "drain"]


class LocalSwarm(msgspec.Struct, frozen=True, kw_only=True):
    """The swarm membership of this host, as `docker info` reports it even while the managers have no quorum."""

    state: str
    """Docker's `LocalNodeState`: `inactive` (in no swarm), `pending`, `active`, `error` or `locked`."""
    node_id: str = ""
    address: str = ""
    is_manager: bool = False
    swarm_id: str = ""
    """Docker's id of the swarm; empty unless this is a manager with a majority."""
    mark: str = ""
    """The value of the swarm's MARK_LABEL; empty unless this is a manager with a majority."""
    managers: dict[str, str] = {}
    """The node id of each manager that this Docker knows, by the manager's `IP:port`."""
    error: str = ""
    has_live_restore: bool = False


class SwarmNode(msgspec.Struct, frozen=True, kw_only=True):
    """A node, as the managers list it."""

    id: str
    version: int = 0
    """Docker's version index of the node object, which an update must quote."""
    name: str = ""
    role: Literal["worker", "manager"] = "worker"
    """The desired role; `is_voter` shows whether a change has taken effect."""
    availability: Availability = "active"
    labels: Mapping[str, str] = {}
    is_ready: bool = True
    is_voter: bool = False
    """Whether the node is actually a member of the managers' Raft group."""
    is_reachable: bool = False
    """Whether the node is a voter (see `is_voter`) that Swarm's leader can reach."""
    is_leader: bool = False
    address: str = ""
    """The manager address with its port; voters only."""


class MembershipNote(msgspec.Struct, frozen=True, kw_only=True):
    """This host's on-disk record of which swarm it is in.

    It is written before creating or joining the swarm, since a worker's Docker does not report the swarm's id.
    """

    choice: str
    """The environment's uuid and the time at which it chose Swarm, separated by a space."""
    epoch: int
    swarm_id: str = ""
    via: str = ""
    """The `IP:port` of the manager through which this host joins; empty if it creates the swarm."""
    node_id: str = ""
    is_manager: bool = False

    @property
    def mark(self) -> str:
        """The value for MARK_LABEL, by which this host recognizes a swarm that it has created."""
        return f"{self.choice} {self.epoch}"


class AskStanding(msgspec.Struct, frozen=True, tag=True):
    """A request to a manager for the SwarmNode with `node_id`, or for a join token if `node_id` is empty."""

    epoch: int
    """The sender's epoch. A manager with a different epoch refuses the request."""
    node_id: str = ""


class AskSurvival(msgspec.Struct, frozen=True, tag=True):
    """A request to any host for its SurvivalReport."""


class StandingResponse(msgspec.Struct, frozen=True, kw_only=True):
    """The response to AskStanding, from a manager with a majority: the node if it is listed, or a join token."""

    node: SwarmNode | None = None
    token: str = ""


class SurvivalReport(msgspec.Struct, frozen=True, kw_only=True):
    """What remains of the environment's swarm on one host; the input for planning a recovery."""

    has_data: bool = False
    """Whether the host is a manager, and so has a copy of the swarm's data."""
    has_majority: bool = False
    """Whether the host is a manager that has a quorum now."""
    is_locked: bool = False
    """Whether Docker waits for `docker swarm unlock`."""
    can_found: bool = False
    """Whether the host could create a new, empty swarm."""
    epoch: int = 0
    majority_at: int = 0
    """When the host last saw a quorum of managers, in Unix milliseconds; 0 if not since Corral started there."""


def with_port(address: str) -> str:
    """Return `address:2377`, where a Swarm manager listens; an IPv6 address gets brackets."""
    return f"[{address}]:{MANAGER_PORT}" if ":" in address else f"{address}:{MANAGER_PORT}"
