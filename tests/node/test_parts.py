"""Each part of the daemon fails once in the middle of its work, is restarted, and then completes that work.

The error comes through a port that the part was given.  A new part needs a scene here.
"""

import re
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from math import inf
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any, cast

import msgspec
import pytest
import trio
from trio.testing import MockClock, memory_stream_pair

from dns.control import ServerOptions
from node import daemon
from node.api.audit.writer import AuditWriter
from node.api.forwarding import ApiForwarder
from node.api.serving import ApiServing
from node.api.sockets.feed import Feed
from node.auth.providers.calls import ProviderCalls
from node.auth.providers.confirmations import AccountConfirmer
from node.capabilities.alerts.dispatcher import AlertDispatcher
from node.capabilities.balancers.part import Balancers
from node.capabilities.catalog.part import Catalogs
from node.capabilities.catalog.store import ArchiveStore
from node.capabilities.git_deploys.deployer import GitDeployer
from node.capabilities.images.local_images import LocalImages
from node.capabilities.images.puller import ImagePuller
from node.capabilities.keys.ca_rotator import CaRotator
from node.capabilities.keys.cluster_secrets import ClusterSecrets
from node.capabilities.keys.key_rotator import KeyRotator
from node.capabilities.keys.secret_keys import KeyDistributor
from node.capabilities.keys.shared_keys import SharedKeys
from node.capabilities.keys.text_resealer import TextResealer
from node.capabilities.logs.part import LogKeeper
from node.capabilities.logs.store import LogFolder
from node.capabilities.monitoring.plan.problems.problem import Problem as AnyProblem
from node.capabilities.monitoring.problem_reporter import ProblemReporter
from node.capabilities.redeploys.redeployer import Redeployer
from node.capabilities.self_upgrade.fallback import UpgradeFallback
from node.capabilities.state_backups.restored import RestoredHosts
from node.capabilities.volumes.backups.part import VolumeBackups
from node.capabilities.volumes.contents import ContentWatch
from node.capabilities.volumes.inventory import VolumeInventory
from node.capabilities.volumes.mover import VolumeMover
from node.capabilities.volumes.search import VolumeSearch
from node.capabilities.volumes.standbys.part import Standbys
from node.capabilities.volumes.standbys.transfer import SnapshotTransfers
from node.commands import (
    AddCatalogSource,
    AdmitPerson,
    AdvanceRedeploy,
    CreateEnvironment,
    CreateService,
    CreateStack,
    DraftProvider,
    RedeployStack,
    ReportHostUpgrade,
    RotateCa,
    RotateKeys,
    SetGitSource,
    UpdateHost,
    UpdateService,
)
from node.config import Folders
from node.consensus.driver import Consensus
from node.consensus.leader_loop import LeaderLoop
from node.consensus.quota_watch import QuotaWatch
from node.engine.memory import MemoryEngine
from node.host.agent import Agent
from node.host.database_watch import DatabaseWatch
from node.host.disk_watch import DiskWatch
from node.host.engine_health import EngineHealth
from node.host.health_checks import HealthChecks
from node.membership.api_certificate import FileCertificateSource
from node.membership.conversation import OtherCaError
from node.membership.fence import Fence
from node.membership.probes import ProbeService
from node.membership.readmission import Rejoiner
from node.model import (
    DEFAULT_ENVIRONMENT_ID,
    AlertMessage,
    AlertReceiver,
    ExternalIdentity,
    HealthCheck,
    Issuer,
    NextCa,
)
from node.network.names.zone_feeder import ZoneFeeder
from node.network.overlay.reconciler import OverlayLoop
from node.peers.datagrams import UdpDatagrams
from node.peers.rpc import LinkDownError, PeerCaller
from node.peers.streams import Streams
from node.plan.host.recovery import GIVEN_UP
from node.plan.leader.quotas.usage import ROWS_PER_STEP
from node.ports import DiskSpace, EngineError, EngineVolume
from node.runtime.supervisor import Supervisor
from node.runtime.wakeup import Wakeup
from node.state.secrets import keys_of
from node.state.tables.health import container_health
from node.state.texts.cipher import TextCipher, key_number
from node.store.errors import StoreFailedError
from node.store.files import CorruptFileError
from protocol.messages import Kind
from protocol.pki import certificate_to_der
from tests.fakes.balancers import EMPTY, balancing
from tests.fakes.catalogs import COPY
from tests.fakes.consensus import (
    ME,
    Voter,
    founded_disk,
    leading_alone,
    make_consensus,
    now_ms,
    run_here,
    running,
    two_voters,
)
from tests.fakes.directory import SERVICE_PASSWORD, FakeDirectory
from tests.fakes.metadata import MetadataHost
from tests.fakes.overlay import OverlayInMemory
from tests.fakes.peers import LoopbackLink
from tests.fakes.replica import FakeReplica
from tests.fakes.sites import Site
from tests.fakes.states import grown, launch, node_id, with_service, with_stack
from tests.node.api.audit.test_writer import entry, rows
from tests.node.api.client import context_of, find_silent
from tests.node.api.sockets.log_scene import LogScene
from tests.node.api.sockets.test_streaming import NoLink
from tests.node.api.sockets.test_subscribe import Node, heard, names
from tests.node.capabilities.alerts.alert_site import Lead, add_receiver, problem
from tests.node.capabilities.clouds.test_machines import CloudSite
from tests.node.capabilities.images import test_puller as test_image_puller
from tests.node.capabilities.keys import test_secret_keys
from tests.node.capabilities.metadata import test_server as test_metadata
from tests.node.capabilities.monitoring.test_usage_history import history_of, samples
from tests.node.capabilities.orchestrators.test_part import READY, KeptHost
from tests.node.capabilities.self_upgrade import test_upgrader
from tests.node.capabilities.state_backups.test_part import BackingUp
from tests.node.capabilities.state_backups.test_restore import after_restore
from tests.node.capabilities.volumes.test_contents import VolumeReplica
from tests.node.consensus.test_quota_watch import crowded
from tests.node.host import host_parts
from tests.node.host.test_agent import SharedEngine, until
from tests.node.http.server.test_server import ask as ask_server
from tests.node.membership import test_api_certificate as certificates
from tests.node.membership.test_claims import make_claims
from tests.node.network.names.test_zone_feeder import METADATA, FakeServer
from tests.node.network.overlay.test_tunnel_health import Tunnel
from tests.node.peers.certificates import NOW
from tests.node.peers.test_gossip import A, B, knows, make_speaker
from tests.node.plan.host.test_missing_data import volume
from tests.node.plan.host.test_overlay import bare_host
from tests.node.plan.leader.test_self_upgrade import START as UPGRADE
from tests.node.state.tables import (
    test_health,
    test_standbys,
    test_volume_backups as test_volume_tasks,
    test_volume_moves,
)
from tests.node.state.tables.test_pull_tasks import ask as ask_pull
from tests.node.test_assembly import new_node

