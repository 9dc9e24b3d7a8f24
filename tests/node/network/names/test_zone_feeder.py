"""What the DNS server gets: upstream servers from resolv.conf, and a current zone from the state and gossip."""

from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from dns.control import ControlError, ServerOptions
from dns.messages import StatusReply
from dns.zone import Zone
from node.commands import CreateStack
from node.consensus.driver import Consensus
from node.model import DEFAULT_ENVIRONMENT_ID
from node.network.names.zone_feeder import (
    ALARM_AFTER,
    MAX_RETRY_AFTER,
    MAX_ROUND_INTERVAL,
    RETRY_AFTER,
    UNHEARD_AFTER,
    ZoneFeeder,
)
from node.plan.host.names import Forward, NameRenderer
from node.runtime.supervisor import LAST_WAIT, Supervisor
from node.runtime.wakeup import Wakeup
from protocol.ids import NodeId
from tests.fakes.consensus import ME, OTHER, founded_disk, leading_alone, make_consensus, now_ms, running, two_voters

METADATA = "rancher-metadata.rancher.internal"


@dataclass(eq=False)
class FakeServer:
    """The ZoneServer port."""

    zones: list[Zone] = field(default_factory=list)
    is_up: bool = True
    found: int = 0
    attempts: int = 0
    problem: str = ""
    failure: Exception = field(default_factory=lambda: ControlError("no DNS server answers"))

    async def find(self, options: ServerOptions) -> FakeServer:
        await self._reach()
        self.found += 1
        return self

    async def publish(self, zone: Zone) -> int:
        await self._reach()
        if not self.zones or self.zones[-1] is not zone:
            self.zones.append(zone)
        return zone.serial

    async def status(self) -> StatusReply:
        await self._reach()
        return StatusReply(0, 1, "", 0, {}, (), self.problem)

    async def aclose(self) -> None:
        await trio.lowlevel.checkpoint()

    async def _reach(self) -> None:
        await trio.lowlevel.checkpoint()
        self.attempts += 1
        if not self.is_up:
            raise self.failure


@dataclass(eq=False)
class FakeForwarder:
    """The Forwarder port."""

    server: FakeServer
    problem: str = ""
    calls: list[tuple[bool, int]] = field(default_factory=list)
    """Whether each was current, and how many zones the server had by then."""

    async def apply(self, forwards: Mapping[str, Forward], tunnel: str, *, is_current: bool = True) -> None:
        await trio.lowlevel.checkpoint()
        self.calls.append((is_current, len(self.server.zones)))

    async def reset_abandoned(self, pick: object) -> None:
        await trio.lowlevel.checkpoint()


@asynccontextmanager
async def publishing(
    consensus: Consensus,
    server: FakeServer,
    supervisor: Supervisor | None = None,
    forwarder: FakeForwarder | None = None,
    heard: set[NodeId] | None = None,
) -> AsyncIterator[ZoneFeeder]:
    names = ZoneFeeder(
        me=ME,
        consensus=consensus,
        dead=lambda: frozenset({ME}),
        options=ServerOptions(Path("unused")),
        now_ms=now_ms,
        wakeup=Wakeup(),
        also_allow=("127.0.0.0/8",),
        find_server=server.find,
        forwarder=forwarder,
        heard=None if heard is None else lambda: heard,
    )
    async with trio.open_nursery() as nursery:
        await nursery.start((supervisor or Supervisor()).run, "names", names.run)
        yield names
        nursery.cancel_scope.cancel()


async def test_names_are_published_with_the_hosts_subnet_and_the_clusters_network(autojump_clock: MockClock) -> None:
    server = FakeServer()
    async with leading_alone() as consensus, publishing(consensus, server):
        await trio.sleep(1)
        (zone,) = server.zones
        assert zone.names[METADATA] == ("169.254.169.250",)
        assert zone.allow == (next(iter(consensus.state.hosts.values())).subnet, "169.254.169.250", "127.0.0.0/8")
        assert zone.networks == ("10.42.0.0/16",)


async def test_equal_names_are_not_published_again(autojump_clock: MockClock) -> None:
    server = FakeServer()
    async with leading_alone() as consensus, publishing(consensus, server) as names:
        await trio.sleep(1)
        await consensus.submit(CreateStack(uuid="s", environment_id=DEFAULT_ENVIRONMENT_ID, name="shop"))
        names.wakeup.set()
        await trio.sleep(60)
        assert len(server.zones) == 1


async def test_serial_is_the_time_so_that_it_grows_over_restarts(autojump_clock: MockClock) -> None:
    server, disk = FakeServer(), founded_disk()
    for _ in range(2):
        async with leading_alone(disk) as consensus, publishing(consensus, server):
            await trio.sleep(1)
    first, second = server.zones
    assert first.serial < second.serial


async def test_nothing_is_published_while_the_state_may_be_old(autojump_clock: MockClock) -> None:
    server = FakeServer()
    async with running(make_consensus(two_voters())) as consensus, publishing(consensus, server):
        await trio.sleep(60)
        assert consensus.has_state
        assert server.found == 1
        assert not server.zones


