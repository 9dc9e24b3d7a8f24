"""Builds a node on its adapters: creates the parts, and lists them in the order of their start.

Starts nothing; node.daemon does.  Parts know each other only through what their constructors get here.  Where two need
each other, the first gets a lambda, which is not called before the node runs.  See "How to add a part" in
docs/architecture.md.
"""

from collections.abc import Collection, Sequence
from functools import partial
from pathlib import Path

import trio

from dns.control import ServerOptions
from dns.messages import VERSION as DNS_PROTOCOL
from node.adapters import Adapters, Options
from node.api.calls.access import Access
from node.api.calls.call import NodeContext
from node.api.derived.problems import ProblemList
from node.api.metrics.answers import Metrics
from node.api.serving import api_part, container_route
from node.api.sockets.feed import Feed
from node.api.sockets.merged_logs import MergedLogs
from node.auth.providers.calls import ProviderCalls
from node.config import FEATURE_LEVEL, VERSION
from node.consensus.crash_loop import CrashLoopGuard
from node.consensus.driver import Consensus
from node.consensus.leader_loop import LeaderLoop
from node.host.address_guard import AddressGuard
from node.host.address_tracker import AddressTracker
from node.host.agent import Agent
from node.host.alerts import AlertPost, Alerts
from node.host.api_certificate import OwnFiles, SignedByCluster
from node.host.audit_writer import AuditWriter
from node.host.authority import CaRotator
from node.host.backups import StateBackups
from node.host.balancers.counters import BalancerCounters
from node.host.balancers.part import Balancers
from node.host.bundles import DebugBundles
from node.host.catalogs.part import Catalogs
from node.host.catalogs.store import ArchiveStore
from node.host.certificate_renewal import CertificateRenewal
from node.host.claims import Claims
from node.host.cluster_doctor import ClusterDoctor
from node.host.cluster_secrets import ClusterSecrets
from node.host.confirmations import Confirmations
from node.host.container_path import ContainerPath
from node.host.disk_watch import DiskWatch
from node.host.doctor import Doctor
from node.host.domain_certificates import DomainCertifier
from node.host.engine_health import EngineHealth
from node.host.health_checks import HealthChecks
from node.host.host_reporter import HostReporter
from node.host.image_puller import ImagePuller
from node.host.join_secrets import JoinSecrets
from node.host.key_rotator import KeyRotator
from node.host.local_identity import LocalIdentity
from node.host.local_images import LocalImages
from node.host.lookups import Lookups
from node.host.machines import CloudMachines
from node.host.metadata import MetadataServer
from node.host.names import Names
from node.host.names_check import ask_names
from node.host.orchestrator import FOLDER, Orchestrator
from node.host.overlay_loop import OverlayLoop
from node.host.problem_reporter import ProblemReporter, TargetProbes
from node.host.readmission import Readmission, Rejoiner
from node.host.recovery import Recoverer
from node.host.redeployer import Redeployer
from node.host.repositories import Repositories
from node.host.restored import RestoredHosts
from node.host.secret_comparer import SecretComparer
from node.host.secret_keys import KeyDistributor
from node.host.shared_keys import SharedKeys
from node.host.tunnel_health import TunnelHealth
from node.host.upgrader import Upgrader
from node.host.usage import Usages
from node.host.usage_history import UsageHistory
from node.host.volume_backups.part import VolumeBackups
from node.host.volume_backups.quiescing import Quiescer
from node.host.volume_mover import VolumeMover
from node.host.volumes import Volumes
from node.host.wheel_store import WheelStore
from node.installation.container import launcher
from node.joining.admission import MAX_JOINS_AT_ONCE, Admission
from node.joining.preflight import check_host_firewall
from node.joining.probes import ProbeService
from node.model import Change, Host, State, host_of_node
from node.operations import NodeOperations
from node.parts import Part, Parts
from node.peers.credentials import TlsContexts
from node.peers.gossip import Gossip
from node.peers.invalid_input import InvalidInputLog
from node.peers.link import LinkHooks
from node.peers.reachability import HostReachability
from node.peers.streams import Streams
from node.plan.api_names import api_names
from node.plan.host.problems import ProblemNotice
from node.plan.host.recovery import explain_given_up, given_up_alarms
from node.plan.host.waking import changed_topics
from node.ports import ConsensusView
from node.store.identity import DataFolder, Identity
from node.store.old_data import keep_old_data
from protocol.ids import Incarnation, NodeId
from protocol.join import Finding
from protocol.pki import Certificate, certificate_from_pem
from protocol.swim.events import Event
from protocol.swim.messages import Meta

