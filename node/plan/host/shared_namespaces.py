"""Sharing of volumes (`--volumes-from`) and networks (`--network container:`) between a container and its sidekicks.

Sidekicks are sidecar containers. Docker refers to the providing containers by ids, which change when they are
recreated. So each dependent container has a label with the ids that it was created for. A `Container` is a row of the
replicated state, and an `EngineContainer` is what Docker lists for it.

A container's start waits for the provider of its network, and for those that its label `corral.start_after` names.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping

import msgspec

from node.model import Container
from node.ports import USES_LABEL, ContainerSpec, EngineContainer
from node.state.jobs import has_ended
from node.state.rules.engine import uses_cluster_dns
from node.state.tables.health import health_now
from node.state.units import START_AFTER_LABEL, resolve_sidekick_name, start_conditions, unit_dependencies


class SharedNamespaces(msgspec.Struct, frozen=True):
    """The containers whose volumes or network one container uses."""

    volumes_from: tuple[str, ...]
    """Engine ids of the containers whose volumes it mounts."""
    owner: Container | None
    """The container whose network it shares."""
    network: EngineContainer | None
    """`owner` as Docker lists it; None if there is no owner or Docker does not have it."""
    is_complete: bool
    """Whether all providing containers exist in the engine."""
    is_due: bool = True
    """Whether the conditions of its label `corral.start_after` hold."""

    @property
    def uses(self) -> str:
        """The value of USES_LABEL: the engine ids of the providing containers."""
        return " ".join((*self.volumes_from, *((self.network.external_id,) if self.network else ())))

    @property
    def may_start(self) -> bool:
        """Whether the container that provides the network, if any, is running, and no other is awaited."""
        has_network = self.owner is None or (self.network is not None and self.network.status == "running")
        return has_network and self.is_due

    def fits(self, there: EngineContainer) -> bool:
        """Whether the dependent container `there` was created for the current providers, and so need not be recreated.

        Also true while a provider is missing, since the container could not be recreated yet.
        """
        return not self.is_complete or there.uses == self.uses

    def has_lost_network(self, there: EngineContainer) -> bool:
        """Whether the running container `there` has lost the network that it shares with `owner`.

        This happens when `owner` restarts after `there` has started, because the restart makes a new network namespace.
        """
        return (
            self.network is not None
            and self.network.status == there.status == "running"
            and (there.started or 0) < (self.network.started or 0)
        )


def shared_namespaces_of(
    rows: Mapping[str, Container], known: Mapping[str, EngineContainer]
) -> dict[str, SharedNamespaces]:
    """Return the providers of each container that uses another's volumes or network, or starts after another.

    `rows` has the host's containers in the state, and `known` those in Docker. All three maps are keyed by uuid.
    """
    present = (row for row in rows.values() if row.removed is None)
    users = [row for row in present if unit_dependencies(row.launch) or START_AFTER_LABEL in row.launch.labels]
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
    awaited = ((unit.get(resolve_sidekick_name(name, unit)), goal) for name, goal in start_conditions(row.launch))
    return SharedNamespaces(
        volumes_from=tuple(
            there[name].external_id for name in row.launch.data_volumes_from_launch_configs if name in there
        ),
        owner=others.get(network),
        network=there.get(network),
        is_complete=len(there) == len(others),
        is_due=all(
            _has_reached(each, known.get(each.uuid), goal) for each, goal in awaited if each and each is not row
        ),
    )


def _has_reached(row: Container, there: EngineContainer | None, condition: str) -> bool:
    """Whether a container meets a condition of `depends_on`. Nothing waits for one that was stopped on purpose."""
    if row.desired != "running":
        return True
    if there is None or there.status != "running":
        return has_ended(row) and (condition == "started" or (condition == "completed" and row.seen.exit_code == 0))
    if condition != "healthy":
        return condition != "completed"
    # The check of a domain's port does not count: the container that waits may be the one to listen there.
    is_confirmed = there.started == row.seen.started and health_now(row).state == "healthy"
    return there.health in ("", "healthy") and (row.launch.health_check is None or is_confirmed)


def with_shared_namespaces(spec: ContainerSpec, shared: SharedNamespaces) -> ContainerSpec:
    """Return `spec` with the shared volumes and network, and with the label that records their providers.

    If the network's owner uses the cluster's DNS, `resolv_conf` is set to an empty string for the caller to fill in.
    """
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
    """Return the Docker id of the container that `row` replaces and inherits all anonymous volumes from, or None.

    `rows` are the host's containers, and `known` maps uuids to those in Docker. A sidekick whose image has changed gets
    None: its purpose is to supply the new image's files, so it inherits only the volumes that hold data.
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
