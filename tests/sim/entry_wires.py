"""What lies between the hosts of scene `entry`: connections under TLS, and wires on which anybody listens and writes.

Handshakes are made with the product's own checks of certificates, on each side's clock.  What is under TLS comes late
and in pieces, or the connection breaks; what is not may be lost, doubled, altered, or come again much later.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf
from random import Random
from typing import Protocol

import trio

from node.peers.credentials import server_name
from node.peers.link import Link, identify
from node.peers.outbox import NETWORK_ERRORS
from protocol.errors import AuthenticityError, ProtocolError
from protocol.ids import NodeId
from protocol.pki import (
    Certificate,
    certificate_from_pem,
    certificate_to_der,
    certificates_from_pem,
    is_issued_by,
    key_from_pem,
    node_dns_name,
    node_id_of,
    utc,
    verify_issued_by,
    verify_key,
)
from tests.sim.entry_check import EntryChecker

LATENCY = 0.02
OLD = 200
"""Datagrams that a listener remembers, to send them again."""


@dataclass(eq=False)
class Trust:
    """What somebody judges others by."""

    cas: list[Certificate]
    now: Callable[[], float]


class Doorkeeper(Protocol):
    """Whoever answers at an address."""

    papers: Papers
    name: str

    def take(self, channel: Channel, address: str) -> None: ...


class Papers(Trust):
    """In place of TLS contexts: the key and certificate that a daemon has read, and the CA that it trusts."""

    def __init__(self, read: Callable[[], bytes], ca_pem: str, now: Callable[[], float]) -> None:
        super().__init__(certificates_from_pem(ca_pem), now)
        self._read = read
        self.reload()

    def trust(self, ca_pem: str) -> None:
        self.cas = certificates_from_pem(ca_pem)
        self.reload()

    def reload(self) -> None:
        """As node.peers.credentials has it: from the file, and for new connections only."""
        key, begin, certificate = self._read().partition(b"-----BEGIN CERTIFICATE")
        self.certificate = certificate_from_pem(begin + certificate)
        verify_key(self.certificate, key_from_pem(key))


class Channel:
    """One side of a connection, as much of node.peers.channel as is used of it."""

    is_clear = True

    def __init__(self, wires: Wires, ends: frozenset[str], theirs: Certificate | None) -> None:
        self._wires, self.ends = wires, ends
        self._theirs = theirs
        self._arriving_at = 0.0
        self._sender, self._receiver = trio.open_memory_channel[tuple[float, bytes]](inf)
        self.other = self

    def certificate(self) -> bytes | None:
        return certificate_to_der(self._theirs) if self._theirs else None

    async def receive(self) -> bytes:
        try:
            at, data = await self._receiver.receive()
        except trio.EndOfChannel:
            return b""
        await trio.sleep_until(at)
        return data

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        return await self.receive()

    def write(self, data: bytes) -> bool:
        for piece in self._wires.cut(data):
            self._arriving_at = max(self._arriving_at, trio.current_time() + self._wires.latency())
            if piece:
                self.other._sender.send_nowait((self._arriving_at, piece))
        return True

    async def flush(self) -> None:
        await trio.lowlevel.checkpoint()

    async def send_all(self, data: bytes) -> None:
        self.write(data)
        await self.flush()

    def hang_up(self) -> None:
        for each in (self, self.other):
            each._sender.close()
        self._wires.open.pop(self, None)
        self._wires.open.pop(self.other, None)

    async def close(self) -> None:
        self.hang_up()
        await trio.lowlevel.checkpoint()

    async def aclose(self) -> None:
        await self.close()


class EntryLink(Link):
    """The production link, its connections made by `Wires`."""

    wires: Wires
    papers: Papers
    name: str

    async def run_here(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """In place of `run`, which serves sockets."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            task_status.started()
            await trio.sleep_forever()

    async def _connect(self, node: NodeId) -> Channel | None:  # type: ignore[override]
        await trio.sleep(self.wires.latency())
        there = self.wires.links.get(node)
        return self.wires.meet(self.name, there, self.papers, node=node) if there else None

    def take(self, channel: Channel, address: str) -> None:
        assert self._nursery is not None
        self._nursery.start_soon(self._take_caller, channel, address)

    async def _take_caller(self, channel: Channel, address: str) -> None:
        try:
            await self._serve_caller(identify(channel.certificate(), address), channel)  # type: ignore[arg-type]
        except* (ProtocolError, trio.TooSlowError, *NETWORK_ERRORS):
            pass
        finally:
            channel.hang_up()


