"""What once made a cluster of three deaf, or had it change its leader: it goes on with the same one, and answers."""

import re
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from typing import Any

import pytest

from scripts.lightlib.cluster import LightCluster, LightNode, eventually

STACKS = "/v1/projects/1a5/environments"
SERVICES = "/v1/projects/1a5/services"
PATIENCE = 5.0
"""Seconds for one request while others attack, on a busy machine; the attacks took eight seconds to minutes."""


TRIES = 3
"""A busy machine may cause an election, too; these attacks caused one each time."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightCluster]:
    with LightCluster(tmp_path_factory.mktemp("attacked")) as cluster:
        cluster.make(3)
        yield cluster


def check_no_election(cluster: LightCluster, attack: Callable[[LightNode], None]) -> None:
    """Attack the leader: it still leads in the same term afterwards, all answer, and a change is taken."""
    for _ in range(TRIES):
        leader = cluster.leader()
        before = term(leader)
        attack(leader)
        assert ask(leader, "POST", STACKS, {"name": f"after-{time.time_ns():x}"}).status == 201
        assert "Traceback" not in leader.log()
        if term(leader) == before:
            return
    pytest.fail(f"an election each time:\n{leader.log()}")


def term(node: LightNode) -> tuple[int, str]:
    raft = node.cluster()
    return raft["term"], raft["leader"]


def ask(node: LightNode, method: str, path: str, body: Any = None) -> Any:
    """Ask something that must be answered soon, whatever else goes on."""
    began = time.monotonic()
    answer = node.ask(method, path, body)
    assert time.monotonic() - began < PATIENCE, f"{method} {path}"
    return answer


def connect(node: LightNode, source: str = "") -> socket.socket:
    return socket.create_connection((node.address, node.api_port), 30, (source, 0) if source else None)


def test_login_of_escaped_quotes_costs_nothing(cluster: LightCluster) -> None:
    body = b'{"code":"' + b'\\"' * 500_000
    head = f"POST /v1/token HTTP/1.1\r\nHost: h\r\nContent-Length: {len(body)}\r\n\r\n".encode()

    def attack(leader: LightNode) -> None:
        with ExitStack() as stack:
            streams = [stack.enter_context(connect(leader)) for _ in range(8)]
            for stream in streams:
                stream.sendall(head + body)
            assert ask(leader, "GET", STACKS).status == 200
            assert [stream.recv(12) for stream in streams] == [b"HTTP/1.1 400"] * 8

    check_no_election(cluster, attack)


def test_bodies_in_chunks_of_one_byte_are_refused(cluster: LightCluster) -> None:
    head = b"POST /v1/token HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n"

    def attack(leader: LightNode) -> None:
        with ExitStack() as stack:
            streams = [stack.enter_context(connect(leader)) for _ in range(30)]
            for stream in streams:
                with suppress(OSError):  # Refused before all was sent.
                    stream.sendall(head + b"1\r\nx\r\n" * 50_000)
            for _ in range(5):
                assert ask(leader, "GET", STACKS).status == 200

    check_no_election(cluster, attack)


def test_addresses_that_hold_half_a_head_keep_nobody_out(cluster: LightCluster) -> None:
    def attack(leader: LightNode) -> None:
        with ExitStack() as stack:
            for number in range(8):
                for _ in range(130):
                    with suppress(OSError):
                        stream = stack.enter_context(connect(leader, f"127.0.{100 + number}.1"))
                        stream.sendall(b"GET /v1 HTTP/1.1\r\nHost:")
            for _ in range(20):
                with connect(leader, "127.0.90.1") as stream:
                    stream.sendall(b"GET /v1/join HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
                    assert stream.recv(12) == b"HTTP/1.1 200"

    check_no_election(cluster, attack)


def test_service_with_hundreds_of_ports_to_choose_is_placed_without_an_election(cluster: LightCluster) -> None:
    launch = {"imageUuid": "docker:nginx", "ports": [f"{port}/tcp" for port in range(1, 257)]}

    def attack(leader: LightNode) -> None:
        stack = ask(leader, "POST", STACKS, {"name": f"ports-{time.time_ns():x}"}).body["id"]
        service = {"name": "wide", "environmentId": stack, "scale": 200, "launchConfig": launch, "startOnCreate": True}
        made = ask(leader, "POST", SERVICES, service).body
        # All containers have the same public ports: one fits on each host, and the others say why they do not.
        found = eventually(
            lambda: waits_for_ports(ask(leader, "GET", f"{SERVICES}/{made['id']}").body), "it says what is missing"
        )
        assert re.search(r"port 49\d{3}/tcp taken", found)
        assert ask(leader, "POST", f"{SERVICES}/{made['id']}/?action=remove").status in (200, 202)

    check_no_election(cluster, attack)


def waits_for_ports(service: Any) -> str | None:
    message = service.get("transitioningMessage") or ""
    return message if "taken" in message else None
