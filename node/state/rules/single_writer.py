"""The single-writer rule: a service that writes to a volume gets a second container only if it asks for that.

Two database servers on one data directory both report success, and overwrite each other's changes. Their lock files do
not help, because each server is process 1 of its own container.
"""

from collections.abc import Collection, Iterator, Sequence

from msgspec.structs import replace

from node.model import Container, Host, LaunchConfig, RefusedError, Service, ServiceConfig, State
from node.model.casing import lowercase
from node.state.resources.inherited_mounts import effective_launches
from node.state.resources.neighbours import SERVICE_LABELS, STACK_LABEL, path_of
from node.state.resources.volumes import (
    DATA_ROOTS,
    MAX_NAME,
    is_folder,
    is_on_network,
    is_system_path,
    is_within,
    local_data,
    may_lose_data,
    mounts_with_targets,
    sources_of,
)
from node.state.rules.affinity import RULE_PREFIX, is_global, split_rule
from node.state.units import launches_of

VOLUMES_LABEL = "corral.volumes"
"""A container's label that says how the containers of a service use its volumes: PER_HOST or SHARED."""
PER_HOST = "per-host"
"""Each container runs on a host of its own, and so has its own data."""
SHARED = "shared"
"""The containers may write to the same data at the same time."""
_ADVICE = (
    f"if the program supports that, upgrade the service with the label {VOLUMES_LABEL}={SHARED}, on sidekicks too;"
    f" with {VOLUMES_LABEL}={PER_HOST} each container gets its own host, and its own data if that is local"
)


def declares_per_host(launches: Sequence[LaunchConfig]) -> bool:
    """Whether any container of a unit has the label `corral.volumes=per-host`."""
    return any(each.labels.get(VOLUMES_LABEL) == PER_HOST for each in launches)


def has_data_per_host(launches: Sequence[LaunchConfig], path: str) -> bool:
    """Return whether each container of a service gets a host of its own, with its own copy of the volumes.

    A service says so with the label `corral.volumes=per-host`. For a service that writes data and lacks that label, a
    hard anti-affinity rule against its own containers means the same. `launches` are the configs of the service and
    its sidekicks, and `path` is its `stack/service`.
    """
    if declared := {each.labels.get(VOLUMES_LABEL) for each in launches} & {PER_HOST, SHARED}:
        return PER_HOST in declared
    rules = [rule for each in launches if (rule := each.labels.get(f"{RULE_PREFIX}container_label_ne"))]
    if not rules or not any(writes for each in launches for writes in sources_of(each).values()):
        return False
    path = lowercase(path)
    own = {lowercase(f"{name}={value}") for each in launches for name, value in each.labels.items()}
    own |= {f"{STACK_LABEL}={path.partition('/')[0]}", *(f"{label}={path}" for label in SERVICE_LABELS)}
    return any(not own.isdisjoint(split_rule(rule, path)) for rule in rules)


def written_sources(launch: LaunchConfig) -> tuple[str, ...]:
    """Return the volumes and folders through which a container can write to data.

    The DATA_ROOTS count here, although they tie no container to a host; other system paths do not. An agent with
    Docker's socket, such as Portainer's, mounts them to manage the host, so they do not count for it.
    """
    mounts = list(mounts_with_targets(launch.data_volumes, with_system=True))
    roots = () if any(name.endswith("/docker.sock") for name, _, _ in mounts) else DATA_ROOTS
    names = dict.fromkeys(name for name, _, writes in mounts if writes)
    return tuple(name for name in names if name in roots or not (is_folder(name) and is_system_path(name)))


def accepts_writers(launch: LaunchConfig) -> bool:
    """Whether a container's labels permit other containers to write to its data."""
    return may_lose_data(launch) or launch.labels.get(VOLUMES_LABEL) == SHARED


def exclusive_volumes(launch: LaunchConfig) -> tuple[str, ...]:
    """Return the volumes and folders to which nothing outside the cluster may write when a container starts."""
    if launch.is_system or launch.labels.get(VOLUMES_LABEL) == SHARED:
        return ()
    return written_sources(launch)


def with_slot_of(state: State, host: Host, row: Container) -> Host:
    """Return `host` with the container `row` recorded as the replica that owns its volumes and folders there.

    Only a writer whose service has data per host counts, so a backup job with the same volume changes nothing.
    """
    service = state.services.get(row.service_id or 0)
    if service is None or row.number is None or is_global(service.launch.labels):
        return host
    if not has_data_per_host(launches_of(service.launch, service.sidekicks), path_of(state, service.id)):
        return host
    writes = sources_of(row.launch)
    slots = {name: row.number for name in local_data(row.launch) if writes.get(name)}
    return replace(host, volume_slots=host.volume_slots | slots)


