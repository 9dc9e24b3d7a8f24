"""Stable addresses in real kernels: flows while targets change, the own bridge, repairs.  The story is in tests/e2e."""

import json
import os
import select
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from node.state.traffic.vips import MAX_VIPS
from tests.live.overlay_lab import Space, ping
from tests.live.test_overlay import Lab

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="namespaces need root"), pytest.mark.tier(4)]

VIP, OTHER, PORT = "169.254.64.2", "169.254.64.3", 7000
OWN, NEAR, FAR = "10.42.1.2", "10.42.1.3", "10.42.2.2"
TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM


class Scene:
    """Two hosts that drop what no rule allows.  The first forwards, and has two containers; all three serve."""

    def __init__(self, lab: Lab, stack: ExitStack) -> None:
        self.host, self._stack, self._tunnel = lab.hosts[0], stack, lab.config(lab.hosts[0]).tunnel
        self.client, near = self.host.container, Space()
        stack.callback(near.close)
        self.host.ip("link set c1 down")
        self.host.ip("link set c1 name veth1 up")
        self.host.ip(f"link add veth2 master corral0 up type veth peer name eth0 netns {near.pid}")
        for command in (
            "link set eth0 up",
            f"addr add {NEAR}/24 dev eth0",
            f"route add default via {self.host.gateway}",
        ):
            near.ip(command)
        lab.up()
        for rule in (
            "FORWARD -i corral0 -o corral0",
            "INPUT -m conntrack --ctstate ESTABLISHED,RELATED",
            "INPUT -i eth0",
        ):
            self.host.run("iptables", "-A", *rule.split(), "-j", "ACCEPT")
        self.host.run("iptables", "-P", "INPUT", "DROP")
        assert ping(self.client, FAR)
        spaces = {OWN: self.client, NEAR: near, FAR: lab.hosts[1].container}
        self._servers = {self._serve(space, kind): name for name, space in spaces.items() for kind in (TCP, UDP)}
        self.start_daemon()

    def start_daemon(self) -> None:
        words = self.host.enter(sys.executable, "-m", "tests.live.vip_driver", self._tunnel)
        daemon = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
        self._daemon = self._stack.enter_context(daemon)

    def forward(
        self,
        targets: dict[str, list[str]],
        *,
        is_current: bool = True,
        is_later: bool = False,
        gone: tuple[str, ...] = (),
    ) -> None:
        assert self._daemon.stdin
        assert self._daemon.stdout
        self._daemon.stdin.write(json.dumps([targets, is_current, is_later, gone]) + "\n")
        assert self._daemon.stdout.readline() == "''\n"

    def connect(self, kind: int, space: Space | None = None, vip: str = VIP) -> socket.socket:
        made = self._socket(space or self.client, kind)
        made.connect((vip, PORT))
        return made

    def who(self, client: socket.socket) -> str:
        """Send a byte, serve until it comes back, and return the container that has answered."""
        client.send(b"?")
        while client not in (ready := select.select([client, *self._servers], [], [], 20)[0]):
            assert ready, "no answer"
            server = ready[0]
            if server.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                self._servers[self._stack.enter_context(server.accept()[0])] = self._servers[server]
            elif server.type == UDP:
                server.sendto(self._servers[server].encode(), server.recvfrom(1)[1])
            elif server.recv(1):
                server.send(self._servers[server].encode())
        return client.recv(100).decode()

    def hang_up(self, client: socket.socket) -> None:
        """Close a connection at both ends."""
        client.shutdown(socket.SHUT_WR)
        (server,) = select.select([*self._servers], [], [], 20)[0]
        del self._servers[server]
        server.close()
        assert client.recv(1) == b""

    def _serve(self, space: Space, kind: int) -> socket.socket:
        server = self._socket(space, kind)
        server.bind(("", PORT))
        if kind == TCP:
            server.listen()
        return server

    def _socket(self, space: Space, kind: int) -> socket.socket:
        made = self._stack.enter_context(space.open_socket(kind))
        made.settimeout(20)
        return made


@pytest.fixture(params=["wireguard", "vxlan"])
def scene(request: pytest.FixtureRequest) -> Iterator[Scene]:
    with ExitStack() as stack:
        lab = Lab(request.param, 2)
        stack.callback(lab.close)
        yield Scene(lab, stack)


