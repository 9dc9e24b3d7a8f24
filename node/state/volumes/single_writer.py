"""Rule 4 for volumes: a service has one writer, unless it says that its program can share the files. Pure.

A database server never shares its data directory: two of them both report success, and overwrite each other's changes.
Their lock files do not help, because each is process 1 of its own container. Hosts enforce that between services too
(node.plan.host.twins).
"""

from collections.abc import Collection, Iterable, Iterator, Sequence

from node.model import Container, LaunchConfig, RefusedError, Service, ServiceConfig
from node.model.casing import lowercase
from node.state.resources.neighbours import SERVICE_LABELS, STACK_LABEL
from node.state.rules.affinity import RULE_PREFIX, is_global, split_rule
from node.state.units import launches_of
from node.state.volumes.databases import data_source, database_kind, is_known_server
from node.state.volumes.inherited_mounts import effective_launches
from node.state.volumes.mounts import (
    DATA_ROOTS,
    MAX_NAME,
    folder_keys,
    is_folder,
    is_on_host,
    is_system_path,
    may_lose_data,
    mounts_with_targets,
    overlapping_keys,
    sources_of,
    writable_sources,
)
from node.state.volumes.slots import anonymous_paths, may_leave_data

VOLUMES_LABEL = "corral.volumes"
"""A container's label that says how the containers of a service use its volumes: PER_HOST or SHARED."""
PER_HOST = "per-host"
"""Each container runs on a host of its own, and so has its own data."""
SHARED = "shared"
"""The containers may write to the same data at the same time."""

_SHARING = f"if the program can share its files, give it `deploy.replicas` or the label {VOLUMES_LABEL}={SHARED}"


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
    if not rules or not writable_sources(launches):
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


def is_shared(launch: LaunchConfig) -> bool:
    """Whether a container's label says that its program can share its files."""
    return launch.labels.get(VOLUMES_LABEL) == SHARED


def accepts_writers(launch: LaunchConfig) -> bool:
    """Whether a container's labels permit other containers to write to its data."""
    return may_lose_data(launch) or is_shared(launch)


def exclusive_volumes(launch: LaunchConfig) -> tuple[str, ...]:
    """Return the volumes and folders to which nothing outside the cluster may write when a container starts."""
    if launch.is_system or is_shared(launch):
        return _server_data(launch)
    return written_sources(launch)


def _server_data(launch: LaunchConfig) -> tuple[str, ...]:
    """Return the volume or folder with the data directory of a recognised database server, if the container is one."""
    kind = database_kind(launch.image) if launch.data_volumes and is_known_server(launch) else None
    return tuple(filter(None, [kind and data_source(kind, launch)]))


def _unshared(launch: LaunchConfig, declared: Collection[str]) -> Iterator[str]:
    """Yield what only one container may write to. The label of one container does not speak for its sidekicks."""
    yield from _server_data(launch)
    if not is_shared(launch):
        shared = {*declared, *launch.shared_volumes}
        yield from (name for name in written_sources(launch) if name not in shared)


def is_sole_writer(service: ServiceConfig, anonymous: Collection[str]) -> bool:
    """Whether a service has data that two of its versions never use at once; `anonymous` has such volumes' paths."""
    launches = effective_launches(service.launch, service.sidekicks)
    unshared = (name for each in launches for name in _unshared(each, service.shared_volumes))
    return any(unshared) or (bool(anonymous) and not _shares_everything(launches))


def _replicas_share(service: ServiceConfig, shared_folders: Collection[str], stack: str) -> Iterator[tuple[str, bool]]:
    """Yield each volume that the replicas of a service must not share but would, and whether it is a database's."""
    launches = effective_launches(service.launch, service.sidekicks)
    is_pinned = any(each.requested_host_id is not None for each in launches)
    spreads = not is_pinned and has_data_per_host(launches, f"{stack}/{service.name}")
    for launch in () if is_global(service.launch.labels) else launches:
        for name in () if may_lose_data(launch) else _unshared(launch, service.shared_volumes):
            if not (spreads and is_on_host(launch, name, shared_folders)):
                yield name, name in _server_data(launch)


