"""Command handlers for upgrades and rollbacks of services and stacks; the leader's planner replaces containers.

The launch config changes at once, as in Rancher. The old one stays in `Service.upgrade` until the upgrade is finished
or rolled back. An upgrade may supersede an unfinished one, and inherits its rollback target unless that one has
replaced all containers and serves: a rollback leads to what served last.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import msgspec

from node.commands import (
    CancelUpgrade,
    ChangeStackUpgrade,
    ContinueUpgrade,
    FinishUpgrade,
    RestartService,
    RollBackFailedUpgrade,
    RollBackUpgrade,
    ServiceCommand,
    SetContainerDesired,
    UpgradeMove,
    UpgradeService,
    UpgradeStack,
    UpgradeToService,
)
from node.lists import abbreviate
from node.model import (
    Container,
    Done,
    Host,
    LaunchConfig,
    RefusedError,
    RollingRestart,
    Service,
    ServiceConfig,
    Sidekick,
    Stack,
    StackFiles,
    Superseded,
    ToServiceUpgrade,
    Upgrade,
    UpgradePace,
    UsualPace,
    Volume,
)
from node.model.casing import lowercase
from node.state.builds import is_current_version, needed_builds
from node.state.clashes import check_start_first
from node.state.handlers import HANDLERS, handles
from node.state.jobs import has_ended
from node.state.launch_history import check_unchanged_since, earlier_launches, version_numbered, with_launch
from node.state.resources.domain_claims import is_leaving
from node.state.rules.affinity import is_global
from node.state.rules.configs import MAX_LABEL, MAX_SCALE
from node.state.rules.schedules import check_scheduled_job
from node.state.service_kinds import KINDS, NO_IMAGE, has_no_image, labels_only
from node.state.service_ports import keep_public_ports
from node.state.service_states import (
    ACTION_PHRASES,
    STATE_TRAITS,
    is_rollback_progressing,
    may_upgrade,
    states_allowing,
)
from node.state.sidekick_upgrades import pick_renewed_sidekicks
from node.state.tables.containers import set_container_desired
from node.state.tables.health import RELAPSE_MS, container_health, is_container_ready
from node.state.tables.service_links import copy_links_to_successor
from node.state.tables.services import (
    changeable_service,
    check_launches,
    choose_public_ports,
    refuse_without_containers,
    transition_service,
    with_skipped_dependencies,
)
from node.state.tables.stack_secrets import add_secrets, drop_unused_stack_secrets, restore_references
from node.state.tables.stacks import add_services, live_stack, prefix_refusals
from node.state.tables.standbys import set_standby
from node.state.traffic.balancers import check_balancer
from node.state.txn import Txn
from node.state.units import check_unit, launches_of
from node.state.volumes.aliases import aliases_in
from node.state.volumes.kept_data import MAX_NAMED, abandoned_data, data_name, lacking_consent, unwritten_sources
from node.state.volumes.mounts import shared_folders
from node.state.volumes.postgres_versions import POSTGRES_ADVICE, why_data_is_unreadable
from node.state.volumes.single_writer import check_successor, check_writers, may_overlap, why_old_stops_first
from node.state.volumes.slots import anonymous_paths
from node.state.volumes.users import release_unused

MAX_INTERVAL_MS = 24 * 60 * 60 * 1000
"""Upper limit on the pause between batches, the timeout for an automatic rollback, and the monitoring time."""
MIN_ROLLBACK_AFTER_MS = 1000
"""Shortest timeout for an automatic rollback; no container starts faster on a busy host."""
MAX_NAMED_LOSSES = 10
"""Most services whose data one refusal names."""


def check_pace(service: ServiceConfig, pace: UpgradePace) -> None:
    """Raise RefusedError if the batch size, interval or `start_first` is invalid for the service."""
    if not 1 <= pace.batch_size <= MAX_SCALE:
        raise RefusedError("InvalidOption", f"expected a batch of 1 to {MAX_SCALE}, got {pace.batch_size}", "batchSize")
    if not 0 <= pace.interval_ms <= MAX_INTERVAL_MS:
        message = f"expected an interval of at most a day, got {pace.interval_ms} ms"
        raise RefusedError("InvalidOption", message, "intervalMillis")
    if pace.start_first and service.retain_ip:
        message = f"the containers of {service.name} keep their addresses, so the old ones must stop first"
        raise RefusedError("InvalidOption", message, "startFirst")


def _check_times(command: UpgradeService) -> None:
    rollback_after = command.roll_back_after_ms
    if rollback_after is not None and not MIN_ROLLBACK_AFTER_MS <= rollback_after <= MAX_INTERVAL_MS:
        message = f"expected 1 s to a day until an upgrade rolls back, got {rollback_after} ms"
        raise RefusedError("InvalidOption", message, "rollbackAfterMillis")
    if not 0 <= command.monitor_ms <= MAX_INTERVAL_MS:
        message = f"expected at most a day to monitor new containers, got {command.monitor_ms} ms"
        raise RefusedError("InvalidOption", message, "monitorMillis")


@handles(UpgradeService)
def upgrade_service(txn: Txn, command: UpgradeService) -> Done:
    """Begin an upgrade to a new launch config. Old containers are kept for a rollback only if the service runs."""
    return _upgrade(txn, _confirm_if_serving(txn, changeable_service(txn, command.id)), command)


def _upgrade(txn: Txn, row: Service, command: UpgradeService) -> Done:
    if command.if_launch_number is not None:
        check_unchanged_since(row, command.if_launch_number)
    command = _for_kind(row, command)
    sidekicks = _upgraded_sidekicks(row, command.sidekicks)
    upgraded = msgspec.structs.replace(row, launch=command.launch, sidekicks=sidekicks)
    _check_upgrade(txn, row, upgraded, command)
    _keep_data(txn, row, upgraded, command.abandon_data)
    if is_rollback_progressing(row):
        raise RefusedError("Conflict", f"service {row.name} is rolling-back: wait until it is active")
    unfinished = row.upgrade if may_upgrade(row) else None
    interim: tuple[int, ...] = ()
    superseded = None
    if unfinished is not None:
        _remove_detached(txn, row, unfinished)
        interim = _keep_one_in_each_slot(txn, row, unfinished)
        superseded = _supersede(row, unfinished)
        row = msgspec.structs.replace(row, state="active")
    elif row.state == "rolling-back":
        row = _abandon_rollback(txn, row)
    elif STATE_TRAITS[row.state].upgrades:
        message = f"service {row.name} is {row.state}: finish that upgrade or roll it back first"
        raise RefusedError("Conflict", message)
    launch = keep_public_ports(command.launch, row.launch)
    launch, sidekicks = choose_public_ports(txn, launch, sidekicks, row.environment_id)
    if command.start_first and STATE_TRAITS[row.state].runs:
        old = (unfinished.previous, unfinished.previous_sidekicks) if unfinished else (row.launch, row.sidekicks)
        check_start_first(row.name, launches_of(*old), launches_of(launch, sidekicks))
    builds = needed_builds(command.builds, launches_of(launch, sidekicks))
    done = transition_service(txn, row, "upgrade")
    moved = with_skipped_dependencies(txn.table(Service)[row.id], command.skip_dependencies)
    pace = UsualPace(**{name: getattr(command, name) for name in UsualPace.__struct_fields__})
    moved = msgspec.structs.replace(moved, version_stamp=max(txn.at, row.version_stamp + 1), pace=pace)
    moved = with_launch(moved, launch, sidekicks, builds, txn.at, is_new=True)
    if not STATE_TRAITS[moved.state].upgrades:
        txn.put(moved)
        for container in _replicas(txn, row):
            txn.put(msgspec.structs.replace(container, desired="removed"))
        return done
    upgrade = Upgrade(
        batch_size=command.batch_size,
        interval_ms=command.interval_ms,
        start_first=command.start_first and _may_start_first(txn, row, moved, unfinished),
        start_together=command.start_together,
        previous=row.launch if unfinished is None else unfinished.previous,
        previous_sidekicks=row.sidekicks if unfinished is None else unfinished.previous_sidekicks,
        interim=interim,
        superseded=superseded,
        previous_builds=row.builds if unfinished is None else unfinished.previous_builds,
        previous_stamp=row.version_stamp if unfinished is None else unfinished.previous_stamp,
        after=row.create_index,
        roll_back_after_ms=command.roll_back_after_ms,
        monitor_ms=command.monitor_ms,
        only_sidekicks=pick_renewed_sidekicks(moved, command),
    )
    txn.put(msgspec.structs.replace(moved, upgrade=upgrade))
    return done


def _check_upgrade(txn: Txn, row: Service, upgraded: Service, command: UpgradeService) -> None:
    check_pace(row, command)
    _check_times(command)
    if KINDS[row.kind].has_containers:
        _check_configs(txn, row, upgraded.launch, upgraded.sidekicks)
    check_scheduled_job(msgspec.structs.replace(row, launch=command.launch))
    stack = txn.table(Stack)[row.stack_id].name
    check_writers(upgraded, shared_folders(txn.settings), stack=stack, field="launchConfig")


def _check_configs(txn: Txn, row: Service, launch: LaunchConfig, sidekicks: tuple[Sidekick, ...]) -> None:
    check_launches(txn, launches_of(launch, sidekicks), row.environment_id)
    check_unit(row.name, launch, sidekicks)
    check_balancer(txn.table(Service), msgspec.structs.replace(row, launch=launch))


def _replicas(txn: Txn, service: Service) -> list[Container]:
    """Return the containers that an upgrade replaces, oldest first.  Those of a scheduled job belong to its runs."""
    rows = txn.allocations.by_service.get(service.id, {}).values() if service.schedule is None else ()
    return sorted(rows, key=lambda row: row.id)


def has_served(txn: Txn, service: Service) -> bool:
    """Return whether the present version of a service is worth going back to.

    It is if no upgrade to it is incomplete, and one of its units works or has completed, or it needs none.
    """
    if service.state in ("upgrading", "canceling-upgrade", "canceled-upgrade"):
        return False
    rows = txn.allocations.by_service.get(service.id, {}).values()
    present = [row for row in rows if row.desired == "running" and is_current_version(service, row)]
    broken = {row.deployment_unit for row in present if not (is_container_ready(row) or row.seen.quiesced_for)}
    return not service.scale or any(row.deployment_unit not in broken for row in present)


def _confirm_if_serving(txn: Txn, service: Service) -> Service:
    """If an unconfirmed upgrade is complete and serves, remove its old containers and return the service as active."""
    upgrade = service.upgrade
    if service.state != "upgraded" or upgrade is None or not has_served(txn, service):
        return service
    rows = _replicas(txn, service)
    old = [row for row in rows if row.desired != "removed" and not row.sidekick and not upgrade.made(row.create_index)]
    if any(row.desired == "running" for row in old):
        return service  # A host that was away has yet to replace its container.
    for row in old:
        set_container_desired(txn, SetContainerDesired(id=row.id, desired="removed", why=""))
    return msgspec.structs.replace(txn.table(Service)[service.id], state="active", upgrade=None)


def _for_kind(row: Service, command: UpgradeService) -> UpgradeService:
    """Return what an upgrade means for this kind of service: without containers, it only changes the labels."""
    if KINDS[row.kind].has_containers:
        _refuse_no_image(row.launch, command.launch)
        return command
    return msgspec.structs.replace(command, launch=labels_only(row.kind, command.launch))


def _refuse_no_image(*launches: LaunchConfig) -> None:
    if any(map(has_no_image, launches)):
        message = f"there is no upgrade from or to the image {NO_IMAGE}: change the selector, or make a new service"
        raise RefusedError("InvalidAction", message)


def _may_start_first(txn: Txn, before: Service, after: Service, unfinished: Upgrade | None) -> bool:
    """Whether the versions may overlap, also in a rollback that has to create containers of the previous one."""
    rows = txn.allocations.by_service.get(before.id, {}).values()
    if unfinished is not None:
        before = msgspec.structs.replace(before, launch=unfinished.previous, sidekicks=unfinished.previous_sidekicks)
        if not may_overlap(rows, before):
            return False
    return may_overlap(rows, after) and not why_old_stops_first(launches_of(before.launch, before.sidekicks), after, ())


def _keep_data(txn: Txn, before: Service, after: Service, given_up: Collection[str]) -> None:
    """Release the volumes that an upgrade leaves behind; refuse it unless `given_up` names all their data.

    An upgrade that would keep data which its new version cannot read is refused too.
    """
    rows = txn.allocations.by_service.get(before.id, {}).values()
    held = (txn.table(Volume).get(each) for row in rows for each in row.volume_ids)
    own = [*txn.volumes.of_service(before.id), *filter(None, held)]
    anonymous = sorted({*anonymous_paths(rows), *(row.path for row in own if row.kind == "anonymous")})
    unwritten, earlier = unwritten_sources(txn.view(), before, own), [*earlier_launches(before)]
    if why := why_data_is_unreadable(before, after, anonymous=anonymous, unwritten=unwritten, earlier=earlier):
        raise RefusedError("InvalidOption", f"{before.name}: {why}: {POSTGRES_ADVICE}", "launchConfig")
    lost = abandoned_data(before, after.launch, after.sidekicks, anonymous, unwritten)
    aliases = aliases_in(txn, before.environment_id) if lost else {}
    if lost := lacking_consent(lost, given_up, aliases):
        names = abbreviate(lost, MAX_NAMED)
        message = f"{before.name} would start without its data in {names}: keep that mount, or give that up"
        raise RefusedError("InvalidOption", message, "abandonData", (data_name(each, aliases) for each in lost))
    release_unused(txn, after)


def _supersede(service: Service, upgrade: Upgrade) -> Superseded | None:
    """Return the last unfinished upgrade that has made containers, unless it was rolled back."""
    if upgrade.until is not None:
        return None
    if upgrade.after == service.create_index:
        return upgrade.superseded
    was_upgraded = service.state == "upgraded"
    return Superseded(
        launch_number=service.launch_number,
        after=upgrade.after,
        interim=upgrade.interim,
        version_stamp=service.version_stamp,
        was_upgraded=was_upgraded,
    )


def _remove_detached(txn: Txn, service: Service, upgrade: Upgrade) -> None:
    """Remove the sidekicks that a superseded upgrade has detached: a later rollback could not tell their version."""
    rows = sorted(txn.allocations.by_service.get(service.id, {}).values(), key=lambda row: row.id)
    primaries = {row.uuid for row in rows if not row.sidekick}
    detached = {row.deployment_unit: row for row in rows if row.deployment_unit not in primaries}
    for row in detached.values() if upgrade.only_sidekicks else ():
        set_container_desired(txn, SetContainerDesired(id=row.id, desired="removed", why=""))


def _keep_one_in_each_slot(txn: Txn, service: Service, upgrade: Upgrade, *, spares: bool = False) -> tuple[int, ...]:
    """Remove the new container of each slot that has two, or the old one if only the new one serves.

    With `spares`, slots whose old container has the launch config `previous` keep both.  Return the next `interim`.
    """
    slots: dict[int | None, tuple[list[Container], list[Container]]] = {}
    for row in _replicas(txn, service):
        if row.desired != "removed" and not row.sidekick:
            slots.setdefault(row.number, ([], []))[upgrade.made(row.create_index)].append(row)
    kept = list[int]()
    for old, new in slots.values():
        if spares and not any(upgrade.is_interim(row.create_index) for row in old):
            continue
        keeps_new = not old or (_serves(txn, new) and not _serves(txn, old))
        for row in old if keeps_new else new:
            set_container_desired(txn, SetContainerDesired(id=row.id, desired="removed", why=""))
        kept += (row.create_index for row in (new if keeps_new else old))
    return tuple(sorted(each for each in kept if upgrade.made(each) or upgrade.is_interim(each)))


def _serves(txn: Txn, rows: list[Container]) -> bool:
    """Whether one of these containers works, with its sidekicks.  A job that has ended serves no one."""
    return any(
        all(_is_working(txn, part) and not _is_between_crashes(txn, part) for part in unit)
        and any(part.seen.status == "running" for part in unit)
        for unit in map(txn.allocations.unit_of, rows)
    )


def _is_between_crashes(txn: Txn, row: Container) -> bool:
    """Whether a container runs only because it has just been restarted after a crash."""
    has_crashed = row.seen.status == "running" and row.seen.starts > row.restarts_wanted + 1
    return has_crashed and txn.at - (row.seen.started or 0) < RELAPSE_MS


def _abandon_rollback(txn: Txn, service: Service) -> Service:
    """Leave one container in each slot, the one that serves: to the next upgrade all of them are old ones."""
    if service.succession is not None:
        return msgspec.structs.replace(service, succession=None, scale=service.succession.previous_scale)
    slots: dict[int | None, tuple[list[Container], list[Container]]] = {}
    for row in _replicas(txn, service):
        if service.upgrade is not None and row.desired != "removed":
            slots.setdefault(row.number, ([], []))[service.upgrade.made(row.create_index)].append(row)
    for _, (old, new) in sorted(slots.items()):
        is_back = all(_is_working(txn, row) for row in old) or all(row.desired != "running" for row in new)
        if old and new:
            for row in sorted(new if is_back else old, key=lambda row: row.id):
                if not row.sidekick:
                    set_container_desired(txn, SetContainerDesired(id=row.id, desired="removed", why=""))
    return service


def _is_working(txn: Txn, row: Container) -> bool:
    if row.desired != "running":
        return not row.starts_by_itself
    runs = row.seen.status == "running" and container_health(row) in (None, "healthy")
    return row.host_id is None or (txn.table(Host)[row.host_id].up and (runs or has_ended(row)))


def _upgraded_sidekicks(service: Service, wanted: tuple[Sidekick, ...]) -> tuple[Sidekick, ...]:
    """Return the sidekicks of a service with those that an upgrade names changed."""
    found = {lowercase(each.name): each for each in service.sidekicks}
    for each in wanted:
        before = found.get(lowercase(each.name))
        if before is None:
            message = f"service {service.name} has no sidekick {each.name[:MAX_LABEL]}, and an upgrade adds none"
            raise RefusedError("InvalidOption", message, "secondaryLaunchConfigs")
        found[lowercase(each.name)] = Sidekick(name=before.name, launch=keep_public_ports(each.launch, before.launch))
    return tuple(found.values())


@handles(UpgradeToService)
def upgrade_to_service(txn: Txn, command: UpgradeToService) -> Done:
    """Begin to replace a service with another of its stack; the planner shifts the scale between them.

    With `update_links`, links to the service also point to its successor from now on.
    """
    row, successor = changeable_service(txn, command.id), changeable_service(txn, command.to_id)
    for each in (row, successor):
        refuse_without_containers(each.name, each.kind)
        _refuse_no_image(each.launch)
        if is_global(each.launch.labels) or each.schedule is not None:
            how = "on every host" if each.schedule is None else "on a schedule"
            raise RefusedError("InvalidOption", f"{each.name} runs {how} and has no scale to move")
    if row.id == successor.id or row.stack_id != successor.stack_id:
        message = f"{row.name} can be upgraded to another service of its stack, not to {successor.name}"
        raise RefusedError("InvalidReference", message, "toServiceId")
    if not 1 <= command.final_scale <= MAX_SCALE:
        raise RefusedError("InvalidOption", f"expected a scale of 1 to {MAX_SCALE}", "finalScale")
    check_pace(row, command)
    if row.state == "rolling-back":
        raise RefusedError("Conflict", f"service {row.name} is rolling-back: wait until it is active")
    if STATE_TRAITS[successor.state].upgrades or not STATE_TRAITS[successor.state].runs:
        raise RefusedError("Conflict", f"service {successor.name} is {successor.state}: start it first", "toServiceId")
    check_successor(row, successor)
    stack = txn.table(Stack)[successor.stack_id].name
    scaled = msgspec.structs.replace(successor, scale=command.final_scale)
    check_writers(scaled, shared_folders(txn.settings), stack=stack, field="finalScale")
    done = transition_service(txn, row, "upgrade")
    succession = ToServiceUpgrade(
        batch_size=command.batch_size,
        interval_ms=command.interval_ms,
        service_id=successor.id,
        final_scale=command.final_scale,
        previous_scale=row.scale,
    )
    txn.put(msgspec.structs.replace(txn.table(Service)[row.id], succession=succession))
    if command.update_links:
        copy_links_to_successor(txn, row, successor)
    return done


@handles(RestartService)
def restart_service(txn: Txn, command: RestartService) -> Done:
    """Begin a rolling restart of a service's containers."""
    row = changeable_service(txn, command.id)
    refuse_without_containers(row.name, row.kind)
    check_pace(row, command)
    done = transition_service(txn, row, "restart")
    restart = RollingRestart(batch_size=command.batch_size, interval_ms=command.interval_ms, at=txn.at)
    txn.put(msgspec.structs.replace(txn.table(Service)[row.id], restart=restart))
    return done


