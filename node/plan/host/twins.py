"""Start rule for *twins*: containers of different services, or standalone ones, that run one program on the same data.

A clone of a database is a twin, and a web server's worker is not. The rule only delays starts, and never stops a
container. Replicas of one service are subject to node.state.rules.single_writer instead.
"""

from collections.abc import Iterable, Iterator, Mapping

from node.model import Container, LaunchConfig, State
from node.model.images import split_image
from node.ports import EngineContainer
from node.state.jobs import ONE_OFF_LABEL, has_ended
from node.state.resources.volumes import is_on_network, is_within, may_lose_data, shared_folders, sources_of
from node.state.rules.single_writer import SHARED, VOLUMES_LABEL, contested_volume


class Twins:
    """Decides which containers of a host wait for a twin.

    `known` has the host's containers in Docker by uuid. The containers in `active` run, or have a step under way.
    """

    def __init__(self, state: State, known: Mapping[str, EngineContainer], active: Iterable[Container]) -> None:
        self._state, self._known, self._shared = state, known, shared_folders(state.settings)
        self._running = {uuid for uuid, there in known.items() if there.status == "running"}
        self._starting = {row.uuid for row in active} - self._running

    def holds_back(self, row: Container) -> tuple[bool, str | None]:
        """Return whether a container must not start yet, and the error to report unless the wait is momentary."""
        if row.uuid in self._running or not _is_wanted(row):
            return False, None
        is_undecided = False
        for other, name in self._similar_writers(row):
            if self._has_same_command(row, other) and self._has_priority(other, row):
                return True, (
                    f"{other.title} runs the same program on {name}, and a second server corrupts a database: stop or"
                    f" remove one of the two, or use another volume; the label {VOLUMES_LABEL}={SHARED} permits both"
                )
            # Docker tells the effective command only of a container that it has created.
            is_undecided |= row.uuid not in self._known or other.uuid in self._starting
        return is_undecided, None

    def _similar_writers(self, row: Container) -> Iterator[tuple[Container, str]]:
        """Yield each container that is a twin if it has the same command, with a volume or folder that both write."""
        mine = self._exclusive_data(row)
        for other in self._state.containers.values() if mine else ():
            if _is_similar(row, other) and (theirs := self._exclusive_data(other)):
                # Two servers that each have data of their own may share a folder for dumps or certificates.
                common = [name for location, name in mine.items() if location in theirs]
                if len(common) == min(len(mine), len(theirs)):
                    yield other, common[0]

    def _exclusive_data(self, row: Container) -> dict[object, str]:
        """Return location → name for the data that a container writes; empty if it accepts other writers."""
        launch, service = row.launch, self._state.services.get(row.service_id or 0)
        if not launch.data_volumes or may_lose_data(launch) or launch.labels.get(VOLUMES_LABEL) == SHARED:
            return {}
        if service and contested_volume(service, self._shared, stack=self._state.stacks[service.stack_id].name):
            return {}
        return {self._location(row, name): name for name, writes in sources_of(launch).items() if writes}

    def _location(self, row: Container, name: str) -> object:
        if is_on_network(row.launch, name):
            return frozenset(row.launch.volume_options[name].options.items())
        return name if is_within(name, self._shared) else (row.host_id, name)

    def _has_same_command(self, row: Container, other: Container) -> bool:
        if all(ONE_OFF_LABEL in each.launch.labels and each.launch.command for each in (row, other)):
            return False  # Two shells, or two database clients.
        mine, theirs = self._known.get(row.uuid), self._known.get(other.uuid)
        given = {(each.launch.entry_point or (), each.launch.command or ()) for each in (row, other)}
        return len(given) == 1 or bool(mine and theirs and mine.command and mine.command == theirs.command)

    def _has_priority(self, other: Container, row: Container) -> bool:
        """Whether `other` runs, or starts first: a twin that already waits comes last, and otherwise the newer one."""
        if other.uuid in self._running or (other.host_id != row.host_id and other.seen.status == "running"):
            return True
        service = self._state.services.get(other.service_id or 0)
        is_replaced = row.seen.awaits_twin and service is not None and service.state in ("upgrading", "rolling-back")
        is_first = (other.seen.awaits_twin, other.id) < (row.seen.awaits_twin, row.id)
        return is_first and (is_replaced or _is_wanted(other))


def _is_wanted(row: Container) -> bool:
    return row.desired == "running" and row.removed is None and not has_ended(row)


def _is_similar(row: Container, other: Container) -> bool:
    """Whether `other` has the image and configuration of `row`, and another service or none."""
    is_own = other.id == row.id or (row.service_id is not None and other.service_id == row.service_id)
    if is_own or not other.launch.data_volumes or other.removed or other.environment_id != row.environment_id:
        return False
    if row.seen.awaits_twin:  # A new tag or variable for the running server must not release its twin.
        return split_image(row.launch.image)[0] == split_image(other.launch.image)[0]
    return _configuration(row.launch) == _configuration(other.launch)


def _configuration(launch: LaunchConfig) -> tuple[object, ...]:
    """Return what decides a container's role, besides its command: two web servers may differ only in a file."""
    read_only = {name for name, writes in sources_of(launch).items() if not writes}
    return launch.image, launch.environment, set(launch.secret_names), read_only
