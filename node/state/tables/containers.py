"""Command handlers for containers: creation, placement, desired state and the status reports of hosts.

Placements are validated here, whatever the planner proposes: no name, address, host port or slot (a container's
position in its service) is given to a second container before the first one is removed.

A *placement* is a container's host, overlay address and host ports. A *unit* is a service's container together with its
sidekicks, the helper containers that run beside it.
"""

from collections.abc import Collection, Iterable
from typing import Literal

import msgspec

from node.commands import (
    AddContainer,
    CreateContainer,
    PlaceContainer,
    Placement,
    ReportContainers,
    RestartContainer,
    SetContainerDesired,
    UpdateContainer,
)
from node.model import (
    SILENT_ENGINE,
    Container,
    ContainerStatus,
    Crash,
    Done,
    Environment,
    Host,
    JobStop,
    LaunchConfig,
    PortBinding,
    RefusedError,
    Service,
    Stack,
)
from node.state.builds import build_for, is_current_version, pin_build
from node.state.handlers import handles
from node.state.jobs import kind_of_stop, launch_of_run, should_auto_remove
from node.state.resources.addresses import container_subnet, next_address
from node.state.resources.ports import LAST_PORT
from node.state.resources.published import find_duplicate_port, own_port_name, port_text, satisfies_spec, wanted_ports
from node.state.resources.reservations import capacity_of, reserved_by, reserved_on
from node.state.rules.affinity import is_global
from node.state.rules.configs import (
    MAX_SCALE,
    check_container_name,
    check_image_name,
    check_launch,
)
from node.state.rules.engine import check_for_engine
from node.state.service_states import STATE_TRAITS
from node.state.sidekick_upgrades import attach_sidekicks, may_keep_primary
from node.state.tables.drains import may_share_slot, with_effective_desired
from node.state.tables.environments import live_environment
from node.state.tables.health import container_health, readiness_ports, with_healthy_run
from node.state.tables.hosts import host_by_node
from node.state.tables.registries import check_pull_login
from node.state.tables.secret_files import check_secrets
from node.state.tables.services import check_published, check_requested_host, live_service
from node.state.txn import Txn
from node.state.units import check_standalone, resolve_sidekick_name
from node.state.volumes.binding import VolumeBinder
from node.state.volumes.needs import VolumeUnit
from node.state.volumes.single_writer import may_overlap, why_old_stops_first
from node.state.volumes.slots import limit_anonymous_volumes, may_leave_data
from node.state.volumes.users import (
    attach_volumes,
    detach_volumes,
    inherit_anonymous_volumes,
    with_anonymous_rows,
)

SHORT_RUN_MS = 600_000
"""An exit with code 0 counts in `Container.completions` only if the container ran for less than this.

Long-running servers also exit with 0 when their host shuts down.
"""


def live_container(txn: Txn, container_id: int) -> Container:
    """Return the container, running or not; raise RefusedError if it is missing or removed."""
    container = txn.table(Container).get(container_id)
    if container is None or container.removed is not None:
        raise RefusedError("Not Found", f"there is no container 1i{container_id}: see `node container ls`")
    return container


def service_container_name(stack: Stack, service: Service, number: int, sidekick: str = "") -> str:
    """Return the name for a new container in slot `number`: `STACK_SERVICE[_SIDEKICK]_NUMBER`.

    Existing containers keep their names when the service is renamed.
    """
    return "_".join(filter(None, (stack.name, service.name, sidekick, str(number))))


def _check_unused(txn: Txn, uuid: str) -> None:
    if uuid in txn.allocations.uuids:
        raise RefusedError("NotUnique", f"a container has the uuid {uuid} already: draw another", "uuid")


@handles(CreateContainer)
def create_container(txn: Txn, command: CreateContainer) -> Done:
    """Create a standalone container, which is placed on a host later."""
    live_environment(txn, command.environment_id)
    if command.name:
        check_container_name(command.name)
    check_launch(command.launch)
    check_image_name(command.launch.image, "imageUuid")
    check_for_engine(command.launch)
    check_published(txn, command.launch, command.environment_id)
    check_requested_host(txn, command.launch, command.environment_id)
    check_pull_login(txn, command.launch, command.environment_id)
    check_secrets(txn, command.launch, command.environment_id)
    _check_unused(txn, command.uuid)
    check_standalone(command.launch)
    launch = msgspec.structs.replace(command.launch, start_on_create=command.start)
    row = txn.new_row(
        Container,
        command,
        launch=launch,
        deployment_unit=command.uuid,
        desired="running" if command.start else "stopped",
    )
    txn.put(row)
    return Done("container", row.id)