def check_writers(
    service: ServiceConfig, shared_folders: Collection[str], *, stack: str, field: str = "scale", is_new: bool = False
) -> tuple[str, ...]:
    """Return the `shared_volumes` that a service needs. Only one that `is_new` may add to those that it declares.

    Raises RefusedError if it would have to, or if its replicas would be database servers on one directory.
    """
    contested = dict(sorted(_replicas_share(service, shared_folders, stack))) if service.scale > 1 else {}
    danger = f"{service.scale} containers of {service.name} would write to"
    if name := next(filter(contested.get, contested), None):
        advice = f"with the label {VOLUMES_LABEL}={PER_HOST} each server gets its own host and its own data"
        raise RefusedError("InvalidOption", f"{danger} {name[:MAX_NAME]}, which corrupts a database: {advice}", field)
    if contested and not is_new:
        message = f"{danger} {min(contested)[:MAX_NAME]}, which has had one writer so far: {_SHARING}"
        raise RefusedError("InvalidOption", message, field)
    return tuple(sorted({*service.shared_volumes, *contested}))


def why_old_stops_first(old: Iterable[LaunchConfig], new: ServiceConfig, anonymous: Iterable[str]) -> str | None:
    """Return why an upgrade must stop the `old` containers before it starts those of `new`; None if it need not.

    Two sources may be the same files, so it is enough that both versions write to something that is not shared.
    `anonymous` holds the mount paths of the old containers' anonymous volumes with data.
    """
    old, launches = [*old], effective_launches(new.launch, new.sidekicks)
    if server := next((name for each in launches for name in _server_data(each)), None):
        return f"the old container stops first, as two database servers would corrupt {server[:MAX_NAME]}"
    unshared = (name for each in launches for name in _unshared(each, new.shared_volumes) if name in sources_of(each))
    name = next(unshared, None) if writable_sources(old) else None
    if name := name or (None if _shares_everything(launches) else next(iter(anonymous), None)):
        advice = f"if the program can share its files, give it the label {VOLUMES_LABEL}={SHARED}"
        return f"each old container stops first, or both would write to {name[:MAX_NAME]}: {advice}"
    before, after = _project_files(old), _project_files(launches)
    if name := next((name for name, version in after.items() if before.get(name, version) != version), None):
        # Files arrive when a container starts, so a rollback would not bring back those of one that has kept running.
        return f"each old container stops first, as its files in {name[:MAX_NAME]} change: `:ro` gives each its own"
    return None


def _project_files(launches: Iterable[LaunchConfig]) -> dict[str, str]:
    """Map each volume that is filled from a project to the name of the secret with that version of its files."""
    mounts = ((each.volume_at(one.target), one) for each in launches for one in each.secrets if one.is_from_project)
    return {volume.partition(":")[0]: mount.name for volume, mount in mounts if volume}


def _shares_everything(launches: Iterable[LaunchConfig]) -> bool:
    return all(each.labels.get(VOLUMES_LABEL) == SHARED and not is_known_server(each) for each in launches)


def may_overlap(old: Collection[Container], new: ServiceConfig) -> bool:
    """Whether an upgrade may run the containers of `new` beside a service's `old` ones."""
    anonymous = anonymous_paths(old) or (["?"] if may_leave_data(old, new.launch, new.sidekicks) else [])
    return why_old_stops_first([row.launch for row in old], new, anonymous) is None


def write_same_data(one: Service, other: Service) -> bool:
    """Return whether two services write to the same volume, or to folders that overlap."""
    mine, theirs = (writable_sources(launches_of(each.launch, each.sidekicks)) for each in (one, other))
    keys = {key for name in theirs for key in folder_keys(name, writes=True)}
    return any(key in keys for name in mine for key in overlapping_keys(name, writes=True))


def check_successor(old: Service, new: Service) -> None:
    """Raise RefusedError if `new`, which replaces `old` and runs beside it for a while, must not share its volumes."""
    theirs = writable_sources(launches_of(old.launch, old.sidekicks))
    launches = effective_launches(new.launch, new.sidekicks)
    if both := theirs.intersection(name for each in launches for name in _unshared(each, new.shared_volumes)):
        message = (
            f"{old.name} and {new.name} would both write to {min(both)[:MAX_NAME]}: upgrade {old.name} itself, which"
            f" stops it first; {_SHARING}"
        )
        raise RefusedError("InvalidOption", message, "toServiceId")
