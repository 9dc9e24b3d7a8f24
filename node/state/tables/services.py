"""Command handlers for services: creation, updates and state transitions (docs/reference/processes.md).

Handlers only record what is wanted. The *planner*, the leader's reconciler, then adds and removes containers.
"""

from collections.abc import Iterable

import msgspec

from node.commands import (
    ActivateService,
    CreateService,
    DeactivateService,
    RemoveService,
    SetServiceState,
    UpdateService,
)
from node.model import (
    BalancerConfig,
    Certificate,
    Done,
    Host,
    LaunchConfig,
    RefusedError,
    Service,
    ServiceChange,
    ServiceConfig,
    ServiceKind,
    Sidekick,
    Stack,
)
from node.model.casing import lowercase
from node.state.handlers import handles
from node.state.resources.published import check_dns_port, check_metadata_address, has_address, wanted_ports
from node.state.rules.backups import backup_labels, check_backup_settings
from node.state.rules.configs import (
    MAX_LABEL,
    check_image_name,
    check_launch,
    check_metadata,
    check_name,
    check_new_service_name,
    check_scale,
)
from node.state.rules.dependencies import check_dependencies
from node.state.rules.engine import check_for_engine
from node.state.rules.networks import check_networks
from node.state.rules.schedules import check_scheduled_job
from node.state.service_kinds import KINDS, NO_IMAGE, has_no_image, labels_only, runs_containers
from node.state.service_ports import with_public_ports
from node.state.service_states import ACTION_PHRASES, STATE_TRAITS, ServiceAction, states_allowing
from node.state.tables.health import RELAPSE_MS, is_container_failing
from node.state.tables.registries import check_pull_login
from node.state.tables.secret_files import check_secrets
from node.state.tables.stack_secrets import drop_unused_stack_secrets
from node.state.traffic.balancers import check_balancer, check_balancer_config, check_listeners
from node.state.traffic.external import check_external
from node.state.traffic.selectors import check_selector
from node.state.txn import Txn
from node.state.units import check_unit, join_ports, launches_of, split_ports
from node.state.volumes.mounts import shared_folders
from node.state.volumes.single_writer import check_writers, is_shared
from node.state.volumes.users import release_unused

MAX_NAMED_HOSTS, MAX_NAMED_ADDRESSES = 5, 4
"""How many hosts, and how many addresses of each host, the error message of `check_published` lists."""


def live_service(txn: Txn, service_id: int) -> Service:
    """Return the service, running or not; raise RefusedError if it is missing or removed."""
    service = txn.table(Service).get(service_id)
    if service is None or service.removed is not None:
        raise RefusedError("Not Found", f"there is no service 1s{service_id}: see `node service ls`")
    return service


def changeable_service(txn: Txn, service_id: int) -> Service:
    """Return a service; raise RefusedError if it is missing, removed or being removed."""
    service = live_service(txn, service_id)
    if service.state == "removing":
        raise RefusedError("Conflict", f"service {service.name} is being removed")
    return service


def _check_unique_name(txn: Txn, stack_id: int, name: str, what: str = "service", besides: int = 0) -> None:
    check_name(name, what)
    if not (besides and txn.table(Service)[besides].name == name):
        check_new_service_name(name)
    of = txn.named.sidekicks.get((stack_id, lowercase(name)))
    if of is not None:
        message = f"service {txn.table(Service)[of].name} of the stack has a sidekick {name} already"
        raise RefusedError("NotUnique", message, "name")
    holder = txn.named.services.get((stack_id, lowercase(name)))
    if holder is not None and holder != besides:
        other = txn.table(Service)[holder]
        still = ", which is being removed: wait for that" if other.state == "removing" else ""
        raise RefusedError("NotUnique", f"the stack has a service {other.name} already{still}", "name")


def check_requested_host(txn: Txn, launch: LaunchConfig, environment_id: int) -> None:
    """Raise RefusedError if the launch config requests a host that is not in the environment."""
    if launch.requested_host_id is None:
        return
    host = txn.table(Host).get(launch.requested_host_id)
    if host is None or host.removed is not None or host.environment_id != environment_id:
        message = f"the environment has no host 1h{launch.requested_host_id}: see `node host ls`"
        raise RefusedError("InvalidReference", message, "requestedHostId")


def refuse_without_containers(name: str, kind: ServiceKind, field: str | None = None) -> None:
    """Raise RefusedError if services of the kind `kind` have no containers, like aliases and external services.

    Call it before an operation that needs containers. `name` is the service's name and `field` is the API field, both
    for the error.
    """
    if not KINDS[kind].has_containers:
        message = f"{name} is an {KINDS[kind].label} and has no containers of its own"
        raise RefusedError("InvalidOption", message, field)


