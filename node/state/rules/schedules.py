"""Validates scheduled jobs, as far as that needs no time zone data (node.model.cron)."""

from node.model import RefusedError, ServiceConfig
from node.model.cron import check_syntax
from node.state.rules.affinity import is_global
from node.state.service_kinds import runs_containers

MIN_TIMEOUT_MS, MAX_TIMEOUT_MS = 1000, 7 * 86_400_000


def check_scheduled_job(service: ServiceConfig) -> None:
    """Raise RefusedError if a service has a malformed schedule, or settings that a scheduled job cannot have."""
    if (schedule := service.schedule) is None:
        return
    try:
        check_syntax(schedule.cron, schedule.timezone)
    except ValueError as error:
        raise RefusedError("InvalidFormat", str(error), "schedule") from None
    if not MIN_TIMEOUT_MS <= schedule.timeout_ms <= MAX_TIMEOUT_MS:
        raise RefusedError("InvalidOption", "the time limit of a run is from 1 second to 7 days", "schedule")
    launch = service.launch
    for field, is_wrong, advice in (
        ("schedule", service.kind != "service" or not runs_containers(service), "needs an image of its own"),
        ("scale", service.scale, "has no scale, but one container for each run: `node service run` starts one"),
        ("labels", is_global(launch.labels), "cannot be global: create a job for each host"),
        ("domains", service.domains, "cannot have domains: give them to a service that keeps running"),
        ("ports", launch.ports, "cannot publish ports: give them to a service that keeps running"),
        ("secondaryLaunchConfigs", service.sidekicks, "cannot have sidekicks: share data through a named volume"),
    ):
        if is_wrong:
            raise RefusedError("InvalidOption", f"the scheduled job {service.name} {advice}", field)
