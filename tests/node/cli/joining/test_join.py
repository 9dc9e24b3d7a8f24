"""A joining host checks the ports that its daemon will use, and answers probes on the right address."""

import socket
import time
from dataclasses import replace
from pathlib import Path
from random import Random

import msgspec
import pytest
import trio

from node.cli.joining.join import JoinRefusedError, JoinSettings, _check_this_host, join_cluster, probe_address
from node.config import FEATURE_LEVEL, Folders
from node.engine.memory import MemoryEngine
from protocol.ids import NodeId, new_node_id
from protocol.join import Endpoint, encode_join_info
from protocol.pki import ca_digest
from protocol.tokens import new_join_token, render_token
from scripts.lightlib.cluster import free_port
from tests.node.peers.certificates import authority, ca_pem, credentials_of
from tests.protocol.test_join import INFO, KERNEL

JOINING = JoinSettings(
    name="h2",
    address="127.0.0.1",
    underlay_mtu=1500,
    addresses=("127.0.0.1",),
    api_port=0,
    peer_port=0,
    overlay_port=None,
    labels={},
    kernel=KERNEL,
    range_in_use=lambda network: (),
    has_overlay=False,
)


@pytest.mark.parametrize(
    ("bind", "address", "answers_at"),
    [
        ("0.0.0.0", "127.0.0.1", "127.0.0.1"),
        ("0.0.0.0", "203.0.113.7", "0.0.0.0"),
        ("127.0.0.1", "203.0.113.7", "127.0.0.1"),
        ("127.0.0.2", "127.0.0.1", "127.0.0.2"),
    ],
)
def test_probes_are_answered_from_the_address_asked_where_the_daemon_will_be(
    bind: str, address: str, answers_at: str
) -> None:
    assert probe_address(replace(JOINING, bind=bind, address=address)) == answers_at


@pytest.mark.tier(2)
@pytest.mark.parametrize(("bind", "is_free"), [("0.0.0.0", False), ("127.0.0.1", True), ("127.0.0.2", False)])
async def test_port_held_on_another_address_counts_if_the_daemon_would_meet_it(
    tmp_path: Path, bind: str, is_free: bool
) -> None:
    with socket.socket() as holder:
        holder.bind(("127.0.0.2", 0))
        holder.listen()
        port = holder.getsockname()[1]
        _, findings = await _check_this_host(
            Folders(tmp_path, tmp_path),
            replace(JOINING, bind=bind, peer_port=port),
            new_node_id(Random(1)),
            INFO,
            MemoryEngine(now_ms=lambda: 0).version,
            1e9,
        )
    (found,) = [finding for finding in findings if finding.check == f"peer port TCP {port}"]
    assert found.ok is is_free


@pytest.mark.tier(2)
async def test_authority_that_somebody_appends_to_the_clusters_is_not_trusted(tmp_path: Path) -> None:
    """A man in the middle could otherwise read the token's secret: the digest covers only the first certificate."""
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    theirs = credentials_of(NodeId("b" * 32), tmp_path, cluster="d" * 32).server
    heard = bytearray()

    async def listen(tcp: trio.SocketStream) -> None:
        stream = trio.SSLStream(tcp, theirs, server_side=True)
        try:
            heard.extend(await stream.receive_some())
        except trio.BrokenResourceError:
            pass

    peer = Endpoint("127.0.0.1", listener.socket.getsockname()[1])
    info = msgspec.structs.replace(
        INFO, ca=ca_pem() + ca_pem("d" * 32), peers=(peer,), clock=time.time(), feature_level=FEATURE_LEVEL
    )

    async def fetch(url: str) -> bytes:
        return encode_join_info(info)

    token = render_token(new_join_token("1a5", ca_digest(authority("c" * 32)[0]), Random(1)))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.serve_listeners, listen, [listener])
        with pytest.raises(JoinRefusedError, match="peer port answers"), trio.fail_after(20):
            await join_cluster(
                Folders(tmp_path / "data", tmp_path),
                replace(JOINING, api_port=free_port(), peer_port=free_port()),
                url="http://h1:8080",
                token_text=token,
                fetch=fetch,
                ask_version=MemoryEngine(now_ms=lambda: 0).version,
                say=lambda findings: None,
                now=time.time,
            )
        nursery.cancel_scope.cancel()
    assert not heard