STACK = CreateStack(uuid="stack", environment_id=DEFAULT_ENVIRONMENT_ID, name="shop")


class Fault:
    """Makes the next call fail, or the next use of a port's attribute, once it is armed."""

    def __init__(self, error: BaseException | None = None) -> None:
        self.error = error or KeyError("planted")
        self.is_armed = False

    def strike(self) -> None:
        if self.is_armed:
            self.is_armed = False
            raise self.error

    def before(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Return the function with this fault before it."""

        def call(*args: Any, **named: Any) -> Any:
            self.strike()
            return function(*args, **named)

        return call

    def within(self, port: object, attribute: str) -> Any:
        """Return the port with this fault before one of its attributes."""
        fault = self

        class Faulty:
            def __getattr__(self, name: str) -> Any:
                if name == attribute:
                    fault.strike()
                return getattr(port, name)

        return Faulty()


@asynccontextmanager
async def supervised(
    name: str, run: Callable[..., Awaitable[None]], supervisor: Supervisor | None = None
) -> AsyncIterator[None]:
    """Run a part inside the block, in which it fails once; if a supervisor is given, `run` already uses it."""
    start = run
    if supervisor is None:
        supervisor = Supervisor()
        start = partial(supervisor.run, name, run)
    raised: set[str] = set()

    async def watch() -> None:
        """An alarm ends by itself, and time jumps while a part waits for a thread."""
        while True:
            raised.update(supervisor.alarms)
            await trio.sleep(10)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch)
        await nursery.start(start)
        yield
        assert {alarm.split(",")[0] for alarm in (*raised, *supervisor.alarms)} == {f"the part {name} has failed once"}
        nursery.cancel_scope.cancel()


async def strike(fault: Fault, wakeup: Wakeup | None = None) -> None:
    """Make the part fail."""
    fault.is_armed = True
    if wakeup is not None:
        wakeup.set()
    await until(lambda: not fault.is_armed, seconds=4000)


async def create_service(consensus: Consensus) -> None:
    stack = (await consensus.submit(STACK)).id
    service = CreateService(uuid="service", stack_id=stack, name="web", launch=launch(), scale=1, start_on_create=True)
    await consensus.submit(service)


def make_leader_loop(consensus: Any) -> LeaderLoop:
    leader_loop = LeaderLoop(ME, consensus, dead_since=dict, plan_seals=lambda state: (), now_ms=now_ms, rng=Random(3))
    consensus.listen(lambda state, changes: leader_loop.wakeup.set())
    return leader_loop


async def leader_plans(folder: Path) -> None:
    fault = Fault()
    async with leading_alone() as consensus:
        leader_loop = make_leader_loop(fault.within(consensus, "leads_currently"))
        async with supervised("leader loop", leader_loop.run):
            await strike(fault, leader_loop.wakeup)
            await create_service(consensus)
            await until(lambda: bool(consensus.state.containers))


async def overlay_is_made_and_removed(folder: Path) -> None:
    fault, overlay, engine = Fault(), OverlayInMemory(bare_host()), MemoryEngine(now_ms)
    async with leading_alone() as consensus:
        faulty = fault.within(overlay, "apply")
        part = OverlayLoop(ME, lambda: "192.0.2.1", bytes(32), consensus, engine, faulty)
        fault.is_armed = True
        async with supervised("overlay", part.run):
            await until(part.ready.is_set)
            assert engine.networks
            await part.remove()
            assert not engine.networks


async def agent_does_again_what_was_cut_off(folder: Path) -> None:
    fault, engine = Fault(), SharedEngine(now_ms, creation_takes=5)
    async with leading_alone() as consensus, trio.open_nursery() as nursery:
        await nursery.start(make_leader_loop(consensus).run)
        ready = trio.Event()
        ready.set()
        agent = Agent(ME, consensus, fault.within(engine, "list_containers"), ready=ready, now_ms=now_ms)
        consensus.listen(lambda state, changes: agent.wakeup.set())
        async with supervised("agent", agent.run):
            await create_service(consensus)
            await until(lambda: any(one.busy for one in agent._memory.attempts.values()))
            await strike(fault, agent.wakeup)
            assert not await engine.list_containers()
            await until(lambda: [row.seen.status for row in consensus.state.containers.values()] == ["running"])
        nursery.cancel_scope.cancel()


async def balancer_gets_its_files_and_loses_them(folder: Path) -> None:
    async def at_once(function: Callable[..., Any], *arguments: Any) -> Any:
        return function(*arguments)

    fault, replica = Fault(), FakeReplica(balancing(EMPTY))
    with tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
        root, lost = Path(memory) / "balancers", fault.before(frozenset)
        part = Balancers(
            node_id(1), replica, MemoryEngine(now_ms), root, lambda: True, lost, lambda: None, b"", at_once
        )
        fault.is_armed = True
        async with supervised("load balancers", part.run):
            await until(lambda: bool(list(root.glob("*/config/haproxy.cfg"))))
            await until(lambda: "does not answer" in part.problems().get("s100_1", ""), seconds=30)
            part.replica = FakeReplica(EMPTY)
            await until(lambda: not root.exists() and not part.problems())


async def cluster_hears_of_an_engine_that_is_down(folder: Path) -> None:
    fault, engine = Fault(), MemoryEngine(now_ms)
    async with leading_alone() as consensus:
        agent = Agent(ME, consensus, engine, ready=trio.Event(), now_ms=now_ms)
        async with supervised("engine health", EngineHealth(ME, consensus, fault.within(engine, "ping"), agent).run):
            await strike(fault)
            engine.is_up = False
            await until(lambda: [host.engine_trouble for host in consensus.state.hosts.values()] == ["down"])


async def cluster_hears_of_an_alarm(folder: Path) -> None:
    fault = Fault()
    async with leading_alone() as consensus:
        reporter = ProblemReporter(ME, consensus, now_ms, fault.before(lambda: ["it burns"]))
        async with supervised("problem reporter", reporter.run):
            await strike(fault)
            await until(lambda: all(host.alarms for host in consensus.state.hosts.values()), seconds=60)


async def cluster_hears_of_a_full_disk(folder: Path) -> None:
    fault, engine = Fault(), MemoryEngine(now_ms)
    async with leading_alone() as consensus:
        watch = DiskWatch(ME, consensus, fault.within(engine, "disk_space"))
        fault.is_armed = True
        async with supervised("disk watch", watch.run):
            engine.space = DiskSpace(total_bytes=100, free_bytes=0)
            await until(lambda: [host.disk_is_full for host in consensus.state.hosts.values()] == [True], seconds=60)


async def second_server_raises_an_alarm(folder: Path) -> None:
    fault, engine = Fault(), MemoryEngine(now_ms)
    watch = DatabaseWatch(fault.within(engine, "find_second_servers"))
    async with supervised("database watch", watch.run):
        await strike(fault)
        engine.second_servers = [["old", "r-shop_db_1"]]
        await until(lambda: "old and r-shop_db_1" in "".join(watch.part.alarms()), seconds=60)
        engine.second_servers = ()
        await until(lambda: not watch.part.alarms(), seconds=60)


async def written_volume_is_reported(folder: Path) -> None:
    fault, replica = Fault(), VolumeReplica(volume("db"))
    engine = MemoryEngine(now_ms, volumes={"db": set()})
    async with supervised(
        "volume contents", ContentWatch(node_id(1), replica, fault.within(engine, "inspect_data")).run
    ):
        await strike(fault)
        engine.volumes["db"].add("row")
        await until(lambda: replica.state.volumes[1].content == "data")


async def hosts_are_asked_for_a_volume(folder: Path) -> None:
    async def find(hosts: Sequence[Any], names: set[str]) -> dict[int, dict[str, EngineVolume]]:
        return {host.id: {"db": EngineVolume("db", is_own=False)} for host in hosts}

    fault = Fault()
    async with leading_alone() as consensus:
        search = VolumeSearch(consensus, fault.within(SimpleNamespace(find=find), "find"))
        stack, config = (await consensus.submit(STACK)).id, launch(data_volumes=("db:/data",))
        await consensus.submit(CreateService(uuid="db", stack_id=stack, name="db", launch=config, start_on_create=True))
        fault.is_armed = True
        async with supervised("volume search", search.run):
            await until(lambda: [row.found_host_ids for row in consensus.state.volumes.values()] == [(1,)])


async def log_of_a_removed_container_is_kept(folder: Path) -> None:
    fault, scene = Fault(), await LogScene().run()
    keeper = scene.keepers[1] = LogKeeper(scene.replica, scene.engines[1], folder, now_ms, fault.before(run_here))
    fault.is_armed = True
    async with supervised("kept logs", keeper.run):
        await trio.sleep(60)
        scene.say(number := await scene.add(1), "last words")
        await scene.remove(number)
        assert [each.origin.container_id for each in LogFolder(folder).load()] == [number]


async def usage_is_kept(folder: Path) -> None:
    fault = Fault()
    history = await history_of(folder)
    history.read_host = fault.before(history.read_host)
    async with supervised("usage history", history.run):
        await strike(fault)
        await trio.sleep(200)
        assert await samples(history, "host", "hour")


async def cluster_hears_of_a_tunnel_that_is_down(folder: Path) -> None:
    fault, tunnel = Fault(), Tunnel()
    async with supervised("tunnel health", replace(tunnel.health, answers=fault.before(tunnel.answers)).run):
        await strike(fault)
        await until(lambda: tunnel.is_down, seconds=60)


async def health_of_containers_is_told(folder: Path) -> None:
    fault, replica = Fault(), test_image_puller.Replica(test_health.checked(hosts=2))

    async def ask(address: str, check: HealthCheck) -> str | None:
        await trio.sleep(1)
        return None

    async with trio.open_nursery() as others:
        parts = [HealthChecks(node_id(number), cast(Consensus, replica), lambda: 0.5, ask) for number in (1, 2)]
        await others.start(parts[1].run)
        parts[0].ask = fault.before(ask)
        async with supervised("health checks", parts[0].run):
            await strike(fault)
            await until(lambda: container_health(replica.state.containers[1]) == "healthy")
            others.cancel_scope.cancel()


async def pull_that_was_cut_off_begins_again(folder: Path) -> None:
    fault, replica = Fault(), test_image_puller.Replica(grown(1))
    engine = test_image_puller.SlowEngine(replica.now_ms, images=set(), pullable={"nginx"})
    image_puller = ImagePuller(node_id(1), fault.within(replica, "state"), engine)
    async with supervised("image puller", image_puller.run):
        replica.apply(ask_pull("nginx"))
        image_puller.wakeup.set()
        await until(lambda: engine.under_way == 1)
        await strike(fault, image_puller.wakeup)
        await until(lambda: [pull.status for pull in replica.ended()] == ["done"], seconds=200)
        assert engine.pulls == ["nginx"] * 2


async def git_deployment_goes_on(folder: Path) -> None:
    fault, replica = Fault(), FakeReplica()
    secrets = ClusterSecrets(b"", replica, Random(1))
    part = GitDeployer(fault.within(replica, "state"), lambda: True, secrets, bytes, "", replica.now_ms)
    async with supervised("git deployer", part.run):
        await strike(fault, part.wakeup)
        stack_id = replica.apply(STACK).id
        # Its issuer is gone, so the redeploy fails without a process.
        replica.apply(SetGitSource(id=stack_id, uuid="g", url="https://git.example/a", issuer=Issuer(account_id=99)))
        replica.apply(AdvanceRedeploy(id=stack_id, number=1))
        part.wakeup.set()
        await until(lambda: replica.state.stacks[stack_id].running_redeploy is None)


async def redeploy_goes_on(folder: Path) -> None:
    fault, replica = Fault(), FakeReplica()
    part = Redeployer(fault.within(replica, "state"), lambda: True, replica.now_ms, Random(1))
    async with supervised("redeployer", part.run):
        await strike(fault, part.wakeup)
        replica.apply(RedeployStack(id=replica.apply(STACK).id))
        part.wakeup.set()
        await until(lambda: all(row.redeploy and row.redeploy.ended for row in replica.state.stacks.values()))


async def backup_gets_its_answer(folder: Path) -> None:
    fault, replica = Fault(), test_volume_tasks.with_database()
    backups = VolumeBackups(
        node_id(1),
        fault.within(replica, "state"),
        MemoryEngine(replica.now_ms),
        None,
        b"",
        Folders(),
        folder,
        lambda: True,
        replica.now_ms,
        Random(1),
        trio.to_thread.run_sync,
    )
    async with supervised("volume backups", backups.run):
        await strike(fault, backups.wakeup)
        replica.apply(test_volume_tasks.task())
        backups.wakeup.set()
        await until(lambda: all(row.finished for row in replica.state.volume_tasks.values()))


async def upgrade_is_followed(folder: Path) -> None:
    fault, replica = Fault(), test_upgrader.Replica(grown(1))
    upgrader = test_upgrader.upgrader_of(fault.within(replica, "state"), folder, folder)
    async with supervised("upgrader", upgrader.run):
        await strike(fault, upgrader.wakeup)
        replica.apply(UPGRADE)
        await until(lambda: replica.status == "manual")


async def failed_upgrade_is_rolled_back(folder: Path) -> None:
    fault, replica = Fault(), test_upgrader.Replica(grown(2))
    fallback = UpgradeFallback(fault.within(replica, "state"))
    async with supervised("upgrade fallback", fallback.run):
        await strike(fault, fallback.wakeup)
        release = msgspec.structs.replace(UPGRADE.release, feature_level=replica.state.feature_level + 1)
        replica.apply(msgspec.structs.replace(UPGRADE, release=release))
        for host, status in ((1, "done"), (2, "failed")):
            replica.apply(ReportHostUpgrade(node=node_id(host), number=1, status=status, message="broken"))
        await until(lambda: replica.state.cluster.upgrade.state == "rolling-back")
        assert replica.state.cluster.upgrade.message == "h2: broken"


async def volumes_are_measured(folder: Path) -> None:
    fault, replica = Fault(), test_image_puller.Replica(grown(1))
    engine = MemoryEngine(now_ms, named_volumes={"db": EngineVolume("db", True, 7)})
    part = VolumeInventory(replica, fault.within(engine, "measure_volumes"), link := LoopbackLink(node_id(1)))
    link.serve(part.part)
    async with supervised("volumes", part.run):
        fault.is_armed = True
        for _ in range(2):
            await part.refresh(replica.state.hosts.values())
            await trio.sleep(2)
        assert part.latest(1) == engine.named_volumes


async def local_images_are_looked_at(folder: Path) -> None:
    replica = FakeReplica(with_service(with_stack(grown(1)), launch=launch(image_uuid="docker:corral.internal/a:1")))
    fault, store = Fault(), MemoryEngine(now_ms).local_images
    part = LocalImages(
        node_id(1), replica, fault.within(store, "find"), cast(Any, NoLink()), cast(Any, None), now_ms, cast(Any, None)
    )
    async with supervised("local images", part.run):
        for _ in range(2):
            fault.is_armed = True
            await until(lambda: not fault.is_armed, seconds=200)
            fault.error = EngineError("unavailable", "planted")


async def rest_of_a_move_is_deleted(folder: Path) -> None:
    fault, replica = Fault(), FakeReplica(test_volume_moves.cancelled())
    engine = MemoryEngine(now_ms, volumes={"db": {"half"}}, volume_makers={"db": test_volume_moves.UUID})
    agent = Agent(node_id(2), cast(Any, replica), engine, now_ms=now_ms)
    part = VolumeMover(node_id(2), replica, fault.within(engine, "copier"), agent, cast(Any, None), cast(Any, None))
    fault.is_armed = True
    async with supervised("volume mover", part.run):
        await until(lambda: not replica.state.hosts[2].holds)
        assert not engine.volumes


async def snapshot_is_taken(folder: Path) -> None:
    fault, replica = Fault(), FakeReplica(test_standbys.with_standby())
    engine = MemoryEngine(now_ms, volumes={"db": {"row"}})
    transfers = SnapshotTransfers(node_id(1), replica, fault.within(engine, "pool"), cast(Any, None), now_ms)
    replica.apply(UpdateHost(id=2, labels={}))
    part = Standbys(node_id(1), replica, transfers, cast(Any, None), lambda: True, Random(1))
    fault.is_armed = True
    async with supervised("standbys", part.run):
        await until(lambda: bool(replica.state.standbys[1].snapshots))


async def names_are_published(folder: Path) -> None:
    fault, server = Fault(), FakeServer()
    async with leading_alone() as consensus:
        dead = fault.before(frozenset)
        part = ZoneFeeder(ME, consensus, dead, ServerOptions(folder), now_ms, Wakeup(), find_server=server.find)
        async with supervised("names", part.run):
            await strike(fault, part.wakeup)
            await until(lambda: bool(server.zones))
            assert METADATA in server.zones[-1].names


async def host_says_what_it_is(folder: Path) -> None:
    fault = Fault()
    async with leading_alone() as consensus:
        host = host_parts.HostParts(folder, NOW.timestamp(), consensus)
        host.reporter.engine = fault.within(host.engine, "version")
        fault.is_armed = True
        async with supervised("host facts", host.reporter.run):
            await until(host.reporter.is_reported.is_set)


async def host_certificate_is_renewed(folder: Path) -> None:
    async def answer(kind: Kind, payload: bytes) -> bytes:
        if kind is not Kind.RENEW:
            raise LinkDownError("not answered here")
        return certificate_to_der(host_parts.sign(host_parts.decode_renewal(payload)))

    fault = Fault()
    async with host_parts.following(folder) as host:
        assert host.follower is not None
        host.follower.transport.answer = answer
        host.now = host_parts.due_at(host.identity) + 1
        host.renewal.now = fault.before(host.renewal.now)
        fault.is_armed = True
        async with supervised("host certificate", host.renewal.run):
            await until(lambda: host.credentials.reloads == 1)


async def step_of_a_ca_rotation_is_planned(folder: Path) -> None:
    fault, new = Fault(), NextCa(certificate=b"new", sealed_keys={ME: b"key"})
    async with leading_alone() as consensus:
        host = host_parts.HostParts(folder, NOW.timestamp(), consensus)
        admission = SimpleNamespace(generate_ca=fault.before(lambda state, has_key: new))
        rotator = CaRotator(consensus, cast(Any, None), cast(Any, admission), host.renewal)
        await consensus.submit(RotateCa())
        fault.is_armed = True
        async with supervised("CA rotation", rotator.run):
            await until(lambda: consensus.state.cluster.ca_step == 2)


async def locked_out_host_says_why(folder: Path) -> None:
    async def connect(peers: object, ca_pem: str) -> Any:
        raise OtherCaError

    fault = Fault()
    async with running(make_consensus(two_voters())) as consensus:
        host = host_parts.HostParts(folder, NOW.timestamp(), consensus)
        seat = SimpleNamespace(raft=consensus.raft, state=grown(2))
        rejoiner = Rejoiner(cast(Any, seat), host.renewal, fault.before(connect))
        fault.is_armed = True
        async with supervised("rejoining", rejoiner.run):
            await until(lambda: bool(rejoiner.alarms))


async def others_are_remembered(folder: Path) -> None:
    fault = Fault()
    async with leading_alone() as consensus:
        host = host_parts.HostParts(folder, NOW.timestamp(), consensus)
        members = {node: host_parts.view(node, status) for node, status in host_parts.MEMBERS}
        consensus._context.members = fault.before(lambda: members)
        async with supervised("known hosts", host.addresses.track_others):
            await strike(fault)
            await until(lambda: bool(host.saved.seeds))


async def new_address_is_followed(folder: Path) -> None:
    fault, told = Fault(), []
    async with leading_alone() as consensus:
        host = host_parts.HostParts(folder, NOW.timestamp(), consensus)
        host.addresses.find_address = fault.before(lambda identity: "192.0.2.77")
        host.addresses.on_address = lambda: told.append(host.local_identity.current.address)
        fault.is_armed = True
        async with supervised("host address", host.addresses.track_own):
            await until(lambda: told == ["192.0.2.77"])


async def audit_log_is_written(folder: Path) -> None:
    fault, replica = Fault(), FakeReplica()
    audit_writer = AuditWriter(replica.consensus.node, fault.within(replica, "submit"))
    async with supervised("audit writer", audit_writer.run):
        audit_writer.note(entry())
        await strike(fault)
        await until(lambda: len(rows(replica)) == 1)


async def fence_is_saved(folder: Path) -> None:
    fault = Fault()
    async with leading_alone() as consensus:
        fence = Fence(consensus, folder / "fenced", fault.before(run_here), lambda: None)
        async with supervised("fence", fence.run):
            fault.is_armed = True
            fence.note_refusal(f"h1 {GIVEN_UP}")
            await until((folder / "fenced").exists)


async def environment_is_given_its_key(folder: Path) -> None:
    fault = Fault()
    async with leading_alone() as consensus:
        key_distributor = KeyDistributor(
            ME, test_secret_keys.SEAL_PRIVATE, fault.within(consensus, "is_current"), Random(5)
        )
        async with supervised("secret keys", key_distributor.run):
            await strike(fault, key_distributor.wakeup)
            await consensus.submit(test_secret_keys.admitted(1, test_secret_keys.SEAL_PRIVATE))
            key_distributor.wakeup.set()
            await until(lambda: bool(keys_of(consensus.state, DEFAULT_ENVIRONMENT_ID)))


async def domain_is_given_a_certificate(folder: Path) -> None:
    fault, site = Fault(), Site(hosts=1)
    certifier = site.certifier(1, None, fault.before(site.now_ms))
    async with supervised("domain certificates", certifier.run):
        await strike(fault, certifier.wakeup)
        site.publish("shop.example.com")
        await until(lambda: bool(site.state.domain_certificates))


async def backup_is_made(folder: Path) -> None:
    fault, hosts = Fault(), BackingUp()
    hosts.schedule(folder)
    hosts.each[1].offload = fault.before(hosts.each[1].offload)
    fault.is_armed = True
    async with supervised("state backups", hosts.each[1].run):
        await until(lambda: hosts.makers == ["h1"])


async def host_of_a_backup_learns_where_its_leader_is(folder: Path) -> None:
    fault, me, state = Fault(), FakeReplica().consensus.node, after_restore(grown(2), is_paused=True)
    state = msgspec.structs.replace(state, hosts={**state.hosts, 1: msgspec.structs.replace(state.hosts[1], node=me)})

    class Direct:
        async def request(self, node: str, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
            fault.strike()
            return await other.part.handlers[kind](PeerCaller(me, "192.0.2.9"), payload)

    leader, other = (
        RestoredHosts(me, FakeReplica(state), MemoryEngine(now_ms), Direct(), run_here, find_silent) for _ in "ab"
    )
    fault.is_armed = True
    async with supervised("restored hosts", leader.run):
        await until(lambda: other.introduced == {me: ("192.0.2.1", 8090)})


async def api_certificate_is_shown(folder: Path) -> None:
    fault, leader = Fault(), certificates.Leader()
    signed = certificates.make(folder, leader)
    signed.names = fault.before(signed.names)
    fault.is_armed = True
    async with supervised("API certificate", signed.run):
        await until(lambda: signed.shown.certificate is not None, seconds=4000)
    own = FileCertificateSource(folder / "api.pem", folder / "api.pem", fault.before(leader.now))
    async with supervised("API certificate", own.run):
        await strike(fault)
        await until(lambda: own.shown.certificate is not None, seconds=4000)  # Time jumps while threads read.


async def subscribers_are_told_what_broke_off(folder: Path) -> None:
    class Odd(BaseException):
        """An error that the feed does not catch; it survives all known ones."""

    fault = Fault(Odd())

    async with trio.open_nursery() as nursery:
        one = Node(nursery)

        async def run(*, task_status: trio.TaskStatus[None]) -> None:
            try:
                await one.feed.run(task_status=task_status)
            except* Odd:
                raise KeyError("planted") from None

        one.feed.now_ms = fault.before(one.feed.now_ms)
        async with supervised("feed", run):
            peer = await one.open()
            fault.is_armed = True
            one.with_shop()
            assert names(await heard(peer, 2)) == [("environment", "1e1"), ("service", "1s1")]
        nursery.cancel_scope.cancel()


class MemoryListener(trio.abc.Listener[trio.abc.Stream]):
    """Takes the streams that a test sends; one of them may fail."""

    def __init__(self, streams: trio.MemoryReceiveChannel[trio.abc.Stream], fault: Fault) -> None:
        self._streams, self._fault = streams, fault

    async def accept(self) -> trio.abc.Stream:
        stream = await self._streams.receive()
        self._fault.strike()
        return stream

    async def aclose(self) -> None:
        await self._streams.aclose()


async def api_answers_on_new_listeners(folder: Path) -> None:
    fault, clients = Fault(), []

    async def listen() -> Sequence[trio.abc.Listener[trio.abc.Stream]]:
        send, receive = trio.open_memory_channel[trio.abc.Stream](1)
        clients.append(send)
        return [MemoryListener(receive, fault)]

    replica = FakeReplica()
    feed, streams = Feed(now_ms, lambda: replica.applied_index), Streams(ME, replica, MemoryEngine(now_ms), NoLink())
    forwarder = ApiForwarder(replica, streams, lambda: False)
    part = ApiServing(context_of(replica), feed, streams, forwarder, None).part(listen, trio.Event())
    assert part.run is not None
    async with supervised(part.name, part.run):
        fault.is_armed = True
        await clients[0].send(memory_stream_pair()[1])
        await until(lambda: len(clients) == 2)
        ours, theirs = memory_stream_pair()
        await clients[1].send(theirs)
        assert "200 OK" in await ask_server(ours, "GET /v1/join HTTP/1.1\r\nHost: h\r\n\r\n")


async def addresses_are_guarded(folder: Path) -> None:
    fault, host = Fault(), MetadataHost(FakeReplica(test_metadata.shop()))
    host.guard.bridge = fault.within(host.bridge, "load")
    fault.is_armed = True
    async with supervised("address guard", host.guard.run):
        assert await host.guard.cover("10.42.1.2")


async def metadata_is_served(folder: Path) -> None:
    fault, host = Fault(), MetadataHost(FakeReplica(test_metadata.shop()))
    host.guard.bridge = fault.within(host.bridge, "listen")
    fault.is_armed = True
    async with supervised("metadata", host.server.run), trio.open_nursery() as nursery:
        await nursery.start(host.guard.run)
        nursery.start_soon(host.replica.submit, UpdateService(id=1, scale=3))
        assert await host.text(test_metadata.WEB, "/latest/self/service/scale?wait=true&value=2") == "3"
        nursery.cancel_scope.cancel()


async def states_are_compared(folder: Path) -> None:
    fault = Fault()
    async with leading_alone() as consensus:
        state_check = consensus._group.state_check
        state_check.context = fault.within(state_check.context, "raft")
        async with supervised("state check", idle, consensus.supervisor):
            await strike(fault)
            await create_service(consensus)
            await until(lambda: state_check.compared > 0, seconds=200)


async def usage_is_counted(folder: Path) -> None:
    fault, watch, state = Fault(), QuotaWatch(), crowded(5 * ROWS_PER_STEP)
    async with supervised("quotas", watch.run):
        watch.note(state, ())
        watch.usage = fault.within(watch.usage, "catch_up")
        await strike(fault)
        await until(lambda: not watch.usage.is_behind)
        assert watch.usage.share(DEFAULT_ENVIRONMENT_ID).rows["containers"] == 5 * ROWS_PER_STEP


async def snapshot_is_made(folder: Path) -> None:
    fault = Fault()
    async with running(make_consensus(founded_disk(), snapshot_every=10)) as consensus:
        snapshots = consensus._snapshots
        snapshots.offload = fault.before(snapshots.offload)
        fault.is_armed = True
        async with supervised("snapshots", idle, consensus.supervisor):
            for number in range(10):
                await consensus.submit(CreateEnvironment(uuid=f"{number}", name=f"dev{number}"))
            await until(lambda: snapshots.made_at is not None)


async def snapshot_is_loaded(folder: Path) -> None:
    fault = Fault()
    async with leading_alone() as consensus, trio.open_nursery() as nursery:
        snapshots, loaded = consensus._snapshots, list[Callable[..., None]]()
        await snapshots.make()
        snapshots.context = replace(snapshots.context, call=loaded.append)
        snapshots.offload = fault.before(snapshots.offload)
        fault.is_armed = True
        async with supervised("snapshot loading", idle, consensus.supervisor):
            for _ in range(3):  # The core asks again while it has no snapshot.
                snapshots.begin_loading(nursery, consensus.supervisor)
                await trio.sleep(0.1)
            await until(lambda: len(loaded) == 1)


async def others_hear_from_a_leader_with_a_slow_disk(folder: Path) -> None:
    fault, disk, other = Fault(), two_voters(), Voter()
    other.consensus = consensus = make_consensus(disk, other)
    async with running(consensus), trio.open_nursery() as nursery:
        await until(lambda: consensus.leads_currently)
        consensus._context.transport = fault.within(other, "send")
        async with supervised("keepalive", idle, consensus.supervisor):
            disk.slowness = 60.0
            nursery.start_soon(consensus.submit, STACK)
            await trio.sleep(0.01)  # From now on, the driver only waits for the disk.
            await strike(fault)
            struck = trio.current_time()
            await until(lambda: other.heard[-1] > struck, seconds=2)
        nursery.cancel_scope.cancel()


async def leader_wakes_in_time(folder: Path) -> None:
    fault, other = Fault(), Voter()
    other.consensus = consensus = make_consensus(two_voters(), other)
    async with running(consensus):
        await until(lambda: consensus.leads_currently)
        consensus._alarm._ring = fault.before(consensus._alarm._ring)
        async with supervised("timer", idle, consensus.supervisor):
            await strike(fault)
            struck = trio.current_time()
            await until(lambda: other.heard[-1] > struck)


async def members_hear_each_other(folder: Path) -> None:
    fault, a, b = Fault(), await make_speaker(A), await make_speaker(B)
    with a.sock, b.sock:
        async with supervised("gossip", partial(a.gossip.run, fault.within(UdpDatagrams(a.sock), "send"))):
            a.gossip.join([b.address])
            await strike(fault)
            async with trio.open_nursery() as nursery:
                await nursery.start(b.run)
                await until(lambda: knows(a, B, "alive") and knows(b, A, "alive"), seconds=60)
                nursery.cancel_scope.cancel()


async def port_of_the_overlay_is_watched(folder: Path) -> None:
    watched = list[int]()

    class Watching(ProbeService):
        async def _tap(self, port: int) -> None:
            watched.append(port)

    fault, service = Fault(), Watching(overlay_port=51820)
    service._asked = fault.within(service._asked, "wait")
    fault.is_armed = True
    async with supervised("probes", service.run):
        assert service.expect(bytes(32))
        await until(lambda: watched == [51820])


async def start_is_recorded(folder: Path) -> None:
    fault = Fault()
    async with leading_alone() as consensus:
        claims = make_claims(folder, fault.within(consensus, "submit"))
        fault.is_armed = True
        async with supervised("claim", claims.run):
            await until(lambda: consensus.state.hosts[1].start == claims.start)


async def keys_are_rotated(folder: Path) -> None:
    fault = Fault()
    async with leading_alone() as consensus:
        identity = host_parts.HostParts(folder, NOW.timestamp(), consensus).local_identity
        keys = SharedKeys(identity.current, identity.folder.rotation_file, lambda: consensus, now_ms)
        rotator = KeyRotator(identity, keys, fault.within(consensus, "leads_currently"), cast("Any", None), Random(1))
        async with supervised("key rotation", rotator.run):
            await consensus.submit(RotateKeys(cause="gossip"))
            await strike(fault, rotator.wakeup)
            await until(lambda: (keys.applied.number, keys.applied.step) == (1, "done"))


async def texts_are_resealed(folder: Path) -> None:
    fault, cipher = Fault(), TextCipher([bytes(32)])
    async with leading_alone() as consensus:
        await consensus.submit(CreateStack(uuid="a", environment_id=5, name="a", variables={"A": "plain"}))
        stored = consensus.stored_state
        resealer = TextResealer(fault.within(consensus, "submit"), lambda state: cipher)
        async with supervised("resealing", resealer.run):
            due = msgspec.structs.replace(stored.cluster, resealing="plain")
            consensus._machine.install(consensus.applied_index, msgspec.structs.replace(stored, cluster=due))
            await strike(fault, resealer.wakeup)
            await until(lambda: consensus.state.cluster.resealing is None)
        assert key_number(consensus.stored_state.stacks[1].variables["A"]) == 0


async def orchestrator_is_kept(folder: Path) -> None:
    fault, host = Fault(), KeptHost(folder)
    host.part.make_keeper = fault.before(host.part.make_keeper)
    async with supervised("orchestrator", host.part.run):
        fault.is_armed = True
        host.choose("swarm")
        await until(lambda: host.status == READY)


async def catalog_is_refreshed(folder: Path) -> None:
    fault, site = Fault(), Site()
    site.apply(AddCatalogSource(uuid="s", name="shop", url="https://git.example/shop", username="ada", copy=COPY))
    store = ArchiveStore(folder / "catalogs", cast("Any", Silent()), run_here)
    secrets = ClusterSecrets(b"", site, site.rng)
    catalogs = Catalogs(site.consensus.node, fault.within(site, "submit"), store, secrets, site.rng)
    async with supervised("catalogs", catalogs.run):
        await strike(fault)
        await until(lambda: bool(site.state.catalog_sources[1].error), seconds=4000)


async def account_is_confirmed(folder: Path) -> None:
    fault, site = Fault(), Site()
    gone = ExternalIdentity(type="openldap_user", id="gone")
    site.apply(DraftProvider(uuid="p", kind="openldapconfig", settings="{}", realm="example"))
    site.apply(AdmitPerson(uuid="a", provider_id=1, identity=gone, valid_ms=1, sets_up=True))
    directory = FakeDirectory(secret=SERVICE_PASSWORD)
    calls = ProviderCalls(ClusterSecrets(b"", site, site.rng), lambda *config: directory, timeout=inf)
    confirmations = AccountConfirmer(site.consensus.node, fault.within(site, "submit"), calls, site.now_ms)
    async with supervised("confirmations", confirmations.run):
        await strike(fault)
        await until(lambda: not any(row.confirmed_until for row in site.state.external_accounts.values()), seconds=4000)


async def alert_is_sent(folder: Path) -> None:
    fault, site, sent = Fault(), Lead(), list[str]()
    add_receiver(site, "chat")

    async def problems() -> list[AnyProblem]:
        return [problem("disk")]

    async def send(row: AlertReceiver, message: AlertMessage) -> None:
        sent.append(message.status)

    link = cast("Any", Silent())
    alerts = AlertDispatcher(
        fault.within(site, "submit"), problems, send, link, folder / "alerts", run_here, lambda: False
    )
    async with supervised("alerts", alerts.run):
        await strike(fault)
        await until(lambda: sent == ["firing"], seconds=4000)


async def machine_is_created(folder: Path) -> None:
    fault, site = Fault(), CloudSite()
    await site.wish()
    leader = site.leader()
    leader.replica = fault.within(site, "submit")
    async with supervised("machines", leader.run):
        await strike(fault)
        await until(lambda: site.machine.state == "bootstrapping", seconds=4000)


class Silent:
    """A link over which no host answers."""

    async def request(self, *asked: object, timeout: float) -> bytes:
        raise LinkDownError("no answer")


async def idle(*, task_status: trio.TaskStatus[None]) -> None:
    task_status.started()


SCENES: dict[str, Callable[[Path], Awaitable[None]]] = {
    "orchestrator": orchestrator_is_kept,
    "resealing": texts_are_resealed,
    "alerts": alert_is_sent,
    "fence": fence_is_saved,
    "catalogs": catalog_is_refreshed,
    "confirmations": account_is_confirmed,
    "machines": machine_is_created,
    "host facts": host_says_what_it_is,
    "host certificate": host_certificate_is_renewed,
    "known hosts": others_are_remembered,
    "host address": new_address_is_followed,
    "leader loop": leader_plans,
    "overlay": overlay_is_made_and_removed,
    "agent": agent_does_again_what_was_cut_off,
    "engine health": cluster_hears_of_an_engine_that_is_down,
    "problem reporter": cluster_hears_of_an_alarm,
    "database watch": second_server_raises_an_alarm,
    "disk watch": cluster_hears_of_a_full_disk,
    "tunnel health": cluster_hears_of_a_tunnel_that_is_down,
    "health checks": health_of_containers_is_told,
    "redeployer": redeploy_goes_on,
    "git deployer": git_deployment_goes_on,
    "image puller": pull_that_was_cut_off_begins_again,
    "upgrader": upgrade_is_followed,
    "upgrade fallback": failed_upgrade_is_rolled_back,
    "names": names_are_published,
    "audit writer": audit_log_is_written,
    "secret keys": environment_is_given_its_key,
    "domain certificates": domain_is_given_a_certificate,
    "local images": local_images_are_looked_at,
    "volumes": volumes_are_measured,
    "volume contents": written_volume_is_reported,
    "volume search": hosts_are_asked_for_a_volume,
    "volume mover": rest_of_a_move_is_deleted,
    "standbys": snapshot_is_taken,
    "state backups": backup_is_made,
    "restored hosts": host_of_a_backup_learns_where_its_leader_is,
    "API certificate": api_certificate_is_shown,
    "feed": subscribers_are_told_what_broke_off,
    "API": api_answers_on_new_listeners,
    "address guard": addresses_are_guarded,
    "metadata": metadata_is_served,
    "state check": states_are_compared,
    "quotas": usage_is_counted,
    "snapshots": snapshot_is_made,
    "snapshot loading": snapshot_is_loaded,
    "keepalive": others_hear_from_a_leader_with_a_slow_disk,
    "timer": leader_wakes_in_time,
    "load balancers": balancer_gets_its_files_and_loses_them,
    "gossip": members_hear_each_other,
    "probes": port_of_the_overlay_is_watched,
    "key rotation": keys_are_rotated,
    "CA rotation": step_of_a_ca_rotation_is_planned,
    "rejoining": locked_out_host_says_why,
    "volume backups": backup_gets_its_answer,
    "usage history": usage_is_kept,
    "kept logs": log_of_a_removed_container_is_kept,
    "claim": start_is_recorded,
}


@pytest.mark.tier(2)
@pytest.mark.parametrize("name", SCENES)
async def test_part_that_fails_once_begins_again_and_does_its_work(
    autojump_clock: MockClock, tmp_path: Path, name: str
) -> None:
    await SCENES[name](tmp_path)


@pytest.mark.parametrize(
    ("error", "words"),
    [
        (CorruptFileError("identity is damaged"), "cannot run: identity is damaged"),
        (StoreFailedError(Path("log"), "the disk is full"), "then start the node again"),
        (OSError(28, "No space left"), "see to that and start the node again"),
        (KeyError("hunter2"), "ended with an unexpected KeyError: start it again"),
    ],
)
def test_daemon_says_why_it_ends_and_what_to_do(error: Exception, words: str) -> None:
    others = [] if isinstance(error, KeyError) else [OSError("lost"), error]
    told = daemon.describe_fatal_errors(ExceptionGroup("", [ExceptionGroup("", [*others, error])]))
    assert words in told
    assert "hunter2" not in told


async def test_each_part_that_runs_has_a_scene(tmp_path: Path) -> None:
    """Except the two that cannot be restarted alone, and one that only starts."""
    running = [part for part in new_node(tmp_path).parts.all if part.run is not None]
    assert {part.name for part in running if not part.is_supervised} == {"link", "consensus"}
    assert {part.name for part in running} - SCENES.keys() == {"link", "consensus", "first state"}


def test_daemon_starts_nothing_besides_its_parts() -> None:
    """Except what ends it, what it tells systemd, and its first lines in the log."""
    started = re.findall(r"\w+\.start(?:_soon)?\((\w+)", Path(daemon.__file__).read_text())
    assert started == [
        "_stop_on_signal",
        "report_start",
        "feed_watchdog",
        "_stop_early",
        "base",
        "_cancel_at",
        "work",
        "_announce",
    ]
