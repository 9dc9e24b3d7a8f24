"""Rule 5 for volumes: an upgrade takes data away from a service only with consent. Pure.

Docker does not catch this mistake: it creates an empty volume or folder for any name that it does not know.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence

from msgspec.structs import replace

from node.model import LaunchConfig, Service, ServiceConfig, Sidekick, State, Volume
from node.model.casing import lowercase
from node.state.resources.inherited_mounts import effective_launches, provider_names, unit_by_name
from node.state.resources.slot_volumes import inherits_volume
from node.state.resources.volume_needs import VolumeUnit
from node.state.resources.volumes import MAX_NAME, may_lose_data, mounts_with_targets
from node.state.rules.affinity import is_global
from node.state.rules.databases import is_known_server, mounted_data_directory, untracked_data_directory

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
        # A server such as Redis may write its first file when it stops.
        found += _lost_mounts(before, after, () if is_known_server(before) else unwritten)
        was, now = (_keepers(*each) for each in zip((before, after), units, strict=True))
        kept = () if changes_slots or was != now else [path for path in anonymous if inherits_volume(after, path)]
        found += (f"VOLUME {path}" for path in anonymous if inherits_volume(before, path) and path not in kept)
    return [name[:MAX_NAME] for name in dict.fromkeys(found)]


def _lost_mounts(before: LaunchConfig, after: LaunchConfig, unwritten: Collection[str]) -> Iterator[str]:
    mounted = {(name, path) for name, path, _ in mounts_with_targets(after.data_volumes)}
    for name, path, writes in mounts_with_targets(before.data_volumes):
        if writes and (name, path) not in mounted and name not in unwritten:
            yield f"{name}:{path}" if name in dict(mounted) else name
    was, now = untracked_data_directory(before), mounted_data_directory(after)
    if was is not None and (now is None or now.on_host != was.on_host):
        yield was.on_host


def unwritten_sources(state: State, service: Service, volumes: Iterable[Volume]) -> set[str]:
    """Return the names to which no container of a service has written. `volumes` are its own, and its containers'.

    A host that is down may have written since it last said that a volume is empty.
    """
    written = {
        row.name for row in volumes if row.content != "none" or (row.host_id and not state.hosts[row.host_id].up)
    }
    needs = VolumeUnit.of(state, service).needs
    # Hosts do not look into shared storage.
    return {need.name for need in needs if need.is_on_host or not service.create_index} - written


def _keepers(launch: LaunchConfig, unit: dict[str, LaunchConfig]) -> list[str]:
    """Return the providers of a container's `volumes_from` that pass their anonymous volumes on."""
    return [name for name in provider_names(launch, unit) if not may_lose_data(unit[name])]


def without_relative_paths[ServiceT: ServiceConfig](
    service: ServiceT, targets: Collection[str] | None = None
) -> ServiceT:
    """Return a service without the volumes of its project's relative paths, or only without those at `targets`."""

    def strip(launch: LaunchConfig) -> LaunchConfig:
        mounts = (each for each in launch.secrets if targets is None or each.target in targets)
        relative = {launch.volume_at(each.target) for each in mounts if each.is_from_project}
        return replace(launch, data_volumes=tuple(each for each in launch.data_volumes if each not in relative))

    sidekicks = tuple(replace(each, launch=strip(each.launch)) for each in service.sidekicks)
    return replace(service, launch=strip(service.launch), sidekicks=sidekicks)
