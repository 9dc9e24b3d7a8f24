"""The rule that an upgrade which removes `corral.move=always` keeps the data in use, or asks first. Pure.

The cluster does not track the data of a container with that label, so its records may point to a copy from before the
label, or to none. The upgrade therefore makes the container's host the home of its volumes and folders. Anonymous
volumes are not passed on: the label is also how users say that these hold code, which would hide the next image's.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence, Set
from typing import NamedTuple

from msgspec.structs import replace

from node.lists import abbreviate
from node.model import Container, Host, LaunchConfig, RefusedError, Service, ServiceConfig, Sidekick, State
from node.model.casing import lowercase
from node.state.launch_history import earlier_launches
from node.state.resources.allocations import Allocations
from node.state.resources.inherited_mounts import unit_by_name
from node.state.resources.neighbours import path_of
from node.state.resources.volume_claims import restore_targets
from node.state.resources.volume_copies import record_copies
from node.state.resources.volume_limits import check_room
from node.state.resources.volumes import (
    MAX_NAME,
    MOVE_LABEL,
    is_folder,
    is_on_network,
    is_system_path,
    is_within,
    local_data,
    local_folders,
    may_lose_data,
    mount_sources,
    mounts_with_targets,
    parent_folders,
    shared_folders,
    without_volumes,
)
from node.state.rules.affinity import allows_host, is_global
from node.state.rules.kept_data import MAX_NAMED
from node.state.rules.single_writer import has_data_per_host
from node.state.units import launches_of

MAX_SCANNED = 20_000
"""Most launch configs and mounts of other services that one upgrade reads, since applying a command cannot pause."""


class DataInUse(NamedTuple):
    """The data of the containers that lose the label in an upgrade."""

    trackable: Set[str]
    """The volumes and folders that the new configs mount at the same paths, and that the scheduler can follow."""
    other: Set[str]
    """The names of all other data that depends on the container or its host."""
    rows: Sequence[Container]
    """Those containers, oldest first."""

    @property
    def host_ids(self) -> set[int]:
        """The hosts of the copies in use; empty if there is no container, or one has yet to start."""
        is_known = all(row.seen.starts for row in self.rows)
        return {row.host_id for row in self.rows if is_known and row.host_id is not None}

    @property
    def warning(self) -> str:
        """A warning about all of the data, to follow the service's name; empty if there is no data."""
        return _describe_loss(self.trackable | self.other)


def unlabelled_configs(
    old: ServiceConfig, launch: LaunchConfig, sidekicks: Iterable[Sidekick], rows: Iterable[Container] = ()
) -> dict[str, LaunchConfig]:
    """Return the new configs that lose the label, by sidekick name; the primary's name is empty.

    The label counts if it is in the `old` config, or in one of `rows` that an earlier upgrade has left running.
    """
    before = unit_by_name(old.launch, old.sidekicks)
    new = {"": launch} | {lowercase(each.name): each.launch for each in sidekicks}
    labelled = {name for name, each in before.items() if may_lose_data(each)}
    labelled |= {row.sidekick for row in rows if row.desired == "running" and may_lose_data(row.launch)}
    after = {name: new.get(lowercase(name), each) for name, each in before.items() if name in labelled}
    return {name: each for name, each in after.items() if not may_lose_data(each)}


