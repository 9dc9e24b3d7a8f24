"""Hosts make backups with the keys of others, and follow the schedule; here in virtual time."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node.capabilities.state_backups.keys import KeyRequest, reseal_for_recipient
from node.capabilities.state_backups.part import StateBackups
from node.capabilities.state_backups.plan import explain_state_backups
from node.capabilities.state_backups.restore import open_backup
from node.commands import MarkHostDown, RecordBackup, SealCaKey, SetSetting
from node.config import Folders
from node.membership.admission import seal_ca_key
from node.membership.local_identity import LocalIdentity
from node.model import DEFAULT_ENVIRONMENT_ID, ControlPlane, Host, Restore
from node.model.sealing import seal_text
from node.peers.rpc import LinkDownError, PeerCaller
from node.ports import OrchestratorError
from node.store.identity import DataFolder
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind
from protocol.pki import certificate_to_der, key_to_pem
from protocol.seal import public_of
from tests.fakes.consensus import run_here
from tests.fakes.replica import START, FakeReplica
from tests.fakes.states import done, node_id
from tests.node.capabilities.keys.test_join_secrets import make_state, private_of
from tests.node.capabilities.state_backups.test_file import PRIVATE, PUBLIC, RECIPIENT
from tests.node.host.host_parts import make_identity
from tests.node.peers.certificates import authority
from tests.node.state.tables.test_system_stacks import MEMBER

HOUR = 3600


class BackingUp:
    """Three hosts with one replica: h1 has the CA key, h1 and h2 that of the environment, h3 none."""

    def __init__(self) -> None:
        (ca, ca_key), state = authority("c" * 32), make_state()
        state = replace(state, cluster=replace(state.cluster, ca=certificate_to_der(ca)))
        sealed = seal_ca_key(key_to_pem(ca_key), public_of(private_of(1)), Random(1))
        self.replica = FakeReplica(done(state, SealCaKey(node=node_id(1), sealed=sealed)))
        self.gone: set[NodeId] = set()
        self.each = {number: self._host(number) for number in (1, 2, 3)}

    def _host(self, number: int) -> StateBackups:
        identity = replace(make_identity(), node=node_id(number), name=f"h{number}", seal_private=private_of(number))
        local = LocalIdentity(DataFolder(Path()), identity)
        return StateBackups(
            local, self.replica, self, self.now_ms, Random(number), run_here, self.ask_keeper, Folders()
        )

    async def ask_keeper(self, host: Host, payload: bytes) -> bytes:
        raise OrchestratorError("it is gone")

    def now_ms(self) -> int:
        self.replica.now = START + round(trio.current_time() * 1000)
        return self.replica.now

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        if node in self.gone:
            raise LinkDownError("gone")
        host = next(each for number, each in self.each.items() if node_id(number) == node)
        return await host.part.handlers[kind](PeerCaller(node_id(3), "192.0.2.3"), payload)

    def schedule(self, to: Path) -> None:
        for name, value in {"to": str(to), "recipient": RECIPIENT, "every": "1h", "keep": "3"}.items():
            self.replica.apply(SetSetting(name=f"backup.{name}", value=value))

    @asynccontextmanager
    async def running(self, *numbers: int) -> AsyncIterator[None]:
        async with trio.open_nursery() as nursery:
            for number in numbers:
                await nursery.start(self.each[number].run)
            yield
            nursery.cancel_scope.cancel()

    @property
    def alarms(self) -> str:
        return " ".join(explain_state_backups(self.replica.state, self.now_ms()) or ())

    @property
    def makers(self) -> list[str]:
        return [each.host for each in self.replica.state.cluster.backups]


def hours_in(folder: Path) -> list[str]:
    return sorted(path.name.partition("T")[2][:2] + "?" * ("incomplete" in path.name) for path in folder.iterdir())


async def test_host_without_keys_gathers_them_without_a_leader_and_names_those_that_it_lacks() -> None:
    hosts = BackingUp()
    hosts.replica.leaderless_since = 1
    header, data = await hosts.each[3].make(RECIPIENT)
    backup = open_backup(data, PRIVATE)
    assert (header.missing, backup.state, set(backup.keys)) == ((), hosts.replica.state, {"ca", "1"})
    hosts.gone.add(node_id(1))
    assert (await hosts.each[3].make(RECIPIENT))[0].missing == ("the key of the cluster's authority (held by h1)",)
    hosts.gone.add(node_id(2))
    assert "the secrets of Default (held by h1, h2)" in (await hosts.each[3].make(RECIPIENT))[0].problem


async def test_garbage_gets_no_key() -> None:
    with pytest.raises(DecodeError, match="malformed"):
        await BackingUp().each[1].part.handlers[Kind.BACKUP_KEY](PeerCaller(node_id(3), "192.0.2.3"), b"\x93\xa1\xff")


@pytest.mark.parametrize("name", ["ca", "1"])
def test_holder_opens_nothing_but_keys(name: str) -> None:
    other = seal_text(public_of(private_of(1)), "secret", "another purpose", Random(1))
    assert reseal_for_recipient(KeyRequest(name, other, PUBLIC), private_of(1), Random(1)) == b""


async def test_one_host_follows_the_schedule_and_deletes_only_its_oldest_files(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    hosts = BackingUp()
    async with hosts.running(1, 2, 3):
        await trio.sleep(HOUR)
        assert (hosts.makers, hosts.alarms) == ([], "")
        own = hosts.replica.state.cluster.id[:12]
        for name in (f"corral-{own}-20000101T000000Z-manual.backup", f"corral-{'0' * 12}-20000101T000000Z.backup"):
            (tmp_path / name).touch()
        hosts.schedule(tmp_path)
        await trio.sleep(4.5 * HOUR)
    assert (hosts.makers, hosts.alarms) == (["h1"] * 5, "")
    assert hours_in(tmp_path) == ["00", "00", "09", "10", "11"]
    await trio.sleep(1.2 * HOUR)
    assert "overdue" in hosts.alarms


async def test_next_host_steps_in_and_incomplete_backups_replace_no_complete_one(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    hosts = BackingUp()
    hosts.schedule(tmp_path)
    async with hosts.running(2, 3):
        await trio.sleep(2.5 * HOUR)
        assert hosts.makers == ["h2"] * 3
        hosts.gone.add(node_id(1))
        hosts.replica.apply(MarkHostDown(id=1, why=""))
        await trio.sleep(3 * HOUR)
        assert hours_in(tmp_path) == ["06", "07", "08", "11?"]
        assert len(hosts.makers) == 4
        assert "incomplete, without the key of the cluster's authority" in hosts.alarms
        hosts.gone.clear()
        await trio.sleep(HOUR / 4)
    assert (hours_in(tmp_path), hosts.alarms) == (["07", "08", "11"], "")


async def test_missing_folder_is_a_problem_and_is_not_made(autojump_clock: MockClock, tmp_path: Path) -> None:
    hosts = BackingUp()
    hosts.schedule(tmp_path / "unmounted")
    async with hosts.running(1, 2, 3):
        await trio.sleep(HOUR / 4)
    assert "by h2 has a problem" in hosts.alarms
    assert "does not exist: create or mount it" in hosts.alarms


async def test_paused_cluster_makes_no_backup_that_could_replace_a_better_one(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    hosts = BackingUp()
    hosts.schedule(tmp_path)
    state = hosts.replica.state
    hosts.replica.restore(replace(state, cluster=replace(state.cluster, restore=Restore(at=1, is_paused=True))))
    async with hosts.running(1):
        await trio.sleep(HOUR)
    assert not hosts.makers


def test_list_of_backups_is_bounded_and_downloads_do_not_push_out_the_others() -> None:
    state = make_state()
    for place in ["/" + "x" * 1000] * 30 + [""] * 30:
        state = done(state, RecordBackup(node=node_id(1), place=place))
    assert [len(each.place) for each in state.cluster.backups] == [500] * 20 + [0] * 20


async def test_backup_without_a_snapshot_of_etcd_is_made_and_says_so(tmp_path: Path, autojump_clock: MockClock) -> None:
    hosts = BackingUp()
    plane = ControlPlane(id=1, uuid="p", created=0, environment_id=DEFAULT_ENVIRONMENT_ID, hosts=(MEMBER,))
    hosts.replica = FakeReplica(replace(hosts.replica.state, control_planes={1: plane}))
    hosts.each[1].replica = hosts.replica
    hosts.schedule(tmp_path)
    async with hosts.running(1):
        await trio.sleep(120)
    assert [name[-1] for name in hours_in(tmp_path)] == ["?"]
    assert "without the objects of Kubernetes" in hosts.alarms
