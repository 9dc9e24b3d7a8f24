"""Container health: which hosts (observers) check a container, and how their verdicts combine.

Every host computes the same observers from the state. The verdict of a host that is down, or that no longer observes
the container, is dropped.
"""

from bisect import bisect
from collections.abc import Collection, Iterable, Mapping
from functools import cached_property, lru_cache
from hashlib import blake2b
from typing import Literal

import msgspec

from node.commands import HealthVerdict, ReportHealth
from node.model import Container, Done, Health, Host, RefusedError, Service, ServiceHealth, Stack
from node.state.handlers import handles
from node.state.jobs import has_ended
from node.state.launch_history import version_numbered
from node.state.rules.domains import target_ports
from node.state.tables.hosts import host_by_node
from node.state.traffic.traefik import read_labels
from node.state.txn import Txn
from node.state.volumes.mounts import may_lose_data, sources_of

OBSERVERS = 3
"""Number of hosts that check each container."""
RELAPSE_MS = 30_000
"""A service that fails again within this time does not count as recovered."""
MAX_VERDICTS = 256
"""Maximum number of verdicts in one ReportHealth command."""
MAX_REASON_CHARS = 120
"""Length at which the reason given with an unhealthy verdict is cut."""
RING_POINTS_PER_HOST = 16
"""Virtual nodes on the hash ring; more of them spread the load more evenly."""

HealthState = Literal["initializing", "reinitializing", "healthy", "unhealthy"]
"""The health of a container.

A container is `initializing` from its first start until its checks decide that it is `healthy` or `unhealthy`. It can
then change between these two states. After a restart it is `reinitializing` until the checks decide again.
"""


class ObserverRing:
    """A consistent hash ring of hosts, which chooses the observers of each container.

    When a host is added or removed, only the containers next to that host on the ring get another observer.
    """

    def __init__(self, hosts: Iterable[int]) -> None:
        self.hosts = frozenset(hosts)
        """The ids of the hosts that can be chosen."""

    @cached_property
    def _points(self) -> list[tuple[int, int]]:
        return sorted(point for host in self.hosts for point in _points_of(host))

    def observers_of(self, row: Container) -> tuple[int, ...]:
        """Return the ids of the hosts that check a container.

        Hosts other than the container's are chosen, because they reach it the way clients do. If there are fewer than
        two other hosts, the container's host is added, so that one broken link cannot make the container unhealthy.
        """
        wanted = min(OBSERVERS, len(self.hosts) - (row.host_id in self.hosts))
        found: dict[int, None] = {}
        position = bisect(self._points, (_hash(row.uuid), 0))
        while len(found) < wanted:
            host = self._points[position % len(self._points)][1]
            if host != row.host_id:
                found[host] = None
            position += 1
        own = () if wanted > 1 or row.host_id not in self.hosts else (row.host_id,)
        return (*found, *(each for each in own if each is not None))


@lru_cache(maxsize=4096)
def _points_of(host: int) -> tuple[tuple[int, int], ...]:
    return tuple((_hash(f"{host}/{number}"), host) for number in range(RING_POINTS_PER_HOST))


def _hash(text: str) -> int:
    return int.from_bytes(blake2b(text.encode(), digest_size=8).digest(), "big")


def observing_hosts(hosts: Mapping[int, Host], environment_id: int) -> list[int]:
    """Return the hosts of an environment that can check containers."""
    return [row.id for row in hosts.values() if row.environment_id == environment_id and row.removed is None and row.up]


def combine_verdicts(before: HealthState, verdicts: Mapping[str, bool], observers: Collection[int]) -> HealthState:
    """Return a container's health from `verdicts`, which maps host ids (as strings) to whether the check passed.

    It is unhealthy if more than half of `observers` say so, and healthy if at least half say that it is healthy.
    Otherwise the previous state `before` is returned.
    """
    votes = [verdicts[str(each)] for each in observers if str(each) in verdicts]
    up = sum(votes)
    if 2 * (len(votes) - up) > len(observers):
        return "unhealthy"
    return "healthy" if up and 2 * up >= len(observers) else before


def health_now(row: Container) -> Health:
    """Return what is known of the health of a container since its last start."""
    known = row.health
    if known is None:
        return Health(starts=row.seen.starts)
    if known.starts == row.seen.starts:
        return known
    return Health(starts=row.seen.starts, state="initializing" if known.state == "initializing" else "reinitializing")


def container_health(row: Container) -> HealthState | None:
    """Return a container's overall health, or None if it has no health check or is not meant to run.

    To be healthy it must pass both the observers' check and Docker's HEALTHCHECK, where it has them. A paused container
    is unhealthy, unless it is paused for a backup.
    """
    if row.desired != "running" or row.removed is not None:
        return None
    if row.seen.quiesced_for:
        return "reinitializing"
    runs = row.seen.status == "running"
    if runs and (row.seen.paused or row.seen.health == "unhealthy"):
        return "unhealthy"
    state = _checked_health(row)
    if runs and row.seen.health == "starting" and state in (None, "healthy"):
        return "initializing" if row.seen.starts <= 1 else "reinitializing"
    return "healthy" if state is None and row.seen.health else state


def _checked_health(row: Container) -> HealthState | None:
    """Return what the hosts that check a container have found, None if none does."""
    if row.health_check is None:
        return None
    state = health_now(row).state
    if row.seen.status == "running" or state == "initializing":
        return state
    return "reinitializing"


