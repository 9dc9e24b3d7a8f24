"""The doctor with three hosts on loopback that probe each other, and its findings for each kind of problem."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import cache, partial
from typing import Any, cast

import msgspec
import pytest
import trio
from trio.testing import MockClock

from node.capabilities.monitoring.cluster_doctor import ClusterDoctor
from node.capabilities.monitoring.container_path import ContainerPathChecker
from node.capabilities.monitoring.doctor import PAIRS_AT_ONCE, Doctor, ProbeRequest, list_findings
from node.commands import CreateStack, SetSetting, UpdateEnvironment, UpdateStack
from node.consensus.crash_loop import MAX_CRASHES, CrashLoopGuard, CrashSuspect, encode_suspect
from node.consensus.driver import Consensus
from node.engine.memory import MemoryEngine
from node.membership.preflight import ALARM_DAYS, DAY_SECONDS, check_host_firewall, find_no_firewall
from node.membership.probes import ProbeListener, ProbeService
from node.model import OrchestratorStatus, State
from node.network.overlay.reconciler import OverlayLoop
from node.peers.rpc import LinkDownError, PeerCaller, RequestFailedError
from node.plan.host.firewall_advice import Firewall
from node.plan.host.overlay_model import OverlayReport, PeerReport
from node.plan.leader.quotas.limits import SETTING
from node.replica_ports import MemberView
from node.store.identity import Identity
from protocol.errors import AuthenticityError, DecodeError
from protocol.ids import Index, NodeId
from protocol.join import Finding
from protocol.messages import Kind
from protocol.pki import certificate_from_pem, certificate_to_pem, issue, key_to_pem, new_csr, new_key
from scripts.lightlib.cluster import free_port
from tests.fakes.replica import FakeReplica
from tests.fakes.states import admit, carried_out, done, found, node_id
from tests.node.peers.certificates import authority, ca_pem
from tests.node.plan.host.test_problems import member
from tests.node.plan.leader.services.test_lifecycle import planned, shop

pytestmark = pytest.mark.tier(2)

HOSTS = 3
NOW = datetime.now(UTC).timestamp()
IDLE = 0.2
"""After so many idle seconds the clock jumps; packets on loopback take less, even on a busy machine."""


@cache
def identity_of(number: int) -> Identity:
    """The identity of host `h<number>`."""
    ca, ca_key = authority("c" * 32)
    node, key = node_id(number), new_key()
    made = datetime.fromtimestamp(NOW, UTC)
    certificate = issue(new_csr(node, key), node_id=node, role="host", ca=ca, ca_key=ca_key, now=made)
    return Identity(
        node=node_id(number),
        name=f"h{number}",
        cluster_id="c" * 32,
        environment_id=5,
        ca_pem=ca_pem(),
        certificate_pem=certificate_to_pem(certificate).decode(),
        key_pem=key_to_pem(key).decode(),
        gossip_key=b"g" * 32,
        overlay_private=bytes(32),
        seal_private=bytes(32),
        overlay_network="10.42.0.0/16",
        overlay_mode="wireguard",
        address=f"127.0.9.{number}",
        peer_port=8090,
        api_port=8080,
        overlay_port=51820,
    )


@dataclass(eq=False)
class Ward:
    """Three hosts: the peer link of `down` is cut, and nothing answers on the ports of `mute`."""

    doctors: dict[NodeId, Doctor] = field(default_factory=dict)
    down: set[NodeId] = field(default_factory=set)
    asked: list[NodeId] = field(default_factory=list)
    refused_kinds: tuple[Kind, ...] = ()

    def doctor(self, number: int) -> Doctor:
        return self.doctors[node_id(number)]


@dataclass(eq=False)
class Wire:
    """A Transport that passes requests to the doctor of their node."""

    me: NodeId
    ward: Ward

    def send(self, node: NodeId, payload: bytes) -> None:
        raise AssertionError("a doctor sends nothing that is not answered")

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        await trio.lowlevel.checkpoint()
        if node != self.me:
            if kind in self.ward.refused_kinds:
                raise RequestFailedError("this needs a later release on all hosts")
            self.ward.asked.append(node)
            if node in self.ward.down or self.me in self.ward.down:
                raise LinkDownError(f"node {node[:8]} is down")
        doctor = self.ward.doctors[node]
        handlers = {**doctor.part.handlers, **ClusterDoctor(doctor).part.handlers}
        return await handlers[kind](PeerCaller(self.me, "127.0.9.1"), payload)


@dataclass(eq=False)
class SickOverlay:
    """The part of the overlay loop that the doctor needs."""

    report: OverlayReport
    problem: str | None = None

    @property
    def overlay(self) -> SickOverlay:
        return self

    async def inspect(self) -> OverlayReport:
        await trio.lowlevel.checkpoint()
        return self.report


def known(ports: dict[int, int], hosts: int = HOSTS) -> State:
    state = found()
    for number in range(1, hosts + 1):
        command = admit(number)
        state = done(
            state,
            msgspec.structs.replace(command, address=f"127.0.9.{number}", peer_port=ports.get(number, 9)),
        )
    return state


@asynccontextmanager
async def ward(*, mute: int | None = None) -> AsyncIterator[Ward]:
    """Three doctors, and something that answers probes on all addresses but that of the mute one."""
    made = Ward()
    # The same port for all hosts, so that both directions of a pair make one line.
    ports = dict.fromkeys(range(1, HOSTS + 1), free_port("0.0.0.0"))
    async with trio.open_nursery() as nursery:
        for number in range(1, HOSTS + 1):
            probes = ProbeService(overlay_port=None)
            made.doctors[node_id(number)] = Doctor(
                identity=partial(identity_of, number),
                consensus=cast(Consensus, FakeReplica(known(ports))),
                transport=Wire(node_id(number), made),
                probes=probes,
                engine=MemoryEngine(lambda: 0),
                overlay_loop=None,
                overlay_is_probed=False,
                now=lambda: NOW,
            )
            if number != mute:
                address, port = f"127.0.9.{number}", ports[number]
                await nursery.start(ProbeListener(probes.keys, peer_port=port, overlay_port=0, address=address).run)
        yield made
        nursery.cancel_scope.cancel()


async def examine(doctor: Doctor) -> tuple[Finding, ...]:
    others = doctor.others()
    return *await doctor.examine_self(), *list_findings(others, await doctor.examine_pairs(others, 1000))


def levels(findings: tuple[Finding, ...]) -> dict[str, str]:
    """Return the worst level of each check, without port numbers."""
    rank = ("ok", "warn", "fail")
    told: dict[str, str] = {}
    for each in findings:
        check = " ".join(word for word in each.check.split() if not word.isdigit())
        told[check] = max(each.level, told.get(check, "ok"), key=rank.index)
    return told


def of_pair(name: str, level: str = "ok") -> dict[str, str]:
    return {f"{name}: {what}": level for what in ("peer port TCP", "peer port UDP", "path MTU", "clock")}


OWN = {"docker": "ok", "leader": "ok", "certificate": "ok"}


async def test_doctor_finds_nothing_wrong_where_nothing_is_and_changes_nothing() -> None:
    async with ward() as hosts:
        states = [doctor.consensus.state for doctor in hosts.doctors.values()]
        findings = await examine(hosts.doctor(1))
        assert levels(findings) == OWN | of_pair("h2") | of_pair("h3")
        assert {each.detail for each in findings if "peer port" in each.check} == {"both ways"}
        assert all(
            doctor.consensus.state is state for doctor, state in zip(hosts.doctors.values(), states, strict=True)
        )


async def test_doctor_tells_this_host_s_own_findings_first_then_host_by_host() -> None:
    async with ward() as hosts:
        checks = [each.check for each in await examine(hosts.doctor(2))]
        assert checks[:3] == ["docker", "leader", "certificate"]
        assert [check.partition(":")[0] for check in checks[3:]] == ["h1"] * 4 + ["h3"] * 4


async def test_entry_that_the_daemon_did_not_survive_is_named_in_place_of_the_leader() -> None:
    async with ward() as hosts:
        memory = memoryview(bytearray(encode_suspect(CrashSuspect(Index(81), Index(81), ends=MAX_CRASHES), "1")))
        cast(FakeReplica, hosts.doctor(1).consensus).crash_loop = CrashLoopGuard(memory, release="1")
        found = (await examine(hosts.doctor(1)))[1]
        assert (found.check, found.level) == ("log entry", "fail")
        assert "ended 3 times while it applied entry 81" in found.detail
        assert "upgrade this host" in found.try_


async def test_disk_that_fails_is_named_in_place_of_the_leader() -> None:
    findings = await alone(lambda doctor: setattr(doctor.consensus, "why_disk_fails", "log.db: it is full"))
    assert (findings["disk"].level, findings["disk"].detail) == ("fail", "log.db: it is full")
    assert "leader" not in findings


async def test_snapshot_that_cannot_be_made_is_named_beside_the_leader() -> None:
    findings = await alone(lambda doctor: setattr(doctor.consensus, "snapshot_alarms", ("no room: make some",)))
    assert (findings["snapshots"].level, findings["snapshots"].detail) == ("fail", "no room: make some")
    assert findings["leader"].level == "ok"


async def test_other_host_that_is_read_only_is_named_with_what_to_do() -> None:
    async with ward() as hosts:
        replica = cast(FakeReplica, hosts.doctor(1).consensus)
        replica.known = {node_id(number): member(number, problem="disk") for number in (1, 2)}
        (found,) = (each for each in await examine(hosts.doctor(1)) if "part in the group" in each.check)
        assert (found.check, found.level) == ("h2: part in the group", "fail")
        assert "READ-ONLY" in found.detail
        assert "make room" in found.try_


async def test_environment_that_has_nearly_used_up_its_quota_is_a_warning() -> None:
    async with ward() as hosts:
        replica = cast(FakeReplica, hosts.doctor(1).consensus)
        replica.listeners.append(replica.quotas.note)
        replica.apply(SetSetting(name=SETTING, value="1"))
        replica.apply(CreateStack(uuid="s", environment_id=5, name="shop", docker_compose="x" * 900_000))
        (found,) = (each for each in await examine(hosts.doctor(1)) if each.check == "quota")
        assert (found.level, "environment Default takes 0.9 of 1 MiB" in found.detail) == ("warn", True)
        assert "1 stacks" in found.try_


async def test_hosts_whose_docker_is_in_trouble_are_named() -> None:
    async with ward() as hosts:
        state = with_host(hosts.doctor(1).consensus.state, "h2", engine_trouble="hangs")
        hosts.doctor(1).consensus = cast(Consensus, FakeReplica(with_host(state, "h1", engine_trouble="no-rules")))
        told = {each.check: each for each in await examine(hosts.doctor(1)) if each.level == "fail"}
        assert told["h2: docker"].detail == "Docker hangs"
        assert told["h1: docker"].detail == "Docker's firewall rules are gone"
        assert told["h1: docker"].try_.startswith("restart Docker")


@dataclass(eq=False)
class DeafStandIn:
    """A stand-in that hears nothing; without a device it cannot even listen."""

    has_device: bool = True
    bridge: str = "corral0"

    async def run(self, *, task_status: trio.TaskStatus[None]) -> None:
        task_status.started()

    async def plug(self, address: str) -> None:
        if not self.has_device:
            raise OSError("no device")

    async def ask(self, server: tuple[str, int], sent: bytes) -> bytes:
        await trio.sleep_forever()
        raise AssertionError

    async def echo(self, address: str) -> None:
        await trio.sleep_forever()


@pytest.mark.parametrize(
    ("without_device", "refused", "expected"),
    [
        (0, (), {"h2: containers": "fail"}),
        (0, (Kind.PROBE_BRIDGE,), {"h2: containers": "warn", "h3: containers": "warn"}),
        (1, (), {"containers": "warn"}),
        (2, (), {"h2: containers": "warn"}),
    ],
)
async def test_path_of_containers_fails_only_if_both_hosts_could_try_it(
    without_device: int, refused: tuple[Kind, ...], expected: dict[str, str], autojump_clock: MockClock
) -> None:
    autojump_clock.autojump_threshold = IDLE
    async with ward() as hosts:
        hosts.refused_kinds = refused
        for number in (1, 2):
            doctor = hosts.doctor(number)
            replica = cast(FakeReplica, doctor.consensus)
            stand_in = DeafStandIn(has_device=number != without_device)
            doctor.path = ContainerPathChecker(stand_in, partial(getattr, replica, "state"), find_no_firewall)
        told = levels(await examine(hosts.doctor(1)))
        assert {check: level for check, level in told.items() if "containers" in check} == expected


async def test_port_that_fails_gets_the_commands_of_the_firewall_of_its_own_host(autojump_clock: MockClock) -> None:
    async def find_ufw() -> Firewall:
        return "ufw"

    autojump_clock.autojump_threshold = IDLE
    async with ward(mute=3) as hosts:
        hosts.doctor(3).describe_firewall = partial(check_host_firewall, find_ufw, 1, 2, 3)
        for number in (1, 3):
            failed = [each for each in await examine(hosts.doctor(number)) if not each.ok]
            assert failed
            assert all(each.try_.startswith("on h3: `ufw allow 1/tcp && ufw allow 2/tcp") for each in failed)


async def test_problem_and_closed_ports_of_a_swarm_are_named() -> None:
    async with ward() as hosts:
        state = done(hosts.doctor(1).consensus.state, UpdateEnvironment(id=5, orchestration="swarm"))
        state = with_host(state, "h1", subnet="10.42.0.0/24")
        for number, is_control in ((2, True), (3, False)):
            status = OrchestratorStatus(phase="problem", message="it is locked", is_control=is_control)
            state = with_host(state, f"h{number}", subnet=f"10.42.{number}.0/24", orchestrator=status)
        hosts.doctor(1).consensus = cast(Consensus, FakeReplica(state))
        told = {each.check: each.detail for each in await examine(hosts.doctor(1)) if "orchestrator" in each.check}
    assert (told.pop("h2: orchestrator"), told.pop("h3: orchestrator")) == ("it is locked",) * 2
    assert [(check[:2], check[-4:]) for check in told] == [("h2", "2377"), ("h2", "7946"), ("h3", "7946")]


async def test_nearly_full_host_is_named() -> None:
    async with ward() as hosts:
        state = with_host(hosts.doctor(1).consensus.state, "h2", disk_is_full=True)
        hosts.doctor(1).consensus = cast(Consensus, FakeReplica(state))
        told = {each.check: each.detail for each in await examine(hosts.doctor(1))}
        assert told["h2: docker"] == "Docker's disk is nearly full"


async def test_host_that_answers_no_probe_is_the_one_that_is_named(autojump_clock: MockClock) -> None:
    autojump_clock.autojump_threshold = IDLE
    async with ward(mute=3) as hosts:
        told = levels(await examine(hosts.doctor(1)))
        assert {check: level for check, level in told.items() if check.startswith("h2")} == of_pair("h2")
        assert told["h3: peer port TCP"] == told["h3: peer port UDP"] == "fail"


async def test_way_back_that_is_closed_is_told_from_the_way_there(autojump_clock: MockClock) -> None:
    autojump_clock.autojump_threshold = IDLE
    async with ward() as hosts:
        # h2 still has the old address of h1.
        state = hosts.doctor(2).consensus.state
        hosts.doctor(2).consensus = cast(Consensus, FakeReplica(with_host(state, "h1", address="127.0.9.77")))
        findings = await examine(hosts.doctor(1))
        told = {(each.check.split()[0], each.level) for each in findings if each.check.startswith("h2: peer port TCP")}
        assert told == {("h2:", "ok"), ("h2:", "fail")}
        (failed,) = (each for each in findings if each.level == "fail" and "TCP" in each.check)
        assert failed.detail.startswith("h2 cannot reach h1 (127.0.9.77)")


def with_host(whole: State, name: str, /, **changes: Any) -> State:
    """Return the state with changes to one host."""
    rows = {
        row.id: msgspec.structs.replace(row, **changes) if row.name == name else row for row in whole.hosts.values()
    }
    return msgspec.structs.replace(whole, hosts=rows)


async def test_peer_link_that_is_down_is_named_and_the_ports_are_probed_all_the_same(autojump_clock: MockClock) -> None:
    autojump_clock.autojump_threshold = IDLE
    async with ward() as hosts:
        hosts.down.add(node_id(2))
        findings = await examine(hosts.doctor(1))
        told = levels(findings)
        assert told["peer link to h2"] == "fail"
        assert told["h2: peer port TCP"] == "ok"
        # h2 was not told the key of the probes, and does not answer.
        assert told["h2: peer port UDP"] == "fail"
        assert {check: level for check, level in told.items() if check.startswith("h3")} == of_pair("h3")
        assert all(each.try_ for each in findings if each.level == "fail")


async def test_member_is_looked_for_where_gossip_has_it(autojump_clock: MockClock) -> None:
    autojump_clock.autojump_threshold = IDLE
    async with ward() as hosts:
        replica = cast(FakeReplica, hosts.doctor(1).consensus)
        there = next(row for row in replica.state.hosts.values() if row.name == "h3")
        replica.known[node_id(2)] = MemberView(
            node=node_id(2),
            name="h2",
            address=there.address,
            peer_port=there.peer_port,
            api_port=8080,
            status="alive",
            version="1",
        )
        told = levels(await examine(hosts.doctor(1)))
        # Another program listens there, without the key that h2 was told.
        assert (told["h2: peer port TCP"], told["h2: peer port UDP"]) == ("ok", "fail")


async def test_clocks_that_differ_are_a_warning_with_the_difference() -> None:
    async with ward() as hosts:
        hosts.doctor(3).now = lambda: NOW - 3600
        findings = await examine(hosts.doctor(1))
        told = {each.check: (each.level, each.detail) for each in findings if "clock" in each.check}
        assert told == {"h2: clock": ("ok", "0.0 s apart"), "h3: clock": ("warn", "3600.0 s apart")}


async def test_host_that_was_removed_is_not_asked() -> None:
    async with ward() as hosts:
        state = hosts.doctor(1).consensus.state
        hosts.doctor(1).consensus = cast(Consensus, FakeReplica(with_host(state, "h3", state="removed")))
        assert levels(await examine(hosts.doctor(1))) == OWN | of_pair("h2")
        assert hosts.asked == [node_id(2)]


async def test_only_some_pairs_are_examined_at_once(autojump_clock: MockClock) -> None:
    autojump_clock.autojump_threshold = IDLE
    async with ward() as hosts:
        doctor = hosts.doctor(1)
        doctor.consensus = cast(Consensus, FakeReplica(known({}, hosts=2 * PAIRS_AT_ONCE + 1)))
        transport = CountingTransport()
        doctor.transport = transport
        findings = await examine(doctor)
        assert transport.most == PAIRS_AT_ONCE
        assert sum(each.check.startswith("peer link") for each in findings) == 2 * PAIRS_AT_ONCE


@dataclass(eq=False)
class CountingTransport:
    """A Transport to hosts that never answer; counts the waiting requests."""

    waiting: int = 0
    most: int = 0

    def send(self, node: NodeId, payload: bytes) -> None:
        raise AssertionError("a doctor sends nothing that is not answered")

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        self.waiting += 1
        self.most = max(self.most, self.waiting)
        await trio.sleep(timeout)
        self.waiting -= 1
        raise LinkDownError("silence")


# This host.


async def alone(change: Callable[[Doctor], object]) -> dict[str, Finding]:
    """Return the findings for a single host after `change`."""
    async with ward() as hosts:
        doctor = hosts.doctor(1)
        doctor.consensus = cast(Consensus, FakeReplica(known({}, hosts=1)))
        change(doctor)
        return {each.check: each for each in await examine(doctor)}


async def test_docker_that_is_down_is_found() -> None:
    findings = await alone(lambda doctor: setattr(doctor.engine, "is_up", False))
    assert findings["docker"].level == "fail"
    assert "systemctl start docker" in (findings["docker"].try_ or "")


async def test_cluster_without_a_leader_is_found() -> None:
    findings = await alone(lambda doctor: setattr(doctor.consensus, "leaderless_since", 1))
    assert findings["leader"].level == "fail"
    assert "node status" in (findings["leader"].try_ or "")


async def test_trouble_with_names_is_found() -> None:
    findings = await alone(lambda doctor: setattr(doctor, "names_alarms", lambda: ("port 53 is in use",)))
    assert (findings["names"].level, findings["names"].detail) == ("fail", "port 53 is in use")


async def test_part_that_fails_is_found() -> None:
    findings = await alone(lambda doctor: setattr(doctor, "part_alarms", lambda: ("the part names has failed once",)))
    assert (findings["daemon"].level, findings["daemon"].detail) == ("fail", "the part names has failed once")


@pytest.mark.parametrize(("days_left", "level"), [(ALARM_DAYS + 1, "ok"), (1, "warn"), (-1, "fail")])
async def test_certificate_that_ends_is_found(days_left: int, level: str) -> None:
    ends_at = certificate_from_pem(identity_of(1).certificate_pem.encode()).not_valid_after_utc.timestamp()
    findings = await alone(lambda doctor: setattr(doctor, "now", lambda: ends_at - days_left * DAY_SECONDS))
    assert findings["certificate"].level == level


HEALTHY = OverlayReport("wireguard kernel", 1420)


def peer(number: int, age: float | None) -> PeerReport:
    return PeerReport(node_id(number), f"10.42.{number}.0/24", "192.0.2.1:51820", age, 0, 0)


@pytest.mark.parametrize(
    ("report", "problem", "level", "words"),
    [
        (HEALTHY, None, "ok", "wireguard kernel, MTU 1420"),
        (OverlayReport("vxlan", 1450), None, "ok", "vxlan, MTU 1450"),
        (OverlayReport(None, None), None, "fail", "there is no tunnel yet"),
        (replace(HEALTHY, failures=("owed: a route",)), None, "fail", "owed: a route"),
        (replace(HEALTHY, failures=("owed: a route",)), "no nft", "fail", "no nft"),
    ],
)
async def test_overlay_is_told_as_it_is(report: OverlayReport, problem: str | None, level: str, words: str) -> None:
    overlay_loop = cast(OverlayLoop, SickOverlay(report, problem))
    findings = await alone(lambda doctor: setattr(doctor, "overlay_loop", overlay_loop))
    assert (findings["overlay"].level, findings["overlay"].detail) == (level, words)


@pytest.mark.parametrize(("age", "level"), [(20.0, "ok"), (None, "warn"), (301.0, "fail")])
async def test_tunnel_without_a_fresh_handshake_names_the_other_host(age: float | None, level: str) -> None:
    overlay_loop = cast(OverlayLoop, SickOverlay(replace(HEALTHY, peers=(peer(1, age),))))
    findings = await alone(lambda doctor: setattr(doctor, "overlay_loop", overlay_loop))
    assert findings["tunnel to h1"].level == level


# Requests of other hosts.


@pytest.mark.parametrize("payload", [b"", b"\xc1", msgspec.msgpack.encode({"nonce": b"short", "clock": 1.0})])
async def test_request_that_is_none_is_refused(payload: bytes) -> None:
    async with ward() as hosts:
        with pytest.raises(DecodeError):
            await hosts.doctor(1).part.handlers[Kind.PROBE](PeerCaller(node_id(2), "127.0.9.2"), payload)


@pytest.mark.parametrize("node", [None, node_id(99)])
async def test_stranger_is_not_probed(node: NodeId | None) -> None:
    request = msgspec.msgpack.encode(ProbeRequest(b"n" * 16, NOW))
    async with ward() as hosts:
        with pytest.raises(AuthenticityError, match="only hosts"):
            await hosts.doctor(1).part.handlers[Kind.PROBE](PeerCaller(node, "127.0.9.9"), request)


@pytest.mark.parametrize(("is_isolated", "level"), [(False, "fail"), (True, "ok")])
async def test_isolated_containers_need_not_answer(is_isolated: bool, level: str, autojump_clock: MockClock) -> None:
    state = done(carried_out(planned(shop(scale=3))), UpdateStack(id=1, is_isolated=is_isolated))

    class DeafToContainers(DeafStandIn):
        async def echo(self, address: str) -> None:
            if any(row.address == address for row in state.containers.values()):
                await trio.sleep_forever()

    path = ContainerPathChecker(DeafToContainers(), lambda: state, find_no_firewall)
    assert (await path.reach(state.hosts[1], state.hosts[2])).level == level