def _check_targets(service: ServiceConfig) -> None:
    """Refuse selectors and an external target that are not valid, or not for this kind of service."""
    check_selector(service.selector_link, "selectorLink")
    check_selector(service.selector_container, "selectorContainer")
    is_external = service.kind == "externalService"
    for field, value, is_allowed in (
        ("externalIpAddresses", service.external, is_external),
        ("selectorLink", service.selector_link, not is_external),
        ("selectorContainer", service.selector_container, service.kind == "service"),
    ):
        if value and not is_allowed:
            raise RefusedError("InvalidOption", f"{KINDS[service.kind].label} {service.name} has no {field}", field)
    if service.external is not None:
        check_external(service.external)


def _check_selects(service: ServiceConfig) -> None:
    if has_no_image(service.launch) and not (service.selector_container or service.selector_link):
        message = f"a service with the image {NO_IMAGE} has no containers of its own: give it a selector"
        raise RefusedError("InvalidOption", message, "selectorContainer")


@handles(CreateService)
def create_service(txn: Txn, command: CreateService) -> Done:
    stack = txn.table(Stack).get(command.stack_id)
    if stack is None or stack.removed is not None:
        message = f"there is no stack 1e{command.stack_id}: see `node stack ls`"
        raise RefusedError("InvalidReference", message, "environmentId")
    if stack.state != "active":
        raise RefusedError("Conflict", f"stack {stack.name} is being removed")
    _check_unique_name(txn, stack.id, command.name)
    check_metadata(command.metadata)
    _check_targets(command)
    check_backup_settings(command.backup or {})
    check_networks(command.networks)
    if command.schedule is not None and command.scale == 1:  # Clients send the default.
        command = msgspec.structs.replace(command, scale=0)
    check_scheduled_job(command)
    launch, sidekicks = command.launch, command.sidekicks
    if runs_containers(command):
        check_scale(command.scale)
        check_launches(txn, launches_of(launch, sidekicks), stack.environment_id)
        check_unit(command.name, launch, sidekicks)
        shared = check_writers(command, shared_folders(txn.settings), stack=stack.name, is_new=True)
        command = msgspec.structs.replace(command, shared_volumes=shared)
        for each in sidekicks:
            _check_unique_name(txn, stack.id, each.name, "sidekick")
        launch, sidekicks = choose_public_ports(txn, launch, sidekicks, stack.environment_id)
    else:
        command = _without_containers(command)
        launch = command.launch
    row = txn.new_row(
        Service,
        command,
        launch=launch,
        sidekicks=sidekicks,
        balancer=command.balancer or (BalancerConfig() if command.kind == "loadBalancerService" else None),
        environment_id=stack.environment_id,
        state="activating" if command.start_on_create else "inactive",
        never_ran=True,
        due_after=0 if command.schedule is None else txn.at,
    )
    txn.put(row)
    _check_balancing(txn, row)
    check_dependencies(txn, row)
    return Done("service", row.id)


def _without_containers(command: CreateService) -> CreateService:
    """Drop the scale and launch options of a service without containers; clients send them anyway."""
    if command.scale or command.sidekicks:
        refuse_without_containers(command.name, command.kind, "scale")
    if command.sidekicks:
        raise RefusedError("InvalidOption", f"a service with the image {NO_IMAGE} has no sidekicks", "imageUuid")
    stripped = msgspec.structs.replace(command, scale=0, launch=labels_only(command.kind, command.launch))
    _check_selects(stripped)
    return stripped


def _check_balancing(txn: Txn, row: Service) -> None:
    check_balancer_config(txn.table(Service), txn.table(Certificate), row)
    check_balancer(txn.table(Service), row)


def _addresses_of(host: Host) -> str:
    first = dict.fromkeys((host.address, *host.facts.addresses))
    return f"{', '.join(list(first)[:MAX_NAMED_ADDRESSES])} on {host.name[:MAX_LABEL]}"


def check_published(txn: Txn, launch: LaunchConfig, environment_id: int) -> None:
    """Raise RefusedError if a published port collides with DNS or metadata, or binds an unknown address.

    An address is unknown if the environment has hosts and none of them has that address.
    """
    check_dns_port(launch)
    check_metadata_address(launch)
    binds = {spec.bind for spec in wanted_ports(launch) if spec.bind}
    if not binds:
        return
    hosts = [row for row in txn.table(Host).values() if row.environment_id == environment_id and row.removed is None]
    for bind in sorted(binds):
        if hosts and not any(has_address(host, bind) for host in hosts):
            known = [_addresses_of(host) for host in hosts[:MAX_NAMED_HOSTS]]
            more = ", …" if len(hosts) > MAX_NAMED_HOSTS else ""
            message = f"no host has the address {bind}: there are {'; '.join(known)}{more}"
            raise RefusedError("InvalidOption", message, "ports")


