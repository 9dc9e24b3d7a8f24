"""Composition root: wires a node's parts (its long-running components) together, and lists them in start order.

Nothing is started here; node.daemon does that. Each module of this package builds one group of parts from the groups
before it. Parts know each other only through constructor arguments. Where two depend on each other, the first gets a
lambda, which is not called before the node runs. See "How to add a part" in docs/architecture.md.
"""

from collections.abc import Sequence
from functools import partial

import trio

from node.api.api_domain import ApiDomainServer
from node.api.audit.writer import AuditWriter
from node.api.calls.access import Access
from node.api.calls.call import NodeContext
from node.api.forwarded import ForwardedApi
from node.api.forwarding import ApiForwarder
from node.api.metrics.answers import MetricsHandler
from node.api.metrics.workers import WorkerMetrics
from node.api.operations import NodeOperations
from node.api.serving import ApiServing, container_route
from node.api.sockets.feed import Feed
from node.api.sockets.merged_logs import MergedLogs
from node.assembly.adapters import Adapters, Options
from node.assembly.base import BaseParts, LaterParts
from node.assembly.data import DataParts
from node.assembly.host import HostParts
from node.assembly.integrations import IntegrationParts
from node.assembly.membership import MembershipParts
from node.assembly.monitoring import MonitoringParts
from node.auth.providers.confirmations import AccountConfirmer
from node.capabilities.domains.certifier import DomainCertifier
from node.capabilities.git_deploys.deployer import GitDeployer
from node.capabilities.images.puller import ImagePuller
from node.capabilities.keys.ca_rotator import CaRotator
from node.capabilities.keys.key_rotator import KeyRotator
from node.capabilities.keys.secret_comparer import SecretComparer
from node.capabilities.keys.secret_keys import KeyDistributor
from node.capabilities.keys.text_resealer import TextResealer
from node.capabilities.metadata.server import MetadataServer
from node.capabilities.redeploys.redeployer import Redeployer
from node.capabilities.self_upgrade.archive_store import UpgradeStore
from node.capabilities.self_upgrade.fallback import UpgradeFallback
from node.capabilities.self_upgrade.upgrader import Upgrader
from node.consensus.leader_loop import LeaderLoop
from node.host.database_watch import DatabaseWatch
from node.host.disk_watch import DiskWatch
from node.host.engine_health import EngineHealth
from node.host.health_checks import HealthChecks
from node.membership.address_tracker import AddressTracker
from node.membership.api_certificate import FileCertificateSource
from node.membership.claims import Claims
from node.membership.readmission import Readmission
from node.model import Change, State
from node.network.overlay.tunnel_health import TunnelHealth
from node.parts import Part, Parts
from node.plan.host.waking import changed_topics
from node.store.identity import DataFolder, Identity
from protocol.swim.events import Event


