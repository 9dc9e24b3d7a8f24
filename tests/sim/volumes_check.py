"""The five rules of docs/concepts/volumes.md as invariants, written without the product's own rules.

They judge by what is on the disks, what hosts have reported and what users have said. A *place* is a host's id and a
name. A row is *kept* if it is bound and not disposable. A service *follows* its data unless it is global, has data per
host, requests its host, or may lose its data.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple, Protocol

from node import commands as c
from node.model import (
    Container,
    Done,
    Host,
    LaunchConfig,
    Refused,
    Result,
    Service,
    ServiceConfig,
    State,
    Volume,
    VolumeMove,
)
from node.state.rules.affinity import GLOBAL_LABEL
from node.state.tables.volume_moves import open_moves

DATABASE = "docker:postgres:17"
VOLUMES_LABEL, MOVE_LABEL = "corral.volumes", "corral.move"

type Place = tuple[int, str]


class Mount(NamedTuple):
    name: str
    writes: bool

    @property
    def is_data(self) -> bool:
        """A folder is data only to those who write there."""
        return self.writes or not self.name.startswith("/")


class Search(NamedTuple):
    """What was true of a name when the leader asked for it, as ids of hosts."""

    with_data: frozenset[int]
    silent: frozenset[int]


class HasData(Protocol):
    def has_data(self, name: str) -> bool: ...


def mounts_of(*launches: LaunchConfig) -> list[Mount]:
    parts = (each.split(":") for launch in launches for each in launch.data_volumes)
    return [Mount(each[0], each[2:] != ["ro"]) for each in parts if len(each) > 1]


def _launches(service: ServiceConfig) -> list[LaunchConfig]:
    return [service.launch, *(each.launch for each in service.sidekicks)]


def _written(service: ServiceConfig) -> set[str]:
    return {each.name for each in mounts_of(*_launches(service)) if each.writes}


def _may_lose_data(launch: LaunchConfig) -> bool:
    return launch.labels.get(MOVE_LABEL) == "always"


def _is_separate(launch: LaunchConfig) -> bool:
    is_spread = GLOBAL_LABEL in launch.labels or launch.labels.get(VOLUMES_LABEL) == "per-host"
    return is_spread or launch.requested_host_id is not None


def _kept(state: State) -> dict[Place, Volume]:
    rows = (row for row in state.volumes.values() if row.state == "bound" and not row.is_disposable)
    return {(row.host_id or 0, row.name): row for row in rows}


def _used_by(state: State, service_id: int) -> dict[Place, Volume]:
    """Return the rows of a service and of its containers."""
    rows = (row for row in state.containers.values() if row.service_id == service_id and row.removed is None)
    held = {each for row in rows for each in row.volume_ids}
    used = (row for row in state.volumes.values() if service_id in row.service_ids or row.id in held)
    return {(row.host_id or 0, row.name): row for row in used if row.state == "bound"}


def _is_in_use(new: Container, name: str, state: State) -> bool:
    """Whether a service has the copy already: a user who takes `corral.move=always` away chooses the one in use."""
    rows = (row for row in state.containers.values() if row.removed is None and _may_lose_data(row.launch))
    own = (row.launch for row in rows if (row.service_id, row.host_id) == (new.service_id, new.host_id))
    return any(each.name == name for each in mounts_of(*own))


class VolumeRules:
    """Follows one life of a cluster, and raises AssertionError when a rule is broken."""

    def __init__(self, disks: Mapping[int, HasData]) -> None:
        self._disks = disks
        self.containers: dict[str, Container] = {}
        """All that were ever placed, by uuid."""
        self.searches: dict[str, Search] = {}
        """The last search for each name that has reached the log."""
        self._ever_written: set[Place] = set()
        self._written_while_kept: set[Place] = set()
        """Where containers have written since the place was bound."""
        self._reported: dict[Place, bool] = {}
        """Whether its host has last reported data in a kept place, or none."""
        self._homes: dict[tuple[int, str], int] = {}
        """A following service's id and a name → the host on which it has had data there."""
        self._given_up: set[Place] = set()
        self._removed: set[int] = set()
        """The services that users have removed. Only their anonymous volumes go with them."""
        self._shared: set[tuple[int, str]] = set()
        """The services that were created with replicas on one host, each with a name that those write to."""

    def wrote(self, host_id: int, names: Iterable[str], *, by_hand: bool = False) -> None:
        places = {(host_id, name) for name in names}
        self._ever_written |= places
        self._written_while_kept |= set() if by_hand else places

    def lacks(self, host_id: int, names: Iterable[str]) -> list[str]:
        """Return the names in which a host has reported data that is not there now."""
        return [each for each in names if self._reported.get((host_id, each)) and not self._has_data(host_id, each)]

    def look(self, state: State, name: str, heard: Collection[int]) -> Search:
        """What a move has left behind is no copy."""
        hosts = [host for host in state.hosts.values() if host.removed is None]
        current = (host.id for host in hosts if name not in host.outdated_volumes and host.id in heard)
        silent = frozenset(host.id for host in hosts if host.id not in heard)
        return Search(frozenset(each for each in current if self._has_data(each, name)), silent)

    def _has_data(self, host_id: int, name: str) -> bool:
        return self._disks[host_id].has_data(name)

    def applied(self, command: c.AnyCommand, result: Result, before: State, after: State, *, is_consent: bool) -> None:
        """Judge one entry of the log. `is_consent` says that its user has agreed to give data up."""
        if isinstance(result, Refused) and not isinstance(command, c.Batch):
            self._check_question(command, result, before)
            return
        if isinstance(result, Done):
            self._note(command, before, after, is_consent=is_consent)
        placed = [row for row in after.containers.values() if row.removed is None and row.host_id is not None]
        kept = set(_kept(before))
        for row in placed:
            if row.uuid not in self.containers:
                self._check_placement(row, kept, after)
                if not _may_lose_data(row.launch):  # For the later containers of the same plan.
                    kept |= {(row.host_id or 0, each.name) for each in mounts_of(row.launch) if each.is_data}
            self.containers[row.uuid] = row
            self._note_homes(row, after)
            hosts = {after.volumes[each].host_id for each in row.volume_ids}
            assert hosts <= {row.host_id}, f"rule 1: {row.name} is on h{row.host_id}, and its volumes on {hosts}"
        if before.volumes is not after.volumes:
            self._check_rows(command, before, after)

    # What users and hosts say.

    def _note(self, command: c.AnyCommand, before: State, after: State, *, is_consent: bool) -> None:
        match command:
            case c.CreateService():
                self._note_creation(command, max(after.services))
            case c.ReportVolumes():
                rows = ((before.volumes[key], inode) for key, inode in command.inodes.items())
                self._reported |= {(row.host_id or 0, row.name): bool(inode) for row, inode in rows}
            case c.UpgradeService():
                self._note_upgrade(command.id, before, after, is_consent=is_consent)
            case c.RollBackUpgrade():
                self._note_rollback(after.services[command.id], after)
            case c.RemoveService():
                self._removed.add(command.id)
            case c.RemoveHost():
                self._homes = {key: host for key, host in self._homes.items() if host != command.id}
                self._given_up |= {place for place in _kept(before) if place[0] == command.id and is_consent}
            case c.BindVolume():
                self._note_bind(command, before, after)
            case c.ReportVolumeMove(step="done"):
                self._note_move(*open_moves(before.hosts)[command.uuid])

    def _note_creation(self, command: c.CreateService, service_id: int) -> None:
        labels = command.launch.labels
        if command.scale > 1 and GLOBAL_LABEL not in labels and labels.get(VOLUMES_LABEL) != "per-host":
            self._shared |= {(service_id, name) for name in _written(command)}

    def _note_bind(self, command: c.BindVolume, before: State, after: State) -> None:
        """It gives the other copies up, and takes back a consent for this one if a service is to use it."""
        chosen = command.host_id, command.name
        self._homes = {key: host for key, host in self._homes.items() if key[1] != command.name}
        self._given_up |= {place for place in _kept(before) if place[1] == command.name and place != chosen}
        if not self._removed.issuperset(_kept(after)[chosen].service_ids):
            self._given_up.discard(chosen)
        if command.starts_empty:
            self._reported.pop(chosen, None)

    def _note_rollback(self, service: Service, state: State) -> None:
        """It takes the consent back for what the old containers still have."""
        rows = (row for row in state.containers.values() if row.service_id == service.id and row.desired != "removed")
        for row in (each for each in rows if not _may_lose_data(each.launch) and not _may_lose_data(service.launch)):
            names = _written(service).intersection(each.name for each in mounts_of(row.launch) if each.writes)
            self._given_up -= {(row.host_id or 0, name) for name in names}

    def _note_move(self, source: Host, move: VolumeMove) -> None:
        moved = [key for key, host in self._homes.items() if host == source.id and key[1] in move.volumes]
        self._homes |= dict.fromkeys(moved, move.target_id)
        for name in move.volumes:
            self._reported.pop((source.id, name), None)
            self._reported.pop((move.target_id, name), None)
            if (source.id, name) in self._given_up:
                self._given_up.add((move.target_id, name))

    def _note_homes(self, row: Container, state: State) -> None:
        """A service is at home where its host has reported data in a volume that it still relies on."""
        service, host_id = state.services[row.service_id or 0], row.host_id or 0
        is_disposable = _may_lose_data(service.launch) or _may_lose_data(row.launch)
        if row.desired == "running" and not (_is_separate(service.launch) or is_disposable):
            names = {each.name for each in mounts_of(row.launch) if each.is_data}
            for name in names.intersection(each.name for each in mounts_of(*_launches(service)) if each.is_data):
                if self._reported.get((host_id, name)):
                    self._homes.setdefault((service.id, name), host_id)

    def _note_upgrade(self, service_id: int, before: State, after: State, *, is_consent: bool) -> None:
        """The label `corral.move=always` is a consent too. So is a host's word that there is nothing to give up."""
        old, new = before.services[service_id], after.services[service_id]
        is_consent |= _may_lose_data(new.launch) or _may_lose_data(old.launch)
        dropped = _written(old) if _may_lose_data(new.launch) else _written(old) - _written(new)
        for place, row in _used_by(before, service_id).items():
            if not row.is_disposable and (row.name in dropped or (is_consent and row.kind == "anonymous")):
                is_empty = self._reported.get(place) is False and before.hosts[place[0]].up
                assert is_consent or is_empty, f"rule 5: {old.name} leaves {place} without consent"
                self._given_up.add(place)
        mounted = {each.name for each in mounts_of(*_launches(new)) if each.is_data} - dropped
        self._homes = {key: host for key, host in self._homes.items() if key[0] != service_id or key[1] in mounted}

    # Rules 1 and 2.

    def _check_placement(self, row: Container, kept: set[Place], after: State) -> None:
        launch, host_id = after.services[row.service_id or 0].launch, row.host_id or 0
        mounts = mounts_of(row.launch)
        bound = {after.volumes[each].name for each in row.volume_ids if after.volumes[each].state == "bound"}
        assert bound >= {each.name for each in mounts}, f"rule 1: {row.name} mounts a volume that is not bound"
        if _is_separate(launch) or _may_lose_data(row.launch):
            return
        for place, volume in _used_by(after, row.service_id or 0).items():
            is_its_own = volume.number == row.number and volume.path in row.launch.data_volumes
            if volume.kind == "anonymous" and is_its_own and place not in self._given_up:
                assert volume.id in row.volume_ids, f"rule 1: {row.name} lacks its anonymous volume on h{place[0]}"
        for name in (each.name for each in mounts if each.is_data):
            home = self._homes.get((row.service_id or 0, name), host_id)
            assert home == host_id, f"rule 1: {row.name} goes to h{host_id}, and has had {name} on h{home}"
            if (host_id, name) not in kept and not _is_in_use(row, name, after):
                self._check_binding(row, name, [place[0] for place in kept if place[1] == name], after)

    def _check_binding(self, row: Container, name: str, bound_on: list[int], state: State) -> None:
        what, host_id = f"rule 2: {row.name} binds {name} on h{row.host_id}", row.host_id or 0
        assert name in self.searches, f"{what} without a search"
        members = {host.id for host in state.hosts.values() if host.removed is None}
        with_data, silent = (each & members for each in self.searches[name])
        assert not silent, f"{what} while {silent} are silent"
        assert with_data <= {host_id}, f"{what}, but {with_data} had data"
        assert not any(self._reported.get((each, name)) for each in bound_on), f"{what}, but {bound_on} have it"

    # Rules 1 and 5.

    def _check_rows(self, command: c.AnyCommand, before: State, after: State) -> None:
        kept = _kept(after)
        for place, row in _kept(before).items():
            now = after.volumes.get(row.id)
            if now is not None and now.host_id != row.host_id:
                assert isinstance(command, c.ReportVolumeMove), f"rule 1: {place} goes to h{now.host_id} without a move"
            elif place not in kept:
                is_down = isinstance(command, c.RemoveHost) and not before.hosts[place[0]].up
                may_be_known = is_down or place not in self._reported
                has_data = self._reported.get(place) or (may_be_known and place in self._written_while_kept)
                is_removed = row.kind == "anonymous" and self._removed.issuperset(row.service_ids)
                is_given_up = is_removed or place in self._given_up
                assert is_given_up or not has_data, f"rule 5: {place} has data, and is no longer bound"
        self._written_while_kept -= _kept(before).keys() ^ kept.keys()
        for place in _kept(before).keys() - kept.keys():
            self._reported.pop(place, None)
            self._given_up.discard(place)
            self._homes = {key: host for key, host in self._homes.items() if (host, key[1]) != place}

    def _check_question(self, command: c.AnyCommand, refused: Refused, state: State) -> None:
        """A database server may write its first file when it stops, so its users are always asked."""
        if isinstance(command, c.UpgradeService) and refused.field == "abandonData":
            old = state.services[command.id].launch
            if old.image_uuid == DATABASE:
                return
            names = {each.partition(":")[0] for each in old.data_volumes if each not in command.launch.data_volumes}
            used = _used_by(state, command.id).items()
            places = [place for place, row in used if row.name in names or row.kind == "anonymous"]
        elif isinstance(command, c.RemoveHost) and refused.field == "loseData":
            places = [place for place in _kept(state) if place[0] == command.id]
            found = (row.name for row in state.volumes.values() if command.id in row.found_host_ids)
            places += self._ever_written.intersection((command.id, name) for name in found)
        else:
            return
        doubtful = (
            each in self._ever_written or each not in self._reported or not state.hosts[each[0]].up for each in places
        )
        assert any(doubtful), f"rule 5: a user is asked about data that nobody wrote: {refused.message}"

    # Rules 3 and 4.

    def started(self, host_id: int, uuid: str, running: Mapping[str, Collection[Mount]]) -> None:
        """Judge the start of a container. `running` has the mounts of all that run on its host now, by uuid."""
        row, mounts = self.containers[uuid], running[uuid]
        if not _may_lose_data(row.launch):
            missing = self.lacks(host_id, (each.name for each in mounts if each.is_data))
            is_reader = GLOBAL_LABEL in row.launch.labels and not any(each.writes for each in mounts)
            assert is_reader or not missing, f"rule 3: {row.name} starts on an empty stand-in for {missing}"
        for other in (self.containers[each] for each in running if each != uuid):
            for name in (each.name for each in mounts if each.writes and each in running[other.uuid]):
                what = f"rule 4: {row.name} and {other.name} both write to {name}"
                assert not row.launch.image_uuid == other.launch.image_uuid == DATABASE, f"{what}, as database servers"
                is_rival = row.service_id == other.service_id and row.deployment_unit != other.deployment_unit
                assert not is_rival or self._may_share(name, row, other), what

    def _may_share(self, name: str, *rows: Container) -> bool:
        is_labelled = (_may_lose_data(row.launch) or row.launch.labels.get(VOLUMES_LABEL) == "shared" for row in rows)
        return any(is_labelled) or (rows[0].service_id, name) in self._shared