def check_launches(txn: Txn, launches: Iterable[LaunchConfig], environment_id: int) -> None:
    """Refuse launch configs that cannot run in the environment."""
    for launch in launches:
        check_launch(launch)
        if launch.is_balancer:
            check_listeners(launch)
        check_image_name(launch.image, "imageUuid")
        check_requested_host(txn, launch, environment_id)
        check_pull_login(txn, launch, environment_id)
        check_secrets(txn, launch, environment_id)
        check_for_engine(launch)
        check_published(txn, launch, environment_id)


def choose_public_ports(
    txn: Txn, launch: LaunchConfig, sidekicks: tuple[Sidekick, ...], environment_id: int
) -> tuple[LaunchConfig, tuple[Sidekick, ...]]:
    """Return the launch config and sidekicks with a public port assigned to each published port that lacks one."""
    hosts = (row for row in txn.table(Host).values() if row.environment_id == environment_id and row.removed is None)
    named = txn.service_ports.by_environment[environment_id]
    launches = launches_of(launch, sidekicks)
    ports = with_public_ports(join_ports(launches), named, hosts, txn.allocations).ports
    if not sidekicks:
        return msgspec.structs.replace(launch, ports=ports), ()
    first, *others = (
        msgspec.structs.replace(each, ports=own or each.ports)
        for each, own in zip(launches, split_ports(launches, ports), strict=True)
    )
    named_again = zip(sidekicks, others, strict=True)
    return first, tuple(msgspec.structs.replace(each, launch=other) for each, other in named_again)


@handles(UpdateService)
def update_service(txn: Txn, command: UpdateService) -> Done:
    """Update a service's fields. An active service whose scale changes is `updating-active` until it has converged."""
    row = changeable_service(txn, command.id)
    if command.name is not None:
        _check_unique_name(txn, row.stack_id, command.name, besides=row.id)
    if command.scale is not None:
        refuse_without_containers(row.name, row.kind, "scale")
        check_scale(command.scale)
    if command.metadata is not None:
        check_metadata(command.metadata)
    updates = {name: value for name in ServiceChange.__struct_fields__ if (value := getattr(command, name)) is not None}
    changed = msgspec.structs.replace(row, **updates)
    _check_targets(changed)
    check_networks(changed.networks)
    if not runs_containers(row):
        changed = msgspec.structs.replace(changed, scale=0)
        if command.selector_container is not None or command.selector_link is not None:
            _check_selects(changed)
    if command.skip_dependencies is not None:
        changed = with_skipped_dependencies(changed, command.skip_dependencies)
    if command.balancer is not None:
        if row.balancer is not None and command.balancer.is_built_in != row.balancer.is_built_in:
            raise RefusedError("InvalidOption", "only the cluster decides which load balancer is the built-in one")
        _check_balancing(txn, changed)
    _check_scaled_writers(txn, row, changed)
    changed = _with_checked_backup(txn, row, changed)
    changed = _with_checked_schedule(txn, row, changed)
    is_updating = row.state == "active" and changed.scale != row.scale
    txn.put(msgspec.structs.replace(changed, state="updating-active") if is_updating else changed)
    if command.name is not None or command.depends_on is not None:
        check_dependencies(txn, changed)
    return Done("service", row.id)


def _with_checked_backup(txn: Txn, before: Service, after: Service) -> Service:
    """Validate changed backup settings, and note the time of the change.  Empty ones are stored only to hide labels."""
    if after.backup == {} and not backup_labels(after.launch.labels):
        after = msgspec.structs.replace(after, backup=None)
    if after.backup == before.backup:
        return after
    check_backup_settings(after.backup or {})
    return msgspec.structs.replace(after, backup_changed_at=txn.at)


def _with_checked_schedule(txn: Txn, before: Service, after: Service) -> Service:
    """Validate the change of a scheduled job.  New due times count from now."""
    old, new = before.schedule, after.schedule
    if new is None:
        return after
    if old is None:
        message = f"{before.name} is no scheduled job, and cannot become one: remove it, and create it with a schedule"
        raise RefusedError("InvalidOption", message, "schedule")
    check_scheduled_job(after)
    is_same = (old.cron, old.timezone) == (new.cron, new.timezone)
    return after if is_same else msgspec.structs.replace(after, due_after=txn.at)


def _check_scaled_writers(txn: Txn, before: Service, service: Service) -> None:
    """Apply the single-writer rule to a larger scale, also for the launch configs that a rollback would restore."""
    if service.scale <= before.scale:
        return
    shared, stack = shared_folders(txn.settings), txn.table(Stack)[service.stack_id].name
    check_writers(service, shared, stack=stack)
    if (upgrade := service.upgrade) is not None:
        launches = launches_of(service.launch, service.sidekicks)
        previous = msgspec.structs.replace(service, launch=upgrade.previous, sidekicks=upgrade.previous_sidekicks)
        try:  # A label that permits several writers describes the program, and so the previous version too.
            check_writers(previous, shared, stack=stack, is_new=all(map(is_shared, launches)))
        except RefusedError as error:
            raise RefusedError("Conflict", f"finish the upgrade first: after a rollback, {error}", "scale") from None


