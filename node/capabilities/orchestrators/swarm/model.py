"""Data types for Docker Swarm: Docker's view of it, a host's membership note, and the messages between hosts."""

from collections.abc import Mapping
from typing import Literal

import msgspec

MANAGER_PORT = 2377
MARK_LABEL = "io.corral.swarm"
"""Swarm label with the `MembershipNote.mark` of the host that created the swarm."""
HOST_LABEL = "io.corral.host"
"""On a node: the uuid of its host."""
MIRRORED_LABEL = "io.corral.labels"
"""On a node: which of its labels are the host's, as a JSON list."""

Availability = Literal["active", "pause", "drain"]


class LocalSwarm(msgspec.Struct, frozen=True, kw_only=True):
    """What the Docker of this host knows without a majority of managers."""

    state: str
    """inactive, pending, active, error or locked."""
    node_id: str = ""
    address: str = ""
    is_manager: bool = False
    swarm_id: str = ""
    """This and `mark` are known only to managers with a majority."""
    mark: str = ""
    managers: dict[str, str] = {}
    """Address with port → node id."""
    error: str = ""
    has_live_restore: bool = False


class SwarmNode(msgspec.Struct, frozen=True, kw_only=True):
    """A node, as the managers list it."""

    id: str
    version: int = 0
    name: str = ""
    role: Literal["worker", "manager"] = "worker"
    """The desired role; `is_voter` follows it."""
    availability: Availability = "active"
    labels: Mapping[str, str] = {}
    is_ready: bool = True
    is_voter: bool = False
    is_reachable: bool = False
    """Whether it is a voter that the leader hears."""
    is_leader: bool = False
    address: str = ""
    """The manager address with its port; voters only."""


class MembershipNote(msgspec.Struct, frozen=True, kw_only=True):
    """This host's on-disk record of which swarm it is in.

    It is written before creating or joining the swarm, since a worker's Docker does not report the swarm's id.
    """

    choice: str
    """The environment's uuid and `chosen_at`."""
    epoch: int
    swarm_id: str = ""
    via: str = ""
    """The address of the manager at which it joins."""
    node_id: str = ""
    is_manager: bool = False

    @property
    def mark(self) -> str:
        return f"{self.choice} {self.epoch}"


class AskStanding(msgspec.Struct, frozen=True, tag=True):
    """A request to a manager for its entry of node `node_id` or, without one, for a join token."""

    epoch: int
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
    has_majority: bool = False
    is_locked: bool = False
    can_found: bool = False
    epoch: int = 0
    majority_at: int = 0
    """When it last saw a majority; 0: not since its daemon started."""


def with_port(address: str) -> str:
    """Return where the manager on a host listens."""
    return f"[{address}]:{MANAGER_PORT}" if ":" in address else f"{address}:{MANAGER_PORT}"