MAX_SEEDS = 64


class Node:
    """One run of a host's daemon; `parts` is its list, and the other attributes are what several parts share."""

    def __init__(self, identity: Identity, folder: DataFolder, options: Options, adapters: Adapters) -> None:
        self.me, self._options, self._adapters = identity.node, options, adapters
        self._seal_private = identity.seal_private
        self.identity = LocalIdentity(folder, identity, adapters.offload)
        self.stop = trio.Event()
        """Set when the daemon has to end."""
        self.api_stop = trio.Event()
        """Set when the API has to finish its requests and take no more."""
        self._woken_for: State | None = None
        self._keys = SharedKeys(identity, folder.rotation_file, lambda: self.consensus, adapters.now_ms)
        self._make_base(identity, folder)
        self._make_host(identity, folder)
        self._recoverer = self._make_recoverer()
        self._orchestrator = self._make_orchestrator(identity, folder)
        self._make_streams(identity)
        self._make_for_api(identity, folder)
        self._make_problems()
        self._history = self._make_usage_history()
        self._make_backups(identity, folder)
        self._catalogs = self._make_catalogs(identity, folder)
        self._providers = ProviderCalls(self._catalogs.secrets)
        self._machines = CloudMachines(self.me, self.consensus, self._catalogs.secrets, adapters.now_ms, adapters.rng)
        self._post = AlertPost(self._catalogs.secrets, adapters.now_ms)
        self._alerts = self._make_alerts(folder)
        self._bundles = DebugBundles(self._cluster_doctor, self.problems.current, self._scrape, adapters.offload)
        self.parts: Parts = Parts(self._list_parts(identity), adapters.supervisor)
        self.consensus.listen(self._on_state)
        self.consensus.listen(self._feed.note)
        self.consensus.listen_group(partial(self.parts.wake, "group"))
        self.gossip.listen(self._on_member)

    def _list_parts(self, identity: Identity) -> list[Part]:
        me, consensus, adapters = self.me, self.consensus, self._adapters
        engine, rng = adapters.engine, adapters.rng
        addresses = AddressTracker(
            self.identity, consensus, adapters.find_address, lambda: self.parts.wake("own address"), self._join_gossip
        )
        context = self._context = self._make_context(identity)
        return [
            *self._list_connections(),
            consensus.part,
            Part("voter connections", wakes_on=("group",), wake=self._connect_to_voters),
            Part("host address", addresses.track_own),
            KeyRotator(self.identity, self._keys, consensus, self.link, rng).part,
            Part("first state", self._join_cluster),  # All parts below start with a state.
            self._admission.part,
            self._leader_loop.part,
            *([self._overlay_loop.part] if self._overlay_loop else []),
            *([TunnelHealth(me, consensus, adapters.tunnel_answers, rng).part] if adapters.overlay else []),
            *([Part("stand-in", adapters.stand_in.run)] if adapters.stand_in else []),
            self._agent.part,
            EngineHealth(me, consensus, engine, self._agent, self._has_lost_rules).part,
            DiskWatch(me, consensus, engine).part,
            HealthChecks(me, consensus, rng.random, adapters.check_health).part,
            Redeployer(consensus, lambda: consensus.leads_currently, adapters.now_ms, rng).part,
            ImagePuller(me, consensus, engine, seal_private=identity.seal_private, fetch=self._images.fetch).part,
            self._images.part,
            self._names.part,
            self._balancers.part,
            self.host_reporter.part,
            self._orchestrator.part,
            Part("host certificate", self._renewal.run),
            CaRotator(consensus, self.link, self._admission, self._renewal, self._is_api_renewed).part,
            Readmission(consensus, self.link, self._admission).part,
            *([self._rejoiner.part] if self._rejoiner else []),
            Part("known hosts", addresses.track_others),
            Part("audit writer", self.audit_writer.run),
            KeyDistributor(me, identity.seal_private, consensus, rng).part,
            DomainCertifier(me, identity.seal_private, consensus, adapters.internet, adapters.now_ms, rng).part,
            self.claims.part,
            self._recoverer.part,
            *(each.part for each in (self._doctor, self._cluster_doctor, self._bundles)),
            *(each.part for each in (self._usages, self._history, self._counters)),
            self._reporter.part,
            *self._list_volume_parts(identity),
            *(each.part for each in (self._backups, self._restored, self._lookups, self._join_secrets, self._comparer)),
            self._catalogs.part,
            Confirmations(self.me, self.consensus, self._providers, self._adapters.now_ms).part,
            *(each.part for each in (self._machines, self._alerts, self._api_certificate, self._feed, self.upgrader)),
            *self._list_metadata(context),
            # Last, so that a node whose API answers is usable.
            api_part(
                context,
                self._feed,
                self._streams,
                listen=adapters.open_api_listeners,
                contexts=self._api_certificate.shown.current,
                stop=self.api_stop,
            ),
        ]

    async def _scrape(self) -> bytes:
        return await Metrics(self._context).text()

    def _list_volume_parts(self, identity: Identity) -> list[Part]:
        return [self._volumes.part, self._repositories.part, self._make_volume_backups(identity).part, self._mover.part]

    def _list_metadata(self, context: NodeContext) -> list[Part]:
        if self._guard is None:
            return []
        api = partial(container_route, context, self._feed, self._streams)
        server = MetadataServer(self.me, self.consensus, self._guard, self._keys.lasting, api, self._seal_private)
        return [self._guard.part, server.part]

    def _list_connections(self) -> list[Part]:
        link, adapters = self.link, self._adapters
        return [
            Part("probes", self._probes.run, is_base=True),
            Part(
                "gossip",
                partial(self.gossip.run, adapters.datagrams),
                wakes_on=("own address",),
                wake=lambda: self.gossip.update_meta(meta_of(self.identity.current)),
                is_base=True,
            ),
            Part(
                "link",
                partial(link.run, adapters.peer_listeners),
                wakes_on=("hosts", "group"),
                wake=link.drop_removed,
                alarms=self._removal_alarms,
                is_base=True,
                is_supervised=False,
            ),
        ]

    def _removal_alarms(self) -> tuple[str, ...]:
        return given_up_alarms(self.link.refusals) or removal_alarms(self.link.refused_by, self.consensus.consensus)

    def _make_base(self, identity: Identity, folder: DataFolder) -> None:
        """Create what talks to other nodes."""
        adapters, notice = self._adapters, ProblemNotice()
        self._invalid_inputs = InvalidInputLog()
        self._credentials = TlsContexts(key_and_certificate=folder.tls_file, ca_pem=identity.ca_pem)
        self._overlay_port = identity.overlay_port if adapters.overlay else None
        self._probes = ProbeService(overlay_port=self._overlay_port)
        self.gossip = Gossip(
            self.me,
            meta_of(identity),
            self._keys.gossip,
            probe_keys=self._probes.keys,
            # Must grow over restarts: other nodes ignore older incarnations than they know.
            incarnation=Incarnation(adapters.now_ms() // 1000),
            rng=adapters.rng,
            timing=adapters.gossip_timing,
            invalid_inputs=self._invalid_inputs,
            is_host=lambda node: not self.consensus.has_state or self.consensus.is_host(node),
            is_refused=lambda node: self._why_given_up(node) is not None,
            watched=lambda: self.consensus.last_heard(),
            labels=lambda now: notice.labels(self.parts.problem(), now),
        )
        self.link = adapters.make_link(self._credentials, self._link_hooks(), self._invalid_inputs)
        # Indexes in another cluster, whose data folder this may have been, mean other entries.
        release = f"{VERSION} in {identity.cluster_id}"
        self.consensus: Consensus = adapters.make_consensus(
            self.me,
            adapters.storage,
            self.link,
            members=lambda: self.gossip.members,
            now_ms=adapters.now_ms,
            rng=adapters.rng,
            timing=adapters.timing,
            limits=adapters.limits,
            snapshot_every=adapters.snapshot_every,
            offload=adapters.offload,
            crash_loop=CrashLoopGuard(adapters.applying, release=release, where=str(folder.applying_file)),
            supervisor=adapters.supervisor,
            on_unreadable=self.link.drop,
            before_part=lambda: self.claims.before_part(),
            keep_old=partial(keep_old_data, folder.log_file),
        )

    def _link_hooks(self) -> LinkHooks:
        return LinkHooks(
            resolve=self._address_of,
            may_speak=lambda node: self.consensus.may_speak(node),
            is_host=lambda node: self.consensus.is_host(node),
            on_message=lambda node, payload: self.consensus.deliver(node, payload),
            on_lost=lambda node: self.consensus.peer_lost(node),
            handler_of=lambda kind: self.parts.handlers.get(kind),
            taker_of=lambda kind: self.consensus.takers.get(kind),
            streamer=lambda caller, payload, channel: self._streams.serve(caller, payload, channel),
            environment_of=lambda node: f"1a{host.environment_id}" if (host := self._host_of(node)) else None,
            feature_level=lambda: self.consensus.state.feature_level if self.consensus.has_state else 1,
            is_leaving=lambda: self.operations.wants_to_leave,
            why_given_up=self._why_given_up,
            is_large=lambda: self.consensus.is_large,
        )

    def _why_given_up(self, node: NodeId) -> str | None:
        return explain_given_up(self.consensus.state, node) if self.consensus.has_state else None

    def _make_host(self, identity: Identity, folder: DataFolder) -> None:
        """Create the loops that other parts use."""
        me, consensus, link, adapters = self.me, self.consensus, self.link, self._adapters
        self.audit_writer = AuditWriter(me, consensus)
        self._make_admission(identity)
        overlay_loop = self._overlay_loop = self._make_overlay_loop(identity)
        self._balancers = self._make_balancers(identity)
        network = adapters.metadata_network
        self._guard = None if network is None else AddressGuard(me, consensus, adapters.engine, network)
        self._quiescer = self._make_quiescer(folder)
        self._agent: Agent = Agent(
            me,
            consensus,
            adapters.engine,
            ready=overlay_loop.ready if overlay_loop else None,
            now_ms=adapters.now_ms,
            seal_private=identity.seal_private,
            host_search=lambda: adapters.resolvers.current().search,
            is_refused=lambda: bool(link.refused_by),
            balancers=self._balancers,
            quiesced=self._quiescer.held if self._quiescer else tuple,
            signing_key=self._keys.lasting,
            fetch=lambda image: self._images.fetch(image),
            on_list=self._guard.note if self._guard else lambda containers: None,
        )
        self._names = self._make_names(folder)
        self._leader_loop = LeaderLoop(
            me,
            consensus,
            dead_since=self.gossip.dead_since,
            lost=lambda: self._names.lost,
            plan_seals=self._admission.plan_seals,
            now_ms=consensus.time_ms,
            rng=adapters.rng,
            wanted_voters=self._options.voters,
        )
        self.host_reporter = HostReporter(
            self.identity,
            consensus,
            adapters.engine,
            overlay_facts=overlay_loop.facts if overlay_loop else lambda: ("", 0),
            machine=adapters.machine,
            is_leaving=lambda: self.operations.wants_to_leave,
        )
        start = f"{adapters.rng.getrandbits(128):032x}"
        cut = overlay_loop.cut if overlay_loop else trio.lowlevel.checkpoint
        self.claims = Claims(self.identity, consensus, link, start, adapters.place, folder.starts_file, cut)

    def _make_admission(self, identity: Identity) -> None:
        """Create what signs certificates, and what asks for them."""
        consensus, link, adapters = self.consensus, self.link, self._adapters
        self._admission = Admission(
            identity,
            consensus,
            link,
            self._probes,
            self._overlay_port,
            now=lambda: consensus.time_ms() / 1000,
            limit=trio.Semaphore(MAX_JOINS_AT_ONCE),
            audit=self.audit_writer.note,
            rng=adapters.rng,
            describe_firewall=self._describe_firewall,
        )
        self._renewal = CertificateRenewal(
            self.identity,
            consensus,
            link,
            self._admission,
            self._credentials,
            self._now,
            lambda: self.parts.wake("trust"),
        )

    def _make_recoverer(self) -> Recoverer:
        now_ms, rng, offload = self._adapters.now_ms, self._adapters.rng, self._adapters.offload
        takes_part, met = lambda: self.claims.takes_part, lambda: bool(self._rejoiner and self._rejoiner.has_met_leader)
        return Recoverer(self.me, self.consensus, self.link, takes_part, now_ms, rng, offload, met)

    def _make_orchestrator(self, identity: Identity, folder: DataFolder) -> Orchestrator:
        adapters = self._adapters
        outside = (folder.path / FOLDER, identity.seal_private, adapters.now_ms, adapters.rng, adapters.offload)
        return Orchestrator(self.me, self.consensus, adapters.engine, self.link, *outside)

    def _make_overlay_loop(self, identity: Identity) -> OverlayLoop | None:
        if self._adapters.overlay is None:
            return None
        return OverlayLoop(
            self.me,
            lambda: self.identity.current.address,
            identity.overlay_private,
            self.consensus,
            self._adapters.engine,
            self._adapters.overlay,
            on_news=lambda: self.parts.wake("overlay"),
            address_is_own=identity.address_is_own,
        )

    def _make_balancers(self, identity: Identity) -> Balancers:
        return Balancers(
            self.me,
            self.consensus,
            self._adapters.engine,
            self._adapters.balancers,
            is_current=lambda: self.consensus.is_current,
            lost=lambda: self._names.lost,
            on_problem=lambda: self.parts.wake("own containers"),
            seal_private=identity.seal_private,
            offload=self._adapters.offload,
        )

    def _make_quiescer(self, folder: DataFolder) -> Quiescer | None:
        adapters, wake = self._adapters, lambda: self.parts.wake("own containers")
        if adapters.volume_files is None:
            return None
        file = folder.path / "quiesced"
        return Quiescer(
            lambda: self.consensus.state, adapters.engine, adapters.volume_files, file, adapters.offload, wake
        )

    def _make_volume_backups(self, identity: Identity) -> VolumeBackups:
        return VolumeBackups(
            self.me,
            self.consensus,
            self._adapters.engine,
            self._quiescer,
            identity.seal_private,
            self._repositories.cache,
            is_current=lambda: self.consensus.is_current,
            now_ms=self.consensus.time_ms,
            rng=self._adapters.rng,
            offload=self._adapters.offload,
        )

    def _make_names(self, folder: DataFolder) -> Names:
        options, adapters = self._options, self._adapters
        server = ServerOptions(
            control=options.folders.dns_socket,
            listen=options.dns_listen,
            state=folder.zone_file,
            log=folder.path / "dns.log",
            launcher=launcher("dns", options.folders.dns_socket),
            # Two builds may have one version, and the folder of the other one is deleted some day.
            release=f"{VERSION}+{DNS_PROTOCOL}+{adapters.release.name}",
        )
        reachability = adapters.host_answers and HostReachability(self._address_of, adapters.host_answers)
        return Names(
            self.me,
            self.consensus,
            lambda: self.gossip.dead,
            server,
            adapters.now_ms,
            also_allow=() if adapters.overlay else ("127.0.0.0/8",),
            find_server=adapters.find_dns_server,
            unreachable=reachability.unreachable if reachability else None,
            resolvers=adapters.resolvers,
            bridge_addresses=lambda: self._agent.bridge_addresses,
            forwarder=adapters.forwarder,
            heard=lambda: self.gossip.members,
            on_lost=lambda nodes: self._feed.note_reach(self.consensus.state, nodes),
        )

    def _make_streams(self, identity: Identity) -> None:
        me, consensus, engine = self.me, self.consensus, self._adapters.engine
        self._mover: VolumeMover = VolumeMover(
            me, consensus, engine, self._agent, lambda *to: self._streams.open(*to), identity.seal_private
        )
        self._streams: Streams = Streams(
            me,
            consensus,
            engine,
            self.link,
            receive_volumes=self._mover.receive,
            serve_images=lambda *what: self._images.serve(*what),
            connect_orchestrator=self._orchestrator.connect,
        )
        self._images: LocalImages = LocalImages(
            me,
            consensus,
            engine.local_images,
            self.link,
            self._streams.open,
            self._adapters.now_ms,
            identity.seal_private,
        )

    def _make_for_api(self, identity: Identity, folder: DataFolder) -> None:
        """Create what the API uses besides the state."""
        me, consensus, link, adapters = self.me, self.consensus, self.link, self._adapters
        self._feed = Feed(adapters.now_ms, lambda: consensus.applied_index)
        self._usages = Usages(me, adapters.machine, link, adapters.now_ms)
        self._counters = BalancerCounters(me, self._balancers.status_of, link, adapters.offload)
        self._volumes = Volumes(me, consensus, adapters.engine, link)
        stand_in = None if adapters.overlay else self._options.dns_listen[0]
        self._lookups = Lookups(
            me, consensus, adapters.engine, link, lambda: adapters.resolvers.current().servers, stand_in
        )
        self._join_secrets = JoinSecrets(me, identity.seal_private, lambda: consensus.state, link)
        self._comparer = SecretComparer(me, identity.seal_private, lambda: consensus.state, link)
        self._wheels = WheelStore(folder.path / "upgrade", link, adapters.offload)
        self.upgrader = Upgrader(
            me,
            consensus,
            self._wheels,
            adapters.release,
            self._is_healthy,
            self.stop,
            adapters.rng,
            self._options.is_trial,
        )
        self._api_certificate = self._make_api_certificate(identity, folder)
        connect = adapters.connect_as_stranger
        self._rejoiner = None if connect is None else Rejoiner(consensus, self._renewal, connect)
        self._doctor = Doctor(
            lambda: self.identity.current,
            consensus,
            link,
            self._probes,
            adapters.engine,
            self._overlay_loop,
            overlay_is_probed=adapters.overlay is not None,
            now=self._now,
            names_alarms=lambda: self._names.alarms,
            ask_names=partial(ask_names, self._options.dns_listen),
            part_alarms=lambda: (*self._removal_alarms(), *adapters.supervisor.alarms),
            path=self._make_container_path(),
            describe_firewall=self._describe_firewall,
        )
        self._cluster_doctor = ClusterDoctor(self._doctor, lambda: self.operations.own_findings())
        remove_overlay = [self._overlay_loop.remove] if self._overlay_loop else []
        removals = [each.remove_all for each in (self._orchestrator, self._agent, self._balancers)]
        self.operations = NodeOperations(
            self.identity,
            consensus,
            self.audit_writer,
            examine=self._cluster_doctor.examine,
            api_certificate=self._api_certificate.shown,
            copies=lambda: self.claims.findings,
            recoverer=self._recoverer,
            cleanups=(*removals, *remove_overlay, self._names.stop_server),
            join_gossip=self._join_gossip,
            wake_leader=self._leader_loop.wakeup.set,
            now_ms=adapters.now_ms,
            stop=self.stop,
        )

    def _make_usage_history(self) -> UsageHistory:
        adapters = self._adapters
        outside = (adapters.machine.read_counters, adapters.usage, adapters.now_ms, adapters.offload)
        return UsageHistory(self.me, self.consensus, adapters.engine, self.link, *outside)

    def _make_backups(self, identity: Identity, folder: DataFolder) -> None:
        me, consensus, link, adapters = self.me, self.consensus, self.link, self._adapters
        self._repositories = Repositories(
            me, identity.seal_private, lambda: consensus.state, link, folder.path / "restic", adapters.offload
        )
        outside = (adapters.now_ms, adapters.rng, adapters.offload, self._orchestrator.ask)
        self._backups = StateBackups(self.identity, consensus, link, *outside)
        self._restored = RestoredHosts(me, consensus, adapters.engine, link, adapters.offload, self.gossip.join)

    def _make_catalogs(self, identity: Identity, folder: DataFolder) -> Catalogs:
        store, rng = ArchiveStore(folder.path / "catalogs", self.link, self._adapters.offload), self._adapters.rng
        return Catalogs(self.me, self.consensus, store, ClusterSecrets(identity.seal_private, self.consensus, rng), rng)

    def _make_alerts(self, folder: DataFolder) -> Alerts:
        outside = self._post.send, self.link, folder.path / "alerts.json", self._adapters.offload
        return Alerts(self.consensus, self.problems.current, *outside, lambda: bool(self._removal_alarms()))

    def _make_container_path(self) -> ContainerPath | None:
        adapters = self._adapters
        if adapters.stand_in is None:
            return None
        return ContainerPath(adapters.stand_in, lambda: self.consensus.state, adapters.find_firewall)

    async def _describe_firewall(self) -> tuple[Finding, ...]:
        me, find = self.identity.current, self._adapters.find_firewall
        row = self.consensus.state.environments.get(me.environment_id)
        ports = (me.api_port, me.peer_port, me.overlay_port)
        return await check_host_firewall(find, *ports, row.orchestration if row else "")

    def _make_api_certificate(self, identity: Identity, folder: DataFolder) -> SignedByCluster | OwnFiles:
        if identity.api_tls.certificate is not None and identity.api_tls.key is not None:
            return OwnFiles(Path(identity.api_tls.certificate), Path(identity.api_tls.key), self._now)
        return SignedByCluster(
            folder.api_tls_file,
            self.me,
            lambda: self.identity.current.ca_pem,
            names=lambda: api_names(self.consensus.state, host) if (host := self._host_of(self.me)) else (),
            ask=self._renewal.ask_certificate,
            now=self._now,
            offload=self._adapters.offload,
            cross=lambda: rotation.cross if (rotation := self.consensus.state.cluster.ca_rotation) else b"",
        )

    def _make_problems(self) -> None:
        me, consensus, link, adapters = self.me, self.consensus, self.link, self._adapters
        probes = TargetProbes(self._balancers.targets, adapters.check_health)
        self._reporter = ProblemReporter(
            me, consensus, adapters.now_ms, lambda: self.parts.alarms(), link.unconnected, self._certificates, probes
        )
        self.problems = ProblemList(consensus, adapters.now_ms, lambda: self._names.lost, self._reporter.view)

    def _certificates(self) -> dict[str, Certificate | None]:
        own = certificate_from_pem(self.identity.current.certificate_pem.encode())
        return {"its certificate": own, "the certificate of its API": self._api_certificate.shown.certificate}

    def _is_api_renewed(self) -> bool:
        return isinstance(self._api_certificate, OwnFiles) or not self._api_certificate.has_old_ca

    def _make_context(self, identity: Identity) -> NodeContext:
        consensus, now_ms, rng = self.consensus, self._adapters.now_ms, self._adapters.rng
        keys = self._keys
        return NodeContext(
            replica=consensus,
            now_ms=now_ms,
            rng=rng,
            access=Access(
                consensus,
                lambda: keys.signing,
                lasting=keys.lasting,
                now_ms=now_ms,
                clock=trio.current_time,
                rng=rng,
                open_secret=self._catalogs.secrets.open,
                providers=self._providers,
            ),
            keys=keys,
            join_info=self._admission.join_info,
            operations=self.operations,
            bundle=self._bundles.make,
            linearizable_read=consensus.linearizable_read,
            audit=self.audit_writer.note,
            offload=self._adapters.offload,
            plain_http=identity.api_tls.plain_http,
            problems=self.problems,
            refusals=self._invalid_inputs.counts,
            lost=lambda: self._names.lost,
            slow_steps=self._adapters.slow_steps,
            dns_counts=lambda: self._names.counts,
            usages=self._usages,
            usage_history=self._history,
            volumes=self._volumes,
            images=self._images,
            repositories=self._repositories,
            catalogs=self._catalogs,
            cluster_secrets=self._catalogs.secrets,
            alerts=self._post,
            clouds=self._machines,
            orchestrator=self._orchestrator,
            has_own_certificate=isinstance(self._api_certificate, OwnFiles),
            balancers=self._counters,
            wheels=self._wheels,
            rejoin=self._rejoiner.rejoin if self._rejoiner else None,
            lookups=self._lookups,
            join_secrets=self._join_secrets,
            comparer=self._comparer,
            backups=self._backups,
            restored=self._restored,
            logs=MergedLogs(self._streams, consensus),
        )

    def _is_healthy(self) -> bool:
        """Whether this host is active, has a leader, serves names and the overlay, and has no part that fails."""
        is_active = self.host_reporter.is_reported.is_set() and self.consensus.stale_since is None
        has_overlay = self._overlay_loop is None or self._overlay_loop.ready.is_set()
        has_fault = self.consensus.problem is not None or bool(self._adapters.supervisor.alarms)
        return is_active and has_overlay and self._names.is_served and not has_fault

    def _on_state(self, state: State, changes: Sequence[Change]) -> None:
        before, self._woken_for = self._woken_for, state
        if before is not None and before.feature_level != state.feature_level:
            self._agent.report_again()
        self.parts.wake(*changed_topics(self.me, before, state, changes))

    def _on_member(self, event: Event) -> None:
        self.link.hint_changed(event.member.node)
        self.parts.wake("gossip")

    def _connect_to_voters(self) -> None:
        voters = set(self.consensus.raft.config.voters)
        self.link.keep_warm(voters - {self.me} if self.me in voters else ())

    async def _join_cluster(self, *, task_status: trio.TaskStatus[None]) -> None:
        self._join_gossip()
        await self.consensus.wait_state()
        task_status.started()

    def _join_gossip(self) -> None:
        """Contact the addresses that are saved in the identity, and those in the state."""
        hosts = self.consensus.state.hosts.values() if self.consensus.has_state else ()
        known = [(host.address, host.peer_port) for host in hosts if host.state != "removed" and host.node != self.me]
        self.gossip.join(tuple(dict.fromkeys((*self.identity.current.seeds, *known)))[:MAX_SEEDS])

    def _host_of(self, node: NodeId) -> Host | None:
        return host_of_node(self.consensus.state, node) if self.consensus.has_state else None

    def _address_of(self, node: NodeId) -> tuple[str, int] | None:
        """Return the address that a node gossips, or has told this one, or else the one in the state."""
        if (address := self.gossip.address_of(node) or self._restored.introduced.get(node)) is not None:
            return address
        return (host.address, host.peer_port) if (host := self._host_of(node)) and host.address else None

    def _now(self) -> float:
        return self._adapters.now_ms() / 1000

    async def _has_lost_rules(self) -> bool:
        look = self._adapters.has_lost_rules
        return look is not None and bool(await self._adapters.offload(look))


def meta_of(identity: Identity) -> Meta:
    """Return what gossip says about this node."""
    return Meta(
        name=identity.name,
        address=identity.address,
        port=identity.peer_port,
        api_port=identity.api_port,
        feature_level=FEATURE_LEVEL,
        environment=identity.environment_id,
        version=VERSION,
    )


def removal_alarms(refused_by: Collection[NodeId], view: ConsensusView) -> tuple[str, ...]:
    """Tell a host that was removed while it was down: there is no leader for it, and most other voters refuse it.

    Not all: those that it remembers may have been removed too.
    """
    others = {*view.voters} - {view.node}
    if view.stale_since is None or 2 * len(others & {*refused_by}) <= len(others):
        return ()
    advice = "`node leave --force` removes what is left of it here; then join again"
    return (f"THE OTHER HOSTS REFUSE THIS ONE: it was removed from the cluster; {advice}",)
