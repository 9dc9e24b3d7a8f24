"""The state machine of a service: its states and transitions, for commands, planners and the API.

The names are those of the v1 API. docs/reference/processes.md also draws the states that are not built yet.

Clients request actions. Planners, the leader's reconcilers, do the work and then set the resulting state.
"""

from collections.abc import Iterable, Mapping
from typing import Literal

import msgspec

from node.model import Service, ServiceState

ServiceAction = Literal[
    "activate",
    "deactivate",
    "remove",
    "restart",
    "upgrade",
    "cancelupgrade",
    "continueupgrade",
    "finishupgrade",
    "rollback",
]
"""A transition that a client can request, named as in the API."""

ACTION_PHRASES: Mapping[ServiceAction, str] = {
    "cancelupgrade": "cancel the upgrade of",
    "continueupgrade": "continue the upgrade of",
    "finishupgrade": "finish the upgrade of",
    "rollback": "roll back",
}
"""Wording for messages, for the actions whose names are not plain English."""


class StateTraits(msgspec.Struct, frozen=True):
    """The properties and allowed transitions of one service state."""

    runs: bool = False
    """Whether the service's containers should run."""
    upgrades: bool = False
    """Whether an upgrade or rollback is unfinished, so that old and new containers may both exist.

    `Service.upgrade` tells them apart.
    """
    moves: Mapping[ServiceAction, ServiceState] = msgspec.field(default_factory=dict)
    """The next state for each request; a request that is missing here is refused, except as `may_upgrade` allows."""
    settles: frozenset[ServiceState] = frozenset()
    """The states that a planner may set from this state, which include this state itself."""


_REMOVABLE: Mapping[ServiceAction, ServiceState] = {"remove": "removing"}
_RUNNING: Mapping[ServiceAction, ServiceState] = {"deactivate": "deactivating", "upgrade": "upgrading", **_REMOVABLE}
_REVERSIBLE: Mapping[ServiceAction, ServiceState] = {"rollback": "rolling-back", **_REMOVABLE}
_FINISHABLE: Mapping[ServiceAction, ServiceState] = {"finishupgrade": "finishing-upgrade", **_REVERSIBLE}


def _upgrade(moves: Mapping[ServiceAction, ServiceState], *settles: ServiceState) -> StateTraits:
    return StateTraits(runs=True, upgrades=True, moves=moves, settles=frozenset(settles))


STATE_TRAITS: Mapping[ServiceState, StateTraits] = {
    "inactive": StateTraits(
        moves={"activate": "activating", "upgrade": "inactive", **_REMOVABLE}, settles=frozenset({"inactive"})
    ),
    "activating": StateTraits(runs=True, moves=_RUNNING, settles=frozenset({"activating", "active"})),
    "active": StateTraits(
        runs=True, moves={"restart": "restarting", **_RUNNING}, settles=frozenset({"active", "updating-active"})
    ),
    "updating-active": StateTraits(runs=True, moves=_RUNNING, settles=frozenset({"updating-active", "active"})),
    "updating-inactive": StateTraits(moves=_REMOVABLE, settles=frozenset({"updating-inactive", "inactive"})),
    "restarting": StateTraits(runs=True, moves=_RUNNING, settles=frozenset({"restarting", "active"})),
    "upgrading": _upgrade({"cancelupgrade": "canceling-upgrade", **_REVERSIBLE}, "upgrading", "upgraded"),
    "upgraded": _upgrade(_FINISHABLE, "upgraded"),
    "canceling-upgrade": _upgrade(_REVERSIBLE, "canceling-upgrade", "canceled-upgrade"),
    "canceled-upgrade": _upgrade({"continueupgrade": "upgrading", **_FINISHABLE}, "canceled-upgrade"),
    "rolling-back": _upgrade({"upgrade": "upgrading", **_REMOVABLE}, "rolling-back", "active"),
    "finishing-upgrade": _upgrade(_REMOVABLE, "finishing-upgrade", "active"),
    "deactivating": StateTraits(moves=_REMOVABLE, settles=frozenset({"deactivating", "inactive"})),
    "removing": StateTraits(moves=_REMOVABLE, settles=frozenset({"removing", "removed"})),
    "removed": StateTraits(),
}

STEADY_STATES: frozenset[ServiceState] = frozenset(
    {"activating", "active", "updating-active", "upgraded", "canceled-upgrade"}
)
"""States in which no upgrade or restart is replacing containers.

Only in these states are containers moved, replaced when unhealthy, or given new secrets.
"""

OPEN_UPGRADE_STATES: frozenset[ServiceState] = frozenset(
    {"upgrading", "upgraded", "canceling-upgrade", "canceled-upgrade"}
)
"""The states in which an upgrade can still be rolled back, or be superseded by a new upgrade."""

_STATES_OF_UPGRADES: tuple[ServiceState, ...] = (
    "upgrading",
    "canceling-upgrade",
    "canceled-upgrade",
    "upgraded",
    "rolling-back",
    "finishing-upgrade",
)
"""Upgrade states by priority: first those that wait for a user, or soon will."""


def upgrade_state(states: Iterable[ServiceState]) -> ServiceState | None:
    """Return a stack's upgrade state from the states of its services, or None if none is in an upgrade."""
    found = set(states)
    return next((state for state in _STATES_OF_UPGRADES if state in found), None)


def is_rollback_progressing(service: Service) -> bool:
    """Return whether the service is rolling back and is not stuck.

    No upgrade may start during such a rollback, since working old containers would be lost.
    """
    return service.state == "rolling-back" and not service.is_stuck


def may_upgrade(service: Service) -> bool:
    """Whether a service can be given another launch config now."""
    if service.state in OPEN_UPGRADE_STATES:
        return service.upgrade is not None
    return "upgrade" in STATE_TRAITS[service.state].moves and not is_rollback_progressing(service)


def states_allowing(move: ServiceAction) -> frozenset[ServiceState]:
    """Return the states in which clients may request an action.

    For `upgrade`, the result lacks OPEN_UPGRADE_STATES, which also allow it; see `may_upgrade`.
    """
    return frozenset(state for state, stage in STATE_TRAITS.items() if move in stage.moves)