@handles(RollBackUpgrade)
def roll_back_upgrade(txn: Txn, command: RollBackUpgrade) -> Done:
    """Begin to roll back a service's unfinished upgrade, restoring the launch config from before the upgrade."""
    row = changeable_service(txn, command.id)
    done = transition_service(txn, row, "rollback")
    moved = txn.table(Service)[row.id]
    if row.upgrade is not None and row.upgrade.until is None:
        if row.upgrade.interim:
            _keep_one_in_each_slot(txn, row, row.upgrade, spares=True)
        upgrade = msgspec.structs.replace(row.upgrade, until=row.create_index)
        moved = with_launch(moved, upgrade.previous, upgrade.previous_sidekicks, upgrade.previous_builds, txn.at)
        txn.put(msgspec.structs.replace(moved, upgrade=upgrade, version_stamp=upgrade.previous_stamp))
        _reject_releases(txn, row)
    return done


def _reject_releases(txn: Txn, row: Service) -> None:
    """Take the unconfirmed releases of a version that is rolled back out of the ways back."""
    stack, message = txn.table(Stack)[row.stack_id], f"it had succeeded, but {row.name} was rolled back"
    rejected = {
        release.number: msgspec.structs.replace(release, state="superseded", message=message)
        for release in stack.good_releases
        if release.awaits_confirmation
        and any((each.id, each.version_stamp) == (row.id, row.version_stamp) for each in release.services)
    }
    if rejected:
        releases = tuple(rejected.get(each.number, each) for each in stack.releases)
        txn.put(msgspec.structs.replace(stack, releases=releases))


