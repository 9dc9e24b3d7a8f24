"""Plans a stack's redeploy: pull its image tags again, then upgrade the services whose images have changed.

Pure. The upgrades are one release.
"""

from collections.abc import Iterator, Sequence
from typing import Literal

import msgspec
from msgspec.structs import asdict, replace

from node.commands import AdvanceRedeploy, CreatePullTask, DeployRelease, FinishUpgrade, UpgradeService
from node.model import (
    ImageBuild,
    PullTask,
    Redeploy,
    RedeployStatus,
    RedeployStep,
    Release,
    Service,
    Stack,
    State,
    UsualPace,
)
from node.model.local_images import is_mutable_tag
from node.plan.host.logins import spares_host_login
from node.state.clashes import can_start_first
from node.state.service_kinds import runs_containers
from node.state.service_states import STATE_TRAITS, is_rollback_progressing
from node.state.tables.redeploys import next_number

MIN_GAP_MS = 3000
"""Least time between two redeploys of a stack, so that callers can flood neither the Raft log nor a registry."""
LONGEST_MS = 3_600_000
"""Time limit of a redeploy; the services that are not done by then are marked as failed."""
INTERVAL_MS = 1000
"""Default pause between two batches of a service's rolling upgrade."""
MONITOR_MS = 5000
"""Default time for which an upgrade watches new containers for failure."""


class RedeployMove(msgspec.Struct, frozen=True):
    """The next action for one service: submit `command`, then record `step` as the service's progress.

    Either may be None, and is then skipped.
    """

    service: Service
    command: CreatePullTask | DeployRelease | FinishUpgrade | UpgradeService | None = None
    step: RedeployStep | None = None


def has_redeploy(stack: Stack) -> bool:
    """Return whether a redeploy of the stack is requested or in progress."""
    return stack.state == "active" and (stack.running_redeploy is not None or stack.redeploy_request is not None)


def plan_redeploy(state: State, stack: Stack, now: int, uuid: str) -> AdvanceRedeploy | RedeployMove | None:
    """Return the next action for a stack for which `has_redeploy` is true, or None if it has to wait.

    An AdvanceRedeploy command begins or ends the redeploy. `now` is in Unix milliseconds, and `uuid` is a fresh id for
    the pull task, if one is created.
    """
    redeploy = stack.redeploy
    if redeploy is None or redeploy.ended is not None:
        is_early = redeploy is not None and abs(now - (redeploy.ended or 0)) < MIN_GAP_MS
        return None if is_early else AdvanceRedeploy(id=stack.id, number=next_number(stack))
    if stack.id in state.git_sources:
        return None  # node.capabilities.git_deploys carries it out.
    services = [row for row in state.services.values() if row.stack_id == stack.id and runs_containers(row)]
    left = [row for row in services if _is_open(redeploy, row)]
    if not left:
        return AdvanceRedeploy(id=stack.id, number=redeploy.number, ends=True)
    if now - redeploy.began > LONGEST_MS:
        return outcome(left[0], "failed", f"not done after {LONGEST_MS // 60_000} minutes: it is {left[0].state}")
    name = f"redeploy {redeploy.number} of {stack.uuid}"
    if release := next((each for each in stack.releases if each.key == name), None):
        return _outcome_in(release, left[0])
    own = (row for row in state.pull_tasks.values() if row.environment_id == stack.environment_id)
    # Names can be forged.
    pulls = {row.image: row for row in own if row.name == name and row.created >= redeploy.began}
    for row in (row for row in left if STATE_TRAITS[row.state].runs):
        for image in (each for each in _tags_of(row) if _needs_pull(pulls.get(each))):
            mode: Literal["all", "cached"] = "all" if image in pulls else "cached"
            pull = CreatePullTask(uuid=uuid, environment_id=row.environment_id, image=image, mode=mode, name=name)
            return RedeployMove(row, replace(pull, spares_host_login=spares_host_login(state, row)))
    return _as_release(stack, name, [_plan_service(row, redeploy, pulls) for row in left])


def _as_release(stack: Stack, key: str, moves: Sequence[RedeployMove | None]) -> RedeployMove | None:
    """Return the next move that is no upgrade, or else all upgrades as one release.  None in `moves` means waiting."""
    known = [each for each in moves if each is not None]
    if stack.open_release is not None:
        return None
    upgrades = []
    for move in known:
        if not isinstance(move.command, UpgradeService):
            return move
        upgrades.append(move.command)
    if len(known) < len(moves):
        return None
    return RedeployMove(known[0].service, DeployRelease(id=stack.id, key=key, changes=tuple(upgrades)))