class Node:
    """The object graph of one daemon run. `parts` lists what to start; the other attributes are for node.daemon."""

    def __init__(self, identity: Identity, folder: DataFolder, options: Options, adapters: Adapters) -> None:
        self.stop = trio.Event()
        """Set when the daemon has to end."""
        self.api_stop = trio.Event()
        """Set when the API has to finish its requests and take no more."""
        self._woken_for: State | None = None
        base = self._base = BaseParts(identity, folder, adapters, self._later_parts())
        self.identity, self.consensus, self.gossip, self.link = base.identity, base.consensus, base.gossip, base.link
        """This node's identity, its Raft driver, its SWIM gossip, and its TLS connections to other nodes."""
        self.audit_writer = AuditWriter(base.me, base.consensus)
        self._feed = Feed(adapters.now_ms, lambda: base.consensus.applied_index)
        self._host: HostParts = HostParts(base, options, self._feed, lambda: self._forwarded)
        self._membership = MembershipParts(base, self._host, self.audit_writer)
        self._data: DataParts = DataParts(base, self._host, options.folders)
        self._integrations = IntegrationParts(base)
        self._monitoring = self._make_monitoring(options)
        self.host_reporter = self._host.reporter
        """Reports this host's addresses, hardware and versions to the cluster."""
        self.claims: Claims = self._membership.claims
        """Detects clones: other machines that claim to be this host, with a copy of its data folder."""
        self._leader_loop = self._make_leader_loop(options)
        self._comparer = SecretComparer(base.me, base.seal_private, lambda: base.consensus.state, base.link)
        self._archives = UpgradeStore(folder.path / "upgrade", base.link, adapters.offload)
        trial = (self._is_healthy, self.stop, adapters.rng, options.is_trial)
        self.upgrader = Upgrader(base.me, base.consensus, self._archives, adapters.release, *trial)
        """Upgrades Corral itself on this host."""
        self.operations: NodeOperations = self._make_operations()
        """The API actions on this node itself: diagnostics, leadership transfer, recovery and leaving."""
        self._worker_metrics = WorkerMetrics(base.link, lambda scope: MetricsHandler(self._context).scrape(scope))
        self._context: NodeContext = self._make_context()
        self._api = self._make_api()
        self._forwarded = ForwardedApi(base.consensus, base.is_worker, self._api.forwarded_pool)
        self._git_deployer = self._make_git_deployer(options)
        self.parts: Parts = Parts(self._list_parts(), adapters.supervisor)
        self.consensus.listen(self._on_state)
        self.consensus.listen(self._feed.note)
        self.consensus.listen_group(partial(self.parts.wake, "group"))
        self.gossip.listen(self._on_member)

    def _list_parts(self) -> list[Part]:
        base, adapters = self._base, self._base.adapters
        addresses = AddressTracker(
            base.identity, base.consensus, adapters.find_address, base.waker("own address"), base.join_gossip
        )
        return [
            Part("probes", base.probes.run, is_base=True),
            base.gossip_part,
            base.link_part,
            base.consensus.part,
            Part("voter connections", wakes_on=("group",), wake=base.connect_to_voters),
            Part("host address", addresses.track_own),
            KeyRotator(base.identity, base.keys, base.consensus, base.link, adapters.rng).part,
            Part("first state", base.join_cluster),  # All parts below start with a state.
            self._membership.admission.part,
            self._leader_loop.part,
            TextResealer(base.consensus, base.keys.text_cipher).part,
            *self._list_container_parts(),
            *self._list_cluster_parts(addresses),
            *self._list_api_parts(),
        ]

    def _list_container_parts(self) -> list[Part]:
        base, host, adapters = self._base, self._host, self._base.adapters
        me, consensus, engine, rng = base.me, base.consensus, adapters.engine, adapters.rng

        def leads() -> bool:
            return consensus.leads_currently

        return [
            *([host.overlay.part] if host.overlay else []),
            *([TunnelHealth(me, consensus, adapters.tunnel_answers, rng).part] if adapters.overlay else []),
            *([Part("stand-in", adapters.stand_in.run)] if adapters.stand_in else []),
            base.fence.part,
            *([host.logs.part] if host.logs else []),
            host.agent.part,
            EngineHealth(me, consensus, engine, host.agent, host.has_lost_rules).part,
            DatabaseWatch(engine).part,
            DiskWatch(me, consensus, engine).part,
            HealthChecks(me, consensus, rng.random, adapters.check_health).part,
            Redeployer(consensus, leads, adapters.now_ms, rng, host.streams.open, self._data.volumes.was_written).part,
            ImagePuller(me, consensus, engine, seal_private=base.seal_private, fetch=host.images.fetch).part,
            host.manual_builds.part,
            host.contents.part,
            *(each.part for each in (host.images, host.names, host.balancers, host.reporter, host.orchestrator)),
        ]

    def _list_cluster_parts(self, addresses: AddressTracker) -> list[Part]:
        base, membership, monitoring, data = self._base, self._membership, self._monitoring, self._data
        me, consensus, link, adapters, rng = base.me, base.consensus, base.link, base.adapters, base.adapters.rng
        return [
            Part("host certificate", membership.renewal.run),
            CaRotator(consensus, link, membership.admission, membership.renewal, membership.is_api_renewed).part,
            Readmission(consensus, link, membership.admission).part,
            *([membership.rejoiner.part] if membership.rejoiner else []),
            Part("known hosts", addresses.track_others),
            Part("audit writer", self.audit_writer.run),
            KeyDistributor(me, base.seal_private, consensus, rng).part,
            DomainCertifier(me, base.seal_private, consensus, adapters.internet, adapters.now_ms, rng).part,
            membership.claims.part,
            membership.recoverer.part,
            *(each.part for each in (monitoring.doctor, monitoring.cluster_doctor, monitoring.bundles)),
            *(each.part for each in (monitoring.usages, monitoring.history, self._host.counters, monitoring.reporter)),
            *(each.part for each in (data.volumes, data.volume_search, data.repositories, data.volume_backups)),
            self._host.mover.part,
            self._host.standbys.part,
            *(each.part for each in (data.backups, data.restored)),
            *(each.part for each in (monitoring.lookups, membership.join_secrets, self._comparer)),
            self._integrations.catalogs.part,
            self._git_deployer.part,
            AccountConfirmer(me, consensus, self._integrations.providers, adapters.now_ms).part,
            self._integrations.machines.part,
            monitoring.alerts.part,
        ]

    def _list_api_parts(self) -> list[Part]:
        """The API is last, so that a node whose API answers is usable."""
        base, guard, certificate = self._base, self._host.guard, self._membership.api_certificate
        api, forwarder = self._api, self._api.forwarder
        parts = [certificate.part, self._feed.part, self.upgrader.part, UpgradeFallback(base.consensus).part]
        if guard is not None:
            route = partial(container_route, self._context, self._feed, self._host.streams)
            domain = ApiDomainServer(base.me, base.consensus, lambda: api.routes, forwarder)
            metadata = MetadataServer(
                base.me,
                base.consensus,
                guard,
                base.keys.first,
                route,
                base.seal_private,
                api_domain=domain,
                forwarder=forwarder,
            )
            parts += [guard.part, metadata.part]
        return [*parts, self._worker_metrics.part, api.part(base.adapters.open_api_listeners, self.api_stop)]

    def _make_api(self) -> ApiServing:
        context, streams = self._context, self._host.streams
        forwarder = ApiForwarder(self.consensus, streams, self._base.is_worker, context.plain_http)
        return ApiServing(context, self._feed, streams, forwarder, self._membership.api_certificate.shown.current)

    def _later_parts(self) -> LaterParts:
        return LaterParts(
            parts=lambda: self.parts,
            claim=lambda: self.claims.claim_at_startup(),
            serve_stream=lambda caller, payload, channel: self._host.streams.serve(caller, payload, channel),
            is_leaving=lambda: self.operations.wants_to_leave,
            introduced=lambda: self._data.restored.introduced,
        )

    def _make_monitoring(self, options: Options) -> MonitoringParts:
        return MonitoringParts(
            self._base,
            self._host,
            self._membership,
            options,
            self._integrations.post,
            own_findings=lambda: self.operations.own_findings(),
            scrape=lambda: MetricsHandler(self._context).text(),
        )

    def _make_leader_loop(self, options: Options) -> LeaderLoop:
        return LeaderLoop(
            self._base.me,
            self.consensus,
            dead_since=self.gossip.dead_since,
            lost=lambda: self._host.names.lost,
            plan_seals=self._membership.admission.plan_seals,
            now_ms=self.consensus.time_ms,
            rng=self._base.adapters.rng,
            wanted_voters=options.voters,
        )

    def _make_git_deployer(self, options: Options) -> GitDeployer:
        base, consensus = self._base, self.consensus
        url = f"http://{'127.0.0.1' if options.bind == '0.0.0.0' else options.bind}:{base.identity.current.api_port}"
        secrets, now_ms = self._integrations.secrets, base.adapters.now_ms
        return GitDeployer(consensus, lambda: consensus.leads_currently, secrets, base.keys.lasting, url, now_ms)

    def _make_operations(self) -> NodeOperations:
        host = self._host
        removals = [each.remove_all for each in (host.orchestrator, host.mover, host.agent, host.balancers)]
        removals.append(host.images.store.clear_tainted_cache)
        return NodeOperations(
            self.identity,
            self.consensus,
            self.audit_writer,
            examine=self._monitoring.cluster_doctor.examine,
            api_certificate=self._membership.api_certificate.shown,
            copies=lambda: self.claims.findings,
            recoverer=self._membership.recoverer,
            cleanups=(*removals, *([host.overlay.remove] if host.overlay else []), host.names.stop_server),
            join_gossip=self._base.join_gossip,
            is_fenced=lambda: self._base.fence.is_fenced,
            wake_leader=self._leader_loop.wakeup.set,
            now_ms=self._base.adapters.now_ms,
            stop=self.stop,
            is_worker=self._base.is_worker,
            refresh_contents=host.contents.refresh,
        )

    def _make_context(self) -> NodeContext:
        base, host, membership, data = self._base, self._host, self._membership, self._data
        adapters, integrations, monitoring = base.adapters, self._integrations, self._monitoring
        return NodeContext(
            replica=base.consensus,
            now_ms=adapters.now_ms,
            rng=adapters.rng,
            access=self._make_access(),
            keys=base.keys,
            seal_keys=partial(base.keys.seal_for, rng=adapters.rng),
            join_info=membership.admission.join_info,
            operations=self.operations,
            bundle=monitoring.bundles.make,
            linearizable_read=base.consensus.linearizable_read,
            audit=lambda entry: None if base.is_worker() else self.audit_writer.note(entry),
            offload=adapters.offload,
            plain_http=base.identity.current.api_tls.plain_http,
            problems=monitoring.problems,
            refusals=base.invalid_inputs.counts,
            lost=lambda: host.names.lost,
            slow_steps=adapters.slow_steps,
            dns_counts=lambda: host.names.counts,
            usages=monitoring.usages,
            usage_history=monitoring.history,
            volumes=data.volumes,
            images=host.images,
            repositories=data.repositories,
            catalogs=integrations.catalogs,
            cluster_secrets=integrations.secrets,
            alerts=integrations.post,
            clouds=integrations.machines,
            orchestrator=host.orchestrator,
            has_own_certificate=isinstance(membership.api_certificate, FileCertificateSource),
            balancers=host.counters,
            archives=self._archives,
            rejoin=membership.rejoiner.rejoin if membership.rejoiner else None,
            lookups=monitoring.lookups,
            join_secrets=membership.join_secrets,
            comparer=self._comparer,
            backups=data.backups,
            restored=data.restored,
            worker_metrics=self._worker_metrics.fetch,
            is_port_closed=host.streams.is_port_closed,
            logs=MergedLogs(host.streams, base.consensus),
        )

    def _make_access(self) -> Access:
        keys, adapters = self._base.keys, self._base.adapters
        return Access(
            self.consensus,
            lambda: keys.signing,
            lasting=keys.lasting,
            pepper=keys.first,
            now_ms=adapters.now_ms,
            clock=trio.current_time,
            rng=adapters.rng,
            open_secret=self._integrations.secrets.open,
            providers=self._integrations.providers,
        )

    def _is_healthy(self) -> bool:
        """Whether this host is active, has a leader, serves names and the overlay, and has no part that fails."""
        host = self._host
        is_active = host.reporter.is_reported.is_set() and self.consensus.stale_since is None
        has_overlay = host.overlay is None or host.overlay.ready.is_set()
        has_fault = self.consensus.problem is not None or bool(self._base.adapters.supervisor.alarms)
        return is_active and has_overlay and host.names.is_served and not has_fault

    def _on_state(self, state: State, changes: Sequence[Change]) -> None:
        before, self._woken_for = self._woken_for, state
        self.parts.wake(*changed_topics(self._base.me, before, state, changes))

    def _on_member(self, event: Event) -> None:
        self.link.hint_changed(event.member.node)
        self.parts.wake("gossip")