@handles(AddContainer)
def add_container(txn: Txn, command: AddContainer) -> Done:
    """Create a service's container and its sidekicks in a slot, at the given placement."""
    service = live_service(txn, command.service_id)
    predecessors = _check_slot(txn, service, command)
    stack = txn.table(Stack)[service.stack_id]
    name = service_container_name(stack, service, command.number)
    _check_unused(txn, command.uuid)
    _check_volumes(txn, service, command.placement.host_id, command.number, predecessors)
    if predecessors:
        donors = address_donors(service, predecessors) if command.replaces is None else ()
        with txn.allocations.lending_ports(predecessors), txn.allocations.lending_addresses(donors):
            _check_placement(txn, command.placement, service.launch, service.environment_id, predecessors)
    else:
        _check_placement(txn, command.placement, service.launch, service.environment_id)
    row = txn.new_row(
        Container,
        command,
        environment_id=service.environment_id,
        name=name,
        launch=service.launch,
        version_stamp=service.version_stamp,
        build=build_for(service, service.launch),
        service_id=service.id,
        stack_id=stack.id,
        create_index=service.create_index + 1,
        deployment_unit=command.uuid,
        desired="running" if service.launch.start_on_create else "stopped",
        host_id=command.placement.host_id,
        address=command.placement.address,
        ports=command.placement.ports,
        replaces=command.replaces,
        ready_port=min(readiness_ports(stack, service), default=None),
    )
    if service.schedule is not None:
        row = msgspec.structs.replace(row, launch=launch_of_run(row.launch), desired="running")
        run = msgspec.structs.replace(service.runs[-1], container_id=row.id, message="")
        service = msgspec.structs.replace(service, runs=(*service.runs[:-1], run))
    txn.put(msgspec.structs.replace(service, create_index=row.create_index))
    if command.keeps_primary:
        return _renew_sidekicks(txn, command, row, predecessors)
    txn.put(row)
    _add_sidekicks(txn, command, row, predecessors, {"": row})
    for old in sorted(predecessors, key=lambda each: each.id):
        _hold_successor(txn, service, old, row)
    _give_volumes(txn, txn.allocations.unit_of(txn.table(Container)[row.id]), predecessors)
    return Done("container", row.id)


def _renew_sidekicks(txn: Txn, command: AddContainer, template: Container, unit: tuple[Container, ...]) -> Done:
    """Give `unit` the new sidekicks of an upgrade. `template` is the primary that a whole new unit would have."""
    service = txn.table(Service)[command.service_id]
    if service.upgrade is None or not may_keep_primary(service, unit):
        raise RefusedError("Conflict", f"slot {command.number} of service {service.name} cannot keep its primary")
    kept = {row.sidekick: row for row in unit if row.sidekick not in service.upgrade.only_sidekicks}
    _add_sidekicks(txn, command, template, unit, kept)
    added = sorted(txn.allocations.sidekicks[template.deployment_unit])
    _give_volumes(txn, map(txn.table(Container).__getitem__, added), unit)
    attach_sidekicks(txn, txn.table(Container)[added[0]])
    return Done("container", added[0])


def _hold_successor(txn: Txn, service: Service, old: Container, new: Container) -> None:
    """Set `waits_for` in the unit of `new`, a later container in the slot of `old`, if `old` may leave data for it."""
    if service.schedule is not None:
        return  # The planner adds the container of a run only when the earlier ones have stopped.
    if old.desired == "removed" or not may_leave_data([old], new.launch, service.sidekicks):
        return
    # On one host both have the same volume, and the agent keeps them apart unless the upgrade starts first.
    starts_first = service.upgrade is not None and service.upgrade.start_first
    is_unsafe = starts_first and not may_overlap([old], service)
    is_successor = new.replaces in (None, *(part.id for part in txn.allocations.unit_of(old)))
    if is_successor and (is_unsafe or old.host_id != new.host_id):
        for part in sorted(txn.allocations.unit_of(new), key=lambda each: each.id):
            txn.put(msgspec.structs.replace(part, waits_for=old.id))


