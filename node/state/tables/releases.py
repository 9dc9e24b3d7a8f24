"""Command handlers for releases; node.capabilities.redeploys decides their outcome and plans rollbacks.

A release consists of ordinary commands for services. This module applies them atomically and keeps the history.
Invariant: while a release is open, the newest release that has succeeded describes what served last. If the stack was
changed in another way before, a *baseline* release is recorded for that.
"""

from collections.abc import Iterable, Mapping

import msgspec
from msgspec.structs import asdict, replace

from node import commands as c
from node.model import (
    Done,
    RefusedError,
    Release,
    ReleasedService,
    Secret,
    Service,
    ServiceChange,
    Stack,
    StackFiles,
    State,
    WantedLink,
)
from node.model.casing import lowercase
from node.state.builds import is_current_version, pin_jobs
from node.state.handlers import handles
from node.state.rules.configs import MAX_SERVICES
from node.state.service_kinds import runs_containers
from node.state.service_states import STATE_TRAITS
from node.state.tables.health import readiness_ports
from node.state.tables.redeploys import MAX_TEXT, active_stack
from node.state.tables.secret_files import secrets_by_name
from node.state.tables.services import transition_service
from node.state.tables.stack_secrets import drop_unused_stack_secrets
from node.state.tables.stacks import create_stack
from node.state.tables.upgrades import change_services, has_served, own_service, upgrade_stack
from node.state.txn import Txn
from node.state.units import launches_of

MAX_RELEASES = 10
MAX_BYTES = 1024 * 1024
"""Maximum encoded size of one release."""
MAX_HISTORY_BYTES = 256 * 1024
"""Maximum encoded size of a stack's releases besides the latest and the last good one."""
MAX_MESSAGE = 1000
MAX_LOG_LINES, MAX_LOG_LINE = 20, 300
SETTINGS = tuple(name for name in ServiceChange.__struct_fields__ if name not in ("name", "description", "backup"))
"""The fields of a service that a rollback restores.  It must not end backups that were set up later."""

_encode = msgspec.msgpack.Encoder().encode


def describe_rival(stack: str) -> str:
    """Return the refusal of a deployment that another one has overtaken."""
    return f"another deployment of {stack} is under way: see `node stack releases {stack}`, and then run this again"


def services_of(tables: Txn | State, stack: Stack) -> dict[int, Service]:
    """Return the services of a stack by id, in that order, except those that are being removed."""
    own = (row for row in tables.table(Service).values() if row.stack_id == stack.id)
    return {row.id: row for row in sorted(own, key=lambda row: row.id) if row.state not in ("removing", "removed")}


def snapshot_service(row: Service, secrets: Mapping[str, Secret]) -> ReleasedService:
    """Return the present configuration of a service.  `secrets` are those of its environment, by name."""
    launches = launches_of(row.launch, row.sidekicks) if runs_containers(row) else ()
    pinned = {image: build.digest or build.id for image, build in row.builds.items()}
    used = (secrets[name] for each in launches for name in sorted(each.secret_names) if name in secrets)
    links = (each for each in row.links if not each.is_selected)
    return ReleasedService(
        id=row.id,
        name=row.name,
        version=row.launch_number,
        version_stamp=row.version_stamp,
        images={each.image: pinned.get(each.image, "") for each in launches},
        secrets={each.name: (each.id, each.version) for each in used},
        settings=ServiceChange(**{name: getattr(row, name) for name in SETTINGS}),
        links=tuple(WantedLink(service_id=each.service_id, name=each.name, ports=each.ports) for each in links),
    )


def snapshot_stack(tables: Txn | State, stack: Stack, at: int) -> Release:
    """Return the present configuration of a stack as its next release, without author and outcome."""
    secrets = secrets_by_name(tables, stack.environment_id)
    running = (row for row in services_of(tables, stack).values() if STATE_TRAITS[row.state].runs)
    return Release(
        number=latest_number(stack) + 1,
        began=at,
        progressed_at=at,
        services=tuple(snapshot_service(row, secrets) for row in running),
        files=StackFiles(**{name: getattr(stack, name) for name in StackFiles.__struct_fields__}),
        is_isolated=stack.is_isolated,
    )


def latest_number(stack: Stack) -> int:
    """Return the number of the stack's latest release, or 0."""
    return stack.releases[-1].number if stack.releases else 0


def differing_fields(old: ReleasedService, new: ReleasedService) -> list[str]:
    """Return what differs between two configurations of a service: `version`, `links` and names of SETTINGS."""
    own = [name for name in ("version", "links") if getattr(old, name) != getattr(new, name)]
    return own + [name for name in SETTINGS if getattr(old.settings, name) != getattr(new.settings, name)]