def contested_volume(service: ServiceConfig, shared: Collection[str] = (), *, stack: str) -> str | None:
    """Return a volume or folder to which several containers of `service` would write, or None if there is none.

    The label `corral.volumes=shared` exempts only the launch config that has it: a backup sidekick does not speak for
    its database, even if it provides the volume. `shared` lists the folders that have the same files on all hosts.
    `stack` is the stack's name.
    """
    return next((name for _, name in _contested_volumes(service, shared, stack)), None) if service.scale > 1 else None


def _contested_volumes(
    service: ServiceConfig, shared: Collection[str], stack: str
) -> Iterator[tuple[tuple[int, str], str]]:
    """Yield ((position in the unit, mount path), volume) for each mount to which all replicas would write."""
    launches = launches_of(service.launch, service.sidekicks)
    if is_global(service.launch.labels):
        return
    is_pinned = any(each.requested_host_id is not None for each in launches)
    spreads = not is_pinned and has_data_per_host(launches, f"{stack}/{service.name}")
    local = (*(name for each in launches for name in local_data(each)), *DATA_ROOTS) if spreads else ()
    per_host = {name for name in local if not is_within(name, shared)}
    for position, launch in enumerate(effective_launches(service.launch, service.sidekicks)):
        exempt = {name for name in per_host if not is_on_network(launch, name)} | launch.shared_volumes
        if contested := () if accepts_writers(launch) else set(written_sources(launch)) - exempt:
            mounts = mounts_with_targets(launch.data_volumes, with_system=True)
            yield from (
                ((position, at), name[:MAX_NAME]) for name, at, writes in mounts if writes and name in contested
            )


def shared_volume_warning(service: ServiceConfig, stack: str) -> str | None:
    """Return the warning for a service that is created with several writers, or None if it has at most one."""
    name = contested_volume(service, stack=stack)
    return name and f"{service.scale} containers write to {name}, which corrupts a database: {_ADVICE}"


def check_single_writer(
    service: Service, scale: int, shared: Collection[str], field: str = "scale", *, stack: str
) -> None:
    """Raise RefusedError if scaling `service` to `scale` would make several containers write to one volume.

    During an upgrade, the previous launch config is checked too, because a rollback would restore it.

    The check is skipped for a service whose scale is already above 1, or was before its replacement by another service
    began. It is also skipped for a service that has had several writers before.

    `shared` lists the folders that have the same files on all hosts. `field` is the API field that the error names.
    """
    earlier_scale = 0 if service.succession is None else service.succession.previous_scale
    if max(service.scale, earlier_scale) > 1 or service.had_several_writers:
        return
    danger = f"{scale} containers of {service.name} would write to"
    if name := contested_volume(replace(service, scale=scale), shared, stack=stack):
        raise RefusedError("InvalidOption", f"{danger} {name}, which corrupts a database: {_ADVICE}", field)
    if service.upgrade is None:
        return
    current = {each.name: each.launch for each in service.sidekicks}
    sidekicks = tuple(
        replace(each, launch=_with_shared_label(each.launch, current.get(each.name, each.launch)))
        for each in service.upgrade.previous_sidekicks
    )
    launch = _with_shared_label(service.upgrade.previous, service.launch)
    if name := contested_volume(replace(service, scale=scale, launch=launch, sidekicks=sidekicks), shared, stack=stack):
        raise RefusedError("Conflict", f"{danger} {name} after a rollback: finish the upgrade, then scale", field)


def _with_shared_label(previous: LaunchConfig, current: LaunchConfig) -> LaunchConfig:
    """Return a container's previous config, labelled SHARED if its current one is: that label describes the program."""
    if current.labels.get(VOLUMES_LABEL) != SHARED:
        return previous
    return replace(previous, labels=previous.labels | {VOLUMES_LABEL: SHARED})


def newly_contested_volume(before: Service, after: Service, shared: Collection[str], *, stack: str) -> str | None:
    """Return a volume that an upgrade makes contested for one of the containers, at any scale above 1.

    That happens if the upgrade adds a mount, or drops the label that gave each container its own data.
    """
    accepted = {mount for mount, _ in _contested_volumes(before, shared, stack)}
    return next((name for mount, name in _contested_volumes(after, shared, stack) if mount not in accepted), None)


def check_upgraded_writers(before: Service, after: Service, shared: Collection[str], *, stack: str) -> None:
    """Raise RefusedError if an upgrade would give a volume several writers; see `newly_contested_volume`."""
    if after.scale > 1 and (name := newly_contested_volume(before, after, shared, stack=stack)):
        danger = f"{after.scale} containers of {after.name} would write to {name}, which corrupts a database"
        raise RefusedError("InvalidOption", f"{danger}: scale it to 1 first, or {_ADVICE}", "launchConfig")