def _check_volumes(
    txn: Txn, owner: Service | Container, host_id: int, number: int | None, predecessors: Iterable[Container] = ()
) -> None:
    """Refuse a host that the volumes rule out. A user may have bound or moved one since the plan was made."""
    binder = VolumeBinder(VolumeUnit.of(txn.view(), owner), txn.volumes, txn.allocations)
    replaced_on = host_id if any(row.host_id == host_id for row in predecessors) else None
    for each in binder.restrictions(number, replaced_on):
        if not each.allows(host_id):
            raise RefusedError("Conflict", each.reason if each.is_wait else f"that host is {each.reason}", "hostId")


def _give_volumes(txn: Txn, added: Iterable[Container], predecessors: Collection[Container]) -> None:
    rows = sorted(added, key=lambda each: each.id)
    attach_volumes(txn, txn.table(Service)[rows[0].service_id or 0], rows)
    for row in rows:
        inherit_anonymous_volumes(txn, txn.table(Container)[row.id], predecessors)


def address_donors(service: Service, predecessors: Iterable[Container]) -> tuple[Container, ...]:
    """Return those of `predecessors` whose overlay address their replacement may take over in an upgrade.

    `predecessors` are the old containers of a slot, which are kept for a rollback. The result is empty unless the
    service has `retain_ip` and stops old containers first: two containers with one address must never run together.
    """
    if not service.retain_ip or service.upgrade is None or service.upgrade.start_first:
        return ()
    return tuple(row for row in predecessors if not row.sidekick)


def _add_sidekicks(
    txn: Txn,
    command: AddContainer,
    primary: Container,
    predecessors: tuple[Container, ...],
    existing: dict[str, Container],
) -> None:
    """Create the sidekick containers on the host of their primary, except those whose names are in `existing`."""
    unit = dict(existing)
    service = txn.table(Service)[command.service_id]
    stack, seats = txn.table(Stack)[service.stack_id], command.placement.sidekicks
    if not len(command.sidekicks) == len(seats) == len(service.sidekicks):
        message = f"service {service.name} has {len(service.sidekicks)} sidekicks, got {len(command.sidekicks)}"
        raise RefusedError("Conflict", message)
    for sidekick, uuid, seat in zip(service.sidekicks, command.sidekicks, seats, strict=True):
        if sidekick.name in existing:
            continue
        _check_unused(txn, uuid)
        placement = Placement(host_id=command.placement.host_id, address=seat.address, ports=seat.ports)
        with txn.allocations.lending_ports(predecessors):
            _check_placement(txn, placement, sidekick.launch, service.environment_id, predecessors)
        row = msgspec.structs.replace(
            primary,
            id=txn.next_id(Container),
            uuid=uuid,
            name=service_container_name(stack, service, command.number, sidekick.name),
            launch=sidekick.launch,
            build=build_for(service, sidekick.launch),
            sidekick=sidekick.name,
            ready_port=None,
            desired="running" if sidekick.launch.start_on_create else "stopped",
            address=seat.address,
            ports=seat.ports,
        )
        txn.put(row)
        unit[sidekick.name] = row
    for row in unit.values():
        if row.launch.network_launch_config is not None:
            owner = unit[resolve_sidekick_name(row.launch.network_launch_config, unit)]
            txn.put(msgspec.structs.replace(row, network_of=owner.id))


