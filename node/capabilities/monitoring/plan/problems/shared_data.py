"""Finds the containers that write to the same data, without the label `corral.volumes=shared`. Pure.

A web server and its worker may do that, and two database servers must not. The start rules (node.plan.host.twins) can
tell these apart only for programs that they recognise, so every other overlap gets a notice, whatever the program.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from posixpath import normpath

from node.capabilities.monitoring.plan.problems.problem import Problem, ProblemSubject, abbreviate_names
from node.model import Container, State, VolumeOptions
from node.state.jobs import is_wanted
from node.state.resources.inherited_mounts import InheritedMounts
from node.state.resources.neighbours import path_of
from node.state.resources.volumes import (
    MAX_NAME,
    MAX_TRACKED_MOUNTS,
    folder_keys,
    is_folder,
    is_on_network,
    is_within,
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

_VOLUMES_FOLDER = "/var/lib/docker/volumes"
_IN_VOLUME = re.compile(r"/volumes/([^/]+/_data(?:/.*)?)$")
"""Finds a path inside a volume also where Docker has another `data-root`, which the state does not know."""
_ADVICE = (
    "give each its own volume or folder, or mount it with `:ro` where it is only read; if the programs are made to"
    f" share files, add the label {VOLUMES_LABEL}={SHARED}, but never to a database"
)


def notices_of_shared_data(state: State) -> Iterator[Problem | None]:
    """Yield a notice for each container that shares data with an older one; None lets other tasks run.

    The notices for the replicas of one service have the same key. `affects` names the services whose deployment repeats
    the notice as a warning.
    """
    mounts, shared = InheritedMounts(state), shared_folders(state.settings)
    first_writers: dict[tuple[object, str], tuple[str, int | None]] = {}
    for row in filter(_may_write_alone, state.containers.values()):
        # The old and the new container of an upgrade are the same replica.
        replica = (row.number or row.host_id) if row.service_id else row.id
        me, overlaps = (_name_of(state, row), replica), dict[str, str]()
        for name, storage, path in _written_data(mounts.effective(row), shared):
            folder = normpath(f"/storage/{path[:MAX_NAME]}")  # The keys have no ancestor for `/` itself.
            others = {first_writers.get((storage, key), me) for key in overlapping_keys(folder, writes=True)}
            overlaps |= {other: name for other, _ in others - {me}}
            for key in folder_keys(folder, writes=True):
                first_writers.setdefault((storage, key), me)
        yield _notice(state, row, overlaps) if overlaps else None


def _may_write_alone(row: Container) -> bool:
    """Whether a container is to run on a host, has mounts, and lacks a label that permits other writers."""
    has_mounts = row.launch.data_volumes or row.anonymous_volumes or row.launch.data_volumes_from_launch_configs
    return bool(has_mounts) and row.host_id is not None and is_wanted(row) and not accepts_writers(row.launch)


def _name_of(state: State, row: Container) -> str:
    """Return `stack/service`, `stack/service/sidekick`, or the name of a standalone container."""
    if row.service_id is None or row.service_id not in state.services:
        return row.title
    return "/".join(filter(None, (path_of(state, row.service_id), row.sidekick)))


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
        elif in_volume := _IN_VOLUME.search(name):
            paths.append(f"{_VOLUMES_FOLDER}/{in_volume[1]}")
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
