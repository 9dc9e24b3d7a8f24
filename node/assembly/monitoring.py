"""Builds the daemon's parts (long-running components) for usage, `node doctor`, alerts and debug bundles."""

from collections.abc import Awaitable, Callable
from functools import partial

from msgspec.structs import replace

from node.assembly.adapters import Options
from node.assembly.base import BaseParts
from node.assembly.host import HostParts
from node.assembly.membership import MembershipParts
from node.capabilities.alerts.dispatcher import AlertDispatcher, AlertSender
from node.capabilities.monitoring.bundles import DebugBundles
from node.capabilities.monitoring.cluster_doctor import ClusterDoctor
from node.capabilities.monitoring.container_path import ContainerPathChecker
from node.capabilities.monitoring.doctor import Doctor
from node.capabilities.monitoring.problem_list import ProblemList
from node.capabilities.monitoring.problem_reporter import ProblemReporter, TargetProbes
from node.capabilities.monitoring.usage import HostUsageCache
from node.capabilities.monitoring.usage_history import UsageHistory
from node.network.names.lookups import Lookups
from protocol.join import Finding
lazy from node.network.names.self_check import check_dns_server, query_over_udp


class MonitoringParts:
    """The parts that measure this host and detect problems.

    `post` delivers alerts. `own_findings` returns diagnostics of this node's API and clones, and `scrape` returns the
    text of `/metrics`; both call parts that are built later.
    """

    def __init__(
        self,
        base: BaseParts,
        host: HostParts,
        membership: MembershipParts,
        options: Options,
        post: AlertSender,
        *,
        own_findings: Callable[[], tuple[Finding, ...]],
        scrape: Callable[[], Awaitable[bytes]],
    ) -> None:
        me, consensus, link, adapters = base.me, base.consensus, base.link, base.adapters
        engine, now_ms, offload = adapters.engine, adapters.now_ms, adapters.offload
        self.usages = HostUsageCache(adapters.machine, link, now_ms)
        outside = (adapters.machine.read_counters, adapters.usage, now_ms, offload)
        self.history = UsageHistory(me, consensus, engine, link, *outside)
        stand_in = None if adapters.overlay else options.dns_listen[0]
        self.lookups = Lookups(
            me, consensus, engine, link, lambda: adapters.resolvers.current().servers, stand_in, adapters.dial
        )
        """Runs diagnostic DNS lookups from a container's network namespace."""
        self.doctor = _make_doctor(base, host, membership, options)
        """Runs the checks of `node doctor` on this host; `cluster_doctor` collects those of all hosts."""
        self.cluster_doctor = ClusterDoctor(self.doctor, own_findings)
        probes = TargetProbes(host.balancers.targets, adapters.check_health)
        self.reporter = ProblemReporter(
            me,
            consensus,
            now_ms,
            lambda: base.later.parts().alarms(),
            link.unconnected,
            membership.certificates,
            probes,
            host.balancers.backends,
        )
        """Publishes the problems that only this host can see to the cluster state."""
        self.problems = ProblemList(
            consensus,
            now_ms,
            lambda: host.names.lost,
            lambda: replace(
                self.reporter.view(), is_fenced=base.fence.is_fenced, why_not_halted=base.fence.why_not_halted()
            ),
        )
        sending = (post.send, link, base.folder.path / "alerts.json", offload)
        self.alerts = AlertDispatcher(
            consensus, self.problems.current, *sending, lambda: base.fence.is_fenced or bool(base.removal_alarms())
        )
        self.bundles = DebugBundles(self.cluster_doctor, self.problems.current, scrape, offload)


def _make_doctor(base: BaseParts, host: HostParts, membership: MembershipParts, options: Options) -> Doctor:
    adapters, path = base.adapters, None
    if adapters.stand_in is not None:
        path = ContainerPathChecker(adapters.stand_in, lambda: base.consensus.state, adapters.find_firewall)
    return Doctor(
        lambda: base.identity.current,
        base.consensus,
        base.link,
        base.probes,
        adapters.engine,
        host.overlay,
        overlay_is_probed=adapters.overlay is not None,
        now=base.now,
        names_alarms=lambda: host.names.alarms,
        ask_names=partial(check_dns_server, options.dns_listen, ask=partial(query_over_udp, dial=adapters.dial)),
        part_alarms=lambda: (*base.removal_alarms(), *adapters.supervisor.alarms),
        path=path,
        describe_firewall=membership.describe_firewall,
    )
