"""Rule 5 for volumes: an upgrade takes data away from a service only with consent. Pure.

Docker does not catch this mistake: it creates an empty volume or folder for any name that it does not know.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from node.model import Container, LaunchConfig, Service, ServiceConfig, Sidekick, State, Volume
from node.model.casing import lowercase
from node.state.rules.affinity import is_global
from node.state.volumes.databases import is_known_server, mounted_data_directory, untracked_data_directory
from node.state.volumes.inherited_mounts import effective_launches, provider_names, unit_by_name
from node.state.volumes.mounts import MAX_NAME, may_lose_data, mounts_with_targets, writable_sources
from node.state.volumes.needs import VolumeUnit
from node.state.volumes.slots import inherits_volume

MAX_NAMED = 5
"""Maximum number of volumes that a message lists."""


def abandoned_data(
    old: ServiceConfig,
    launch: LaunchConfig,
    sidekicks: Sequence[Sidekick],
    anonymous: Collection[str],
    unwritten: Collection[str] = (),
) -> list[str]:
    """List the data that any container of a service would lose in an upgrade to these configs.

    A volume that moves to another path counts too, since the program may still read the old one; it is listed as
    `source:path`. `anonymous` holds the paths of the service's anonymous volumes with data, which are listed as
    `VOLUME path`. `unwritten` has the volumes and folders to which no container has written.
    """
    new = {lowercase(each.name): each.launch for each in sidekicks}
    upgraded = [replace(each, launch=new.get(lowercase(each.name), each.launch)) for each in old.sidekicks]
    units = unit_by_name(old.launch, old.sidekicks), unit_by_name(launch, upgraded)
    pairs = zip(effective_launches(old.launch, old.sidekicks), effective_launches(launch, upgraded), strict=True)
    changes_slots, found = is_global(old.launch.labels) != is_global(launch.labels), list[str]()
    for before, after in pairs:
        if may_lose_data(before) or may_lose_data(after):
            continue
        found += _lost_mounts(before, after, unwritten)
        was, now = (_keepers(*each) for each in zip((before, after), units, strict=True))
        kept = () if changes_slots or was != now else [path for path in anonymous if inherits_volume(after, path)]
        found += (f"VOLUME {path}" for path in anonymous if inherits_volume(before, path) and path not in kept)
    return [name[:MAX_NAME] for name in dict.fromkeys(found)]


def data_name(lost: str, aliases: Mapping[str, str]) -> str:
    """Return the name by which users give up an entry of `abandoned_data`. `aliases` are by Docker's name."""
    name = lost.removeprefix("VOLUME ").partition(":")[0]
    return aliases.get(name, name)


def lacking_consent(lost: Iterable[str], given: Collection[str], aliases: Mapping[str, str]) -> list[str]:
    """Return the entries of `abandoned_data` that the user has not named in `given`."""
    named = {name[:MAX_NAME] for name in given}
    return [each for each in lost if named.isdisjoint((each, data_name(each, {}), data_name(each, aliases)))]


def _lost_mounts(before: LaunchConfig, after: LaunchConfig, unwritten: Collection[str]) -> Iterator[str]:
    mounted = {(name, path) for name, path, _ in mounts_with_targets(after.data_volumes)}
    for name, path, writes in mounts_with_targets(before.data_volumes):
        if writes and (name, path) not in mounted and name not in unwritten:
            yield f"{name}:{path}" if name in dict(mounted) else name
    was, now = untracked_data_directory(before), mounted_data_directory(after)
    if was is not None and (now is None or now.on_host != was.on_host):
        yield was.on_host


def may_be_written(state: State, row: Volume) -> bool:
    """Whether a container may have written to a volume. A host that is down may have since its last report."""
    return row.content != "none" or bool(row.host_id and not state.hosts[row.host_id].up)


def server_sources(service: ServiceConfig) -> set[str]:
    """Return the mounts of a service's database servers. Once bound they count as written: Redis writes as it stops."""
    return writable_sources(filter(is_known_server, effective_launches(service.launch, service.sidekicks)))


def unwritten_sources(state: State, service: Service, volumes: Iterable[Volume]) -> set[str]:
    """Return the names to which no container of a service has written. `volumes` are its own, and its containers'."""
    served = server_sources(service)
    written = {row.name for row in volumes if may_be_written(state, row) or row.name in served}
    needs = VolumeUnit.of(state, service).needs
    # Hosts do not look into shared storage.
    return {need.name for need in needs if need.is_on_host or not service.create_index} - written


def volumes_in_use(state: State, service: Service, containers: Iterable[Container]) -> list[Volume]:
    """Return the volumes of a service and of its `containers`, for callers that have no index of them."""
    held = {each for row in containers for each in row.volume_ids}
    return [row for row in state.volumes.values() if row.id in held or service.id in row.service_ids]


def _keepers(launch: LaunchConfig, unit: dict[str, LaunchConfig]) -> list[str]:
    """Return the providers of a container's `volumes_from` that pass their anonymous volumes on."""
    return [name for name in provider_names(launch, unit) if not may_lose_data(unit[name])]