async def test_host_that_has_not_caught_up_offers_its_forwards_but_no_names(autojump_clock: MockClock) -> None:
    forwarder = FakeForwarder(server := FakeServer())
    async with running(make_consensus(two_voters())) as consensus, publishing(consensus, server, None, forwarder):
        await trio.sleep(60)
        assert (set(forwarder.calls), server.zones) == ({(False, 0)}, [])


async def test_host_that_was_gone_before_the_start_is_lost_until_gossip_hears_it(autojump_clock: MockClock) -> None:
    forwarder, heard, disk = FakeForwarder(server := FakeServer()), {ME}, two_voters()
    disk.commit = disk.disk.saved.entries[-1].index
    async with (
        running(make_consensus(disk)) as consensus,
        publishing(consensus, server, None, forwarder, heard) as names,
    ):
        told: list[frozenset[NodeId]] = []
        names.on_lost = told.append
        await trio.sleep(UNHEARD_AFTER - 1)
        assert names.lost == set()
        await trio.sleep(3)
        assert names.lost == {OTHER}
        for change in (heard.add, heard.remove):
            change(OTHER)
            await trio.sleep(MAX_ROUND_INTERVAL + 1)
            assert names.lost == set()
        assert told == [{OTHER}, {OTHER}]


async def test_forwarding_comes_before_names_and_its_failure_is_an_alarm(autojump_clock: MockClock) -> None:
    forwarder = FakeForwarder(server := FakeServer(), "nft has failed")
    async with leading_alone() as consensus, publishing(consensus, server, None, forwarder) as names:
        await trio.sleep(1)
        assert (forwarder.calls[0], len(server.zones), len(names.alarms)) == ((True, 0), 1, 0)
        await trio.sleep(ALARM_AFTER)
        assert (names.problem, "nft has failed" in names.alarms[0]) == ("names", True)
        forwarder.problem = ""
        await trio.sleep(2 * RETRY_AFTER)
        assert not names.alarms


async def test_server_that_is_lost_is_looked_for_and_told_again(autojump_clock: MockClock) -> None:
    server = FakeServer()
    async with leading_alone() as consensus, publishing(consensus, server) as names:
        await trio.sleep(1)
        server.is_up = False
        names.wakeup.set()
        await trio.sleep(3 * RETRY_AFTER)
        server.is_up = True
        await trio.sleep(15)
        assert server.found == 2


async def test_server_that_fails_is_tried_again_later_each_time_and_told_while_it_lasts(
    autojump_clock: MockClock,
) -> None:
    server = FakeServer()
    async with leading_alone() as consensus, publishing(consensus, server) as names:
        await trio.sleep(1)
        server.is_up = False
        names.wakeup.set()
        await trio.sleep(ALARM_AFTER - 1)
        assert not names.alarms
        await trio.sleep(300)
        [alarm] = names.alarms
        assert "names on this host may be old" in alarm
        assert str(server.failure) in alarm
        assert names.problem == "names"
        assert server.attempts < 30
        server.is_up = True
        await trio.sleep(MAX_RETRY_AFTER + 1)
        assert not names.alarms
        assert server.found == 2


async def test_unforeseen_failure_is_tried_again_later_each_time_and_told_while_it_lasts(
    autojump_clock: MockClock,
) -> None:
    server, supervisor = FakeServer(failure=ExceptionGroup("", [OSError("no memory")])), Supervisor()
    async with leading_alone() as consensus, publishing(consensus, server, supervisor) as names:
        await trio.sleep(1)
        server.is_up = False
        names.wakeup.set()
        await trio.sleep(300)
        [alarm] = supervisor.alarms
        assert "names" in alarm
        assert "OSError" in alarm
        assert server.attempts < 30
        server.is_up = True
        await trio.sleep(LAST_WAIT + 1)
        assert server.found == 2


async def test_server_is_not_looked_for_again_once_it_is_to_end(autojump_clock: MockClock, tmp_path: Path) -> None:
    server = FakeServer(failure=KeyError("odd"))
    async with leading_alone() as consensus, publishing(consensus, server) as names:
        await trio.sleep(1)
        names.options = ServerOptions(tmp_path / "dns.sock")
        server.is_up = False
        names.wakeup.set()
        await trio.sleep(0.5)
        await names.stop_server()
        server.is_up = True
        await trio.sleep(2 * LAST_WAIT)
        assert server.found == 1


async def test_server_that_cannot_listen_is_told(autojump_clock: MockClock) -> None:
    server = FakeServer(problem="udp 169.254.169.250:53: Address already in use")
    async with leading_alone() as consensus, publishing(consensus, server) as names:
        await trio.sleep(1)
        [alarm] = names.alarms
        assert "Address already in use" in alarm
        assert names.problem == "names"
        server.problem = ""
        await trio.sleep(MAX_ROUND_INTERVAL + 1)
        assert not names.alarms
        assert names.problem is None


async def test_names_that_cannot_be_rendered_end_nothing(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    def follow(*_: object) -> Iterator[None]:
        yield
        raise KeyError("a row that nobody thought of")

    server, supervisor = FakeServer(), Supervisor()
    async with leading_alone() as consensus, publishing(consensus, server, supervisor):
        with monkeypatch.context() as patch:
            patch.setattr(NameRenderer, "follow", follow)
            await trio.sleep(60)
            assert "last with KeyError" in supervisor.alarms[0]
        await trio.sleep(LAST_WAIT + 1)
        assert METADATA in server.zones[-1].names
