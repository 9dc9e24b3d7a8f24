"""DNS keeps the names of a host whose kernel still answers, and drops those of an unreachable one."""

import socket

import pytest
import trio
from trio.testing import MockClock

from node.peers.reachability import ANSWER_TIMEOUT, HostReachability, is_host_reachable
from protocol.ids import NodeId

ONE, TWO = NodeId("1" * 32), NodeId("2" * 32)


async def test_kernel_that_refuses_and_one_that_accepts_are_alive() -> None:
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    port = listener.socket.getsockname()[1]
    assert await is_host_reachable("127.0.0.1", port)
    await listener.aclose()
    assert await is_host_reachable("127.0.0.1", port)


async def test_address_to_which_the_kernel_opens_nothing_does_not_answer(autojump_clock: MockClock) -> None:
    assert not await is_host_reachable("224.0.0.1", 8090)


async def test_one_lost_packet_does_not_make_a_host_unreachable(autojump_clock: MockClock) -> None:
    # While the queue of a listener is full, the kernel drops the first packets of further connections.
    with socket.create_server(("127.0.0.1", 0), backlog=0) as server, socket.create_connection(server.getsockname()):
        assert not await is_host_reachable(*server.getsockname())

        async def make_room() -> None:
            await trio.sleep(0.1)
            server.accept()[0].close()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(make_room)
            assert await is_host_reachable(*server.getsockname())


@pytest.mark.parametrize("steps", range(5))
async def test_pause_of_this_daemon_makes_no_host_unreachable(autojump_clock: MockClock, steps: int) -> None:
    async def pause() -> None:
        for _ in range(steps):
            await trio.lowlevel.checkpoint()
        autojump_clock.jump(10 * ANSWER_TIMEOUT)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(pause)
        assert await is_host_reachable("127.0.0.1", 1)


async def test_node_without_an_address_is_lost() -> None:
    assert await HostReachability(lambda node: None, is_host_reachable).unreachable(frozenset({ONE})) == {ONE}


async def test_lost_stays_lost_until_gossip_hears_of_it_though_its_kernel_is_back(autojump_clock: MockClock) -> None:
    where = {ONE: ("224.0.0.1", 1), TWO: ("127.0.0.1", 1)}
    hosts = HostReachability(where.get, is_host_reachable)
    assert await hosts.unreachable(frozenset({ONE, TWO})) == {ONE}
    where[ONE] = ("127.0.0.1", 1)
    assert await hosts.unreachable(frozenset({ONE, TWO})) == {ONE}
    assert await hosts.unreachable(frozenset()) == frozenset()
    assert await hosts.unreachable(frozenset({ONE})) == frozenset()
    assert ANSWER_TIMEOUT <= 1
