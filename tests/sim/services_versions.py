"""The invariant "one digest for each version", judged by the commands and the engines, not by the state's builds."""

from collections.abc import Iterable

import msgspec

from node.commands import (
    AddContainer,
    AdvanceRelease,
    DeployRelease,
    RollBackFailedUpgrade,
    RollBackUpgrade,
    SingleCommand,
    UpgradeService,
)
from node.model import State
from node.ports import EngineContainer

Part = tuple[int, bytes, int, int]
"""A service, its launch config, the upgrade that has led to that, and the place of a container in its unit."""


class Versions:
    """Remembers for which version each container was added, and the first image that a host used for that."""

    def __init__(self) -> None:
        self._count = 0
        self._upgrades: dict[tuple[int, bytes], int] = {}
        self._before: dict[int, dict[tuple[int, bytes], int]] = {}
        """What a rollback of each service restores in `_upgrades`."""
        self._parts: dict[str, Part] = {}
        self._images: dict[Part, str] = {}

    def note(self, command: SingleCommand, state: State) -> None:
        """A command has led to this state."""
        if isinstance(command, DeployRelease | AdvanceRelease):
            for change in command.changes:
                self.note(change, state)
        elif isinstance(command, UpgradeService):
            launch = _launch_of(state, command.id)
            self._count += 1
            self._before[command.id] = {launch: self._upgrades.get(launch, 0)}
            self._upgrades[launch] = self._count
        elif isinstance(command, RollBackUpgrade | RollBackFailedUpgrade) and state.services[command.id].upgrade:
            self._upgrades |= self._before.pop(command.id, {})
        elif isinstance(command, AddContainer):
            launch = _launch_of(state, command.service_id)
            for place, uuid in enumerate((command.uuid, *command.sidekicks)):
                self._parts[uuid] = (*launch, self._upgrades.get(launch, 0), place)

    def check(self, held: Iterable[EngineContainer]) -> None:
        for one in held:
            if (part := self._parts.get(one.uuid)) is not None:
                first = self._images.setdefault(part, one.image_id)
                assert one.image_id == first, f"{one.given_name} has another build than others of its version"


def _launch_of(state: State, service_id: int) -> tuple[int, bytes]:
    return service_id, msgspec.msgpack.encode(state.services[service_id].launch)