@pytest.mark.parametrize("bridge_filters", [0, 1])
def test_containers_and_host_reach_each_target_in_turn_or_are_refused(scene: Scene, bridge_filters: int) -> None:
    scene.host.run("sh", "-c", f"echo {bridge_filters} > /proc/sys/net/bridge/bridge-nf-call-iptables")
    scene.forward({VIP: [OWN, NEAR, FAR], OTHER: []})
    for space in (scene.client, scene.host):
        # Refusals first: redirects, which are never sent, count towards the kernel's limit of ICMP errors.
        for vip in (OTHER, "169.254.99.9"):
            with pytest.raises(ConnectionRefusedError):
                scene.connect(TCP, space, vip)
            with pytest.raises((ConnectionRefusedError, PermissionError)):
                scene.who(scene.connect(UDP, space, vip))
        for kind in (TCP, UDP):
            assert sorted(scene.who(scene.connect(kind, space)) for _ in range(3)) == [OWN, NEAR, FAR]
        assert ping(space, VIP)


@pytest.mark.parametrize("restarts", [False, True])
def test_connections_stay_and_only_udp_flows_to_lost_targets_move(scene: Scene, restarts: bool) -> None:
    scene.forward({VIP: [FAR], OTHER: [FAR]})
    flows = scene.connect(TCP), scene.connect(UDP), scene.connect(UDP, vip=OTHER)
    assert [*map(scene.who, flows)] == [FAR, FAR, FAR]
    if restarts:
        scene.start_daemon()
    scene.forward({VIP: [NEAR], OTHER: [NEAR, FAR]})
    assert [*map(scene.who, flows), scene.who(scene.connect(TCP))] == [FAR, NEAR, FAR, NEAR]
    scene.forward({OTHER: [NEAR]})
    assert scene.who(flows[0]) == FAR
    with pytest.raises(ConnectionRefusedError):
        scene.who(flows[1])


def test_closed_connections_to_a_lost_target_are_forgotten_before_docker_looks_for_them(scene: Scene) -> None:
    scene.forward({VIP: [NEAR, FAR]})
    clients = [scene.connect(TCP) for _ in range(4)]
    assert [*map(scene.who, clients)] == [NEAR, FAR, NEAR, FAR]
    ports = [client.getsockname()[1] for client in clients]
    for client in clients[:2]:
        scene.hang_up(client)
    scene.forward({VIP: [FAR]})
    tracked = scene.host.run("cat", "/proc/net/nf_conntrack")
    assert [f"dst={VIP} sport={port} " in tracked for port in ports] == [False, True, True, True]


def test_table_is_repaired_but_not_replaced_by_an_older_one_and_goes_with_the_last_address(scene: Scene) -> None:
    before = scene.host.picture()
    scene.forward({VIP: [NEAR]}, is_current=False)
    scene.forward({VIP: [FAR]}, is_current=False, is_later=True)
    scene.start_daemon()
    scene.forward({VIP: [NEAR]}, is_current=False)
    assert scene.who(scene.connect(TCP)) == FAR
    scene.forward({VIP: [NEAR]})
    scene.host.run("sh", "-c", "nft flush table ip corral_vips; ip route del 169.254.64.0/18")
    scene.forward({VIP: [NEAR]}, is_later=True)
    assert scene.who(scene.connect(TCP, scene.host)) == NEAR
    scene.forward({})
    assert [scene.host.picture()[each] for each in ("rules", "routes")] == [before["rules"], before["routes"]]


def test_kernel_takes_as_many_addresses_as_an_environment_may_have(scene: Scene) -> None:
    many = {f"169.254.{65 + each // 256}.{each % 256}": [OWN, NEAR, FAR] for each in range(MAX_VIPS - 1)}
    scene.forward(many)
    scene.forward(many | {VIP: [FAR]}, is_later=True)
    assert scene.who(scene.connect(TCP)) == FAR


@pytest.mark.parametrize("successors", [[NEAR], []])
def test_waiting_clients_of_an_abandoned_target_are_reset_and_no_others(scene: Scene, successors: list[str]) -> None:
    scene.host.run("iptables", "-A", "INPUT", "-i", "lo", "-j", "ACCEPT")
    scene.forward({VIP: [FAR], OTHER: [NEAR]})
    *waiting, other = flows = scene.connect(TCP), scene.connect(TCP, scene.host), scene.connect(TCP, vip=OTHER)
    assert [*map(scene.who, flows)] == [FAR, FAR, NEAR]
    scene.forward({VIP: successors, OTHER: []}, is_later=True, gone=(FAR,))
    for each in waiting:
        with pytest.raises(ConnectionResetError):
            each.recv(1)
    assert scene.who(other) == NEAR
