"""Rules for jobs: service containers that run to completion, marked by Rancher's `start_once` label.

A finished job starts again only if a user starts or restarts it or its service. An upgrade creates a new job.
"""

from collections.abc import Collection

import msgspec

from node.model import Container, ContainerStatus, JobStop, LaunchConfig, Service
from node.state.rules.affinity import is_global
from node.state.service_states import STATE_TRAITS

START_ONCE = "io.rancher.container.start_once"


def runs_once(launch: LaunchConfig) -> bool:
    """Whether a launch config has the `start_once` label, so that its container is not restarted after completing."""
    return launch.labels.get(START_ONCE) == "true"


def is_job(row: Container) -> bool:
    """Whether a container is the primary of a unit that runs once; a sidekick of a server is no job."""
    return row.service_id is not None and not row.sidekick and runs_once(row.launch)


def may_repeat(launch: LaunchConfig) -> bool:
    """Whether a run that was cut short may begin again."""
    return not runs_once(launch) or (launch.restart_policy or "").startswith("on-failure")


def should_restart(row: Container, exit_code: int | None, starts: int) -> bool:
    """Whether the agent starts a container again that has ended by itself after so many starts.

    Retries of `on-failure:n` are counted from the last start that was asked for; as in Docker, 0 is no limit.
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


def is_finished_job(row: Container) -> bool:
    """Whether a container is a job that has exited for good or that a user has stopped: it no longer needs its host."""
    if not is_job(row) or row.desired == "removed":
        return False
    return bool(row.job_stop) if row.desired == "stopped" else has_ended(row)


def kind_of_stop(service: Service, unit: Collection[Container], row: Container) -> JobStop:
    """Return what it means for its next start that `row`, one of `unit`, is stopped now.

    Planners stop only the containers of a service that is stopped, and the old ones of an upgrade: all other stops are
    a person's.
    """
    if not STATE_TRAITS[service.state].runs:
        return ""
    is_replaced = service.upgrade is not None and not service.upgrade.made(row.create_index)
    if not is_replaced and any(is_job(each) and not has_ended(each) for each in unit):
        return "by-hand"
    return "after-end" if has_ended(row) else ""


def outlives_host(unit: Collection[Container]) -> bool:
    """Whether a unit keeps its slot when its host is removed: a new one there would do the job again."""
    return any(is_finished_job(row) and not is_global(row.launch.labels) for row in unit)


def without_host(row: Container) -> Container:
    """Return the row of a container that outlives its host: its outcome, without its placement."""
    left = msgspec.structs.replace(
        row, host_id=None, address=None, ports=(), anonymous_volumes={}, moves_to=None, message=None
    )
    if has_ended(row):
        return msgspec.structs.replace(left, seen=msgspec.structs.replace(row.seen, external_id=None))
    seen = ContainerStatus(starts=row.seen.starts)
    return msgspec.structs.replace(left, desired="stopped", job_stop="by-hand", seen=seen)


ONE_OFF_LABEL = "corral.one_off"
"""Marks a container of `node run`: `keep`, or `remove` once it has ended."""


def awaits_attach(row: Container) -> bool:
    """Whether a stopped container is to be created all the same, so that a client can attach before it starts."""
    return row.service_id is None and ONE_OFF_LABEL in row.launch.labels and not row.seen.starts


def should_auto_remove(row: Container) -> bool:
    """Whether a one-off container that is marked `remove` has exited."""
    is_wanted = row.service_id is None and row.launch.labels.get(ONE_OFF_LABEL) == "remove"
    return is_wanted and row.desired != "removed" and row.seen.has_only_exited and row.seen.starts > row.restarts_wanted
