"""Decides which containers are pinned to their host, and so are not rescheduled when it is down or drained.

A *job* is a container that runs to completion. A *unit* is a container with its sidekicks (sidecars).
"""

from collections.abc import Collection, Mapping
from functools import cached_property

from node.model import Container, Service, State
from node.state.jobs import has_ended, is_finished_job, is_job, may_repeat, runs_once
from node.state.rules.affinity import is_global
from node.state.units import resolve_sidekick_name, unit_dependencies
from node.state.volumes.mounts import (
    MOVE_LABEL,
    is_folder,
    is_on_network,
    is_within,
    read_mounts,
    shared_folders,
)
from node.state.volumes.needs import data_sources
from node.state.volumes.single_writer import may_overlap


def why_pinned(state: State, row: Container) -> str | None:
    """Return why a container must wait for its host, None if it can be replaced elsewhere."""
    if is_global(row.launch.labels):
        return "its service has one container on each host"
    label = row.launch.labels.get(MOVE_LABEL)
    if label == "no":
        return f"its label {MOVE_LABEL} is no"
    if row.launch.requested_host_id is not None:
        return "it was requested there"
    data = _local_data(row, shared_folders(state.settings))
    if data is not None and label != "always":
        return f"it has data there in {data}"
    return None


def why_job_waits(row: Container) -> str | None:
    """Return why a job on a dead host must not be rerun elsewhere; None if it may be, or if `row` is not a job.

    This also applies to a job whose start was never reported, since it may be running anyway.
    """
    if is_finished_job(row):
        return "it is a job that has ended"
    if not is_job(row) or may_repeat(row.launch) or row.launch.labels.get(MOVE_LABEL) == "always":
        return None
    return f"it runs only once, and may have done its work: `node container rm {row.title}` runs it again elsewhere"


class AwaitedJobs:
    """A lazily built index of the services on which others depend with the condition `completed`."""

    def __init__(self, state: State) -> None:
        self.state = state

    @cached_property
    def _waiting(self) -> Mapping[tuple[int, str], Service]:
        return {
            (other.stack_id, name.lower()): other
            for other in self.state.services.values()
            if other.depends_on and other.removed is None
            for name, condition in other.depends_on.items()
            if condition == "completed"
        }

    def waiter_of(self, service: Service) -> Service | None:
        """Return a service that waits for `service` to complete, or None if there is none."""
        return self._waiting.get((service.stack_id, service.name.lower()))


def why_unit_pinned(jobs: AwaitedJobs, service: Service | None, unit: Collection[Container]) -> str | None:
    """Return why a unit cannot be replaced on another host now, or None if it can."""
    return why_unit_stays(jobs, service, unit) or (None if service is None else why_awaits_upgrade(service, unit))


def why_awaits_upgrade(service: Service, unit: Collection[Container]) -> str | None:
    """Return why a unit is left to the upgrade or rollback of its service, or None if it is not."""
    upgrade = service.upgrade
    if upgrade is None or all(upgrade.made(row.create_index) == upgrade.made(service.create_index + 1) for row in unit):
        return None
    return f"the upgrade of {service.name} will replace it: if that is stuck, continue it or roll it back"


def why_unit_stays(jobs: AwaitedJobs, service: Service | None, unit: Collection[Container]) -> str | None:
    """Return why a unit stays on a drained host however long one waits, or None if it can leave.

    Besides the reasons of `why_pinned`, a unit stays if it is standalone (`service` is None), is a
    job that would start over, or is its service's only unit and would write to shared storage beside its replacement.
    """
    if service is None:
        return "it belongs to no service, which would start another one"
    first = next((row for row in unit if not row.sidekick), None)
    if first is not None and runs_once(first.launch) and (why := _why_job_stays(jobs, service, first)):
        return why
    why = next(filter(None, (why_pinned(jobs.state, row) for row in unit)), None)
    return why or (_why_writer_stays(jobs.state, service, unit) if service.scale == 1 else None)


def _why_writer_stays(state: State, service: Service, unit: Collection[Container]) -> str | None:
    """A move starts the new container first, so shared storage would have two writers where it had one."""
    if _cannot_write(unit) or may_overlap(unit, service):
        return None
    shared = shared_folders(state.settings)
    for row in unit:
        for name, writes in read_mounts(row.launch.data_volumes):
            if writes and (is_within(name, shared) or is_on_network(row.launch, name)):
                return (
                    f"it would write to {name} together with its replacement: `node container rm {row.title}` stops it"
                    " first"
                )
    return None


def _cannot_write(unit: Collection[Container]) -> bool:
    """Whether a unit has failed, and each container with mounts has failed, has ended, or waits for a failed one."""
    names = [row.sidekick for row in unit]
    failed = {row.sidekick for row in unit if row.seen.status == "error" and not row.seen.awaits_twin}

    def is_idle(row: Container) -> bool:
        needed = {resolve_sidekick_name(each, names) for each in unit_dependencies(row.launch)}
        return row.sidekick in failed or has_ended(row) or (not row.seen.starts and not failed.isdisjoint(needed))

    writers = (row for row in unit if row.launch.data_volumes or row.launch.data_volumes_from_launch_configs)
    return bool(failed) and all(map(is_idle, writers))


def _why_job_stays(jobs: AwaitedJobs, service: Service, row: Container) -> str | None:
    """A container with the policy `on-failure` can begin again, and many servers have it: it moves unless it is known
    to be a job."""
    if has_ended(row) or not may_repeat(row.launch):
        return "it runs only once, and would begin again elsewhere"
    other = jobs.waiter_of(service)
    return None if other is None else f"it is a job that {other.name} waits for, and would begin again elsewhere"


def _local_data(row: Container, shared: Collection[str]) -> str | None:
    """Return a named volume, a folder or the path of an anonymous volume with data of this host only."""
    for name, writes in data_sources(row.launch).items():
        if (writes and not is_within(name, shared)) if is_folder(name) else not is_on_network(row.launch, name):
            return name
    return next(iter(row.anonymous_volumes), None)
