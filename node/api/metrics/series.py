"""Computes the Prometheus time series that a host exports. Pure.

Labels hold names, never ids, so a replacement container continues the series of its predecessor. Cluster-wide series
are exported by one host only, so that sums are correct.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import get_args

import msgspec

from node.capabilities.balancers.plan.status import BalancerStatus, TargetState, mark_failing_targets
from node.capabilities.monitoring.plan.problems.problem import Problem
from node.capabilities.monitoring.plan.usage_history import UsageReading
from node.config import VERSION
from node.model import Container, Host, Service, State
from node.replica_ports import ConsensusView, MemberView
from node.state.rules.affinity import is_global
from protocol.ids import NodeId

_USAGE = {
    "cpu_seconds_total": "CPU time used by",
    "memory_working_set_bytes": "Memory, without reclaimable cache, used by",
    "network_receive_bytes_total": "Bytes received by",
    "network_transmit_bytes_total": "Bytes sent by",
    "disk_read_bytes_total": "Bytes read from disks by",
    "disk_written_bytes_total": "Bytes written to disks by",
}
"""Help texts of the usage metrics by name suffix, in the order of UsageCounters."""
HELP = {
    "corral_build_info": "Always 1; the label has the release of the daemon.",
    "corral_daemon_slow_steps_total": "Steps of the event loop that took more than 20 ms.",
    "corral_daemon_invalid_inputs_total": "Messages from the network that were refused, by kind.",
    "corral_raft_has_leader": "Whether this host knows a leader.",
    "corral_raft_is_leader": "Whether this host leads.",
    "corral_raft_is_voter": "Whether this host votes.",
    "corral_raft_term": "The term; it grows with each election.",
    "corral_raft_commit_index": "The last entry of the log that is known to be committed.",
    "corral_raft_applied_index": "The last entry of the log that this host has applied.",
    "corral_gossip_members": "Members as this host sees them, by status.",
    "corral_dns_queries_total": "Queries to this host's DNS server, by result.",
    "corral_host_cpus": "CPUs of this host.",
    "corral_host_memory_bytes": "Memory of this host.",
    **{f"corral_host_{name}": f"{text} this host." for name, text in _USAGE.items()},
    **{f"corral_container_{name}": f"{text} a running container." for name, text in _USAGE.items()},
    "corral_container_starts_total": "Starts of a container of this host.",
    "corral_balancer_requests_total": "Requests to a load balancer on this host.",
    "corral_balancer_errors_total": "Requests to a load balancer on this host that have failed.",
    "corral_balancer_connections": "Open connections of a load balancer on this host.",
    "corral_balancer_targets": "Targets of a load balancer as this host sees them, by state.",
    "corral_hosts": "Hosts, by state. Sent by one host.",
    "corral_service_scale": "Containers that a service should run, unless it is global. Sent by one host.",
    "corral_service_running_containers": "Containers of a service that run, without sidekicks. Sent by one host.",
    "corral_problems": "Problems, by severity. Sent by one host.",
    "corral_problem_start_time_seconds": "When a problem began that does not follow from another. Sent by one host.",
    "corral_metrics_dropped_series": "Series that were left out of this scrape, since there are too many.",
}
"""The help text of each exported metric, by the metric's name."""
_DNS_RESULTS = ("answered", "forwarded", "refused", "unanswerable", "dropped", "failed")

Series = tuple[str, Mapping[str, str], float]
"""The name of a metric, labels, and the value."""


class Scrape(msgspec.Struct, frozen=True, kw_only=True):
    """The inputs from which the series of one scrape are computed."""

    state: State
    host: Host
    """The host that is being scraped."""
    scope: int | None
    """The caller's environment; None for an administrator."""
    view: ConsensusView
    """This node's view of its Raft group."""
    members: Mapping[NodeId, MemberView] = {}
    """What the gossip protocol knows about each node."""
    lost: frozenset[NodeId] = frozenset()
    """The nodes whose hosts do not answer."""
    problems: Sequence[Problem] = ()
    reading: UsageReading | None = None
    """The CPU, memory, network and disk counters of this host and its containers, if measured."""
    balancers: Sequence[tuple[Service, BalancerStatus]] = ()
    dns_counts: Mapping[str, int] = {}
    """The query counters of this host's DNS server, by outcome."""
    refusals: Mapping[str, int] = {}
    """How many invalid network messages this node has refused, by kind."""
    slow_steps: int = 0
    """How often a task has blocked the event loop for more than 20 ms."""


def visible_hosts(state: State, scope: int | None) -> list[Host]:
    """Return the hosts of the environment with the id `scope` (None: all hosts), the oldest first."""
    found = (row for row in state.hosts.values() if row.removed is None and scope in (None, row.environment_id))
    return sorted(found, key=lambda row: row.id)


def all_series(scrape: Scrape) -> Iterator[Series]:
    """Yield all series that the caller may see."""
    yield "corral_build_info", {"version": VERSION}, 1
    if scrape.scope is None:
        yield from _daemon_series(scrape)
    yield from _host_series(scrape)
    yield from _container_series(scrape)
    yield from _balancer_series(scrape)
    if _exports_cluster_series(scrape):
        yield from _service_series(scrape)
        yield from _problem_series(scrape)