def data_in_use(
    state: State, old: Service, rows: Collection[Container], launch: LaunchConfig, sidekicks: Iterable[Sidekick]
) -> DataInUse:
    """Return the data that loses the label if the service `old`, with the containers `rows`, gets these configs."""
    configs = unlabelled_configs(old, launch, sidekicks, rows) if old.create_index else {}
    rows = [row for row in rows if row.sidekick in configs and row.desired != "removed" and may_lose_data(row.launch)]
    rows.sort(key=lambda row: row.id)
    trackable, other = set[str](), {f"VOLUME {path}" for row in rows for path in row.anonymous_volumes}
    if any(row.seen.starts and row.seen.has_unwritten_volumes for row in rows):
        other.add("anonymous volumes")  # A program such as Redis writes when it is stopped.
    shared, unit = shared_folders(state.settings), unit_by_name(old.launch, old.sidekicks)
    versions = {(name, unit[name].data_volumes): unit[name] for name in configs}
    versions |= {(row.sidekick, row.launch.data_volumes): row.launch for row in rows}
    for (sidekick, mounts), before in versions.items():
        after = configs[sidekick]
        mounted, tracked = {each[:2] for each in mounts_with_targets(after.data_volumes)}, set(local_data(after))
        for name, path, writes in mounts_with_targets(mounts):
            is_same = (name, path) in mounted and is_on_network(before, name) == is_on_network(after, name)
            if is_same and (is_on_network(after, name) or is_within(name, shared) or is_global(launch.labels)):
                continue
            if is_same and name in tracked:
                trackable.add(name)
            elif writes:
                other.add(name)
    return DataInUse(trackable, other, rows)


def plan_label_removal(
    state: State, allocations: Allocations, new: Service, data: DataInUse
) -> tuple[list[Host], list[str]]:
    """Make the copy in use the only home of `data`, for a service with its `new` configs, if that is possible.

    Returns the changed rows of hosts, and a message for each loss that the user must confirm. Raises RefusedError
    if not even a confirmation would leave a single home.
    """
    losses = [f"{new.name} {_describe_loss(data.other)}: copy what you need, then confirm this"] if data.other else []
    if not data.trackable:
        return [], losses
    _check_no_earlier_run(allocations, new, data)
    hosts = [row for _, row in sorted(state.hosts.items()) if row.environment_id == new.environment_id]
    records = {host.id: dict(host.volumes) for host in hosts if host.removed is None}
    warning, in_use = f"{new.name} {_describe_loss(data.trackable)}", data.host_ids
    if not in_use or not in_use <= records.keys():
        why = "only started containers show which copy is current: start it with the label and let any move end"
        return [], [*losses, f"{warning}, since {why}, or confirm this"]
    where = _list(state.hosts[each].name for each in in_use)
    if obstacle := next(_obstacles(state, allocations, new, data, records), None):
        return [], [*losses, f"{warning}, since that is on {where}, and {obstacle}, or confirm this"]
    if len(in_use) > 1:
        losses.append(f"{warning}, if a replica no longer fits on its host: confirm this")
    for host_id in sorted(in_use):
        check_room(state, allocations, state.hosts[host_id], data.trackable, new.id)
    homes = [record_copies(state, state.hosts[each], data.rows[0], sorted(data.trackable)) for each in sorted(in_use)]
    earlier = list(_without_earlier_copies((state.hosts[each] for each in records if each not in in_use), data))
    if earlier:
        copies = _list(f"{name} on {host.name}" for host, forgotten in earlier for name in forgotten)
        losses.append(
            f"{new.name} would stay on {where}, and give up the earlier copy of {copies}: confirm this; to return to"
            f" that copy instead, choose its host, as with `node compose up -d --on {earlier[0][0].name}`"
        )
    return [*homes, *(host for host, _ in earlier)], losses


def _check_no_earlier_run(allocations: Allocations, job: Service, data: DataInUse) -> None:
    """Refuse while a run from before the label has a container on another host, which would become a second home."""
    in_use = data.host_ids
    for _, row in sorted(allocations.by_service.get(job.id, {}).items()) if job.schedule and in_use else ():
        if row.host_id not in in_use and not data.trackable.isdisjoint(local_data(row.launch)):
            message = f"an earlier run of {job.name} has another copy of its data: run `node container rm 1i{row.id}`"
            raise RefusedError("Conflict", f"{message} first, which keeps that copy")


def _without_earlier_copies(hosts: Iterable[Host], data: DataInUse) -> Iterator[tuple[Host, set[str]]]:
    """Yield each of `hosts` that has records of the containers' data without these, and with the names of that data."""
    owners = {(row.service_id, row.sidekick) for row in data.rows}
    for host in hosts:
        slots = {each for each in host.anonymous_volumes if (each.service_id, each.sidekick) in owners}
        named = {name for name, _ in host.volumes if name in data.trackable}
        if named or slots:
            rest = replace(host, anonymous_volumes=tuple(each for each in host.anonymous_volumes if each not in slots))
            yield without_volumes(rest, named), named | {f"VOLUME {each.path}" for each in slots}


