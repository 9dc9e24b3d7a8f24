"""Start rule for *twins*: containers of different services, or standalone ones, that run one program on the same data.

A clone of a database is a twin, and a web server's worker is not. The rule only delays starts, and never stops a
container. Replicas of one service are subject to node.state.rules.single_writer instead.

Twins on different hosts, with shared storage, follow the one-bit mutual exclusion algorithm (Lamport, "The Mutual
Exclusion Problem", part II): a container starts only if the state shows `awaits_twin` for its twin, and not for itself.
"""

import re
from collections.abc import Iterable, Iterator, Mapping

from node.model import Container, LaunchConfig, State
from node.model.images import split_image
from node.ports import EngineContainer
from node.state.jobs import ONE_OFF_LABEL, has_ended
from node.state.resources.volumes import (
    is_folder,
    is_on_network,
    is_within,
    may_lose_data,
    mounts_with_targets,
    shared_folders,
    sources_of,
)
from node.state.rules.single_writer import SHARED, VOLUMES_LABEL, contested_volume

REPORT_DELAY_MS = 15_000
"""How long after a twin was told to stop its host may still report a start that was already under way."""
_DATABASES = {
    "postgres": re.compile(r"postgres(ql)?|postgis|pgvector|timescaledb(-ha)?"),
    "mysql": re.compile(r"mysqld?|mariadbd?"),
    "redis": re.compile(r"(redis|valkey|keydb)(-stack)?(-server)?"),
    "mongo": re.compile(r"mongo(d|db)?"),
}
"""The names of the images and programs of common databases, whose role no tag, variable or option changes."""
_SERVERS = frozenset({"postgres", "mysqld", "mariadbd", "mongod", "redis-server", "valkey-server", "keydb-server"})
_DATA_FOLDER = re.compile(r"(/var/lib/postgresql(/data)?|/var/lib/mysql|/data(/db)?|/bitnami/\w+(/data)?)/?")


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

    def holds_back(self, row: Container) -> tuple[bool, str | None]:
        """Return whether a container must not start yet, and the error to report unless the wait is momentary."""
        if row.uuid in self._running or not _is_wanted(row):
            return False, None
        is_undecided = False
        for other, common, is_all in self._other_writers(row):
            # Two servers that each have data of their own may share a folder for dumps or certificates.
            is_similar, database = is_all and _is_similar(row, other), self._common_database(row, other, common)
            is_twin, name = bool(database) or (is_similar and self._has_same_command(row, other)), database or common[0]
            if is_twin and self._has_priority(other, row):
                return True, (
                    f"{other.title} runs the same program on {name}, and a second server corrupts a database: stop or"
                    f" remove one of the two, or use another volume; the label {VOLUMES_LABEL}={SHARED} permits both"
                )
            if is_twin and other.host_id != row.host_id:
                is_undecided |= row.seen.awaits_twin or self._may_start_unseen(other)
            # Docker tells the effective command only of a container that it has created.
            is_undecided |= row.uuid not in self._known
            is_undecided |= (is_similar or is_twin) and other.uuid in self._starting
        return is_undecided, None

    def _other_writers(self, row: Container) -> Iterator[tuple[Container, list[str], bool]]:
        """Yield each other writer of a container's data, what both write, and whether that is all the data of one."""
        mine = self._exclusive_data(row)
        prefixes = tuple("/" if is_folder(name) else name for name in mine.values())  # A path has many spellings.
        for other in self._state.containers.values() if mine else ():
            if _may_share(row, other, prefixes) and (theirs := self._exclusive_data(other)):
                common = [name for location, name in mine.items() if location in theirs]
                if common:
                    yield other, common, len(common) == min(len(mine), len(theirs))

    def _common_database(self, row: Container, other: Container, common: list[str]) -> str | None:
        """Return the volume in `common` that is the data directory of two database servers of one kind, or None."""
        if (kind := self._database_of(row)) is None or kind != self._database_of(other):
            return None
        custom = row.launch.environment.get("PGDATA") or ""
        mounts = ((name, target) for name, target, _ in mounts_with_targets(row.launch.data_volumes) if name in common)
        return next((name for name, to in mounts if _DATA_FOLDER.fullmatch(to) or is_within(custom, [to])), None)

    def _database_of(self, row: Container) -> str | None:
        """Return the kind of database server that a container runs; None for its clients and for other programs."""
        given = (*(row.launch.entry_point or ()), *(row.launch.command or ()))
        there = self._known.get(row.uuid)
        words = there.command.split(maxsplit=2) if there and there.command else given
        program = next((word for word in words if "entry" not in word), "").rpartition("/")[2]
        if program not in _SERVERS:
            is_default = not given or given[0].startswith("-")
            program = split_image(row.launch.image)[0].rpartition("/")[2] if is_default else ""
        return next((kind for kind, names in _DATABASES.items() if names.fullmatch(program)), None)

    def _may_start_unseen(self, other: Container) -> bool:
        """Whether a container on another host may have started without the state knowing it yet."""
        host = self._state.hosts.get(other.host_id or 0)
        if host is None or other.seen.awaits_twin or self._state.feature_level < 5:
            return False
        last_heard = self._now if host.up else host.since or 0
        return _is_wanted(other) or last_heard < (other.since or 0) + REPORT_DELAY_MS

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
        host = self._state.hosts.get(other.host_id or 0)
        if host and host.id != row.host_id and not host.up and self._may_start_unseen(other):
            return True
        service = self._state.services.get(other.service_id or 0)
        is_replaced = row.seen.awaits_twin and service is not None and service.state in ("upgrading", "rolling-back")
        is_first = (other.seen.awaits_twin, other.id) < (row.seen.awaits_twin, row.id)
        return is_first and (is_replaced or _is_wanted(other))


def _is_wanted(row: Container) -> bool:
    return row.desired == "running" and row.removed is None and not has_ended(row)


def _may_share(row: Container, other: Container, prefixes: tuple[str, ...]) -> bool:
    """Whether `other` has another service or none, and may mount a source of `row`: a cheap first test."""
    is_own = other.id == row.id or (row.service_id is not None and other.service_id == row.service_id)
    if is_own or not other.launch.data_volumes or other.removed or other.environment_id != row.environment_id:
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
