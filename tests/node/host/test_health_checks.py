"""A host connects to containers, asks them by HTTP, and tells the cluster what changes."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import cast

import pytest
import trio
from trio.testing import MockClock

from node.consensus.driver import Consensus
from node.host.health_checks import MAX_CONCURRENT_CHECKS, RESYNC_INTERVAL, HealthChecks, check_health
from node.model import HealthCheck
from node.network.dialing import dial_any
from node.state.tables.health import container_health
from tests.fakes.states import node_id
from tests.node.capabilities.images.test_puller import Replica
from tests.node.host.test_agent import until
from tests.node.state.tables.test_health import checked, observers


@asynccontextmanager
async def web_server(answer: bytes | None) -> AsyncIterator[int]:
    """Serve one answer on a port of the loopback, nothing if it is None; yields the port."""

    async def serve(stream: trio.SocketStream) -> None:
        async with stream:
            await stream.receive_some()
            if answer is None:
                await trio.sleep_forever()
            else:
                await stream.send_all(answer)

    async with trio.open_nursery() as nursery:
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, serve, [listener])
        yield listener.socket.getsockname()[1]
        nursery.cancel_scope.cancel()


@pytest.mark.tier(2)
@pytest.mark.parametrize(
    ("answer", "fault"),
    [
        (b"HTTP/1.1 200 OK\r\n\r\n", None),
        (b"HTTP/1.0 302 Found\r\nLocation: /\r\n\r\n", None),
        (b"HTTP/1.1 404 Not Found\r\n\r\n", "answers 404"),
        (b"hello\n", "no HTTP answer"),
        (b"", "no HTTP answer"),
        (None, "no answer within 0.05 s"),
    ],
)
async def test_http_check_wants_2xx_or_3xx(answer: bytes | None, fault: str | None) -> None:
    async with web_server(answer) as port:
        check = HealthCheck(port=port, request_line="GET /ping", response_timeout=50 if answer is None else 5000)
        assert await check_health("127.0.0.1", check) == fault


@pytest.mark.tier(2)
async def test_check_without_a_request_wants_a_connection_only() -> None:
    async with web_server(None) as port:
        assert await check_health("127.0.0.1", HealthCheck(port=port)) is None
    assert await check_health("127.0.0.1", HealthCheck(port=port)) == "connection refused"


async def test_check_that_the_kernel_refuses_at_once_says_why() -> None:
    assert await check_health("224.0.0.1", HealthCheck(port=80), dial_any) == "network is unreachable"


class Ward:
    """The hosts of a cluster check the containers of one service; `faults` has those that are ill."""

    def __init__(self, scale: int) -> None:
        self.replica = Replica(checked(scale=scale))
        self.faults: dict[str, str] = {}
        self.open = self.most_open = 0

    async def ask(self, address: str, check: HealthCheck) -> str | None:
        self.open += 1
        self.most_open = max(self.most_open, self.open)
        await trio.sleep(0.5)
        self.open -= 1
        return self.faults.get(address)

    def health(self) -> list[str | None]:
        return [container_health(row) for row in self.replica.state.containers.values()]


@asynccontextmanager
async def ward(scale: int, hosts: int = 4) -> AsyncIterator[Ward]:
    made = Ward(scale)
    async with trio.open_nursery() as nursery:
        for number in range(1, hosts + 1):
            loop = HealthChecks(node_id(number), cast(Consensus, made.replica), lambda: 0.5, made.ask)
            made.replica.listeners.append(lambda state, changes, loop=loop: loop.wakeup.set())  # type: ignore[misc]
            await nursery.start(loop.run)
        yield made
        nursery.cancel_scope.cancel()


async def test_cluster_hears_of_sick_containers_and_of_their_recovery(autojump_clock: MockClock) -> None:
    async with ward(3) as it:
        await until(lambda: it.health() == ["healthy"] * 3, seconds=5)
        submitted = len(it.replica.submitted)
        await trio.sleep(60)
        assert len(it.replica.submitted) == submitted, "only changes are reported"
        sick = it.replica.state.containers[2]
        it.faults[sick.address or ""] = "answers 500"
        await until(lambda: it.health() == ["healthy", "unhealthy", "healthy"], seconds=10)
        it.faults.clear()
        await until(lambda: it.health() == ["healthy"] * 3, seconds=10)


async def test_report_that_found_no_leader_is_sent_again(autojump_clock: MockClock) -> None:
    async with ward(1) as it:
        it.replica.leaderless_since = 1
        await trio.sleep(10)
        assert it.health() == ["initializing"]
        it.replica.leaderless_since = None
        await until(lambda: it.health() == ["healthy"], seconds=5)


async def test_connections_of_a_host_have_a_limit(autojump_clock: MockClock) -> None:
    async with ward(MAX_CONCURRENT_CHECKS * 2, hosts=1) as it:
        await trio.sleep(20)
        watched = sum(1 in observers(it.replica.state, row) for row in it.replica.state.containers)
        assert watched > MAX_CONCURRENT_CHECKS
        assert it.most_open == MAX_CONCURRENT_CHECKS


async def test_containers_that_flap_cost_each_host_one_command_in_ten_seconds(autojump_clock: MockClock) -> None:
    async with ward(3) as it:

        async def flap(times: int) -> None:
            for _ in range(times):
                for row in it.replica.state.containers.values():
                    it.faults[row.address or ""] = "answers 500"
                    await trio.sleep(3)
                for row in it.replica.state.containers.values():
                    del it.faults[row.address or ""]
                    await trio.sleep(3)

        await flap(3)
        submitted = len(it.replica.submitted)
        await flap(5)
        assert 0 < len(it.replica.submitted) - submitted <= 4 * (5 * 18 / RESYNC_INTERVAL + 1)
        await until(lambda: it.health() == ["healthy"] * 3, seconds=2 * RESYNC_INTERVAL)
