"""Decisions about standbys: which host gets the copy, when it is due, which snapshots stay, and what is wrong. Pure.

node.state.volumes.standbys says which volumes a standby covers. Times are in epoch milliseconds.
"""

from collections.abc import Collection, Iterator

from node.capabilities.volumes.plan.backups import RETRY_MS, has_not_been_healthy
from node.commands import CreateVolumeTask
from node.model import Host, State, TaskVolume, Volume, VolumeTask
from node.model.hosts import POOL_LABEL
from node.state.rescued_pins import repinned_launch
from node.state.rules.affinity import allows_host
from node.state.volumes.claims import blocking_claim
from node.state.volumes.mounts import service_exists
from node.state.volumes.standbys import StandbyView, can_take_copies, is_sole_copy, standby_of

LATE_INTERVALS, LATE_MS = 2, 60_000
"""A copy is late once it is older than this many intervals and this time together."""
POOL_ADVICE = f"name a folder on btrfs with `node host label HOST {POOL_LABEL}=FOLDER`"


def obstacle_on(state: State, view: StandbyView, host: Host) -> tuple[str, str] | None:
    """Return what would keep a stack from starting on a host, and what to do about that."""
    for own in (each for each in state.volumes.values() if each.host_id == host.id and each.name in view.names):
        if is_sole_copy(own) or own.service_ids:
            return f"{host.name} has a volume {own.name} of its own", "keep the services that mount it off that host"
    ids, live = set(view.volume_ids), [row for row in state.containers.values() if row.ports and row.removed is None]
    moving = (row for row in live if ids.intersection(row.volume_ids))
    ports = {(port.public, port.protocol) for row in moving for port in row.ports}
    for row in (row for row in live if row.host_id == host.id):
        for port in (port for port in row.ports if (port.public, port.protocol) in ports):
            return f"{row.title} has its port {port.public} on {host.name}", "move that, or publish another port"
    return None


def choose_standby(state: State, view: StandbyView) -> Host | None:
    """Return the host that gets the next copy: the user's choice, else one in another zone, else the present one."""
    if (primary := view.primary) is None:
        return None
    users = {each for volume in view.members for each in volume.service_ids if service_exists(state, each)}

    def fits(host: Host) -> bool:
        is_other = host.id != primary.id and host.environment_id == primary.environment_id
        is_alike = host.facts.architecture == primary.facts.architecture
        if not (is_other and is_alike and host.state == "active" and can_take_copies(host)):
            return False
        launches = (repinned_launch(state.services[each].launch, primary, host) for each in users)
        return all(allows_host(each.labels, host.rule_labels) for each in launches)

    def rank(host: Host) -> tuple[bool, bool, bool, bool, int]:
        is_in_other_zone = not host.zone or host.zone != primary.zone
        spread = (host.id + view.row.id) % len(fitting)
        is_free = len(fitting) > 1 and obstacle_on(state, view, host) is None
        return host.id == view.row.wanted_host_id, is_free, is_in_other_zone, host is view.holder, spread

    fitting = list(filter(fits, state.hosts.values()))
    return max(fitting, key=rank, default=None)


def is_busy(state: State, view: StandbyView) -> bool:
    """Whether a move, a restore or a transfer has members, so that a snapshot could mix two states of them."""
    tasks = (row for row in state.volume_tasks.values() if row.operation != "backup")
    return view.primary is None or blocking_claim(view.primary, view.names, "move", tasks) is not None


def refresh_due_at(view: StandbyView, target: Host | None, now: int) -> int:
    """Return when the next snapshot is due: at once if the last one is not what the standby needs."""
    if not view.snapshots or (last := view.snapshots[-1]).volume_ids != view.volume_ids or last.taken_at > now:
        return now
    if target is not None and (target is not view.holder or view.copied_at != last.taken_at) and not last.release:
        return now
    release = view.stack.releases[-1] if view.stack.releases else None
    if release is not None and not release.is_open and last.taken_at < release.progressed_at <= now:
        return now
    return last.taken_at + view.row.every_ms


def release_awaiting_snapshot(view: StandbyView) -> int:
    """Return the number of the release whose containers wait for a snapshot of the data before it, or 0."""
    release, primary = view.stack.open_release, view.primary
    if release is None or release.number <= view.row.release or primary is None:
        return 0
    return release.number if view.snapshots and primary.up and primary.pool else 0


def move_in_task(state: State, view: StandbyView, outside: Collection[str], now: int) -> CreateVolumeTask | None:
    """Return the command, without `uuid`, that moves members into the pool; None if that must wait.

    It restarts their containers, which must not interrupt a release or a first import, nor happen every few seconds.
    """
    ids = {each.id for each in view.members if each.name in outside}
    users = (row for row in state.containers.values() if row.removed is None and ids.intersection(row.volume_ids))
    failed = failed_move_in(state, view)
    if view.primary is None or view.stack.open_release or any(map(has_not_been_healthy, users)):
        return None
    if failed is not None and failed.created <= now < failed.created + RETRY_MS:
        return None
    volumes = tuple(TaskVolume(title=name, name=name) for name in sorted(outside))
    return CreateVolumeTask(
        uuid="", environment_id=view.row.environment_id, host_id=view.primary.id, operation="pool", volumes=volumes
    )


