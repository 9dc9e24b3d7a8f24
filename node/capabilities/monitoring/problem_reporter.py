"""Publishes this host's alarms (problems that only it can see) to the cluster state.

On the leader it also records onsets: the start times of problems for which the state has no other timestamp. It writes
only on change and under a rate limit, so that a flapping alarm cannot fill the Raft log.
"""

import logging
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from math import inf

import trio
from msgspec.structs import replace

from node.capabilities.balancers.plan.status import BackendCounts, TargetStatus
from node.capabilities.monitoring.plan.error_rates import ErrorRates
from node.capabilities.monitoring.plan.problems import undated_problems
from node.capabilities.monitoring.plan.problems.cluster import EXPIRES_SOON_MS
from node.capabilities.monitoring.plan.problems.problem import LocalView, key_of_text
from node.commands import NoteOnsets, ReportAlarms
from node.consensus.driver import Consensus
from node.model import HealthCheck, Host, RefusedError, host_of_node
from node.model.cluster import MAX_ONSETS
from node.model.hosts import MAX_ALARM_TEXT, MAX_HOST_ALARMS, HostAlarm
from node.parts import Part
from node.plan.host.problems import READ_ONLY
from node.replica_ports import Unavailable
from protocol.ids import NodeId
from protocol.pki import Certificate

POLL_INTERVAL = 5.0
LASTING_MS = 9000
"""How long connections must fail before an alarm is raised: hosts restart, and programs take a moment to listen."""
MAX_WRITES, WRITES_SPAN = 30, 600.0
"""Rate limit: each host writes to the state at most MAX_WRITES times in WRITES_SPAN seconds.

An alarm in which only numbers change is written at most once in that span.
"""
MAX_PROBED_PORTS, MAX_PROBED_TARGETS = 8, 3
"""Most ports probed per poll, and most targets probed per port."""

log = logging.getLogger(__name__)

ServicePort = tuple[int, int]
"""A service id and a port number."""


@dataclass(slots=True, eq=False)
class TargetProbes:
    """Detects service ports that refuse the connections of this host's load balancers.

    HAProxy runs no health checks on containers, so this class makes test connections to the targets (backend servers).
    It probes a port when the port is new, when HAProxy's status or error count of its targets has changed, and
    repeatedly while the port refuses connections.
    """

    targets: Callable[[], Awaitable[Sequence[TargetStatus]]]
    """Returns HAProxy's status of each target (backend server) of this host's load balancers."""
    check: Callable[[str, HealthCheck], Awaitable[str | None]]
    """Runs a health check against an IP address; returns why it failed, or None if it passed."""
    _tried: dict[ServicePort, tuple[object, bool]] = field(default_factory=dict)
    """By port: its targets' status at the last probe, and whether all refused. Least recently probed first."""

    async def refusing(self) -> list[ServicePort]:
        """Probe the ports that are due, and return every port on which all probed targets refused the connection."""
        ports: dict[ServicePort, list[TargetStatus]] = {}
        for each in await self.targets():
            if each.service_id:
                ports.setdefault((each.service_id, int(each.target.rpartition(":")[2])), []).append(each)
        tried = self._tried = {port: result for port, result in self._tried.items() if port in ports}
        statuses = {port: {(each.target, each.state, each.errors) for each in rows} for port, rows in ports.items()}
        again = (port for port in tried if tried[port] != (statuses[port], False))
        async with trio.open_nursery() as nursery:
            for port in [*(ports.keys() - tried.keys()), *again][:MAX_PROBED_PORTS]:
                nursery.start_soon(self._probe, port, ports[port], statuses[port])
        return sorted(port for port, (_, refuses) in tried.items() if refuses)

    async def _probe(self, port: ServicePort, targets: Sequence[TargetStatus], status: object) -> None:
        refuses = True
        for each in sorted(targets, key=lambda each: -each.requests)[:MAX_PROBED_TARGETS]:
            if not each.container_id:  # Outside the cluster: only HAProxy connects there.
                refuses &= each.state == "down" or (each.errors > 0 and not each.requests)
            elif refuses:
                refuses = await self.check(each.target.rpartition(":")[0], HealthCheck(port=port[1])) is not None
        self._tried.pop(port, None)
        self._tried[port] = status, refuses


def _identity(alarm: HostAlarm) -> tuple[object, ...]:
    return alarm.kind, alarm.about, alarm.port, key_of_text(alarm.text)