def _check_slot(txn: Txn, service: Service, command: AddContainer) -> tuple[Container, ...]:
    """Return the containers that the new one replaces in its slot.

    An upgrade, or its rollback, keeps them; one that leaves its host stays until the new one has settled.
    """
    number = command.number
    if not STATE_TRAITS[service.state].runs:
        raise RefusedError("Conflict", f"service {service.name} is {service.state} and takes no new containers")
    if not 1 <= number <= 2 * MAX_SCALE:
        raise RefusedError("InvalidOption", f"expected a slot from 1 to {2 * MAX_SCALE}, got {number}", "number")
    holders = txn.allocations.by_service.get(service.id, {}).values()
    predecessors = tuple(holder for holder in holders if holder.number == number)
    if service.schedule is not None:
        if service.open_run is None or service.open_run.container_id is not None or number != 1:
            raise RefusedError("Conflict", f"the scheduled job {service.name} has no run that needs a container")
        return predecessors
    alike = [holder for holder in predecessors if not _may_replace(service, holder)]
    is_free = not alike if command.replaces is None else may_share_slot(txn, command, alike)
    if command.replaces is not None:
        # An upgrade that began during a move hides the first replacement from `alike`.
        is_free &= not any(each.replaces == command.replaces and each.desired != "removed" for each in predecessors)
    if not is_free:
        raise RefusedError("NotUnique", f"slot {number} of service {service.name} is not free", "number")
    others = {holder.number for holder in holders if holder.desired != "removed"} - {number}
    if len(others) >= service.scale and not is_global(service.launch.labels):
        raise RefusedError("Conflict", f"service {service.name} has reached its scale of {service.scale}")
    return predecessors


def _may_replace(service: Service, holder: Container) -> bool:
    """Whether the next container of a service may share the slot of this one: they are of different launch configs."""
    upgrade = service.upgrade
    return upgrade is not None and upgrade.made(holder.create_index) != upgrade.made(service.create_index + 1)


@handles(PlaceContainer)
def place_container(txn: Txn, command: PlaceContainer) -> Done:
    """Assign a placement to a standalone container, or record why no host fits if the command has none."""
    row = live_container(txn, command.id)
    if row.host_id is not None or row.service_id is not None or row.desired == "removed":
        raise RefusedError("Conflict", f"container {row.title} is placed already or to be removed")
    if command.placement is None:
        txn.put(msgspec.structs.replace(row, message=command.why))
        return Done("container", row.id)
    _check_placement(txn, command.placement, row.launch, row.environment_id)
    _check_volumes(txn, row, command.placement.host_id, None)
    txn.put(
        msgspec.structs.replace(
            row,
            host_id=command.placement.host_id,
            address=command.placement.address,
            ports=command.placement.ports,
            message=None,
        )
    )
    attach_volumes(txn, row, [txn.table(Container)[row.id]])
    return Done("container", row.id)


def _check_placement(
    txn: Txn, placement: Placement, launch: LaunchConfig, environment_id: int, predecessors: Collection[Container] = ()
) -> None:
    host = txn.table(Host).get(placement.host_id)
    if host is None or host.removed is not None or host.environment_id != environment_id:
        raise RefusedError("InvalidReference", f"the environment has no host 1h{placement.host_id}", "hostId")
    if (host.state != "active" and not launch.is_system) or not host.up:
        raise RefusedError("Conflict", f"host {host.name} takes no new containers: it is inactive or down", "hostId")
    if launch.requested_host_id not in (None, host.id):
        raise RefusedError(
            "InvalidOption", f"host 1h{launch.requested_host_id} was asked for, not 1h{host.id}", "hostId"
        )
    _check_address(txn, host, placement.address, managed=launch.network_mode == "managed")
    _check_ports(txn, host, placement.ports, launch)
    _check_reservation(txn, host, launch, predecessors)


def _check_reservation(txn: Txn, host: Host, launch: LaunchConfig, predecessors: Collection[Container]) -> None:
    """Refuse more than the host has left; the new container shares with those that it replaces in its slot."""
    if not launch.memory_reservation and not launch.milli_cpu_reservation:
        return
    wanted = reserved_by((launch,))
    replaced = {row.id for row in predecessors}
    held = reserved_on(row for row in txn.allocations.rows_on_host.get(host.id, {}).values() if row.id not in replaced)
    if any(has < used + more for has, used, more in zip(capacity_of(host), held, wanted, strict=True) if more):
        message = f"host {host.name} has no longer as much memory and CPU as the container reserves"
        raise RefusedError("Conflict", message, "hostId")


def _has_pods(txn: Txn, host: Host) -> bool:
    return txn.table(Environment)[host.environment_id].orchestration == "kubernetes"


