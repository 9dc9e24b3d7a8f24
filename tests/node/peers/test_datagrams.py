"""The UDP socket of gossip."""

import socket
from collections.abc import Iterator
from typing import Any

import pytest
import trio

from node.peers.datagrams import UdpDatagrams
from protocol.swim.messages import Address


class FullOnce(socket.socket):
    """Loopback never fills a sender's buffer."""

    is_full = True

    def sendto(self, *arguments: Any) -> int:
        if self.is_full:
            self.is_full = False
            raise BlockingIOError
        return super().sendto(*arguments)


@pytest.fixture(params=[socket.socket, FullOnce])
def sock(request: pytest.FixtureRequest) -> Iterator[socket.socket]:
    with request.param(socket.AF_INET, socket.SOCK_DGRAM) as made:
        made.bind(("127.0.0.1", 0))
        yield made


async def test_datagrams_arrive_in_order_with_their_source(sock: socket.socket) -> None:
    datagrams, here = UdpDatagrams(sock), Address(*sock.getsockname())
    assert datagrams.receive() is None
    for data in (b"", b"x" * 60_000):
        await datagrams.send(data, here)
    with trio.fail_after(10):
        await datagrams.wait()
    assert [datagrams.receive() for _ in range(3)] == [(b"", here), (b"x" * 60_000, here), None]


@pytest.mark.parametrize("ip", ["localhost", "", "::1", "127.0.0.1\0", "\udc80"])
async def test_datagram_for_anything_but_an_address_is_dropped(sock: socket.socket, ip: str) -> None:
    datagrams = UdpDatagrams(sock)
    await datagrams.send(b"x", Address(ip, sock.getsockname()[1]))
    assert datagrams.receive() is None