@dataclass(slots=True, eq=False)
class ProblemReporter:
    """Keeps this host's `alarms` in the state up to date and, on the leader, the cluster's `onsets`."""

    me: NodeId
    consensus: Consensus
    """This node's access to Raft: reads the replicated state and submits changes to it."""
    now_ms: Callable[[], int]
    part_alarms: Callable[[], Sequence[str]]
    """Returns the alarm messages of the daemon's components."""
    unconnected: Callable[[], Iterable[NodeId]] = tuple
    """Returns the nodes to which this node wants a connection and has none."""
    certificates: Callable[[], dict[str, Certificate | None]] = dict
    """Returns this host's certificates, by display name."""
    probes: TargetProbes | None = None
    backends: Callable[[], Awaitable[Mapping[str, BackendCounts]]] | None = None
    """Returns the counters of the backends of this host's load balancers."""
    _error_rates: ErrorRates = field(default_factory=ErrorRates)
    _began: dict[tuple[object, ...], int] = field(default_factory=dict)
    _connections: Sequence[HostAlarm] | None = None
    """Alarms about failing connections and requests; None before the first poll."""
    _onsets: dict[str, int] = field(default_factory=dict)
    _writes: deque[float] = field(default_factory=lambda: deque([-inf] * MAX_WRITES, MAX_WRITES))
    _started_at: float = -inf

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("problem reporter", self.run)

    def view(self) -> LocalView:
        """Return this node's observations that are not in the replicated state, including its alarms and onsets."""
        return replace(
            LocalView.of(self.consensus),
            alarms=self._alarms(),
            onsets=self._onsets,
            quotas=tuple(self.consensus.quotas.alarms),
        )

    def _alarms(self) -> tuple[HostAlarm, ...]:
        """Return this host's current alarms. One that was reported before a restart keeps its start time."""
        host, now = host_of_node(self.consensus.state, self.me), self.now_ms()
        stored = {_identity(each): each for each in host.alarms} if host else {}
        found = [HostAlarm(kind="alarm", text=text[:MAX_ALARM_TEXT]) for text in self.part_alarms()]
        for name, own in self.certificates().items():
            if own is not None and now >= (ends := int(own.not_valid_after_utc.timestamp() * 1000)) - EXPIRES_SOON_MS:
                text = f"{name} is valid only until {own.not_valid_after_utc:%Y-%m-%d}: see `node doctor`"
                found.append(HostAlarm(kind="certificate", text=text, since=ends - EXPIRES_SOON_MS))
        found += [each for each in stored.values() if each.about] if self._connections is None else self._connections
        keyed = {_identity(each): each for each in found}
        self._began = {key: stored.get(key, each).since or self._began.get(key, now) for key, each in keyed.items()}
        lasting = (
            replace(each, since=self._began[key])
            for key, each in keyed.items()
            if not each.about or key in stored or now - self._began[key] >= LASTING_MS
        )
        return tuple(islice(lasting, MAX_HOST_ALARMS))

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        self._started_at = trio.current_time()
        task_status.started()
        while True:
            await trio.sleep(POLL_INTERVAL)
            self._connections = await self._find_failing_connections()
            state, view = self.consensus.state, self.view()
            undated = undated_problems(state, view, self.now_ms())
            self._onsets = {each.key: each.since for each in islice(undated, MAX_ONSETS)}
            if self.consensus.leads_currently and self._onsets.keys() != state.cluster.onsets.keys():
                await self._write(NoteOnsets(onsets=self._onsets))
            if (host := host_of_node(state, self.me)) is not None and self._should_report(host, view.alarms):
                await self._write(ReportAlarms(node=self.me, alarms=view.alarms))

    async def _find_failing_connections(self) -> list[HostAlarm]:
        refusing = await self.probes.refusing() if self.probes else ()
        failing = self._error_rates.update(await self.backends()) if self.backends else ()
        members = self.consensus.members
        cut = {node for node in self.unconnected() if node in members and members[node].status == "alive"}
        hosts = [host for host in self.consensus.state.hosts.values() if host.node in cut and host.removed is None]
        return [
            *(HostAlarm(kind="unreachable", about=host.id) for host in hosts),
            *(HostAlarm(kind="targets-refuse", about=service, port=port) for service, port in refusing),
            *(HostAlarm(kind="alarm", about=each, text=f"service 1s{each} answers mostly 5xx") for each in failing),
        ]

    def _should_report(self, host: Host, alarms: Sequence[HostAlarm]) -> bool:
        if {*map(_identity, alarms)} != {*map(_identity, host.alarms)}:
            return True
        # The previous daemon may have written the alarm just before this one started.
        written_at = max(self._writes[-1], self._started_at)
        return {*alarms} != {*host.alarms} and trio.current_time() >= written_at + WRITES_SPAN

    async def _write(self, command: NoteOnsets | ReportAlarms) -> None:
        is_able = self.consensus.stale_since is None and self.consensus.problem not in READ_ONLY
        if is_able and trio.current_time() >= self._writes[0] + WRITES_SPAN:
            self._writes.append(trio.current_time())
            try:
                await self.consensus.submit(command)
            except (RefusedError, Unavailable) as error:
                log.debug("problems are not reported yet: %s", error)