def with_healthy_run(txn: Txn, before: Container, after: Container) -> Container:
    """Return the container row `after`, noting in `healthy_run` if the container has just stopped being healthy.

    `before` and `after` are the row before and after a host's report. `healthy_run` is set to the start count of the
    run that was healthy, which `is_still_initializing` reads.
    """
    if container_health(before) == "healthy" != container_health(after):
        return msgspec.structs.replace(after, healthy_run=before.seen.starts)
    return after


def is_still_initializing(row: Container, unit: Iterable[Container]) -> bool:
    """Return whether an unhealthy container has data and has never been healthy since its last start.

    Its health check must not kill such a container. It may be importing a dump or replaying its log, and after a kill
    it would come up healthy with part of its data. Call this only for a container that is not healthy now. `unit` is
    the container with its sidekicks (helper containers), which may share their volumes with it.
    """
    kept = (each for each in unit if not may_lose_data(each.launch))
    has_data = any(each.anonymous_volumes or any(sources_of(each.launch).values()) for each in kept)
    return has_data and row.healthy_run != row.seen.starts


def readiness_ports(stack: Stack, service: Service) -> list[int]:
    """Return the ports at which a new container must listen before it counts as ready, in the order of their checks.

    During a release, those are the ports of the service's domains. If the service has a health check of its own, they
    are only those that the last good release has not shown to work.
    """
    release, launch = stack.open_release, service.launch
    if release is None or service.id not in release.watched or launch.network_mode != "managed":
        return []
    ports = target_ports((*service.domains, *service.label_domains))
    if launch.health_check or launch.health_cmd:
        for good in (one for each in stack.good_releases[:1] for one in each.services if one.id == service.id):
            version = version_numbered(service, good.version)
            labelled = read_labels(version.launch).domains if version else ()
            ports -= target_ports((*(good.settings.domains or ()), *labelled))
    return sorted(ports)


def _next_ready_port(txn: Txn, row: Container, after: int) -> int | None:
    service = txn.table(Service)[row.service_id or 0]
    return next((port for port in readiness_ports(txn.table(Stack)[service.stack_id], service) if port > after), None)


def is_container_ready(row: Container) -> bool:
    """Whether a container runs and passes its checks, or has completed successfully."""
    if row.seen.status == "running":
        return container_health(row) in (None, "healthy")
    return has_ended(row) and row.seen.exit_code == 0


def is_container_failing(row: Container) -> bool:
    """Whether a container that is to run cannot start, has crashed or is unhealthy."""
    has_tried = row.seen.starts > row.restarts_wanted or row.seen.step_failed
    has_crashed = row.seen.status == "exited" and has_tried and not has_ended(row)
    is_unhealthy = row.seen.status == "running" and container_health(row) == "unhealthy"
    return row.desired == "running" and (row.seen.status == "error" or has_crashed or is_unhealthy)


def unhealthy_reason(row: Container) -> str:
    """Return why a container is unhealthy."""
    inside = row.seen.message if row.seen.health == "unhealthy" else None
    return (inside or "").removeprefix("unhealthy: ") or health_now(row).why or "no answer"


def service_health(rows: Iterable[Container]) -> ServiceHealth:
    """Derive a service's health from its containers `rows`.

    Returns `started-once` if all have exited for good, `unhealthy` if all replicas are unhealthy, `degraded` if some
    are, `initializing` if some are not judged yet, and otherwise "".
    """
    wanted = [row for row in rows if row.desired == "running"]
    if wanted and all(map(has_ended, wanted)):
        return "started-once"
    found = [container_health(row) for row in wanted]
    # One unhealthy container makes its unit unhealthy: a sidekick without a check does not serve in its place.
    if sick := {row.deployment_unit for row, health in zip(wanted, found, strict=True) if health == "unhealthy"}:
        return "unhealthy" if all(row.deployment_unit in sick for row in wanted) else "degraded"
    return "initializing" if {"initializing", "reinitializing"} & set(found) else ""


@handles(ReportHealth)
def report_health(txn: Txn, command: ReportHealth) -> Done:
    """Store a host's verdicts, and recompute the health of their containers.

    A verdict is ignored if the host does not observe the container, or if the container has restarted since the check.
    A late verdict on another readiness port is ignored too.
    """
    host = host_by_node(txn, command.node)
    if len(command.verdicts) > MAX_VERDICTS:
        raise RefusedError("MaxLimitExceeded", f"a report has {MAX_VERDICTS} verdicts at most", "verdicts")
    ring = ObserverRing(observing_hosts(txn.table(Host), host.environment_id))
    for verdict in command.verdicts:
        row = txn.table(Container).get(verdict.container_id)
        if row is None or row.removed is not None or row.environment_id != host.environment_id:
            continue
        if row.health_check is None or row.seen.starts != verdict.starts or verdict.ready_port != row.ready_port:
            continue
        observers = ring.observers_of(row)
        if host.id in observers:
            health = _with_verdict(health_now(row), host.id, verdict, observers)
            if row.ready_port is not None and health.state == "healthy":
                txn.put(
                    msgspec.structs.replace(row, ready_port=_next_ready_port(txn, row, row.ready_port), health=None)
                )
            else:
                txn.put(with_healthy_run(txn, row, msgspec.structs.replace(row, health=health)))
    return Done("host", host.id)


def _with_verdict(known: Health, host_id: int, verdict: HealthVerdict, observers: Collection[int]) -> Health:
    verdicts = {str(each): known.verdicts[str(each)] for each in observers if str(each) in known.verdicts}
    verdicts[str(host_id)] = verdict.is_healthy
    return msgspec.structs.replace(
        known,
        verdicts=verdicts,
        state=combine_verdicts(known.state, verdicts, observers),
        why=known.why if verdict.is_healthy else verdict.why[:MAX_REASON_CHARS],
    )
