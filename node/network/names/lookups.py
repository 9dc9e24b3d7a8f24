"""Diagnostic DNS lookups as a container makes them: from its network namespace, to the servers in its resolv.conf.

A query for a container on another host is forwarded over the peer link.  Changes nothing, and runs nothing inside the
container.
"""

import os
import socket
from collections.abc import Callable
from dataclasses import dataclass
from threading import Thread
from typing import Protocol

import trio

from dns.zone import NAMESERVER_ADDRESS
from node.model import Container, host_of_node
from node.network.dialing import Dial, dial_loopback
from node.network.names.resolvers import parse_resolv_conf
from node.parts import Part
from node.peers.rpc import PeerCaller, PeerClient, Rpc, RpcError, msgpack_codec
from node.plan.host.lookup import (
    Lookup,
    LookupAttempt,
    LookupFailed,
    LookupQuestion,
)
from node.ports import ContainerNetwork, EngineError
from node.replica_ports import HasState
from node.runtime.logs import describe_error
from protocol.ids import NodeId
from protocol.messages import Kind
lazy from dns.foreign import is_answer_to
lazy from dns.upstream import Address, parse_server

MAX_SERVERS = 3
"""How many servers of a resolv.conf C libraries ask."""
TRY_TIMEOUT = 3.0
"""Seconds to wait for the answer of one DNS server."""
LOOKUP_TIMEOUT = MAX_SERVERS * TRY_TIMEOUT + 2.0
MAX_ANSWER_BYTES = 4096


LOOKUP = Rpc(
    Kind.LOOKUP, msgpack_codec(LookupQuestion), msgpack_codec(Lookup), timeout=LOOKUP_TIMEOUT, errors=(LookupFailed,)
)


class ContainerNetworkFinder(Protocol):
    """The part of the engine that this module needs."""

    async def find_network(self, external_id: str) -> ContainerNetwork: ...


@dataclass(slots=True, eq=False)
class Lookups:
    """Runs DNS lookups on behalf of containers, for this node's API and for other hosts."""

    me: NodeId
    replica: HasState
    engine: ContainerNetworkFinder
    link: PeerClient
    forwards_to: Callable[[], tuple[str, ...]] = tuple
    """Returns the resolvers of this host."""
    stand_in: str | None = None
    """The DNS server's actual address with `--engine memory`, where no interface has its usual address."""
    dial: Dial = dial_loopback

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("lookups", handlers=LOOKUP.serve(self._handle_question))

    async def ask(self, container: Container, query: bytes) -> Lookup:
        """Send the wire-format DNS `query` from `container`'s network, and return the outcome for each server tried.

        Raises LookupFailed if the container's host cannot run the lookup.
        """
        host = self.replica.state.hosts.get(container.host_id or 0)
        if host is None or host.removed is not None:
            raise LookupFailed(f"{container.name} is on no host")
        try:
            return await LOOKUP.call(self.link, host.node, LookupQuestion(container.id, query))
        except RpcError as error:
            raise LookupFailed(f"host {host.name}: {error}") from None

    async def _handle_question(self, caller: PeerCaller, question: LookupQuestion) -> Lookup:
        state = self.replica.state
        host, row = host_of_node(state, self.me), state.containers.get(question.container)
        if row is None or host is None or row.host_id != host.id or row.seen.external_id is None:
            raise LookupFailed("there is no such container on this host")
        try:
            network = await self.engine.find_network(row.seen.external_id)
        except EngineError as error:
            raise LookupFailed(str(error)) from None
        tries: list[LookupAttempt] = []
        for server in parse_resolv_conf(network.resolv_conf).servers[:MAX_SERVERS]:
            where = self.stand_in if self.stand_in and server == NAMESERVER_ADDRESS else server
            tries.append(await _query_server(network.pid, server, where, question.query, self.dial))
            if tries[-1].answer:
                break
        return Lookup(network.resolv_conf, tuple(tries), self._forwards_to(row))

    def _forwards_to(self, row: Container) -> tuple[str, ...]:
        # On the host's network, the DNS server cannot tell containers apart.
        return row.launch.dns if row.launch.dns and row.launch.network_mode != "host" else self.forwards_to()


async def _query_server(pid: int, server: str, where: str, query: bytes, dial: Dial) -> LookupAttempt:
    began = trio.current_time()
    answer, error = b"", f"no answer within {TRY_TIMEOUT:.0f} s"
    with trio.move_on_after(TRY_TIMEOUT):
        try:
            address = parse_server(where)
            sock = await trio.to_thread.run_sync(open_socket_in, pid, address, dial)
            answer, error = await _exchange(trio.socket.from_stdlib_socket(sock), query), ""
        except (OSError, ValueError) as failed:
            error = describe_error(failed)
    return LookupAttempt(server, trio.current_time() - began, answer, error)


async def _exchange(sock: trio.socket.SocketType, query: bytes) -> bytes:
    with sock:
        await sock.send(query)
        while True:
            received = await sock.recv(MAX_ANSWER_BYTES)
            if is_answer_to(query, received):
                return received


def open_socket_in(pid: int, server: Address, dial: Dial = dial_loopback) -> socket.socket:
    """Return a datagram socket to `server`, in the network namespace of a process; raise OSError."""
    results: list[socket.socket | OSError] = []

    def enter() -> None:
        try:
            results.append(_open_in(pid, server, dial))
        except OSError as error:
            results.append(error)

    # In a thread that ends afterwards: the others must stay in the host's network.
    thread = Thread(target=enter, name="lookup")
    thread.start()
    thread.join()
    if isinstance(results[0], OSError):
        raise results[0]
    return results[0]


def _open_in(pid: int, server: Address, dial: Dial) -> socket.socket:
    descriptor = os.open(f"/proc/{pid}/ns/net", os.O_RDONLY | os.O_CLOEXEC)
    try:
        # The host's own network needs no rights.
        if os.fstat(descriptor).st_ino != os.stat("/proc/thread-self/ns/net").st_ino:
            os.setns(descriptor, os.CLONE_NEWNET)
    finally:
        os.close(descriptor)
    return dial(server, socket.SOCK_DGRAM)