@handles(RollBackFailedUpgrade)
def roll_back_failed_upgrade(txn: Txn, command: RollBackFailedUpgrade) -> Done:
    """Roll back a failed upgrade automatically. Refused if a user has intervened in the meantime."""
    row = changeable_service(txn, command.id)
    if row.state != "upgrading" or row.upgrade is None or not _may_auto_roll_back(row, row.upgrade):
        raise RefusedError("Conflict", f"service {row.name} is {row.state}, and does not roll back by itself")
    if not _restore_superseded(txn, row, row.upgrade):
        roll_back_upgrade(txn, RollBackUpgrade(id=row.id))
    txn.put(msgspec.structs.replace(txn.table(Service)[row.id], upgrade_failure=command.why))
    return Done("service", row.id)


def _may_auto_roll_back(service: Service, upgrade: Upgrade) -> bool:
    """Whether the user has requested automatic rollback, or the upgrade can simply be withdrawn."""
    return upgrade.roll_back_after_ms is not None or can_be_withdrawn(service, upgrade)


def can_be_withdrawn(service: Service, upgrade: Upgrade) -> bool:
    """Return whether an upgrade can be undone without touching a container.

    It can if it has not created a container yet, and the service's preceding version is still recorded.
    """
    earlier = upgrade.superseded if upgrade.interim else None
    is_known = earlier is None or version_numbered(service, earlier.launch_number) is not None
    return upgrade.after == service.create_index and is_known


