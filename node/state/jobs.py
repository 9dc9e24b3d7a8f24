"""Rules for jobs: service containers that run to completion, marked by Rancher's `start_once` label.

A finished job starts again only if a user starts or restarts it or its service. An upgrade creates a new job.

A *unit* is a primary container with its sidekicks (sidecars). A *one-off* container is started by `node run`.
"""

from collections.abc import Collection

import msgspec

from node.model import Container, ContainerStatus, JobStop, LaunchConfig, Service
from node.state.rules.affinity import is_global
from node.state.service_states import STATE_TRAITS

START_ONCE = "io.rancher.container.start_once"
RUNNABLE_STATES = frozenset(state for state, traits in STATE_TRAITS.items() if traits.runs and state != "activating")
"""The states in which a scheduled job begins runs.  While it is activating, it may wait for its dependencies."""


def runs_once(launch: LaunchConfig) -> bool:
    """Whether a launch config has the `start_once` label, so that its container is not restarted after completing."""
    return launch.labels.get(START_ONCE) == "true"


def launch_of_run(launch: LaunchConfig) -> LaunchConfig:
    """Return the launch config for a run of a scheduled job whose service has `launch`."""
    return msgspec.structs.replace(launch, labels={**launch.labels, START_ONCE: "true"}, start_on_create=True)


def is_job(row: Container) -> bool:
    """Whether a container is the primary container of a service and runs once. A sidekick never counts as a job."""
    return row.service_id is not None and not row.sidekick and runs_once(row.launch)


def may_repeat(launch: LaunchConfig) -> bool:
    """Whether an interrupted container with this launch config may be run again.

    The answer is no only if it has the `start_once` label and its restart policy is not `on-failure`.
    """
    return not runs_once(launch) or (launch.restart_policy or "").startswith("on-failure")


def should_restart(row: Container, exit_code: int | None, starts: int) -> bool:
    """Whether Corral restarts a container that has exited by itself, having been started `starts` times in total.

    Always false for a standalone container. Retries of `on-failure:n` are counted from the last requested start; as in
    Docker, 0 means no limit.
    """
    if row.service_id is None:
        return False
    if not runs_once(row.launch):
        return True
    policy, _, count = (row.launch.restart_policy or "").partition(":")
    return policy == "on-failure" and exit_code != 0 and not 0 < int(count or 0) < starts - row.restarts_wanted


def has_ended(row: Container) -> bool:
    """Whether a container has exited and the cluster will not start it again."""
    seen = row.seen
    is_final = seen.status == "exited" and seen.starts > row.restarts_wanted
    return is_final and not should_restart(row, seen.exit_code, seen.starts)


def is_wanted(row: Container) -> bool:
    """Whether a container is meant to run now: it is neither stopped nor removed, and has not ended for good."""
    return row.desired == "running" and row.removed is None and not has_ended(row)


def is_finished_job(row: Container) -> bool:
    """Whether a container is a job that has exited for good or that a user has stopped: it no longer needs its host."""
    if not is_job(row) or row.desired == "removed":
        return False
    return bool(row.job_stop) if row.desired == "stopped" else has_ended(row)


def kind_of_stop(service: Service, unit: Collection[Container], row: Container) -> JobStop:
    """Classify the stop of `row`, a container of `unit`, for its field `job_stop`.

    The first match wins: `by-hand` if the service runs, the unit has an unfinished job and no upgrade is replacing
    `row`; `after-end` if `row` has already ended; otherwise empty.
    """
    is_replaced = service.upgrade is not None and not service.upgrade.made(row.create_index)
    if (
        STATE_TRAITS[service.state].runs
        and not is_replaced
        and any(is_job(each) and not has_ended(each) for each in unit)
    ):
        return "by-hand"
    return "after-end" if has_ended(row) else ""


def outlives_host(unit: Collection[Container]) -> bool:
    """Whether a unit stays in the state when its host is removed, because a replacement would rerun a finished job.

    Units of global services never stay.
    """
    return any(is_finished_job(row) and not is_global(row.launch.labels) for row in unit)


def without_host(row: Container) -> Container:
    """Return `row` detached from its removed host: without host, address, ports and anonymous volumes.

    A container that has ended keeps its exit status. Any other is marked as stopped by hand.
    """
    left = msgspec.structs.replace(
        row, host_id=None, address=None, ports=(), anonymous_volumes={}, volume_ids=(), moves_to=None, message=None
    )
    if has_ended(row):
        return msgspec.structs.replace(left, seen=msgspec.structs.replace(row.seen, external_id=None))
    seen = ContainerStatus(starts=row.seen.starts)
    return msgspec.structs.replace(left, desired="stopped", job_stop="by-hand", seen=seen)


ONE_OFF_LABEL = "corral.one_off"
"""The label of a one-off container. Its value, `keep` or `remove`, says what happens to it after it exits."""


def awaits_attach(row: Container) -> bool:
    """Whether this is a one-off container that has never started.

    Such a container is created in Docker even while it is meant to be stopped, so that a client can attach first.
    """
    return row.service_id is None and ONE_OFF_LABEL in row.launch.labels and not row.seen.starts


def should_auto_remove(row: Container) -> bool:
    """Whether a one-off container that is marked `remove` has exited."""
    is_wanted = row.service_id is None and row.launch.labels.get(ONE_OFF_LABEL) == "remove"
    return is_wanted and row.desired != "removed" and row.seen.has_only_exited and row.seen.starts > row.restarts_wanted