@dataclass(eq=False)
class Wires:
    """All of them."""

    rng: Random
    check: EntryChecker
    links: dict[NodeId, EntryLink] = field(default_factory=dict)
    """Of the daemons that run."""
    doors: dict[str, Doorkeeper] = field(default_factory=dict)
    """Who answers at an address that is no member's."""
    cuts: set[frozenset[str]] = field(default_factory=set)
    """Pairs of names between which nothing passes."""
    open: dict[Channel, None] = field(default_factory=dict)
    are_good: bool = False
    _old: list[bytes] = field(default_factory=list)

    def door_at(self, address: str) -> Doorkeeper | None:
        """Whoever answers there now."""
        return next((link for link in self.links.values() if link.name == address), self.doors.get(address))

    def latency(self) -> float:
        return self.rng.uniform(0.05, 1.0) * LATENCY

    def cut(self, data: bytes) -> list[bytes]:
        """Cut at random places; a piece may be empty.

        How many there are does not depend on the length, which differs by a byte from one life to the next.
        """
        places = sorted(int(self.rng.random() * len(data)) for _ in range(self.rng.randint(0, 2)))
        return [data[start:end] for start, end in zip([0, *places], [*places, len(data)], strict=True)]

    def meet(self, here: str, there: Doorkeeper, me: Trust, *, node: NodeId | None) -> Channel | None:
        """Connect after a handshake in which each side judges the other; a stranger has no certificate to show."""
        ends, mine = frozenset((here, there.name)), me.certificate if isinstance(me, Papers) else None
        if ends in self.cuts:
            return None
        self.check.knocked(ends, trio.current_time())
        try:
            self._judge(there.papers.certificate, me)
            name = node_dns_name(node_id_of(certificate_to_der(there.papers.certificate)))
            if node is not None and name != server_name(node):
                raise AuthenticityError("another node answers")
            if mine is not None:
                self._judge(mine, there.papers)
        except ProtocolError:
            return None
        ours, theirs = Channel(self, ends, there.papers.certificate), Channel(self, ends, mine)
        ours.other, theirs.other = theirs, ours
        self.open |= {ours: None, theirs: None}
        there.take(theirs, here)
        return ours

    def _judge(self, certificate: Certificate, judge: Trust) -> None:
        ca = next((each for each in judge.cas[1:] if is_issued_by(certificate, each)), judge.cas[0])
        verify_issued_by(certificate, ca, utc(judge.now()))
        self.check.trusted(certificate, judge.now())

    def break_some(self, concerns: Callable[[frozenset[str]], bool]) -> None:
        for channel in [each for each in self.open if concerns(each.ends)]:
            channel.hang_up()

    def carry(self, data: bytes) -> list[bytes]:
        """Return what comes out at the other end of a wire without TLS."""
        self.check.said_openly(data)
        rng, arrives = self.rng, [data]
        self._old = [*self._old[-OLD:], data]
        if self.are_good:
            return arrives
        match rng.randrange(12):
            case 0 | 1:
                return []
            case 2:
                arrives.append(data)
            case 3:
                place = int(rng.random() * len(data))
                arrives = [data[:place] + bytes([data[place] ^ 1 << rng.randrange(8)]) + data[place + 1 :]]
            case 4:
                arrives = [data[: int(rng.random() * len(data))]]
            case 5 | 6:
                arrives.insert(rng.randrange(2), rng.choice(self._old))
        return arrives