def with_skipped_dependencies(row: Service, names: tuple[str, ...]) -> Service:
    """Return `row` with `skip_dependencies` set, so that it does not wait for the dependencies in `names`.

    Unless the service is activating or upgrading, the field is cleared instead.
    """
    skipped = set(names) & row.depends_on.keys() if row.state in ("activating", "upgrading") else ()
    return msgspec.structs.replace(row, skip_dependencies=tuple(sorted(skipped)))


def transition_service(txn: Txn, row: Service, action: ServiceAction) -> Done:
    """Apply a client's action to a service's state; raise RefusedError if the current state does not allow it."""
    following = STATE_TRAITS[row.state].moves.get(action)
    if following is None:
        allowed = " or ".join(sorted(states_allowing(action)))
        words = ACTION_PHRASES.get(action, action)
        raise RefusedError("Conflict", f"service {row.name} is {row.state}: to {words} it, it must be {allowed}")
    if following != row.state:
        cleared = {"message": None, "is_stuck": False, "restart": None, "upgrade_failure": ""}
        if action == "activate" and row.schedule is not None:  # It does not catch up on the time when it was stopped.
            row = msgspec.structs.replace(row, due_after=txn.at)
        txn.put(msgspec.structs.replace(row, state=following, skip_dependencies=(), **cleared))
        if action in ("deactivate", "restart"):
            _release_jobs(txn, row)
    return Done("service", row.id)


def _release_jobs(txn: Txn, service: Service) -> None:
    """Let the jobs that are stopped start with the other containers of their service."""
    for row in sorted(txn.allocations.by_service.get(service.id, {}).values(), key=lambda row: row.id):
        if row.job_stop:
            txn.put(msgspec.structs.replace(row, job_stop=""))


@handles(ActivateService)
def activate_service(txn: Txn, command: ActivateService) -> Done:
    row = changeable_service(txn, command.id)
    done = transition_service(txn, row, "activate")
    if not command.skips_ended_jobs:
        _release_jobs(txn, row)
    return done


@handles(DeactivateService)
def deactivate_service(txn: Txn, command: DeactivateService) -> Done:
    return transition_service(txn, changeable_service(txn, command.id), "deactivate")


@handles(RemoveService)
def remove_service(txn: Txn, command: RemoveService) -> Done:
    return transition_service(txn, live_service(txn, command.id), "remove")


def _with_failure_times(txn: Txn, row: Service, command: SetServiceState) -> Service:
    """Update `failing_since` and `mended_at`.

    A failure lasts until the planner clears its message, so it outlasts containers that are replaced.
    """
    if row.failing_since is not None and row.mended_at is None:
        return row if command.message is not None else msgspec.structs.replace(row, mended_at=txn.at)
    containers = txn.allocations.by_service.get(row.id, {}).values()
    if command.message is None or not (command.is_stuck or any(map(is_container_failing, containers))):
        return row
    is_relapse = row.mended_at is not None and txn.at - row.mended_at < RELAPSE_MS
    return msgspec.structs.replace(row, failing_since=row.failing_since if is_relapse else txn.at, mended_at=None)


@handles(SetServiceState)
def set_service_state(txn: Txn, command: SetServiceState) -> Done:
    """Store the state, message and health that the planner has determined for a service.

    Refused if the current state does not lead to the new one, as when a user has acted in the meantime.
    """
    row = live_service(txn, command.id)
    if command.state not in STATE_TRAITS[row.state].settles:
        raise RefusedError("Conflict", f"service {row.name} is {row.state} and cannot become {command.state}")
    if command.state == "removed":
        left = len(txn.allocations.by_service.get(row.id, ()))
        if left:
            raise RefusedError("Conflict", f"service {row.name} still has containers: {left}")
    removed = txn.at if command.state == "removed" else None
    cleared: dict[str, None] = {} if STATE_TRAITS[command.state].upgrades else dict.fromkeys(("upgrade", "succession"))
    cleared |= {} if command.state == "restarting" else {"restart": None}
    updates = {"state": command.state, "message": command.message, "health": command.health, "removed": removed}
    skipped = row.skip_dependencies if command.state == row.state else ()
    row = _with_failure_times(txn, row, command)
    txn.put(msgspec.structs.replace(row, is_stuck=command.is_stuck, skip_dependencies=skipped, **updates, **cleared))
    if row.upgrade is not None and "upgrade" in cleared:
        drop_unused_stack_secrets(txn, row.stack_id)
    if removed is not None:
        release_unused(txn, txn.table(Service)[row.id])
    return Done("service", row.id)