def _restore_superseded(txn: Txn, service: Service, upgrade: Upgrade) -> bool:
    """Let the superseded upgrade return, since a rollback would replace its containers; False if it cannot."""
    earlier = upgrade.superseded if upgrade.interim else None
    version = None if earlier is None else version_numbered(service, earlier.launch_number)
    if earlier is None or version is None or upgrade.after != service.create_index:
        return False
    transition_service(txn, service, "cancelupgrade")
    row = with_launch(txn.table(Service)[service.id], version.launch, version.sidekicks, version.builds, txn.at)
    # Only the other version was checked for `start_first`.
    upgrade = msgspec.structs.replace(
        upgrade, after=earlier.after, interim=earlier.interim, superseded=None, start_first=False
    )
    state = "upgraded" if earlier.was_upgraded else row.state
    txn.put(msgspec.structs.replace(row, upgrade=upgrade, state=state, version_stamp=earlier.version_stamp))
    return True


@handles(FinishUpgrade)
def finish_upgrade(txn: Txn, command: FinishUpgrade) -> Done:
    """Confirm an upgrade, so that the old containers are removed and no rollback is possible.

    After `upgrade_to_service`, this also moves the service's domains to its successor.
    """
    row = changeable_service(txn, command.id)
    done = transition_service(txn, row, "finishupgrade")
    if row.state == "upgraded" and row.upgrade is not None:
        upgrade = msgspec.structs.replace(row.upgrade, is_complete=True)
        txn.put(msgspec.structs.replace(txn.table(Service)[row.id], upgrade=upgrade))
    if row.domains and row.succession is not None:
        _hand_domains_over(txn, txn.table(Service)[row.id], txn.table(Service).get(row.succession.service_id))
    return done