def _check_address(txn: Txn, host: Host, address: str | None, *, managed: bool) -> None:
    if not managed:
        if address is not None:
            raise RefusedError(
                "InvalidOption", "only a container on the managed network has an overlay address", "address"
            )
        return
    if address is None:
        raise RefusedError("MissingRequired", "a container on the managed network needs an overlay address", "address")
    if container_subnet(host.subnet, has_pods=_has_pods(txn, host)).offset_of(address) is None:
        raise RefusedError("InvalidOption", f"{address} is no container's address in {host.subnet}", "address")
    holder = txn.allocations.addresses.get(host.id, {}).get(address)
    if holder is not None:
        raise RefusedError("NotUnique", f"container {holder.title} has the address {address}", "address")


def _check_ports(txn: Txn, host: Host, ports: tuple[PortBinding, ...], launch: LaunchConfig) -> None:
    if not ports and not launch.ports:
        return
    specs = wanted_ports(launch)
    if len(specs) != len(ports) or not all(satisfies_spec(port, spec) for port, spec in zip(ports, specs, strict=True)):
        raise RefusedError("InvalidOption", "the placement publishes other ports than were asked for", "ports")
    for port in ports:
        own = own_port_name(host, port)
        holder = txn.allocations.port_holder(host.id, port)
        if not 1 <= port.public <= LAST_PORT:
            raise RefusedError("InvalidOption", f"expected a public port up to {LAST_PORT}, got {port.public}", "ports")
        if own is not None:
            raise RefusedError("NotUnique", f"port {port_text(port)} of {host.name} is {own} of Corral", "ports")
        if holder is not None:
            raise RefusedError("NotUnique", f"container 1i{holder} has port {port_text(port)} of {host.name}", "ports")
    if (twice := find_duplicate_port(ports)) is not None:
        raise RefusedError("NotUnique", f"port {port_text(twice)} is published twice", "ports")


@handles(SetContainerDesired)
def set_container_desired(txn: Txn, command: SetContainerDesired) -> Done:
    """Set the desired state of a container and of the others in its unit. The state `removed` is final.

    A row is normally marked removed when its host reports the removal. It is marked at once if the container has no
    host, if the host is down, or if the container is not running and Docker does not respond. That is safe because a
    recovering host deletes the containers that the cluster no longer has.
    """
    row = live_container(txn, command.id)
    if row.desired == "removed" and command.desired != "removed":
        raise RefusedError("Conflict", f"container {row.title} is being removed")
    if command.desired == "running":
        _refuse_rerun(txn, row)
    if command.attaches and row.sidekick:
        attach_sidekicks(txn, row)
        return Done("container", row.id)
    unit = txn.allocations.unit_of(row)
    for each in unit:
        # A sidekick that is started by hand only does not start with the others.
        if each is row or command.desired != "running" or each.launch.start_on_create:
            txn.put(_with_desired(txn, each, command.desired, _job_stop(txn, unit, each, command.desired)))
    for each in sorted(unit, key=lambda each: each.id):
        if command.ends_wait:
            txn.put(msgspec.structs.replace(txn.table(Container)[each.id], waits_for=None))
        if command.kills:
            txn.put(msgspec.structs.replace(txn.table(Container)[each.id], killed_start=each.seen.started))
        if txn.table(Container)[each.id].removed is not None:
            detach_volumes(txn, each)
    return Done("container", row.id)


def _refuse_rerun(txn: Txn, row: Container) -> None:
    if row.service_id is not None and txn.table(Service)[row.service_id].schedule is not None:
        raise RefusedError("Conflict", f"{row.title} belongs to one run of a job: `node service run` starts another")


def _job_stop(txn: Txn, unit: Collection[Container], row: Container, desired: str) -> JobStop:
    """Return the new `job_stop` of `row`.  A stop that a replacement waits for is the planner's, not a user's."""
    if desired != "stopped" or row.service_id is None:
        return ""
    service = txn.table(Service)[row.service_id]
    kind = row.job_stop if row.desired == "stopped" else kind_of_stop(service, unit, row)
    awaited = (each.waits_for for each in txn.allocations.by_service[row.service_id].values())
    return "" if kind == "by-hand" and not {part.id for part in unit}.isdisjoint(awaited) else kind