def _exports_cluster_series(scrape: Scrape) -> bool:
    """Whether this is the oldest living host that the caller scrapes.  Not the leader: there may be none among them."""
    older = (row for row in visible_hosts(scrape.state, scrape.scope) if row.id < scrape.host.id)
    members = (scrape.members.get(row.node) for row in older)
    return not any(each and each.status in ("alive", "suspect") for each in members)


def _daemon_series(scrape: Scrape) -> Iterator[Series]:
    view, statuses = scrape.view, Counter(each.status for each in scrape.members.values())
    yield "corral_daemon_slow_steps_total", {}, scrape.slow_steps
    for kind, count in scrape.refusals.items():
        yield "corral_daemon_invalid_inputs_total", {"kind": kind}, count
    yield "corral_raft_has_leader", {}, view.stale_since is None
    yield "corral_raft_is_leader", {}, view.leader == view.node
    yield "corral_raft_is_voter", {}, view.node in view.voters
    yield "corral_raft_term", {}, view.term
    yield "corral_raft_commit_index", {}, view.commit_index
    yield "corral_raft_applied_index", {}, view.applied_index
    for status in ("alive", "suspect", "dead", "left"):
        yield "corral_gossip_members", {"status": status}, statuses[status]


def _host_series(scrape: Scrape) -> Iterator[Series]:
    counts = Counter(scrape.dns_counts)
    counts["answered"] += counts["ready"]  # `ready` counts precomputed responses.
    for result in _DNS_RESULTS:
        yield "corral_dns_queries_total", {"result": result}, counts[result]
    yield "corral_host_cpus", {}, scrape.host.facts.cpus
    yield "corral_host_memory_bytes", {}, scrape.host.facts.memory_bytes
    if scrape.reading is not None:
        for name, value in zip(_USAGE, scrape.reading.host, strict=True):
            yield f"corral_host_{name}", {}, value


def _environment(state: State, environment_id: int | None) -> dict[str, str]:
    row = state.environments.get(environment_id or 0)
    return {"environment": row.name if row else ""}


def _labels(state: State, row: Service | Container) -> dict[str, str]:
    stack = state.stacks.get(row.stack_id or 0)
    service = row if isinstance(row, Service) else state.services.get(row.service_id or 0)
    names = {"stack": stack.name if stack else "", "service": service.name if service else ""}
    own = {"container": row.name} if isinstance(row, Container) else {}
    return _environment(state, row.environment_id) | names | own


def _container_series(scrape: Scrape) -> Iterator[Series]:
    """Containers without a name have only an id, and are left out."""
    state = scrape.state
    for row in state.containers.values():
        if row.host_id == scrape.host.id and row.removed is None and row.name:
            yield "corral_container_starts_total", _labels(state, row), row.seen.starts
    for row, counters in scrape.reading.containers if scrape.reading else ():
        if row.name:
            labels = _labels(state, row)
            for name, value in zip(_USAGE, counters, strict=True):
                yield f"corral_container_{name}", labels, value


def _balancer_series(scrape: Scrape) -> Iterator[Series]:
    here = {row.service_id for row, _ in scrape.reading.containers} if scrape.reading else set()
    for row, status in scrape.balancers:
        if row.id in here:
            labels, states = (
                _labels(scrape.state, row),
                Counter(each.state for each in mark_failing_targets(status).targets),
            )
            yield "corral_balancer_requests_total", labels, status.requests
            yield "corral_balancer_errors_total", labels, status.errors
            yield "corral_balancer_connections", labels, status.connections
            for name in get_args(TargetState):
                yield "corral_balancer_targets", labels | {"state": name}, states[name]


def _service_series(scrape: Scrape) -> Iterator[Series]:
    state, hosts = scrape.state, visible_hosts(scrape.state, scrape.scope)
    yield "corral_hosts", {"state": "up"}, sum(row.up for row in hosts)
    yield "corral_hosts", {"state": "down"}, sum(not row.up for row in hosts)
    reachable = {row.id for row in hosts if row.node not in scrape.lost}
    running = Counter(
        row.service_id
        for row in state.containers.values()
        if row.seen.status == "running" and row.removed is None and row.host_id in reachable and not row.sidekick
    )
    for row in state.services.values():
        has_containers = row.kind in ("service", "loadBalancerService")
        if has_containers and row.removed is None and scrape.scope in (None, row.environment_id):
            yield "corral_service_running_containers", _labels(state, row), running[row.id]
            if not is_global(row.launch.labels):
                yield "corral_service_scale", _labels(state, row), 0 if row.state == "inactive" else row.scale


def _problem_series(scrape: Scrape) -> Iterator[Series]:
    shown = [row for row in scrape.problems if row.concerns(scrape.scope, is_admin=scrape.scope is None)]
    for severity in ("critical", "warning"):
        yield "corral_problems", {"severity": severity}, sum(row.severity == severity for row in shown)
    for row in shown:
        if row.cause is None:
            labels = {"kind": row.kind, "severity": row.severity, "subject": row.subject.name}
            environment = _environment(scrape.state, row.environment_id)
            yield "corral_problem_start_time_seconds", environment | labels, row.since / 1000
