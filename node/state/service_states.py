"""The states of a service and the moves between them, for commands, planners and the API.

The names are those of the v1 API.  docs/processes.md also draws the states that are not built yet.
"""

from collections.abc import Iterable, Mapping
from typing import Literal

import msgspec

from node.model import Service, ServiceState

Move = Literal[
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
"""What a client can ask for, named as the API's actions."""

IN_WORDS: Mapping[Move, str] = {
    "cancelupgrade": "cancel the upgrade of",
    "continueupgrade": "continue the upgrade of",
    "finishupgrade": "finish the upgrade of",
    "rollback": "roll back",
}
"""For messages, where the action's name is no English."""


class Stage(msgspec.Struct, frozen=True):
    """One state."""

    runs: bool = False
    """Whether the service's containers should run."""
    upgrades: bool = False
    """Whether there are containers of two launch configs, and `Service.upgrade` says which is which."""
    moves: Mapping[Move, ServiceState] = msgspec.field(default_factory=dict)
    """The next state for each request; a request that is missing here is refused."""
    settles: frozenset[ServiceState] = frozenset()
    """The states that planners may set, including the same one."""


_REMOVABLE: Mapping[Move, ServiceState] = {"remove": "removing"}
_RUNNING: Mapping[Move, ServiceState] = {"deactivate": "deactivating", "upgrade": "upgrading", **_REMOVABLE}
_REVERSIBLE: Mapping[Move, ServiceState] = {"rollback": "rolling-back", **_REMOVABLE}
_FINISHABLE: Mapping[Move, ServiceState] = {"finishupgrade": "finishing-upgrade", **_REVERSIBLE}


def _upgrade(moves: Mapping[Move, ServiceState], *settles: ServiceState) -> Stage:
    return Stage(runs=True, upgrades=True, moves=moves, settles=frozenset(settles))


STAGES: Mapping[ServiceState, Stage] = {
    "inactive": Stage(
        moves={"activate": "activating", "upgrade": "inactive", **_REMOVABLE}, settles=frozenset({"inactive"})
    ),
    "activating": Stage(runs=True, moves=_RUNNING, settles=frozenset({"activating", "active"})),
    "active": Stage(
        runs=True, moves={"restart": "restarting", **_RUNNING}, settles=frozenset({"active", "updating-active"})
    ),
    "updating-active": Stage(runs=True, moves=_RUNNING, settles=frozenset({"updating-active", "active"})),
    "updating-inactive": Stage(moves=_REMOVABLE, settles=frozenset({"updating-inactive", "inactive"})),
    "restarting": Stage(runs=True, moves=_RUNNING, settles=frozenset({"restarting", "active"})),
    "upgrading": _upgrade({"cancelupgrade": "canceling-upgrade", **_REVERSIBLE}, "upgrading", "upgraded"),
    "upgraded": _upgrade(_FINISHABLE, "upgraded"),
    "canceling-upgrade": _upgrade(_REVERSIBLE, "canceling-upgrade", "canceled-upgrade"),
    "canceled-upgrade": _upgrade({"continueupgrade": "upgrading", **_FINISHABLE}, "canceled-upgrade"),
    "rolling-back": _upgrade({"upgrade": "upgrading", **_REMOVABLE}, "rolling-back", "active"),
    "finishing-upgrade": _upgrade(_REMOVABLE, "finishing-upgrade", "active"),
    "deactivating": Stage(moves=_REMOVABLE, settles=frozenset({"deactivating", "inactive"})),
    "removing": Stage(moves=_REMOVABLE, settles=frozenset({"removing", "removed"})),
    "removed": Stage(),
}

RESTING: frozenset[ServiceState] = frozenset(
    {"activating", "active", "updating-active", "upgraded", "canceled-upgrade"}
)
"""States in which no upgrade or restart replaces containers: only then are they moved, healed or given new secrets."""

UNFINISHED: frozenset[ServiceState] = frozenset({"upgrading", "upgraded", "canceling-upgrade", "canceled-upgrade"})
"""States of an upgrade that can still be rolled back, or give way to another one."""

_STATES_OF_UPGRADES: tuple[ServiceState, ...] = (
    "upgrading",
    "canceling-upgrade",
    "canceled-upgrade",
    "upgraded",
    "rolling-back",
    "finishing-upgrade",
)
"""First those that wait for people, or soon will."""


def upgrade_state(states: Iterable[ServiceState]) -> ServiceState | None:
    """Return how far the upgrade of a stack is whose services have these states; None if none is upgraded."""
    found = set(states)
    return next((state for state in _STATES_OF_UPGRADES if state in found), None)


def rolls_back_well(service: Service) -> bool:
    """Whether a rollback is on its way.  Then no upgrade may end it: that would cost old containers that are good."""
    return service.state == "rolling-back" and not service.is_stuck


def may_upgrade(service: Service) -> bool:
    """Whether a service can be given another launch config now."""
    if service.state in UNFINISHED:
        return service.upgrade is not None
    return "upgrade" in STAGES[service.state].moves and not rolls_back_well(service)


def states_before(move: Move) -> frozenset[ServiceState]:
    """Return the states in which clients may ask for a move."""
    return frozenset(state for state, stage in STAGES.items() if move in stage.moves)
