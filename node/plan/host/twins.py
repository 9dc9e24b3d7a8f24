"""Start rule for *twins*: containers of different services, or standalone ones, that run one program on the same data.

A clone of a database is a twin, and a web server's worker is not. The rule only delays starts, and never stops a
container. Replicas of one service are subject to node.state.rules.single_writer instead.

Twins on different hosts, with shared storage, follow the one-bit mutual exclusion algorithm (Lamport, "The Mutual
Exclusion Problem", part II): a container starts only if the state shows `awaits_twin` for its twin, and not for itself.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from node.model import Container, LaunchConfig, State
from node.model.images import split_image
from node.ports import EngineContainer
from node.state.jobs import ONE_OFF_LABEL, is_wanted
from node.state.resources.inherited_mounts import InheritedMounts
from node.state.resources.volumes import (
    DATA_ROOTS,
    is_folder,
    is_on_network,
    is_within,
    shared_folders,
    sources_of,
)
from node.state.rules.databases import (
    command_line,
    data_source,
    database_kind,
    may_run_server,
    possible_data_sources,
    runs_server,
    server_in,
)
from node.state.rules.single_writer import SHARED, VOLUMES_LABEL, accepts_writers, written_sources
from node.steps import Steps

REPORT_DELAY_MS = 15_000
"""How long after a twin was told to stop its host may still report a start that was already under way."""
_ROOT_PREFIXES = tuple(f"{root}{slash}:" for root in sorted(DATA_ROOTS) for slash in ("", "/"))
"""How the mounts begin that contain the named volumes of a host."""


class TwinWait(NamedTuple):
    """Why a container must not start yet."""

    message: str | None = None
    """None if the wait is momentary."""
    yields: bool = False
    """Whether the container gives way to its twin, and reports that as `awaits_twin`."""


class _ServerMounts(NamedTuple):
    """The volumes and folders of a container that may run a database server."""

    written: dict[object, str]
    """The names of the writable ones, by location."""
    possible: dict[object, str]
    """Those in which its image or a config file might put the data directory."""
    data: str | None
    """The one with its data directory; None if that is not found."""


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
        self._data: dict[int, dict[object, str]] = {}
        self._mounts: dict[tuple[int, str], _ServerMounts] = {}

    def holds_back(self, row: Container) -> Steps[TwinWait | None]:
        """Return why a container must not start yet, or None if it may. Yields only to let other tasks run."""
        if row.uuid in self._running or not is_wanted(row):
            return None
        row, wait = self._inherited.effective(row), None
        for other in (yield from self._neighbours(row)):
            yield
            common = self._common_data(row, other)
            is_similar = bool(common) and _is_similar(row, other)
            name = common if is_similar and self._has_same_command(row, other) else self._common_database(row, other)
            if name and self._has_priority(other, row):
                return TwinWait(_describe_conflict(row, other, name), yields=True)
            is_remote = bool(name) and other.host_id != row.host_id
            if is_remote and self._may_start_unseen(other):
                advice = f"if this lasts, remove {other.title} or its service"
                wait = TwinWait(f"waits for the host of {other.title} to confirm that it keeps off {name}: {advice}")
            # Docker tells the effective command only of a container that it has created.
            is_unknown = row.uuid not in self._known and (common or self._database_of(other))
            is_racing = (is_similar or name) and other.uuid in self._starting
            if is_unknown or is_racing or (is_remote and row.seen.awaits_twin):
                wait = wait or TwinWait()
        return wait

    def _neighbours(self, row: Container) -> Steps[list[Container]]:
        """Return the containers of other services that may mount something to which `row` writes."""
        written = written_sources(row.launch)
        prefixes = tuple("/" if is_folder(name) else name for name in written)  # Folders can contain each other.
        if written:
            prefixes = (*prefixes, *_ROOT_PREFIXES) if DATA_ROOTS.isdisjoint(written) else ("",)
        rows = self._state.containers.values() if prefixes and not accepts_writers(row.launch) else ()
        found = []
        for each in (each for each in rows if _is_of_other_service(row, each)):
            other = self._inherited.effective(each)
            if _may_share(row, other, prefixes) and not accepts_writers(other.launch):
                found.append(other)
            if other is not each:
                yield
        return found

    def _common_data(self, row: Container, other: Container) -> str | None:
        """Return a volume or folder that both containers write, if one writes to all that the other does."""
        for each in (row, other):
            if each.id not in self._data:
                self._data[each.id] = self._exclusive_data(each)
        mine, theirs = self._data[row.id], self._data[other.id]
        # Two servers that each have data of their own may share a folder for dumps or certificates.
        common = [name for location, name in mine.items() if location in theirs]
        return common[0] if 0 < len(common) == min(len(mine), len(theirs)) else None

    def _common_database(self, row: Container, other: Container) -> str | None:
        """Return a volume or folder with one database server's data to which the other can write, or None.

        It does not matter where the other seems to keep its own: a script, an option or a config file can change that.
        """
        server, peer = (row, other) if self._database_of(row) else (other, row)
        if (kind := self._database_of(server)) is None:
            return None
        is_same_image = split_image(row.launch.image)[0] == split_image(other.launch.image)[0]
        is_script = bool(command := command_line(peer.launch)) and may_run_server(command)
        may_be_server = is_same_image and (self._has_same_command(row, other) or is_script)
        if kind != self._database_of(peer) and not may_be_server:
            return None
        mine, theirs = self._mounts_of(row, kind), self._mounts_of(other, kind)
        if mine.data or theirs.data:
            return self._writable_data(row, other, kind) or self._writable_data(other, row, kind)
        if all(runs_server(command_line(each.launch)) for each in (row, other)):  # Backup scripts may share dumps.
            return next((name for location, name in mine.possible.items() if location in theirs.possible), None)
        return None

    def _writable_data(self, row: Container, owner: Container, kind: str) -> str | None:
        """Return the volume or folder with the data directory of `owner`, if `row` can write to any part of it."""
        if (name := self._mounts_of(owner, kind).data) is None:
            return None
        location, written = self._location(owner, name), self._mounts_of(row, kind).written
        if is_folder(name):
            overlaps = any(is_within(name, [each]) or is_within(each, [name]) for each in written.values())
        else:
            overlaps = not DATA_ROOTS.isdisjoint(written.values())
        return name if location in written or (overlaps and self._location(row, name) == location) else None

    def _mounts_of(self, row: Container, kind: str) -> _ServerMounts:
        if (row.id, kind) not in self._mounts:
            self._mounts[row.id, kind] = _ServerMounts(
                written={self._location(row, name): name for name in written_sources(row.launch)},
                possible={self._location(row, name): name for name in possible_data_sources(row.launch)},
                data=data_source(kind, row.launch),
            )
        return self._mounts[row.id, kind]

    def _database_of(self, row: Container) -> str | None:
        """Return the kind of database server that a container may run; None for its clients and for other images."""
        given = (*(row.launch.entry_point or ()), *(row.launch.command or ()))
        if any("--sentinel" in each for each in given):
            return None
        there = self._known.get(row.uuid)
        command = there.command if there and there.command else " ".join(given)
        if kind := server_in(command):
            return kind
        return database_kind(row.launch.image) if may_run_server(" ".join(given)) else None

    def _may_start_unseen(self, other: Container) -> bool:
        """Whether a container on another host may have started without the state knowing it yet."""
        host = self._state.hosts.get(other.host_id or 0)
        if host is None or other.seen.awaits_twin:
            return False
        last_heard = self._now if host.up else host.since or 0
        return is_wanted(other) or last_heard < (other.since or 0) + REPORT_DELAY_MS

    def _exclusive_data(self, row: Container) -> dict[object, str]:
        """Return location → name for the data that a container writes; empty if its service has several writers."""
        launch = row.launch
        written = [name for name in written_sources(launch) if name not in launch.shared_volumes]
        own = [name for name in written if name not in DATA_ROOTS]
        return {self._location(row, name): name for name in own or written}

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
        return is_first and (is_replaced or is_wanted(other))


def _describe_conflict(row: Container, other: Container, name: str) -> str:
    """Return the message of a container that yields to its twin `other` on the volume or folder `name`."""
    advice = (
        "stop or remove one of the two, or use another volume; if one only reads, mount it there with `:ro`; the"
        f" label {VOLUMES_LABEL}={SHARED} permits both"
    )
    if ONE_OFF_LABEL in row.launch.labels:
        advice = f"run a shell or a script in that container, with `node exec {other.title} …`, or stop it first"
    return f"{other.title} runs the same program on {name}, and a second server corrupts a database: {advice}"


def _is_of_other_service(row: Container, other: Container) -> bool:
    """Whether `other` exists in the environment of `row`, and has another service or none."""
    is_own = other.id == row.id or (row.service_id is not None and other.service_id == row.service_id)
    return not is_own and not other.removed and other.environment_id == row.environment_id


def _may_share(row: Container, other: Container, prefixes: tuple[str, ...]) -> bool:
    """Whether `other` may mount a source of `row`: a cheap first test."""
    if not other.launch.data_volumes:
        return False
    has_aliases = bool(row.launch.volume_options and other.launch.volume_options)
    return has_aliases or any(each.startswith(prefixes) for each in other.launch.data_volumes)


def _is_similar(row: Container, other: Container) -> bool:
    """Whether two containers have the same image and configuration."""
    if row.seen.awaits_twin:  # A new tag or variable for the running server must not release its twin.
        return split_image(row.launch.image)[0] == split_image(other.launch.image)[0]
    return _configuration(row.launch) == _configuration(other.launch)


def _configuration(launch: LaunchConfig) -> tuple[object, ...]:
    """Return what decides a container's role, besides its command: two web servers may differ only in a file."""
    read_only = {name for name, writes in sources_of(launch).items() if not writes}
    return launch.image, launch.environment, set(launch.secret_names), read_only