def _hand_domains_over(txn: Txn, old: Service, new: Service | None) -> None:
    """Move a service's domains to its successor. Until now the balancer has sent their requests to both."""
    if new is not None and not is_leaving(new):
        txn.put(msgspec.structs.replace(old, domains=()))
        txn.put(msgspec.structs.replace(new, domains=new.domains + old.domains))


@handles(CancelUpgrade)
def cancel_upgrade(txn: Txn, command: CancelUpgrade) -> Done:
    """Pause an upgrade: no more containers are replaced, and nothing is rolled back."""
    return transition_service(txn, changeable_service(txn, command.id), "cancelupgrade")


@handles(ContinueUpgrade)
def continue_upgrade(txn: Txn, command: ContinueUpgrade) -> Done:
    """Resume an upgrade that `cancel_upgrade` has paused."""
    return transition_service(txn, changeable_service(txn, command.id), "continueupgrade")


class DataLosses:
    """The unconfirmed data losses of a command's upgrades. One refusal names all, so that users ask once."""

    def __init__(self) -> None:
        self._messages, self._names = list[str](), list[str]()

    @contextmanager
    def collecting(self) -> Iterator[None]:
        """Defer a refusal for lack of `abandon_data`, and any later one, which may hide another loss."""
        try:
            yield
        except RefusedError as error:
            if error.refused.field == "abandonData":
                self._messages.append(error.refused.message)
                self._names += error.missing
            elif self._messages:
                self._messages.append(f"correct this before you confirm: {error.refused.message}")
            else:
                raise

    def refuse(self) -> None:
        """Raise RefusedError if any refusal was deferred."""
        if self._messages:
            more = len(self._messages) - MAX_NAMED_LOSSES
            rest = f"; and {more} more: upgrade fewer services at once to see them" if more > 0 else ""
            message = "; ".join(self._messages[:MAX_NAMED_LOSSES]) + rest
            raise RefusedError("InvalidOption", message, "abandonData", self._names)