def _with_desired(
    txn: Txn, row: Container, desired: Literal["running", "stopped", "removed"], job_stop: JobStop
) -> Container:
    wanted = row.restarts_wanted
    ended = row.seen.status == "exited"
    if desired == "running" and (row.desired == "stopped" or ended) and row.job_stop != "after-end":
        # The agent starts a container only while its starts do not exceed this; else it would look finished.
        wanted = max(wanted, row.seen.starts)
    host = None if row.host_id is None else txn.table(Host)[row.host_id]
    is_absent = host is None or _is_out_of_reach(row, host)
    is_removed_now = desired == "removed" and is_absent
    if desired == "removed" and container_health(row) == "unhealthy":
        row = msgspec.structs.replace(row, was_unhealthy=True)
    return msgspec.structs.replace(
        row, desired=desired, restarts_wanted=wanted, job_stop=job_stop, removed=txn.at if is_removed_now else None
    )


def _is_out_of_reach(row: Container, host: Host) -> bool:
    return not host.up or (host.engine_trouble in SILENT_ENGINE and row.seen.status != "running")


@handles(RestartContainer)
def restart_container(txn: Txn, command: RestartContainer) -> Done:
    """Request a restart. Several requests before it happens cause only one restart."""
    row = live_container(txn, command.id)
    _refuse_rerun(txn, row)
    if row.desired != "running":
        raise RefusedError(
            "Conflict", f"container {row.title} is to be {row.desired}: only a running one can be restarted"
        )
    txn.put(msgspec.structs.replace(row, restarts_wanted=max(row.restarts_wanted, row.seen.starts)))
    return Done("container", row.id)


@handles(UpdateContainer)
def update_container(txn: Txn, command: UpdateContainer) -> Done:
    """Change a container's description."""
    row = live_container(txn, command.id)
    if command.description is not None:
        txn.put(msgspec.structs.replace(row, description=command.description))
    return Done("container", row.id)


@handles(ReportContainers)
def report_containers(txn: Txn, command: ReportContainers) -> Done:
    """Store the container statuses that a host reports, ignoring removed containers and those of other hosts."""
    host = host_by_node(txn, command.node)
    for observation in command.observations:
        row = txn.table(Container).get(observation.container_id)
        if row is None or row.removed is not None or row.host_id != host.id:
            continue
        seen = msgspec.structs.replace(
            observation.seen, anonymous_volumes=limit_anonymous_volumes(observation.seen.anonymous_volumes)
        )
        if seen.build is not None and not seen.build.is_valid:
            seen = msgspec.structs.replace(seen, build=None)
        row = msgspec.structs.replace(
            row, anonymous_volumes=limit_anonymous_volumes(row.anonymous_volumes | seen.anonymous_volumes)
        )
        if row.anonymous_volumes:
            row = with_anonymous_rows(txn, row)
        if seen.taken_address is not None:
            row, seen = _readdressed(txn, row, host, seen)
        row = _with_unrequested_exit(host, _with_planned_restart(row, seen), seen, txn.at)
        row = _note_host_volume(txn, row, seen.host_volume)
        observed = with_healthy_run(txn, row, _observed(_with_first_start(row, seen), seen, txn.at))
        txn.put(observed)
        pin_build(txn, observed)
        _clear_never_ran(txn, observed)
        if row.anonymous_volumes:
            _disable_start_first(txn, row)
        if seen.has_unwritten_volumes and not row.seen.has_unwritten_volumes:
            _hold_early_successors(txn, observed)
        _note_end(txn, observed)
    return Done("host", host.id)


def _hold_early_successors(txn: Txn, old: Container) -> None:
    """Hold back the unstarted replacements that were added before the volumes of `old` were known."""
    for new in list(txn.allocations.by_service.get(old.service_id or 0, {}).values()):
        if new.number == old.number and new.create_index > old.create_index and not (new.sidekick or new.seen.starts):
            _hold_successor(txn, txn.table(Service)[old.service_id or 0], old, new)


def _clear_never_ran(txn: Txn, row: Container) -> None:
    """The version of a service has run once one of its containers has started."""
    service = txn.table(Service).get(row.service_id or 0)
    if (
        service is not None
        and service.never_ran
        and row.seen.starts
        and (not row.sidekick or (service.upgrade and row.sidekick in service.upgrade.only_sidekicks))
        and is_current_version(service, row)
    ):
        txn.put(msgspec.structs.replace(service, never_ran=False))