def _outcome_in(release: Release, row: Service) -> RedeployMove | None:
    if row.id not in release.watched:
        return outcome(row, "unchanged")
    if release.is_open or row.state == "finishing-upgrade":
        return None
    return outcome(row, "upgraded" if release.state == "succeeded" else "failed", release.message)


def outcome(row: Service, status: RedeployStatus, message: str = "") -> RedeployMove:
    """Return a move without a command, which records `status` and `message` as the result for the service `row`."""
    return RedeployMove(row, step=RedeployStep(name=row.name, status=status, message=message))


def _is_open(redeploy: Redeploy, row: Service) -> bool:
    return row.removed is None and str(row.id) not in redeploy.steps


def _tags_of(row: Service) -> list[str]:
    """Return the images whose builds a registry can change."""
    return [image for image, build in row.builds.items() if build.digest and "@" not in image]


def _needs_pull(task: PullTask | None) -> bool:
    """Return whether to start a pull: first on hosts that have the tag, then on all if none has (`docker rmi`)."""
    if task is None:
        return True
    return task.mode == "cached" and all(each.status == "done" and each.build is None for each in task.hosts)


def _plan_service(row: Service, redeploy: Redeploy, pulls: dict[str, PullTask]) -> RedeployMove | None:
    if not STATE_TRAITS[row.state].runs:
        return outcome(row, "stopped")
    needed = {name.lower() for name in row.depends_on}
    if any(pulls[each].finished is None for each in _tags_of(row)):
        return None
    builds = dict(row.builds)
    for image in _tags_of(row):
        if (failure := _failure_of(pulls[image])) is not None:
            return outcome(row, "failed", f"cannot pull {image}: {failure}")
        builds[image] = next(_other_builds(pulls[image], builds[image]), builds[image])
    failed = [each.name for each in redeploy.steps.values() if each.status == "failed" and each.name.lower() in needed]
    if builds != row.builds:
        return outcome(row, "failed", f"it depends on {failed[0]}, which failed") if failed else _upgrade(row, builds)
    if row.state == "upgrading" and row.failing_since is not None and row.mended_at is None:
        return outcome(row, "failed", f"it has this image already, and does not serve: {row.message}")
    if row.schedule is not None and not row.builds and is_mutable_tag(row.launch.image):
        return outcome(row, "unchanged", f"its first run takes the newest build of {row.launch.image}")
    return outcome(row, "unchanged", "" if _tags_of(row) else "it runs no tag of a registry")


def _failure_of(task: PullTask) -> str | None:
    """Return why no host has the newest build, or None."""
    if any(each.status == "done" and each.build is not None for each in task.hosts):
        return None
    return next((each.message or "failed" for each in task.hosts if each.status == "failed"), "no host is active")


def _other_builds(task: PullTask, runs: ImageBuild) -> Iterator[ImageBuild]:
    """Yield the pulled builds that differ from the running one. Hosts whose pull failed may have an older one."""
    found = (each.build for each in task.hosts if each.status == "done" and each.build is not None)
    return (each for each in found if each.digest not in ("", runs.digest) and each.id != runs.id)


def _upgrade(row: Service, builds: dict[str, ImageBuild]) -> RedeployMove | None:
    if row.state in ("canceling-upgrade", "canceled-upgrade") or row.succession is not None:
        return outcome(row, "failed", f"it is {row.state}: finish that upgrade or roll it back first")
    if row.state == "upgraded":  # Else a rollback would skip the version that runs now.
        return RedeployMove(row, FinishUpgrade(id=row.id))
    if row.state == "finishing-upgrade" or is_rollback_progressing(row):
        return None
    # Only the release decides about a rollback, since it spares services that have started on their data.
    pace = row.pace or UsualPace(interval_ms=INTERVAL_MS, start_first=can_start_first(row, ()), start_together=True)
    own = asdict(replace(pace, roll_back_after_ms=None, monitor_ms=pace.monitor_ms or MONITOR_MS))
    return RedeployMove(row, UpgradeService(id=row.id, launch=row.launch, builds=builds, **own))
