"""Checks that keep a service from being detached from its volumes by an upgrade or by a rename of its stack.

Docker does not catch this mistake: it creates an empty volume or folder for any name that it does not know.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence

from msgspec.structs import replace

from node.lists import abbreviate
from node.model import Container, LaunchConfig, RefusedError, Service, ServiceConfig, Sidekick, Stack, State
from node.model.casing import lowercase
from node.state.resources.inherited_mounts import effective_launches, provider_names, unit_by_name
from node.state.resources.slot_volumes import inherits_volume
from node.state.resources.volumes import (
    MAX_NAME,
    START_FIRST_LABEL,
    allows_overlap,
    anonymous_paths,
    folder_keys,
    may_lose_data,
    mounts_with_targets,
    overlapping_keys,
    writable_sources,
)
from node.state.units import launches_of

MAX_NAMED = 5
"""Maximum number of volumes that a message lists."""


def abandoned_data(
    old: ServiceConfig,
    launch: LaunchConfig,
    sidekicks: Sequence[Sidekick],
    anonymous: Collection[str],
) -> str:
    """List, in one line, the writable volumes that a service would lose in an upgrade; empty if there are none.

    A volume that moves to another path counts too, since the program still reads the old path; it is listed as
    `source:path`. `anonymous` holds the paths of the service's anonymous volumes with data. Containers with
    `corral.move=always` are exempt. A volume also counts if only one of its writers loses it.
    """
    new = {lowercase(each.name): each.launch for each in sidekicks}
    pairs = [
        (old.launch, launch),
        *((each.launch, new.get(lowercase(each.name), each.launch)) for each in old.sidekicks),
    ]
    mounted = {(name, path) for _, after in pairs for name, path, _ in mounts_with_targets(after.data_volumes)}
    sources = {name for name, _ in mounted}
    found = list[str]()
    for before, after in pairs:
        if not may_lose_data(before) and not may_lose_data(after):
            found += (
                f"{name}:{path}" if name in sources else name
                for name, path, writes in mounts_with_targets(before.data_volumes)
                if writes and (name, path) not in mounted
            )
            found += (
                f"VOLUME {each}"
                for each in anonymous
                if inherits_volume(before, each) and not inherits_volume(after, each)
            )
    if old.sidekicks:
        upgraded = [replace(each, launch=new.get(lowercase(each.name), each.launch)) for each in old.sidekicks]
        listed = {each.partition(":")[0] for each in found}
        found += (each for each in _detached_data(old, launch, upgraded, anonymous) if each not in listed)
    names = [name[:MAX_NAME] for name in dict.fromkeys(found)]
    return abbreviate(names, MAX_NAMED)


def unmounted_data(
    state: State, old: Service, rows: Iterable[Container], launch: LaunchConfig, sidekicks: Sequence[Sidekick]
) -> list[str]:
    """Return the refusal for the `abandoned_data` of a service with the containers `rows`, as a list of at most one."""
    hosts = (host for host in state.hosts.values() if host.removed is None)
    paths = {each.path for host in hosts for each in host.anonymous_volumes if each.service_id == old.id}
    lost = abandoned_data(old, launch, sidekicks, sorted(paths.union(anonymous_paths(rows))))
    return [f"{old.name} would start without its data in {lost}: keep that mount, or confirm this"] if lost else []


def _detached_data(
    old: ServiceConfig, launch: LaunchConfig, sidekicks: Sequence[Sidekick], anonymous: Collection[str]
) -> Iterator[str]:
    """Yield the volumes that any one container loses, including those that it has through `volumes_from`.

    `sidekicks` has all sidekicks, in their old order. Any change of a container's providers may replace its anonymous
    volumes, so these all count then.
    """
    unit = unit_by_name(launch, sidekicks)
    pairs = zip(effective_launches(old.launch, old.sidekicks), effective_launches(launch, sidekicks), strict=True)
    for before, after in pairs:
        if not may_lose_data(before) and not may_lose_data(after):
            kept = {(name, path) for name, path, _ in mounts_with_targets(after.data_volumes)}
            mounts = mounts_with_targets(before.data_volumes)
            yield from (name for name, path, writes in mounts if writes and (name, path) not in kept)
            if provider_names(before, unit) != provider_names(after, unit):
                yield from (f"VOLUME {each}" for each in anonymous)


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


def check_successor(old: Service, new: Service) -> None:
    """Raise RefusedError if the service `old` and its replacement `new` write to the same volume or folder.

    The two would run side by side for a while. The label `corral.start_first=always` on `new` allows that.
    """
    if not allows_overlap(launches_of(new.launch, new.sidekicks)) and (both := _written_by(old) & _written_by(new)):
        who = f"{new.name} and its sidekicks" if new.sidekicks else new.name
        message = (
            f"{old.name} and {new.name} would both write to {min(both)[:MAX_NAME]}: upgrade {old.name} itself, which"
            f" stops it first, or give {who} the label {START_FIRST_LABEL}=always"
        )
        raise RefusedError("InvalidOption", message, "toServiceId")


def write_same_data(one: Service, other: Service) -> bool:
    """Return whether two services write to the same volume, or to folders that overlap."""
    theirs = {key for name in _written_by(other) for key in folder_keys(name, writes=True)}
    return any(key in theirs for name in _written_by(one) for key in overlapping_keys(name, writes=True))


def _written_by(service: Service) -> set[str]:
    return writable_sources(launches_of(service.launch, service.sidekicks))


def check_rename(stack: Stack, name: str, services: Iterable[Service]) -> None:
    """Raise RefusedError if renaming `stack` to `name` would detach its `services` from a volume.

    Compose prefixes volume names with the stack's name, so the next deployment would create empty volumes.
    """
    launches = (launch for each in services for launch in launches_of(each.launch, each.sidekicks))
    prefix = f"{lowercase(stack.name)}_"
    volume = next((each for launch in launches for each in launch.named_volumes if each.startswith(prefix)), None)
    if volume is not None and lowercase(name) != lowercase(stack.name):
        volume = volume[:MAX_NAME]
        message = (
            f"the volume {volume} is named after stack {stack.name}, so its files would get an empty one: keep the"
            f" name, or remove the stack and make a new one whose files declare the volume with `name: {volume}`"
        )
        raise RefusedError("InvalidOption", message, "name")
