"""Raft log commands for containers: clients request them, the leader places them, and hosts report on them.

The planner is the leader's scheduler. A slot is a replica's number in its service, from 1. Sidekicks are sidecars of a
service's primary container. An `address` is an IP on the overlay network, or None for a container that is not on it.
`why` is a reason for users and logs.
"""

from typing import Literal

import msgspec

from node.commands.command import Command
from node.model import ContainerConfig, ContainerStatus, PortBinding
from protocol.ids import NodeId


class CreateContainer(Command, ContainerConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Create a stand-alone container; the planner places it."""

    SUBMITTED_BY = "user"

    uuid: str
    start: bool = True


class Seat(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The overlay address and published ports assigned to one sidekick, which runs on its primary's host."""

    address: str | None
    ports: tuple[PortBinding, ...] = ()


class Placement(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The scheduler's decision for a container: its host, its overlay address and its published ports.

    A command is refused if its placement conflicts with the address or ports of another container.
    """

    host_id: int
    address: str | None
    ports: tuple[PortBinding, ...] = ()
    sidekicks: tuple[Seat, ...] = ()
    """The addresses and ports of the service's sidekicks, in their order."""


class AddContainer(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Create a container and its sidekicks in the slot `number` of a service, on the host in `placement`."""

    SUBMITTED_BY = "leader"

    uuid: str
    sidekicks: tuple[str, ...] = ()
    """The uuids of its sidekicks."""
    service_id: int
    number: int
    placement: Placement
    replaces: int | None = None
    """Id of the slot's current container, if the new container replaces it in a move to another host.

    The old container keeps running until the new container has settled.
    """
    why: str
    keeps_primary: bool = False
    """Whether to create only the sidekicks in `Upgrade.only_sidekicks`, beside the slot's present primary."""


class MoveContainer(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Request that a service's container and its sidekicks be replaced by new ones on another host."""

    SUBMITTED_BY = "user"

    id: int
    host_id: int | None
    """The target host; None cancels an earlier request."""


class DelayMove(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record that a container cannot move, because no other host fits.

    If its host is being drained, the move waits until one does. Otherwise the move is given up.
    """

    SUBMITTED_BY = "leader"

    id: int
    why: str


class PlaceContainer(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Assign a stand-alone container to a host, or with `placement` None record `why` no host fits."""

    SUBMITTED_BY = "leader"

    id: int
    placement: Placement | None
    why: str


class SetContainerDesired(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Start, stop or remove a container together with its sidekicks or its primary; used by planners and clients."""

    SUBMITTED_BY = "user"

    id: int
    desired: Literal["running", "stopped", "removed"]
    why: str
    kills: bool = False
    """Whether to kill the container immediately, even if it is already being stopped."""
    ends_wait: bool = False
    """Whether to clear `Container.waits_for`, so that the container may start."""
    attaches: bool = False
    """Whether to return a detached sidekick to its primary instead (node.state.sidekick_upgrades)."""


class RestartContainer(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Stop and start a running container once more."""

    SUBMITTED_BY = "user"

    id: int
    why: str = ""


class UpdateContainer(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change a container's description; None leaves it as it is.  The name is also Docker's and cannot change."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "containers"

    id: int
    description: str | None = None


class Observation(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The status of one container, as observed by its host's agent."""

    container_id: int
    seen: ContainerStatus


class ReportContainers(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report the container statuses that have changed on a host."""

    SUBMITTED_BY = "host"

    node: NodeId
    observations: tuple[Observation, ...]


class HealthVerdict(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The result of one host's health checks of a container."""

    container_id: int
    starts: int
    """The container's start count, which identifies the run that was checked."""
    is_healthy: bool
    why: str = ""
    """Why the container is unhealthy."""
    ready_port: int | None = None
    """The container's `ready_port` at the time of the check."""


class ReportHealth(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report the changed results of the health checks that the host `node` runs for the cluster."""

    SUBMITTED_BY = "host"

    node: NodeId
    verdicts: tuple[HealthVerdict, ...]