@handles(UpgradeStack)
def upgrade_stack(txn: Txn, command: UpgradeStack) -> Done:
    """Change the secrets and services of a stack, add the new ones, and set links and rules."""
    stack = live_stack(txn, command.id)
    if stack.state != "active":
        raise RefusedError("Conflict", f"stack {stack.name} is being removed")
    add_secrets(txn, stack, command.secrets)
    stack = stack if command.files is None else _confirm_stack_if_serving(txn, stack)
    change_services(txn, stack, command.changes, confirms=command.files is None)
    add_services(txn, stack, command.services, command.links, command.routes)
    set_standby(txn, stack, command.standby_seconds)
    if command.is_isolated is not None:
        stack = msgspec.structs.replace(stack, is_isolated=command.is_isolated)
    if command.files is not None:
        previous = stack.previous or StackFiles(**{name: getattr(stack, name) for name in StackFiles.__struct_fields__})
        stack = msgspec.structs.replace(stack, previous=previous, **msgspec.structs.asdict(command.files))
    txn.put(stack)
    return Done("stack", stack.id)


def own_service(txn: Txn, stack: Stack, service_id: int) -> Service:
    """Return a service of the stack that can be changed, or raise RefusedError."""
    row = txn.table(Service).get(service_id)
    if row is None or row.stack_id != stack.id:
        raise RefusedError("InvalidReference", f"stack {stack.name} has no service 1s{service_id}")
    return changeable_service(txn, service_id)


