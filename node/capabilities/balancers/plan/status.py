"""The counters of a load balancer and the states of its targets, as its hosts tell them.  Pure."""

from collections.abc import Iterable, Sequence
from typing import Any, Literal

import msgspec

from node.model import Container

MAX_TARGETS = 1000
"""Maximum number of targets listed in a status."""
TargetState = Literal["down", "draining", "up"]
"""The state of a target, which is an address and port to which a load balancer forwards.

`up`: the target gets traffic. `down`: it fails its health check, or has produced only errors. `draining`: it is no
longer configured, and HAProxy keeps it only until its open connections have ended.
"""

LASTING_PROBLEM = "HAProxy "
"""The start of a balancer container's message if it runs, but does not serve what it should until somebody acts."""


class Counts(msgspec.Struct, frozen=True, kw_only=True):
    """Traffic counters since HAProxy's last reload."""

    requests: int = 0
    errors: int = 0
    """Responses with status 5xx; for a target, also failed connections."""
    connections: int = 0
    """Currently open connections."""


class TargetStatus(Counts, frozen=True, kw_only=True):
    """The state and counters of one target, an address and port to which a balancer forwards."""

    target: str
    """`ADDRESS:PORT`."""
    state: TargetState
    service_id: int | None = None
    container_id: int | None = None
    """None for a target outside the cluster. For a draining target, both this and `service_id` are None."""


class BackendCounts(Counts, frozen=True, kw_only=True):
    """The counters of an HTTP backend that leads to one service. `errors` includes HAProxy's own 502, 503 and 504."""

    service_id: int


class ConfigVerdict(msgspec.Struct, frozen=True):
    """What the HAProxy on one host has made of its configuration."""

    node: str
    index: int = 0
    """The log index of the latest state whose configuration HAProxy has loaded or refused."""
    refusal: str | None = None
    has_routes: bool = True
    """Whether all but the custom lines are loaded, even if there is a refusal."""


class BalancerStatus(Counts, frozen=True, kw_only=True):
    """Counters and targets, summed over one or more containers of a balancer."""

    containers: int = 0
    """The number of HAProxy containers whose counters are included."""
    targets: tuple[TargetStatus, ...] = ()
    services: tuple[BackendCounts, ...] = ()
    """The counters of the services behind HTTP rules. Unlike those of targets, they outlast a service's containers."""
    verdicts: tuple[ConfigVerdict, ...] = ()
    """At least one for each host that has answered."""


def keeps_running(row: Container) -> bool:
    """Return whether a balancer's container runs HAProxy and is meant to, so that its verdict counts."""
    return row.seen.status == row.desired == "running" and row.removed is None and not row.sidekick


def combine_statuses(statuses: Iterable[BalancerStatus]) -> BalancerStatus:
    """Merge the statuses of several HAProxy containers by adding up their counters.

    Each target gets the worst state that any container reports. Targets are sorted worst first: down, draining, up.
    """
    found = list(statuses)
    same: dict[str, list[TargetStatus]] = {}
    backends: dict[int, list[BackendCounts]] = {}
    for status in found:
        for backend in status.services:
            backends.setdefault(backend.service_id, []).append(backend)
        for each in status.targets:
            same.setdefault(each.target, []).append(each)
    targets = [msgspec.structs.replace(min(rows, key=_rank), **sums_of(rows)) for rows in same.values()]
    listed = tuple(sorted(targets, key=_rank)[:MAX_TARGETS])
    services = tuple(BackendCounts(service_id=key, **sums_of(backends[key])) for key in sorted(backends)[:MAX_TARGETS])
    containers = sum(each.containers for each in found)
    verdicts = tuple(each for status in found for each in status.verdicts)
    return BalancerStatus(containers=containers, targets=listed, services=services, verdicts=verdicts, **sums_of(found))


def mark_failing_targets(status: BalancerStatus) -> BalancerStatus:
    """Return the status with targets marked `down` if they have had errors and never a response.

    HAProxy does not health-check containers, so it reports a wrong port as up.
    """
    targets = (
        msgspec.structs.replace(each, state="down")
        if each.state == "up" and each.errors and not each.requests
        else each
        for each in status.targets
    )
    return msgspec.structs.replace(status, targets=tuple(sorted(targets, key=_rank)))


def _rank(row: TargetStatus) -> tuple[str, str]:
    return row.state, row.target


def sums_of(rows: Sequence[object]) -> dict[str, Any]:
    """Return the totals of the attributes `requests`, `errors` and `connections` of `rows`, by name."""
    return {name: sum(getattr(row, name) for row in rows) for name in Counts.__struct_fields__}
