"""Questions that a host sends for its containers: to the servers of their resolv.conf, here and on other hosts."""

import os
import subprocess
from dataclasses import dataclass, field

import msgspec
import pytest
import trio

from node.model import ContainerStatus, State
from node.network.names.lookups import LOOKUP, Lookups, open_socket_in
from node.peers.rpc import LinkDownError, PeerCaller, RequestFailedError
from node.plan.host.lookup import LookupFailed, LookupQuestion
from node.ports import ContainerNetwork, EngineError
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind
from scripts.lightlib.cluster import free_port
from tests.dns.outside import outside_resolver
from tests.dns.questions import addresses_in, ask
from tests.fakes.replica import FakeReplica
from tests.fakes.states import node_id
from tests.node.plan.leader.services.test_lifecycle import settled, shop


@dataclass(eq=False)
class Network:
    """Two hosts with a container each; implements the engine and the peer link."""

    resolv_conf: str = ""
    hosts: dict[NodeId, Lookups] = field(default_factory=dict)
    is_down: bool = False

    async def find_network(self, external_id: str) -> ContainerNetwork:
        await trio.lowlevel.checkpoint()
        if not self.resolv_conf:
            raise EngineError("failed", "the container does not run")
        return ContainerNetwork(pid=os.getpid(), resolv_conf=self.resolv_conf)

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        if self.is_down:
            raise LinkDownError("node is down")
        assert kind == Kind.LOOKUP
        return await self.hosts[node].part.handlers[Kind.LOOKUP](PeerCaller(node_id(1), "192.0.2.1"), payload)


def two_hosts(resolv_conf: str) -> tuple[Network, State]:
    state, network = settled(shop(hosts=2, scale=2)), Network(resolv_conf)
    for number in (1, 2):
        made = Lookups(node_id(number), FakeReplica(state), network, network, lambda: ("192.0.2.53",))
        network.hosts[node_id(number)] = made
    return network, state


@pytest.mark.tier(2)
@pytest.mark.parametrize("container", [1, 2])
async def test_servers_of_the_container_are_asked_in_order_on_its_host(container: int) -> None:
    async with outside_resolver() as resolver:
        gone = f"127.0.0.1:{free_port()}"
        network, state = two_hosts(f"search a.example\nnameserver {gone}\nnameserver {resolver.server}\n")
        found = await network.hosts[node_id(1)].ask(state.containers[container], ask("example.com"))
    assert [each.server for each in found.tries] == [gone, resolver.server]
    assert "refused" in found.tries[0].error
    assert addresses_in(found.tries[1].answer) == ["192.0.2.0"]
    assert found.forwards_to == ("192.0.2.53",)
    assert "search a.example" in found.resolv_conf


@pytest.mark.tier(2)
async def test_container_in_memory_asks_where_the_dns_server_listens() -> None:
    async with outside_resolver() as resolver:
        network, state = two_hosts("nameserver 169.254.169.250\n")
        for each in network.hosts.values():
            each.stand_in = resolver.server
        found = await network.hosts[node_id(1)].ask(state.containers[1], ask("example.com"))
    assert [(each.server, addresses_in(each.answer)) for each in found.tries] == [("169.254.169.250", ["192.0.2.0"])]


async def test_container_that_cannot_ask_says_why() -> None:
    network, state = two_hosts("")
    asker = network.hosts[node_id(1)]
    for container in (1, 2):
        with pytest.raises(LookupFailed, match="does not run"):
            await asker.ask(state.containers[container], ask("example.com"))
    network.is_down = True
    with pytest.raises(LookupFailed, match="host h2: node is down"):
        await asker.ask(state.containers[2], ask("example.com"))
    unplaced = msgspec.structs.replace(state.containers[1], host_id=None, seen=ContainerStatus())
    with pytest.raises(LookupFailed, match="on no host"):
        await asker.ask(unplaced, ask("example.com"))


@pytest.mark.parametrize(
    ("caller", "question"),
    [
        (2, LookupQuestion(2, ask("example.com"))),
        (2, LookupQuestion(99, ask("example.com"))),
        (2, LookupQuestion(1, b"x" * 600)),
        (2, LookupQuestion(1, b"")),
    ],
)
async def test_other_hosts_ask_for_containers_of_this_host_only(caller: int, question: LookupQuestion) -> None:
    network, _ = two_hosts("nameserver 127.0.0.1:9\n")
    with pytest.raises((DecodeError, RequestFailedError)):
        await network.hosts[node_id(1)].part.handlers[Kind.LOOKUP](
            PeerCaller(node_id(caller), "192.0.2.9"), LOOKUP.request.encode(question)
        )


@pytest.mark.tier(3)
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network namespace")
def test_socket_is_in_the_network_of_the_container_and_this_thread_is_not() -> None:
    own = os.readlink("/proc/thread-self/ns/net")
    with subprocess.Popen(["unshare", "--net", "sh", "-c", "echo up; read _"], stdin=-1, stdout=-1) as container:
        assert container.stdout is not None
        container.stdout.readline()
        # Its network has no route at all, not even to itself.
        with pytest.raises(OSError, match="unreachable"):
            open_socket_in(container.pid, ("127.0.0.1", 53))
        container.communicate(b"\n")
    assert os.readlink("/proc/thread-self/ns/net") == own
    open_socket_in(os.getpid(), ("127.0.0.1", 53)).close()
