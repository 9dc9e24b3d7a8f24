"""What a unit needs of volumes, read from its launch configs. Pure.

A *unit* is a container with its sidekicks (sidecars). The *effective* config of a container also lists the mounts that
it has through `volumes_from`.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from posixpath import normpath
from typing import Literal, NamedTuple

from node.model import Container, Host, LaunchConfig, Service, State
from node.state.resources.neighbours import path_of
from node.state.rules.affinity import allows_host, is_global, pinned_host
from node.state.rules.engine import required_sources
from node.state.service_states import STATE_TRAITS
from node.state.volumes.databases import untracked_data_directory
from node.state.volumes.inherited_mounts import effective_launches
from node.state.volumes.mounts import is_folder, is_on_host, may_lose_data, shared_folders, sources_of
from node.state.volumes.single_writer import declares_per_host, has_data_per_host

Mode = Literal["follow", "per-host", "global", "request"]
"""How a unit relates to copies: it goes to the only one, or has a separate one for each replica, on each of its hosts,
or on the host that it requests."""


class VolumeNeed(NamedTuple):
    """A named volume or folder that a unit mounts."""

    name: str
    writes: bool
    is_on_host: bool
    """False on shared storage."""
    is_disposable: bool
    """Whether the unit may start without it."""
    is_required: bool = False
    """Whether its mount forbids creating it."""

    @property
    def is_kept(self) -> bool:
        """Whether the unit relies on its copy. A folder is data only to those who write there."""
        return not self.is_disposable and (self.writes or not is_folder(self.name))


def data_sources(launch: LaunchConfig) -> dict[str, bool]:
    """Return `sources_of`, and the data directory of a database that reaches it by mounting a system folder."""
    directory = untracked_data_directory(launch)
    return sources_of(launch) | ({directory.on_host: True} if directory else {})


def local_data(launch: LaunchConfig) -> list[str]:
    """Return the volumes and folders with a container's data, except those of plugins and on network file systems."""
    return [need.name for need in _needs_of(launch, (), is_everywhere=False) if need.is_kept and need.is_on_host]


def has_local_data(row: Container) -> bool:
    """Return whether a container has data on its host: in a volume, a folder or an anonymous volume."""
    return bool((row.anonymous_volumes and not may_lose_data(row.launch)) or local_data(row.launch))


def _needs_of(launch: LaunchConfig, shared: Collection[str], *, is_everywhere: bool) -> Iterator[VolumeNeed]:
    """A global service that only reads looks at whatever each host has."""
    required = set(map(normpath, required_sources(launch)))
    for name, writes in data_sources(launch).items() if launch.data_volumes and not launch.is_system else ():
        is_disposable = may_lose_data(launch) or (is_everywhere and not writes)
        yield VolumeNeed(name, writes, is_on_host(launch, name, shared), is_disposable, name in required)


@dataclass(frozen=True)
class VolumeUnit:
    """A unit of a service, or a stand-alone container, as far as its volumes are concerned."""

    state: State
    environment_id: int
    launches: Sequence[LaunchConfig]
    """The effective configs, the primary's first."""
    service: Service | None = None

    @classmethod
    def of(cls, state: State, row: Service | Container) -> VolumeUnit:
        """Return the next unit of a service, or that of a stand-alone container."""
        if isinstance(row, Container):
            return cls(state, row.environment_id, (row.launch,))
        launches = effective_launches(row.launch, row.sidekicks) if row.sidekicks else (row.launch,)
        return cls(state, row.environment_id, launches, row)

    @cached_property
    def needs(self) -> list[VolumeNeed]:
        """One need for each name: that of the container which asks for most."""
        needs = [need for launch in self.launches for need in self.needs_of(launch)]
        needs.sort(key=lambda need: (need.is_kept, not need.is_disposable, need.writes))
        return sorted({need.name: need for need in needs}.values())

    @cached_property
    def need_by_name(self) -> dict[str, VolumeNeed]:
        return {need.name: need for need in self.needs}

    def needs_of(self, launch: LaunchConfig) -> Iterator[VolumeNeed]:
        """Yield the needs of one of `launches`."""
        if launch.data_volumes:
            yield from _needs_of(launch, shared_folders(self.state.settings), is_everywhere=self.mode == "global")

    @cached_property
    def mode(self) -> Mode:
        if self.requested_host is not None:
            return "request"
        if self.service is None:
            return "follow"
        if is_global(self.launches[0].labels):
            return "global"
        return "per-host" if has_data_per_host(self.launches, path_of(self.state, self.service.id)) else "follow"

    @property
    def requested_host(self) -> int | None:
        return next((each.requested_host_id for each in self.launches if each.requested_host_id is not None), None)

    @property
    def is_pinned(self) -> bool:
        """Whether it names its host. Nothing else in a launch config counts as a user's choice between copies."""
        return self.requested_host is not None or any(pinned_host(each.labels) for each in self.launches)

    @property
    def wants_own_copy(self) -> bool:
        """Whether a unit whose hosts are given has asked not to wait for the data of others."""
        return self.mode in ("global", "request") and declares_per_host(self.launches)

    @property
    def replicas(self) -> int:
        return 1 if self.service is None else max(1, self.service.scale)

    def allows(self, host: Host) -> bool:
        """Whether its request and its rules about hosts let it run on `host`."""
        return self.requested_host in (None, host.id) and all(
            host.id in (each.valid_host_ids or (host.id,)) and allows_host(each.labels, host.rule_labels)
            for each in self.launches
        )


def wants_containers(service: Service) -> bool:
    """Whether the planner may have to place a container of a service in its present state."""
    has_scale = service.scale > 0 or service.open_run is not None or is_global(service.launch.labels)
    return service.removed is None and STATE_TRAITS[service.state].runs and has_scale