def _obstacles(
    state: State, allocations: Allocations, new: Service, data: DataInUse, records: Mapping[int, Mapping[str, int]]
) -> Iterator[str]:
    """Yield each reason why the copies in use cannot become the homes, with advice.

    `records` maps host id → volume or folder → id of the service that has left it there. A service may give up only
    the copies that it has left itself, and that no other service needs.
    """
    in_use, shared = data.host_ids, shared_folders(state.settings)
    if not all(_allows(new, state.hosts[each]) for each in in_use):
        yield "its new host rules exclude that: change them"
    if len(in_use) > 1 and not has_data_per_host(launches_of(new.launch, new.sidekicks), path_of(state, new.id)):
        yield "only one copy can be kept: copy what you need"
    restores = list(restore_targets(state.volume_tasks.values(), new.environment_id))
    earlier = list[tuple[str, int]]()
    for name in sorted(each for each in _data_of(new) if not is_within(each, shared)):
        held = {*allocations.volumes.get((new.environment_id, name), ()), *(at for one, at in restores if one == name)}
        homes = held | {host_id for host_id, names in records.items() if name in names}
        if name not in data.trackable and homes and homes.isdisjoint(in_use):
            yield f"{name} is on {state.hosts[min(homes)].name}: leave out that mount"
        elif name in data.trackable and held - in_use:
            advice = "finish any open upgrade first, see `node volume ls` for other users"
            yield f"a container or restore on {state.hosts[min(held - in_use)].name} has another copy: {advice}"
        elif name in data.trackable:
            earlier += ((name, host_id) for host_id in sorted(homes - in_use))
    yield from _other_users(state, new, {name for name, _ in earlier})
    foreign = (
        (name, at)
        for name, at in earlier
        if records[at][name] != new.id or any(state.hosts[at].volume_sharers.get(name, ()))
    )
    for name, host in ((name, state.hosts[at].name) for name, at in foreign):
        advice = f"if nobody needs that, remove {new.name}, run `node volume rm {host}:{name}` and deploy again"
        yield f"{host} has a copy that others have used: {advice}"


def _other_users(state: State, service: Service, names: Set[str]) -> Iterator[str]:
    """Yield an obstacle for each other service that mounts any of the data `names`, now or after a rollback."""
    scanned = 0
    around = {*names, *(each for name in names for each in parent_folders(name) if not is_system_path(each))}
    inside = tuple(f"{name}/" for name in names if is_folder(name))
    for _, other in sorted(state.services.items()) if names else ():
        if other.id != service.id and other.environment_id == service.environment_id and other.removed is None:
            launches = (*launches_of(other.launch, other.sidekicks), *earlier_launches(other))
            scanned += sum(1 + len(each.data_volumes) for each in launches)
            if scanned > MAX_SCANNED:
                yield "there are too many services to tell whether one needs another host's copy: copy what you need"
                return
            mounts = set[str]().union(*(each.data_volumes for each in launches if not may_lose_data(each)))
            if any(each in around or each.startswith(inside) for each in mount_sources(mounts)):
                yield f"the service {other.name} needs another host's copy: copy what you need"


def _data_of(service: Service) -> set[str]:
    launches = launches_of(service.launch, service.sidekicks)
    return {name for each in launches for name in (*local_data(each), *local_folders(each))}


def _allows(service: Service, host: Host) -> bool:
    return all(
        each.requested_host_id in (None, host.id)
        and host.id in (each.valid_host_ids or (host.id,))
        and allows_host(each.labels, host.rule_labels)
        for each in launches_of(service.launch, service.sidekicks)
    )


def _describe_loss(names: Set[str]) -> str:
    listed = _list(name[:MAX_NAME] for name in names)
    return listed and f"may start without what it has written to {listed} while it had the label {MOVE_LABEL}=always"


def _list(names: Iterable[str]) -> str:
    return abbreviate(sorted(names), MAX_NAMED)