def _note_end(txn: Txn, row: Container) -> None:
    if row.removed is not None:
        _retain_address(txn, row)
        detach_volumes(txn, row)
    elif should_auto_remove(row):
        set_container_desired(txn, SetContainerDesired(id=row.id, desired="removed", why=""))


def _with_planned_restart(row: Container, seen: ContainerStatus) -> Container:
    """Record a stop for a backup or restore as a requested restart, so that it counts as neither a crash nor an end."""
    if seen.quiesced_for and seen.status == "exited" and row.desired == "running":
        return msgspec.structs.replace(row, restarts_wanted=max(row.restarts_wanted, seen.starts))
    return row


def _with_first_start(row: Container, seen: ContainerStatus) -> Container:
    """Keep the time of the first start before a report replaces it."""
    if row.first_started is None and seen.started != row.seen.started:
        return msgspec.structs.replace(row, first_started=row.seen.started)
    return row


def _note_host_volume(txn: Txn, row: Container, name: str) -> Container:
    """Return the row with a volume that gives it privileges; its service keeps that for the next containers."""
    if not name or name == row.host_volume or name not in row.launch.named_volumes:
        return row
    if row.service_id is not None:
        txn.put(msgspec.structs.replace(txn.table(Service)[row.service_id], host_volume=name))
    return msgspec.structs.replace(row, host_volume=name)


def _with_unrequested_exit(host: Host, row: Container, seen: ContainerStatus, at: int) -> Container:
    """Record a crash, or a short run that has exited with 0, if a report is the first to show it."""
    is_news = (row.seen.status, row.seen.starts) != (seen.status, seen.starts)
    is_wanted = with_effective_desired(host, row).desired == "running" and seen.starts > row.restarts_wanted
    if not (is_news and is_wanted and seen.status == "exited" and seen.exit_code is not None):
        return row
    run_ms = max(0, (seen.finished or 0) - (seen.started or 0))
    if seen.exit_code:
        return msgspec.structs.replace(row, crash=Crash(exit_code=seen.exit_code, at=at, run_ms=run_ms))
    return msgspec.structs.replace(row, completions=row.completions + (run_ms < SHORT_RUN_MS))


def _disable_start_first(txn: Txn, row: Container) -> None:
    """An upgrade that starts new containers first stops doing so when its service turns out to have data."""
    service = txn.table(Service).get(row.service_id or 0)
    if service is None or service.upgrade is None or not service.upgrade.start_first:
        return
    if why_old_stops_first((), service, row.anonymous_volumes):
        txn.put(msgspec.structs.replace(service, upgrade=msgspec.structs.replace(service.upgrade, start_first=False)))


def _retain_address(txn: Txn, row: Container) -> None:
    """Note the address of a container that is gone, if its service wants the next one in its slot to have it."""
    service = None if row.service_id is None else txn.table(Service).get(row.service_id)
    if service is None or not service.retain_ip or row.number is None or row.address is None or row.sidekick:
        return
    txn.put(msgspec.structs.replace(service, retained={**service.retained, str(row.number): row.address}))


def _readdressed(txn: Txn, row: Container, host: Host, seen: ContainerStatus) -> tuple[Container, ContainerStatus]:
    """Give a container another address, if a foreign one has its own.

    During an upgrade that retains addresses, the one that has it may be ours and will give it back.
    """
    if seen.taken_address == row.address and row.address is not None and not txn.allocations.shares_address(row):
        used = txn.allocations.addresses.get(host.id, {})
        address = next_address(host.subnet, row.address, used, has_pods=_has_pods(txn, host))
        row = msgspec.structs.replace(row, address=address or row.address)
    return row, msgspec.structs.replace(seen, taken_address=None)


def _observed(row: Container, seen: ContainerStatus, at: int) -> Container:
    if seen.status != "gone":
        return msgspec.structs.replace(row, seen=seen)
    if row.desired == "removed":
        return msgspec.structs.replace(row, seen=seen, removed=at)
    # A container that is gone but still wanted is created again: until then there is none.
    return msgspec.structs.replace(row, seen=msgspec.structs.replace(seen, status="none"))