def change_services(txn: Txn, stack: Stack, changes: Sequence[ServiceCommand], *, confirms: bool = True) -> None:
    """Apply commands for a stack's services. With `confirms`, an upgrade confirms an earlier one that serves."""
    losses = DataLosses()
    for change in changes:
        row = own_service(txn, stack, change.id)
        with losses.collecting(), prefix_refusals(row.name):
            if isinstance(change, UpgradeService) and not confirms:
                _upgrade(txn, row, change)
            else:
                HANDLERS[type(change)](txn, change)
    losses.refuse()


def _confirm_stack_if_serving(txn: Txn, stack: Stack) -> Stack:
    """Confirm the stack's last upgrade if it serves, so that files and services keep the same rollback target."""
    rows = [row for row in txn.table(Service).values() if row.stack_id == stack.id and row.upgrade is not None]
    if not all(row.state == "upgraded" and has_served(txn, row) for row in rows):
        return stack
    for row in sorted(rows, key=lambda row: row.id):
        txn.put(_confirm_if_serving(txn, row))
    return msgspec.structs.replace(stack, previous=None)


_SERVICE_HANDLERS: Mapping[UpgradeMove, tuple[Any, Callable[[Txn, Any], Done]]] = {
    "finishupgrade": (FinishUpgrade, finish_upgrade),
    "rollback": (RollBackUpgrade, roll_back_upgrade),
    "cancelupgrade": (CancelUpgrade, cancel_upgrade),
    "continueupgrade": (ContinueUpgrade, continue_upgrade),
}


