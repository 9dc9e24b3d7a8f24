"""The sockets that the built-in balancer gets from its host.  The handover is in tests/e2e/test_real_networks.py."""

import os
import socket

import pytest

from node.capabilities.balancers.ipv6 import forbid_connecting


@pytest.mark.tier(2)
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to filter a TCP socket")
def test_guarded_socket_accepts_connections_but_opens_none() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as guarded:
        for each in (server, guarded):
            forbid_connecting(each)
        socket.create_connection(server.getsockname(), timeout=20).close()
        guarded.settimeout(0.3)
        with pytest.raises(TimeoutError):
            guarded.connect(server.getsockname())
