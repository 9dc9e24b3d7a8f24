"""Sharing of volumes (`--volumes-from`) and networks (`--network container:`) within a container's unit.

A unit is a container with its sidekicks. Docker refers to the providing containers by ids, which change when they are
recreated. So each dependent container has a label with the ids that it was created for.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping

import msgspec

from node.model import Container
from node.ports import USES_LABEL, ContainerSpec, EngineContainer
from node.state.rules.engine import uses_cluster_dns
from node.state.units import resolve_sidekick_name, unit_dependencies


class SharedNamespaces(msgspec.Struct, frozen=True):
    """The containers whose volumes or network one container uses."""

    volumes_from: tuple[str, ...]
    """Engine ids of the containers whose volumes it mounts."""
    owner: Container | None
    """The container whose network it shares."""
    network: EngineContainer | None
    """The engine's container for `owner`."""
    is_complete: bool
    """Whether all providing containers exist in the engine."""

    @property
    def uses(self) -> str:
        """The value of USES_LABEL: the engine ids of the providing containers."""
        return " ".join((*self.volumes_from, *((self.network.external_id,) if self.network else ())))

    @property
    def may_start(self) -> bool:
        """Whether the container that provides the network, if any, is running."""
        return self.owner is None or (self.network is not None and self.network.status == "running")

    def fits(self, there: EngineContainer) -> bool:
        """Whether a container was made for the others as they are now; if some are missing, it has to wait anyway."""
        return not self.is_complete or there.uses == self.uses

    def has_lost_network(self, there: EngineContainer) -> bool:
        """Whether the network's owner was restarted after this container, which leaves it without a network."""
        return (
            self.network is not None
            and self.network.status == there.status == "running"
            and (there.started or 0) < (self.network.started or 0)
        )


def shared_namespaces_of(
    rows: Mapping[str, Container], known: Mapping[str, EngineContainer]
) -> dict[str, SharedNamespaces]:
    """Return the shared namespaces of a host's containers, by uuid; `known` are those that the engine has."""
    users = [row for row in rows.values() if row.removed is None and unit_dependencies(row.launch)]
    if not users:
        return {}
    units: dict[str, dict[str, Container]] = defaultdict(dict)
    for row in rows.values():
        if row.removed is None:
            units[row.deployment_unit][row.sidekick] = row
    return {row.uuid: _shared_by(row, units[row.deployment_unit], known) for row in users}


def _shared_by(row: Container, unit: Mapping[str, Container], known: Mapping[str, EngineContainer]) -> SharedNamespaces:
    others = {name: unit.get(resolve_sidekick_name(name, unit)) for name in unit_dependencies(row.launch)}
    there = {name: known[each.uuid] for name, each in others.items() if each is not None and each.uuid in known}
    network = row.launch.network_launch_config or ""
    return SharedNamespaces(
        volumes_from=tuple(
            there[name].external_id for name in row.launch.data_volumes_from_launch_configs if name in there
        ),
        owner=others.get(network),
        network=there.get(network),
        is_complete=len(there) == len(others),
    )


def with_shared_namespaces(spec: ContainerSpec, shared: SharedNamespaces) -> ContainerSpec:
    """Return `spec` with the shared volumes and network; the agent writes its resolv.conf if it has one."""
    labels = {**spec.launch.labels, USES_LABEL: shared.uses}
    changed = msgspec.structs.replace(
        spec, volumes_from=shared.volumes_from, launch=msgspec.structs.replace(spec.launch, labels=labels)
    )
    if shared.network is None:
        return changed
    # Docker shares its own resolv.conf of the other container, but not the one that we mount there.
    has_names = shared.owner is not None and uses_cluster_dns(shared.owner.launch)
    return msgspec.structs.replace(
        changed,
        network=f"container:{shared.network.external_id}",
        resolv_conf="" if has_names else None,
    )


def predecessor_of(row: Container, rows: Iterable[Container], known: Mapping[str, EngineContainer]) -> str | None:
    """Return the engine's id of the container whose anonymous volumes a new one takes over, also those without data.

    A sidekick that gets another image takes over only those with data: it is there to bring the files of that image.
    """
    if row.service_id is None:
        return None
    earlier = (
        old
        for old in rows
        if (old.service_id, old.number, old.sidekick) == (row.service_id, row.number, row.sidekick)
        if old.create_index < row.create_index and old.desired != "removed" and old.uuid in known
    )
    old = max(earlier, key=lambda each: each.create_index, default=None)
    return None if old is None or (row.sidekick and _has_other_image(row, old)) else known[old.uuid].external_id


def _has_other_image(row: Container, old: Container) -> bool:
    is_rebuilt = row.build is not None and old.build is not None and row.build.text != old.build.text
    return is_rebuilt or row.launch.image != old.launch.image