@handles(ChangeStackUpgrade)
def change_stack_upgrade(txn: Txn, command: ChangeStackUpgrade) -> Done:
    """Finish, roll back, cancel or continue the upgrades of a stack's services, as `command.move` says.

    Finishing is refused while any service is still upgrading, so that the stack can be rolled back as a whole.
    """
    stack, words = live_stack(txn, command.id), ACTION_PHRASES[command.move]
    services = [row for row in txn.table(Service).values() if row.stack_id == stack.id and row.removed is None]
    busy = next((row for row in services if row.state in ("upgrading", "canceling-upgrade")), None)
    if command.move == "finishupgrade" and busy is not None:
        message = f"service {busy.name} is {busy.state}: wait for it to {words} {stack.name}, or roll {stack.name} back"
        raise RefusedError("Conflict", message)
    chosen = [row for row in services if row.state in states_allowing(command.move)]
    if stack.previous is not None and command.move in ("finishupgrade", "rollback"):
        restored = msgspec.structs.asdict(stack.previous) if command.move == "rollback" else {}
        txn.put(msgspec.structs.replace(stack, previous=None, **restored))
    elif not chosen:
        allowed = " or ".join(sorted(states_allowing(command.move)))
        raise RefusedError("Conflict", f"to {words} stack {stack.name}, one of its services must be {allowed}")
    make, change = _SERVICE_HANDLERS[command.move]
    for row in chosen:
        change(txn, make(id=row.id))
    if stack.previous is not None and command.move == "rollback":
        restore_references(txn, chosen, stack.variables, stack.previous.variables)
    drop_unused_stack_secrets(txn, stack.id)
    return Done("stack", stack.id)
