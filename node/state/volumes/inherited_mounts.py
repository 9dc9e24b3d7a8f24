"""Resolves `volumes_from`: the mounts that a container inherits from others of its unit, its *providers*. Pure.

A rule about what one container can write to needs its *effective* config, which lists the inherited mounts as its own.
That config keeps the container's own labels, and is never stored or sent to Docker.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property, lru_cache
from posixpath import normpath

from msgspec.structs import replace

from node.model import Container, LaunchConfig, Sidekick, State, VolumeOptions
from node.model.casing import lowercase
from node.state.units import MAX_SIDEKICKS, resolve_sidekick_name


def unit_by_name(launch: LaunchConfig, sidekicks: Iterable[Sidekick]) -> dict[str, LaunchConfig]:
    """Return the configs of a unit by name; the primary's name is empty."""
    return {"": launch} | {each.name: each.launch for each in sidekicks}


def effective_launches(launch: LaunchConfig, sidekicks: Sequence[Sidekick]) -> tuple[LaunchConfig, ...]:
    """Return the effective configs of a unit, the primary's first."""
    unit = unit_by_name(launch, sidekicks)
    return tuple(_with_mounts_of(each, [unit[name] for name in provider_names(each, unit)]) for each in unit.values())


def provider_names(launch: LaunchConfig, unit: Mapping[str, LaunchConfig]) -> list[str]:
    """Return the keys in `unit` of a container's direct and indirect providers; the primary's key is empty.

    They are in Docker's order of precedence for mounts at the same path: the provider that is listed last comes first.
    """
    found, waiting = list[str](), list(_distinct(launch.data_volumes_from_launch_configs))
    while waiting:
        if (name := resolve_sidekick_name(waiting.pop(), unit)) in unit and name not in found:
            found.append(name)
            waiting += _distinct(unit[name].data_volumes_from_launch_configs)
    return found


@lru_cache(maxsize=32)
def _distinct(names: tuple[str, ...]) -> tuple[str, ...]:
    """Return `names` without repetitions, of which a config may have thousands, and at most as many as can be valid."""
    return tuple(dict.fromkeys(map(lowercase, names)))[: MAX_SIDEKICKS + 1]


class InheritedMounts:
    """Resolves `volumes_from` for the containers of one state. Scans them once, when the first provider is needed."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._effective: dict[int, tuple[LaunchConfig, dict[str, str]]] = {}

    def providers(self, row: Container) -> list[Container]:
        """Return a container's direct and indirect providers, in order of precedence."""
        if not row.launch.data_volumes_from_launch_configs:
            return []
        unit = self._units[row.service_id, row.deployment_unit]
        return [unit[name] for name in provider_names(row.launch, {name: each.launch for name, each in unit.items()})]

    def effective(self, row: Container) -> Container:
        """Return a container with its effective config, and with the anonymous volumes that it inherits."""
        if not row.launch.data_volumes_from_launch_configs:
            return row
        if row.id not in self._effective:
            providers, own = self.providers(row), set(map(_target_of, row.launch.data_volumes))
            inherited = (item for each in reversed(providers) for item in each.anonymous_volumes.items())
            anonymous = {target: name for target, name in inherited if target not in own} | row.anonymous_volumes
            self._effective[row.id] = _with_mounts_of(row.launch, [each.launch for each in providers]), anonymous
        launch, anonymous = self._effective[row.id]
        return replace(row, launch=launch, anonymous_volumes=anonymous)

    @cached_property
    def _units(self) -> Mapping[tuple[int | None, str], Mapping[str, Container]]:
        units = defaultdict[tuple[int | None, str], dict[str, Container]](dict)
        for row in self._state.containers.values():
            if row.removed is None:
                units[row.service_id, row.deployment_unit][row.sidekick] = row
        return units


def _with_mounts_of(launch: LaunchConfig, providers: Sequence[LaunchConfig]) -> LaunchConfig:
    """Return `launch` with the providers' named volumes and folders, and with what they declare about these."""
    if not (providers := [each for each in providers if each.data_volumes]):
        return launch
    options = dict(launch.volume_options)
    for each in reversed(providers):
        if each.volume_driver:
            options |= dict.fromkeys(each.named_volumes, VolumeOptions(driver=each.volume_driver))
        options |= each.volume_options
    return replace(
        launch,
        data_volumes=_merge_mounts(launch.data_volumes, *(each.data_volumes for each in providers)),
        volume_options=options,
        secrets=(*launch.secrets, *(mount for each in providers for mount in each.secrets if mount.shared)),
    )


@lru_cache(maxsize=32)
def _merge_mounts(*listed: tuple[str, ...]) -> tuple[str, ...]:
    """Return the first mount with a source at each path. Cached, since the replicas of a service have equal mounts."""
    by_target: dict[str, str] = {}
    for mount in (each for mounts in listed for each in mounts if ":" in each):
        by_target.setdefault(_target_of(mount), mount)
    return tuple(by_target.values())


def _target_of(mount: str) -> str:
    """Return the path in the container of a mount with a source; empty for an anonymous volume."""
    return normpath(mount.split(":")[1]) if ":" in mount else ""
