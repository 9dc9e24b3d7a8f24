"""Finds the containers that write to the same data, without the label `corral.volumes=shared`. Pure.

A web server and its worker may do that, and two database servers must not. The start rules (node.plan.host.twins) can
tell these apart only for programs that they recognise, so every other overlap gets a notice, whatever the program.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from posixpath import normpath

from msgspec.structs import replace

from node.capabilities.monitoring.plan.problems.problem import Problem, ProblemSubject, abbreviate_names
from node.model import Container, State, VolumeOptions
from node.state.jobs import is_wanted
from node.state.resources.neighbours import path_of
from node.state.resources.volumes import (
    MAX_NAME,
    MAX_TRACKED_MOUNTS,
    folder_keys,
    is_folder,
    is_on_network,
    is_within,
    mounts_with_targets,
    overlapping_keys,
    shared_folders,
)
from node.state.rules.single_writer import (
    PER_HOST,
    SHARED,
    VOLUMES_LABEL,
    accepts_writers,
    contested_volume,
    written_sources,
)
from node.state.units import resolve_sidekick_name

_VOLUMES_FOLDER = "/var/lib/docker/volumes"
_ADVICE = (
    "give each its own volume or folder, or mount it with `:ro` where it is only read; if the programs are made to"
    f" share files, add the label {VOLUMES_LABEL}={SHARED}, but never to a database"
)


def notices_of_shared_data(state: State) -> Iterator[Problem | None]:
    """Yield a notice for each container that shares data with an older one; None lets other tasks run.

    The notices for the replicas of one service have the same key. `affects` names the services whose deployment repeats
    the notice as a warning.
    """
    units = defaultdict[tuple[int | None, str], dict[str, Container]](dict)
    writers: list[Container] = []
    for row in state.containers.values():
        if row.launch.data_volumes or row.anonymous_volumes or row.launch.data_volumes_from_launch_configs:
            yield None
            if row.removed is None:
                units[row.service_id, row.deployment_unit][row.sidekick] = row
            if row.host_id is not None and is_wanted(row) and not accepts_writers(row.launch):
                writers.append(row)
    shared = shared_folders(state.settings)
    first_writers: dict[tuple[object, str], tuple[str, int | None]] = {}
    for row in writers:
        # The old and the new container of an upgrade are the same replica.
        me, overlaps = (_name_of(state, row), row.number or row.host_id), dict[str, str]()
        for owner in _mount_owners(row, units[row.service_id, row.deployment_unit]):
            for name, storage, path in _written_data(owner, shared):
                folder = normpath(f"/storage/{path[:MAX_NAME]}")  # The keys have no ancestor for `/` itself.
                others = {first_writers.get((storage, key), me) for key in overlapping_keys(folder, writes=True)}
                overlaps |= {other: name for other, _ in others - {me}}
                for key in folder_keys(folder, writes=True):
                    first_writers.setdefault((storage, key), me)
            yield None
        if overlaps:
            yield _notice(state, row, overlaps)


def _name_of(state: State, row: Container) -> str:
    """Return `stack/service`, `stack/service/sidekick`, or the name of a standalone container."""
    if row.service_id is None or row.service_id not in state.services:
        return row.title
    return "/".join(filter(None, (path_of(state, row.service_id), row.sidekick)))


def _mount_owners(row: Container, unit: Mapping[str, Container]) -> Iterator[Container]:
    """Yield `row` and the containers of its `unit` whose mounts it inherits with `volumes_from`, also indirectly.

    As in Docker, an inherited mount is left out if `row` lists another one at its path.
    """
    yield row
    borrowers, remaining = [row], dict(unit)
    own = {target for _, target, _ in mounts_with_targets(row.launch.data_volumes)}
    for borrower in borrowers:
        names = {resolve_sidekick_name(each, unit) for each in borrower.launch.data_volumes_from_launch_configs}
        for lender in map(remaining.pop, sorted(names & remaining.keys())):
            borrowers.append(lender)
            listed = tuple(each for each in lender.launch.data_volumes if own.isdisjoint(each.split(":")[1:2]))
            anonymous = {target: name for target, name in lender.anonymous_volumes.items() if target not in own}
            yield replace(lender, launch=replace(lender.launch, data_volumes=listed), anonymous_volumes=anonymous)


def _written_data(row: Container, shared: Collection[str]) -> Iterator[tuple[str, object, str]]:
    """Yield (name for users, storage, path in that storage) for each way to reach a container's writable mounts."""
    launch, permitted = row.launch, row.launch.shared_volumes
    for target, volume in row.anonymous_volumes.items():
        yield f"the volume at {target}", row.host_id, f"{_VOLUMES_FOLDER}/{volume}"
    for name in (each for each in written_sources(launch)[:MAX_TRACKED_MOUNTS] if each not in permitted):
        declared = launch.volume_options.get(name, VolumeOptions())
        device, driver = declared.options.get("device", ""), declared.driver or launch.volume_driver or "local"
        paths = [name if is_folder(name) else f"{_VOLUMES_FOLDER}/{name}"]
        if is_on_network(launch, name):
            server, _, export = device.rpartition(":")
            address = declared.options.get("o", "").partition("addr=")[2].partition(",")[0]
            yield name, (row.environment_id, "server", address or server), export
            if export != "/":  # A server can have several names, but many servers export their root.
                yield name, (row.environment_id, "any server"), export
        elif is_folder(device):
            paths.append(device)
        elif driver != "local" and not is_folder(name) and launch.labels.get(VOLUMES_LABEL) != PER_HOST:
            yield name, (row.environment_id, "plugin", driver), name
        yield from ((name, row.host_id, each) for each in paths)
        yield from ((name, (row.environment_id, SHARED), each) for each in paths if is_within(each, shared))


def _notice(state: State, row: Container, overlaps: Mapping[str, str]) -> Problem:
    """Return the notice for a container; `overlaps` has the common data by the name of the other writer."""
    name, service = _name_of(state, row), state.services.get(row.service_id or 0)
    others = overlaps.keys() - {name}
    other = min(others, default=name)
    who = f"{other} and {name}" if others else f"two containers of {name}"
    # Replicas that the service's own configuration shows are warned of before they are created.
    was_warned = not others and service and contested_volume(service, stack=state.stacks[service.stack_id].name)
    subject = ProblemSubject("service" if row.service_id else "container", row.service_id or row.id, name)
    return Problem(
        key=f"shared-data-{subject.type}-{subject.id}-{row.sidekick}".rstrip("-"),
        kind="shared-data",
        severity="notice",
        environment_id=row.environment_id,
        subject=subject,
        what=f"{who} can both write to {overlaps[other][:MAX_NAME]}, which corrupts a database",
        since=row.created,
        advice=_ADVICE,
        affects=() if was_warned else (name, *abbreviate_names(others)),
    )
