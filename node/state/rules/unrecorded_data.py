"""Finds the volumes and folders whose records feature level 4 may have erased. Pure.

Once the level has risen, the leader asks all hosts for that data and records the copies that exist. Until then the
scheduler, the API and the removal of hosts treat it as data that any host may have.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Set
from typing import NamedTuple

from node.commands import ForgetVolume, MarkUnconfirmedCopies, RecordFoundCopies
from node.model import Container, Host, LaunchVersion, Service, State
from node.state.launch_history import versions_of
from node.state.resources.neighbours import path_of
from node.state.resources.volume_copies import (
    HostRecords,
    RecordIndex,
    data_of,
    is_follower,
    left_by,
    own_copies,
    requested_host,
)
from node.state.resources.volumes import is_within, shared_folders, writable_sources
from node.state.rules.affinity import allows_host, is_global
from node.state.rules.single_writer import has_data_per_host
from node.state.units import launches_of
from node.steps import Steps

ROWS_PER_STEP = 1000
"""Most containers that a scan passes over before it lets other tasks run."""
AWAIT_SEARCH = (
    "let the leader search all hosts: `node upgrade --finish` starts that, and `node problems` shows what it waits for"
)
"""Advice for unrecorded data, which holds before and after the feature level has risen."""


class UnrecordedData(NamedTuple):
    """A volume or folder of which a service may have left copies that no record lists."""

    service: Service
    name: str
    known: frozenset[int]
    """The ids of the hosts with the service's recorded copies; empty unless it has data per host."""

    def may_be_on(self, host: Host) -> bool:
        """Whether `host` may have one of the unrecorded copies.

        Host rules count only if some copies are `known`: otherwise they may have changed since the service last ran.
        """
        launches = launches_of(self.service.launch, self.service.sidekicks)
        if host.removed is not None or host.environment_id != self.service.environment_id or host.id in self.known:
            return False
        is_allowed = not self.known or all(allows_host(each.labels, host.rule_labels) for each in launches)
        return is_allowed and requested_host(launches) in (None, host.id)


def may_lack_records(state: State) -> bool:
    """Whether the hosts have yet to be searched for the data whose records feature level 4 has erased."""
    return state.feature_level < 5 or state.cluster.awaits_data_search


def unrecorded_data(
    state: State, service: Service, rows: Collection[Container], records: Iterable[HostRecords]
) -> list[UnrecordedData]:
    """Return the data that a service has used, and that is on no known host or may be on further hosts.

    `rows` are the service's containers. The result is empty unless the state `may_lack_records`.
    """
    if not may_lack_records(state) or service.create_index == 0 or service.removed is not None:
        return []
    shared = shared_folders(state.settings)
    names = {name for name in _used_data(service, is_idle=not rows) if not is_within(name, shared)}
    if not names:
        return []
    launches, own = launches_of(service.launch, service.sidekicks), own_copies(service, names, rows, records)
    is_per_host = is_global(service.launch.labels) or has_data_per_host(launches, path_of(state, service.id))
    found = (UnrecordedData(service, name, frozenset(own.get(name, ()))) for name in sorted(names))
    return [each for each in found if is_per_host or not each.known]


def _used_data(service: Service, *, is_idle: bool) -> Iterator[str]:
    """Yield the volumes and folders of each version that has run; for a global service, only those that it writes to.

    The history is limited, and does not show the start of only a sidekick. In those cases the current version counts
    too, unless the service has containers: a running upgrade must not wait for a volume that it adds.
    """
    versions = versions_of(service)
    used: list[Service | LaunchVersion] = [each for each in versions if not each.never_ran]
    if is_idle and (service.sidekicks or len(versions) != versions[-1].number):
        used.append(service)
    for version in used:
        written = writable_sources(launches_of(version.launch, version.sidekicks))
        yield from (name for name in data_of(version) if name in written or not is_global(version.launch.labels))


def find_unrecorded_data(state: State) -> Steps[list[UnrecordedData]]:
    """Return the `unrecorded_data` of all services. Yields to let other tasks run."""
    if not may_lack_records(state):
        return []
    rows, index, found = defaultdict[int | None, list[Container]](list), RecordIndex(), list[UnrecordedData]()
    for number, row in enumerate(state.containers.values(), 1):
        if row.removed is None:
            rows[row.service_id].append(row)
        if number % ROWS_PER_STEP == 0:
            yield
    for service in state.services.values():
        found += unrecorded_data(state, service, rows[service.id], index.of_environment(state, service.environment_id))
        yield
    return found


def plan_mark(data: UnrecordedData, holders: Iterable[Host]) -> MarkUnconfirmedCopies | None:
    """Return the command that marks the `holders`' copies of `data` as unconfirmed; None if none is new.

    It must precede that of `plan_record`, after which the copies may count as `known`. A global service has no choice
    of copies, and so needs no marks.
    """
    service, name = data.service, data.name
    unmarked = (host for host in holders if service.id not in host.unconfirmed_users.get(name, ()))
    host_ids = tuple(sorted(host.id for host in unmarked if data.may_be_on(host)))
    if not host_ids or is_global(service.launch.labels):
        return None
    return MarkUnconfirmedCopies(service_id=service.id, name=name, host_ids=host_ids)


def plan_record(
    state: State, data: UnrecordedData, holders: Iterable[Host], listed: Mapping[int, Set[int]]
) -> RecordFoundCopies | None:
    """Return the command that records the copies of `data` that the `holders` have reported; None if none is new.

    `listed` maps the id of each host whose copy has a record or a container to the ids of that copy's users.

    Level 4 records only the last user of a copy. So if a service has no known copy, any copy may be its own, and the
    scheduler leaves the choice between several to a user. Otherwise only unlisted copies are recorded, and without an
    owner, so that they attract containers last. So is data of an earlier version that other services now follow.
    A global service has no choice of copies, and so owns its further ones.
    """
    has_home = bool(data.known) or (data.name not in data_of(data.service) and is_located(state, listed.values()))
    host_ids = {host.id for host in holders if data.may_be_on(host)}.difference(listed if has_home else ())
    owner = 0 if has_home and not (data.known and is_global(data.service.launch.labels)) else data.service.id
    return RecordFoundCopies(service_id=owner, name=data.name, host_ids=tuple(sorted(host_ids))) if host_ids else None


def plan_forget(state: State, data: UnrecordedData, blank: Iterable[int]) -> Iterator[ForgetVolume]:
    """Yield the commands that drop global services' records of `data` on the hosts `blank`, where it has no files.

    At level 4 a global service takes over the record on every host. Without those of the empty copies, the remaining
    ones lead a replica to the hosts on which its service may have run.
    """
    for host in filter(None, map(state.hosts.get, blank)):
        owner = dict(host.volumes).get(data.name)
        is_global_copy = owner is not None and not left_by(state, host, data.name, owner)
        if is_global_copy and data.may_be_on(host) and data.name not in host.outdated_volumes:
            yield ForgetVolume(host_id=host.id, name=data.name)


def is_located(state: State, users_by_copy: Iterable[Set[int]]) -> bool:
    """Whether some data has users, and all of them are existing services that follow it to its host."""
    users = set[int]().union(*users_by_copy)
    return bool(users) and all(is_follower(state, user) for user in users)
