"""Start rule for *twins*: two containers that may run a database server on the same data. It only delays starts.

Twins on different hosts, with shared storage, follow the one-bit mutual exclusion algorithm (Lamport, "The Mutual
Exclusion Problem", part II): a container starts only if the state shows `awaits_twin` for its twin, and not for itself.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from node.model import Container, State
from node.plan.host.data_writers import DataWriter, contested_data, may_prove_twin
from node.ports import EngineContainer
from node.state.jobs import ONE_OFF_LABEL, is_wanted
from node.state.volumes.databases import SECOND_SERVER_ADVICE
from node.state.volumes.inherited_mounts import InheritedMounts
from node.state.volumes.mounts import shared_folders
from node.steps import Steps

REPORT_DELAY_MS = 15_000
"""How long after a twin was told to stop its host may still report a start that was already under way."""


class TwinWait(NamedTuple):
    """Why a container must not start yet."""

    message: str | None = None
    """None if the wait is momentary."""
    yields: bool = False
    """Whether the container gives way to its twin, and reports that as `awaits_twin`."""


class Twins:
    """Decides which containers of a host wait for a twin.

    `known` has the host's containers in Docker by uuid. The containers in `active` run, or have a step under way.
    `now` is in Unix milliseconds.
    """

    def __init__(
        self, state: State, known: Mapping[str, EngineContainer], active: Iterable[Container], now: int
    ) -> None:
        self._state, self._known, self._shared, self._now = state, known, shared_folders(state.settings), now
        self._running = {uuid for uuid, there in known.items() if there.status == "running"}
        self._starting = {row.uuid for row in active} - self._running
        self._inherited = InheritedMounts(state)
        self._writers: dict[int, DataWriter] = {}
        self._by_volume: dict[int | None, Mapping[str | None, list[Container]]] = {}
        """For each host, its containers by the volumes that they write to; under None, those that may reach any."""

    def holds_back(self, row: Container) -> Steps[TwinWait | None]:
        """Return why a container must not start yet, or None if it may. Yields only to let other tasks run."""
        if row.uuid in self._running or not is_wanted(row) or not (mine := self._writer(row)).places:
            return None
        wait = None
        for other in self._neighbours(mine, row):
            yield
            name = contested_data(mine, self._writer(other))
            if name and self._has_priority(other, row):
                return TwinWait(_describe_conflict(row, other, name), yields=True)
            is_remote = bool(name) and other.host_id != row.host_id
            if is_remote and self._may_start_unseen(other):
                advice = f"if this lasts, remove {other.title} or its service"
                wait = TwinWait(f"waits for the host of {other.title} to confirm that it keeps off {name}: {advice}")
            is_unknown = row.uuid not in self._known and may_prove_twin(mine, self._writer(other))
            if is_unknown or (name and other.uuid in self._starting) or (is_remote and row.seen.awaits_twin):
                wait = wait or TwinWait()
        return wait

    def _writer(self, row: Container) -> DataWriter:
        if row.id not in self._writers:
            command = self._known[row.uuid].command if row.uuid in self._known else ""
            self._writers[row.id] = DataWriter(self._inherited.effective(row), command, self._shared)
        return self._writers[row.id]

    def _neighbours(self, mine: DataWriter, row: Container) -> list[Container]:
        """Return the other containers that could run beside `row`, and might write to the same files."""
        if mine.has_only_local_volumes:
            by_volume = self._index_of(row.host_id)
            found = {each.id: each for name in (None, *mine.places) for each in by_volume.get(name, ())}
            others = [found[each] for each in sorted(found)]
        else:
            others = self._with_mounts(row.host_id, row.environment_id if mine.uses_shared_storage else None)
        return [other for other in others if other.id != row.id and not self._are_ordered(row, other)]

    def _index_of(self, host_id: int | None) -> Mapping[str | None, list[Container]]:
        if host_id not in self._by_volume:
            index = self._by_volume[host_id] = defaultdict[str | None, list[Container]](list)
            for row in self._with_mounts(host_id, None):
                for name in writer.places if (writer := self._writer(row)).has_only_local_volumes else (None,):
                    index[name].append(row)
        return self._by_volume[host_id]

    def _with_mounts(self, host_id: int | None, environment_id: int | None) -> list[Container]:
        """Return the containers with mounts that are on a host, or anywhere in an environment."""
        return [
            row
            for row in self._state.containers.values()
            if (row.host_id == host_id or row.environment_id == environment_id) and row.removed is None
            if row.launch.data_volumes or row.launch.data_volumes_from_launch_configs
        ]

    def _are_ordered(self, row: Container, other: Container) -> bool:
        """Whether other rules order two containers of one slot: a unit's own members, or a unit and its successor."""
        service = self._state.services.get(row.service_id or 0)
        if service is None or (service.id, row.number) != (other.service_id, other.number):
            return False
        if row.deployment_unit == other.deployment_unit:
            return True  # They may wait for each other's start. The engine refuses a second server among them.
        starts_first = other.host_id != row.host_id or (service.upgrade is not None and service.upgrade.start_first)
        return not (starts_first and all(is_wanted(each) and each.waits_for is None for each in (row, other)))

    def _may_start_unseen(self, other: Container) -> bool:
        """Whether a container on another host may have started without the state knowing it yet."""
        host = self._state.hosts.get(other.host_id or 0)
        if host is None or other.seen.awaits_twin:
            return False
        last_heard = self._now if host.up else host.since or 0
        return is_wanted(other) or last_heard < (other.since or 0) + REPORT_DELAY_MS

    def _has_priority(self, other: Container, row: Container) -> bool:
        """Whether `other` runs, or starts first: a twin that already waits comes last, and otherwise the newer one."""
        if other.uuid in self._running or (other.host_id != row.host_id and other.seen.status == "running"):
            return True
        service = self._state.services.get(other.service_id or 0)
        is_replaced = row.seen.awaits_twin and service is not None and service.state in ("upgrading", "rolling-back")
        is_first = (other.seen.awaits_twin, other.id) < (row.seen.awaits_twin, row.id)
        return is_first and (is_wanted(other) or (is_replaced and other.service_id != row.service_id))


def _describe_conflict(row: Container, other: Container, name: str) -> str:
    """Return the message of a container that yields to its twin `other` on the volume or folder `name`."""
    advice = SECOND_SERVER_ADVICE
    if ONE_OFF_LABEL in row.launch.labels:
        advice = f"run a shell or a script in that container, with `node exec {other.title} …`, or stop it first"
    return f"{other.title} runs the same program on {name}, and a second server corrupts a database: {advice}"