def last_move_in(state: State, view: StandbyView) -> VolumeTask | None:
    """Return the latest task that moves members into the primary's pool, since the standby was turned on."""
    tasks = (row for row in state.volume_tasks.values() if row.operation == "pool" and row.created >= view.row.created)
    own = (
        row for row in tasks if view.primary and row.host_id == view.primary.id and row.volumes[0].name in view.names
    )
    return max(own, key=lambda row: row.id, default=None)


def failed_move_in(state: State, view: StandbyView) -> VolumeTask | None:
    """Return `last_move_in` if it has failed, and no snapshot has been taken since."""
    task = last_move_in(state, view)
    is_over = task is None or any(each.taken_at > task.created for each in view.snapshots)
    return task if task is not None and task.has_failed and not is_over else None


def snapshots_to_keep(state: State, host: Host, stack_uuid: str, found: Collection[int]) -> set[int] | None:
    """Return which of a stack's snapshots stay in a host's pool; None leaves all as it is.

    Nothing goes while it may be the last of the data. The newest snapshot may not have been reported yet, or be newer
    than a state that was restored from a backup.
    """
    stack = next((row for row in state.stacks.values() if row.uuid == stack_uuid), None)
    if stack is None and state.cluster.restore is not None:
        return None
    view = standby_of(state, stack.id) if stack else None
    if view is None or view.primary is None:
        return None if _may_have_lost_a_pool(state, host.environment_id) else set()
    if not view.primary.up or not view.primary.pool:
        return None
    newest = {max(found)} if found else set()
    if host is view.primary:
        base = set() if host.pool_is_full else {view.copied_at}
        return newest | base | {each.taken_at for each in view.snapshots}
    is_target = any(each.is_open and each.target_id == host.id for each in view.primary.volume_moves)
    is_wanted = is_target or host is view.holder or host is choose_standby(state, view)
    return newest | {view.copied_at} if is_wanted else set()


def _may_have_lost_a_pool(state: State, environment_id: int) -> bool:
    """Whether a host with a pool and volumes is down. Once a standby has ended, no row says which was its primary."""
    down = {row.id for row in state.hosts.values() if row.environment_id == environment_id and row.pool and not row.up}
    return bool(down) and any(each.host_id in down for each in state.volumes.values())


def uncovered_data(state: State, view: StandbyView) -> Iterator[tuple[Volume, str]]:
    """Yield the data of a stack's services that its standby lacks, each with what to do about that."""
    services = {row.id for row in state.services.values() if row.stack_id == view.row.id and row.removed is None}
    for volume in state.volumes.values():
        users = services.intersection(volume.service_ids)
        if not users or not is_sole_copy(volume) or volume in view.members:
            continue
        if volume.kind == "folder":
            yield volume, "put that data into an ordinary named volume"
        elif volume.owner != view.row.id:
            if volume.owner not in state.standbys:
                yield volume, "give the stack that owns it a standby too"
        elif view.primary is None or volume.host_id == view.primary.id:
            yield volume, "put that data into an ordinary named volume"
        elif volume.kind == "named" or all(state.services[each].scale == 1 for each in users):
            yield volume, f"run `node volume move {volume.alias or volume.name} {view.primary.name}`"


def why_unprotected(state: State, view: StandbyView, now: int) -> tuple[str, str] | None:
    """Return what keeps a standby from having a fresh copy, and what to try; None if nothing does."""
    if (primary := view.primary) is None or not primary.up:
        return None
    if primary.pool_trouble:
        return f"{primary.name} cannot use its pool", primary.pool_trouble
    if not primary.pool:
        return f"{primary.name}, which has its data, has no pool", f"{POOL_ADVICE}, or see `node volume move`"
    if failed := failed_move_in(state, view):
        advice = f"that is tried again every {RETRY_MS // 60_000} minutes, and after the standby is turned off and on"
        return f"its volumes cannot move into the pool: {failed.message[:300]}", advice
    if (target := choose_standby(state, view)) is None:
        return _why_no_host(view)
    if view.row.error:
        return f"refreshes fail: {view.row.error}", "they are tried again"
    if now > late_at(view):
        what = "its copy is late" if view.holder else "its first copy is not complete"
        return what, f"see `node stack standby {view.stack.name}`; choose a longer interval if the data needs that"
    obstacle = obstacle_on(state, view, target)
    return obstacle and (f"it could not fail over, since {obstacle[0]}", obstacle[1])


def _why_no_host(view: StandbyView) -> tuple[str, str]:
    if (holder := view.holder) is not None and not holder.up:
        return f"its standby {holder.name} is down", f"bring it back, or give another host a pool: {POOL_ADVICE}"
    if holder is not None and (holder.pool_is_full or holder.pool_trouble):
        return f"the pool of its standby {holder.name} takes no copies", "see `node problems`"
    return "no other active host that may run it has a pool with room", POOL_ADVICE


def late_at(view: StandbyView) -> int:
    """Return the time from which the present copy, or the lack of one, counts as late."""
    began = max([view.row.created, *(each.created for each in view.members)])
    return (view.copied_at or began) + LATE_INTERVALS * view.row.every_ms + LATE_MS