@handles(c.DeployRelease)
def deploy_release(txn: Txn, command: c.DeployRelease) -> Done:
    """Apply the changes of a release.  It supersedes an open release, and then also answers for that one's services."""
    upgrade, earlier, before = command.upgrade, None, dict[int, Service]()
    if isinstance(upgrade, c.CreateStack):
        if command.after is not None and (upgrade.environment_id, lowercase(upgrade.name)) in txn.named.stacks:
            raise RefusedError("Conflict", describe_rival(upgrade.name))
        stack = active_stack(txn, create_stack(txn, upgrade).id)
    else:
        stack = active_stack(txn, command.id)
        if command.after not in (None, latest_number(stack)):
            raise RefusedError("Conflict", describe_rival(stack.name))
        before, earlier = services_of(txn, stack), stack.open_release
        if len(before) > MAX_SERVICES:
            raise _too_large(stack, f"more than {MAX_SERVICES} services")
        stack = replace(stack, releases=tuple(_superseded_if_removed(each, before) for each in stack.releases))
        stack = _with_late_digests(txn, stack)
        txn.put(_with_baseline(txn, stack) if earlier is None else _with_superseded(stack, txn.at))
    restored = next((each for each in stack.good_releases if each.number == command.restores), None)
    commanded = _apply(txn, stack, command)
    stack = _with_files_of(txn.table(Stack)[stack.id], restored)
    stack = stack if command.awaits_confirmation else replace(stack, previous=None)
    changed = {each for each, row in services_of(txn, stack).items() if row != before.get(each)}
    changed.update(commanded, earlier.watched if earlier else ())
    release = snapshot_stack(txn, stack, txn.at)
    staying = [each for each in release.services if each.id not in command.retired]
    release = replace(
        release,
        key=command.key[:MAX_TEXT],
        who=command.who[:MAX_TEXT],
        is_confined=command.is_restricted,
        confinement=command.confinement,
        commit=command.commit[:MAX_TEXT],
        commit_author=command.commit_author[:MAX_TEXT],
        commit_subject=command.commit_subject[:MAX_TEXT],
        services=tuple(each if each.id in changed else _last_served(txn, stack, each) for each in staying),
        watched=tuple(sorted(changed)),
        retired=tuple(sorted({*command.retired, *_still_retired(txn, stack, earlier, command) - commanded})),
        order=command.order,
        awaits_confirmation=command.awaits_confirmation,
        restores=command.restores,
        patience_ms=command.patience_ms,
    )
    txn.put(_with_release(stack, release))
    _update_readiness_checks(txn, stack.id, release.watched, before)
    return Done("stack", stack.id)


def _with_late_digests(txn: Txn, stack: Stack) -> Stack:
    """If the latest release serves, add the digests to it that its scheduled jobs have got at their first runs."""
    if not stack.releases or (latest := stack.releases[-1]).state != "succeeded":
        return stack
    services = tuple(
        each if all(each.images.values()) else _with_resolved_images(txn, each) for each in latest.services
    )
    return replace(stack, releases=(*stack.releases[:-1], replace(latest, services=services)))


def _still_retired(txn: Txn, stack: Stack, earlier: Release | None, command: c.DeployRelease) -> set[int]:
    """Return the services that a superseded release has stopped, and that its successor must remove or start again."""
    if earlier is None or earlier.state != "deploying" or command.restores:
        return set()
    stopped = {each for each, row in services_of(txn, stack).items() if not STATE_TRAITS[row.state].runs}
    return stopped.intersection(earlier.retired)


def _too_large(stack: Stack, what: str) -> RefusedError:
    return RefusedError("MaxLimitExceeded", f"a release of {stack.name} would have {what}: split the stack")


def _apply(txn: Txn, stack: Stack, command: c.DeployRelease) -> set[int]:
    """Change the services of a stack that exists, and return the ids of those for which there is a command."""
    changes = command.changes
    if isinstance(command.upgrade, c.UpgradeStack):
        upgrade_stack(txn, replace(command.upgrade, id=stack.id))
        changes += command.upgrade.changes
    change_services(txn, stack, command.changes)
    for row in (own_service(txn, stack, each) for each in command.retired):
        if "deactivate" in STATE_TRAITS[row.state].moves:
            transition_service(txn, row, "deactivate")
    return {each.id for each in changes}


def _with_baseline(txn: Txn, stack: Stack) -> Stack:
    """Record what serves now as a release, unless the last good release describes it."""
    present, rows = snapshot_stack(txn, stack, txn.at), services_of(txn, stack)
    good = next(iter(stack.good_releases), replace(present, services=()))
    known = {each.id: each for each in good.services if each.id in rows}
    serving = {each.id: each for each in present.services if has_served(txn, rows[each.id])}
    same = (known[each] for each, now in serving.items() if each in known and not differing_fields(known[each], now))
    is_known = sum(each.secrets == serving[each.id].secrets for each in same) == len(serving)
    has_never_served = not stack.good_releases and stack.releases and len(serving) < len(present.services)
    if has_never_served or (is_known and (good.files, good.is_isolated) == (present.files, present.is_isolated)):
        return stack
    # A service that is down for a moment belongs to the stack all the same: a rollback would stop it otherwise.
    services = {each.id: each for each in present.services} | known | serving
    return _with_release(stack, replace(present, state="succeeded", services=tuple(services.values())))


