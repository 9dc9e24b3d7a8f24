"""The load of hosts: requested on demand, cached for a while, and never waited for long."""

from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from node.capabilities.monitoring.machine import Machine
from node.capabilities.monitoring.usage import CACHE_TTL, REPLY_TIMEOUT, USAGE, HostUsageCache
from node.model import Host
from node.peers.rpc import LinkDownError, PeerCaller
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.states import grown, node_id
from tests.fakes.usages import BUSY

HOSTS = list(grown(3).hosts.values())


class Answers:
    """A link to hosts, some of which do not answer."""

    def __init__(self) -> None:
        self.asked: list[NodeId] = []
        self.silent: set[NodeId] = set()
        self.gone: set[NodeId] = set()

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        assert kind is Kind.USAGE
        self.asked.append(node)
        if node in self.silent:
            await trio.sleep(timeout * 10)
        await trio.sleep(0.1)
        if node in self.gone:
            raise LinkDownError("gone")
        return USAGE.reply.encode(BUSY)


def make(link: Answers) -> HostUsageCache:
    return HostUsageCache(Machine(), link, lambda: 7000)


async def test_hosts_are_asked_once_as_long_as_the_answer_is_fresh(autojump_clock: MockClock) -> None:
    link = Answers()
    usages = make(link)
    assert usages.latest(1) is None
    await usages.refresh(HOSTS)
    await usages.refresh(HOSTS)
    assert sorted(link.asked) == sorted(map(node_id, (1, 2, 3)))
    found = usages.latest(1)
    assert found is not None
    assert (found.at, found.usage) == (7000, BUSY)
    await trio.sleep(CACHE_TTL)
    await usages.refresh(HOSTS[:1])
    assert len(link.asked) == 4


async def test_silent_host_holds_nobody_up_twice_and_keeps_what_was_known(autojump_clock: MockClock) -> None:
    link = Answers()
    usages = make(link)
    await usages.refresh(HOSTS)
    await trio.sleep(CACHE_TTL)
    link.silent, link.gone = {node_id(1)}, {node_id(2)}
    started = trio.current_time()
    await usages.refresh(HOSTS)
    assert trio.current_time() - started == pytest.approx(REPLY_TIMEOUT)
    await usages.refresh(HOSTS)
    assert trio.current_time() - started == pytest.approx(REPLY_TIMEOUT)
    assert None not in (usages.latest(1), usages.latest(2))


async def test_two_who_want_to_know_ask_once_and_both_wait(autojump_clock: MockClock) -> None:
    link = Answers()
    usages = make(link)
    known: list[bool] = []

    async def look(host: Host) -> None:
        await usages.refresh([host])
        known.append(usages.latest(host.id) is not None)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(look, HOSTS[0])
        nursery.start_soon(look, HOSTS[0])
    assert (len(link.asked), known) == (1, [True, True])


async def test_machine_says_what_it_is_and_how_busy(tmp_path: Path) -> None:
    for name, text in {
        "cpuinfo": "model name : A\ncpu MHz : 1000.0\n",
        "mounts": f"/dev/vda {tmp_path} ext4 rw 0 0\n/dev/vdb /nowhere ext4 rw 0 0\n",
        "stat": "cpu0 1 0 0 0 0 0 0 0\n",
        "loadavg": "1.00 0.50 0.25 1/2 3\n",
        "meminfo": "MemFree: 2 kB\n",
    }.items():
        (tmp_path / name).write_text(text)
    machine = Machine(proc=tmp_path, dev=tmp_path)
    hardware = await machine.hardware()
    assert (hardware.cpu_model, hardware.cpu_mhz, hardware.has_kvm) == ("A", 1000, False)
    assert hardware.file_systems.keys() == {"/dev/vda"}
    (tmp_path / "cpuinfo").write_text("model name : A\ncpu MHz : 2000.0\n")
    (tmp_path / "kvm").touch()
    assert (await machine.hardware()).cpu_mhz == 1000
    assert (await machine.hardware()).has_kvm
    for name in ("driver/nvidia/gpus/0000:01:00.0", "driver/nvidia/gpus/0000:02:00.0", "dri/renderD128"):
        (tmp_path / name).mkdir(parents=True)
    assert (hardware.gpus, (await machine.hardware()).gpus) == ({}, {"nvidia": 2})
    (tmp_path / "kfd").touch()
    assert (await machine.hardware()).gpus == {"nvidia": 2, "amd": 1}
    usages = HostUsageCache(machine, Answers(), lambda: 7000)
    usage = USAGE.reply.decode(await usages.part.handlers[Kind.USAGE](PeerCaller(node_id(1), "192.0.2.1"), b""))
    assert (usage.load, usage.cores, usage.memory) == ((1.0, 0.5, 0.25), (0.0,), {"MemFree": 2048})
    assert usage.disks["/dev/vda"].total == hardware.file_systems["/dev/vda"] > usage.disks["/dev/vda"].free
