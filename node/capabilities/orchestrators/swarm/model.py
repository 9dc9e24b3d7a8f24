"""What Docker says about a swarm, what a host notes about its part in it, and what keepers ask each other."""

from collections.abc import Mapping
from typing import Literal

import msgspec

MANAGER_PORT = 2377
MARK_LABEL = "io.corral.swarm"
"""On the swarm: `Note.mark` of its founder."""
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
    """The wanted one; `is_voter` follows it."""
    availability: Availability = "active"
    labels: Mapping[str, str] = {}
    is_ready: bool = True
    is_voter: bool = False
    is_reachable: bool = False
    """Whether it is a voter that the leader hears."""
    is_leader: bool = False
    address: str = ""
    """Of a voter, with its port."""


class Note(msgspec.Struct, frozen=True, kw_only=True):
    """Written before this host founds or joins, since a worker's Docker does not say which swarm it is in."""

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
    """Asks a manager for its Standing; without a node, for a token to join with."""

    epoch: int
    node_id: str = ""


class AskSurvival(msgspec.Struct, frozen=True, tag=True):
    """Asks any host for its Survival."""


class Standing(msgspec.Struct, frozen=True, kw_only=True):
    """The answer of a manager that has a majority."""

    node: SwarmNode | None = None
    token: str = ""


class Survival(msgspec.Struct, frozen=True, kw_only=True):
    """What a host has of the environment's swarm."""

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