def _last_served(txn: Txn, stack: Stack, present: ReleasedService) -> ReleasedService:
    """Return `present`, or the service's entry in the last good release if the present version does not serve."""
    good = (one for each in stack.good_releases[:1] for one in each.services if one.id == present.id)
    return present if has_served(txn, txn.table(Service)[present.id]) else next(good, present)


def _superseded_if_removed(release: Release, services: Mapping[int, Service]) -> Release:
    """Take a good release out of the ways back if all its services are gone, as after `compose down`."""
    if release.state != "succeeded" or not release.services or any(each.id in services for each in release.services):
        return release
    return replace(release, state="superseded", message="it had succeeded, but its services were removed since")


def _with_superseded(stack: Stack, at: int) -> Stack:
    *earlier, release = stack.releases
    if release.state == "deploying":
        release = replace(release, state="superseded", message=f"release {release.number + 1} began before its end")
    else:
        release = replace(release, state="failed")
    return replace(stack, releases=(*earlier, replace(release, progressed_at=at)))


def _with_files_of(stack: Stack, release: Release | None) -> Stack:
    return stack if release is None else replace(stack, is_isolated=release.is_isolated, **asdict(release.files))


def _with_release(stack: Stack, release: Release) -> Stack:
    if len(_encode(release)) > MAX_BYTES:
        raise _too_large(stack, f"more than {MAX_BYTES >> 20} MiB of files and settings")
    kept, room = stack.good_releases[:1], MAX_HISTORY_BYTES
    for each in reversed(stack.releases):
        room -= len(_encode(each))
        if room >= 0 and len(kept) < MAX_RELEASES - 1 and each not in kept:
            kept.append(each)
    return replace(stack, releases=(*sorted(kept, key=lambda each: each.number), release))


def _update_readiness_checks(
    txn: Txn, stack_id: int, service_ids: Iterable[int], before: Mapping[int, Service]
) -> None:
    """Give the containers that still wait for a domain's port the port that applies now, or none.

    If none of the ports in the rows `before` is left, the containers that stay are checked too.
    """
    stack = txn.table(Stack)[stack_id]
    for service in filter(None, map(txn.table(Service).get, service_ids)):
        ports, earlier = readiness_ports(stack, service), {*readiness_ports(stack, before.get(service.id, service))}
        port, has_moved = min(ports, default=None), bool(earlier) and earlier.isdisjoint(ports)
        for row in sorted(txn.allocations.by_service.get(service.id, {}).values(), key=lambda row: row.id):
            is_checked = row.ready_port or (has_moved and not row.sidekick and is_current_version(service, row))
            if is_checked and row.ready_port != port:
                txn.put(replace(row, ready_port=port, health=None))


@handles(c.AdvanceRelease)
def advance_release(txn: Txn, command: c.AdvanceRelease) -> Done:
    """Record the next step of the open release.  Refused if that has ended, or a newer one has begun."""
    stack = active_stack(txn, command.id)
    release = stack.open_release
    if release is None or release.number != command.number:
        raise RefusedError("Conflict", f"release {command.number} of stack {stack.name} is not under way")
    if release.state == "rolling-back" and command.state != "failed":
        raise RefusedError("Conflict", f"release {command.number} of stack {stack.name} is being rolled back")
    change_services(txn, stack, command.changes)
    if command.state == "succeeded":
        pin_jobs(txn, [row for each, row in services_of(txn, stack).items() if each in release.watched])
    release = replace(
        release,
        state=command.state,
        ready=command.ready,
        progressed_at=txn.at,
        message=command.message[:MAX_MESSAGE],
        held_back=command.held_back or release.held_back,
        log=tuple(line[:MAX_LOG_LINE] for line in command.log[-MAX_LOG_LINES:]) or release.log,
        services=tuple(_with_resolved_images(txn, each) for each in release.services),
    )
    if release.state == "rolling-back" and stack.good_releases:
        stack = _with_files_of(replace(stack, previous=None), stack.good_releases[0])
    txn.put(replace(stack, releases=(*stack.releases[:-1], release)))
    if release.state not in ("deploying", "superseded"):
        _update_readiness_checks(txn, stack.id, release.watched, {})
        drop_unused_stack_secrets(txn, stack.id)
    return Done("stack", stack.id)


def _with_resolved_images(txn: Txn, released: ReleasedService) -> ReleasedService:
    """Add the digests that hosts have found.  With them, a version may have turned out to equal an earlier one."""
    row = txn.table(Service).get(released.id)
    if row is None or row.version_stamp != released.version_stamp:
        return released
    return replace(released, version=row.launch_number, images=snapshot_service(row, {}).images)
