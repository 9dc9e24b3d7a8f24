"""A host with its reporter, certificate renewal and address tracker, on a real identity file."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import cast

import msgspec
import trio

from node.capabilities.monitoring.machine import Hardware, Machine
from node.consensus.driver import Consensus
from node.engine.memory import MemoryEngine
from node.host.host_reporter import HostReporter
from node.membership.address_tracker import AddressTracker
from node.membership.admission import Admission, RenewalRequest
from node.membership.certificate_renewal import CertificateRenewal
from node.membership.local_identity import LocalIdentity
from node.peers.credentials import TlsContexts
from node.replica_ports import MemberView
from node.store.identity import DataFolder, Identity
from protocol.ids import Index, NodeId, Term
from protocol.pki import (
    Certificate,
    certificate_from_pem,
    certificate_to_pem,
    issue,
    key_to_pem,
    new_csr,
    new_key,
    renew_at,
)
from protocol.raft.messages import Entry, EntryKind
from tests.fakes.consensus import ME, OTHER, Follower, now_ms, run_here, running, two_voters
from tests.node.peers.certificates import NOW, authority, ca_pem


def sign(csr: bytes, node: NodeId = ME, *, later: timedelta = timedelta()) -> Certificate:
    ca, ca_key = authority("c" * 32)
    return issue(csr, node_id=node, role="host", ca=ca, ca_key=ca_key, now=NOW + later)


def make_identity() -> Identity:
    key = new_key()
    return Identity(
        node=ME,
        name="h1",
        cluster_id="c" * 32,
        environment_id=5,
        ca_pem=ca_pem(),
        certificate_pem=certificate_to_pem(sign(new_csr(ME, key))).decode(),
        key_pem=key_to_pem(key).decode(),
        gossip_key=bytes(32),
        overlay_private=bytes(32),
        seal_private=bytes(32),
        overlay_network="10.42.0.0/16",
        overlay_mode="wireguard",
        address="192.0.2.1",
        peer_port=8090,
        api_port=8080,
        overlay_port=51820,
    )


@dataclass(eq=False)
class CountingCredentials(TlsContexts):
    """The real TLS contexts, with a count of their reloads."""

    folder: DataFolder
    reloads: int = field(default=0, init=False)

    def __post_init__(self) -> None:
        super().__init__(key_and_certificate=self.folder.tls_file, ca_pem=ca_pem())
        self.reloads = 0

    def reload(self) -> None:
        super().reload()
        self.reloads += 1


class MachineHere(Machine):
    """Reads without a thread, since the virtual clock does not wait for threads."""

    async def hardware(self) -> Hardware:
        await trio.lowlevel.checkpoint()
        return self._read_hardware()


@dataclass(eq=False)
class HostParts:
    """The parts of one host; the test sets the clock."""

    path: Path
    now: float
    consensus: Consensus
    follower: Follower | None = None

    def __post_init__(self) -> None:
        self.folder = DataFolder(self.path)
        self.identity = make_identity()
        self.folder.save(self.identity)
        self.credentials = CountingCredentials(self.folder)
        self.engine = MemoryEngine(now_ms)
        self.local_identity = LocalIdentity(self.folder, self.identity, run_here)
        self.reporter = HostReporter(
            self.local_identity, self.consensus, self.engine, lambda: ("wireguard kernel", 1420), MachineHere()
        )
        self.renewal = CertificateRenewal(
            self.local_identity,
            self.consensus,
            self.consensus._context.transport,
            cast("Admission", None),
            self.credentials,
            now=lambda: self.now,
        )
        self.addresses = AddressTracker(self.local_identity, self.consensus, lambda identity: None)

    async def run(self, *, task_status: trio.TaskStatus[None]) -> None:
        """Run all of them until cancelled."""
        async with trio.open_nursery() as nursery:
            for run in (self.reporter.run, self.renewal.run, self.addresses.track_own, self.addresses.track_others):
                await nursery.start(run)
            task_status.started()

    @property
    def saved(self) -> Identity:
        identity = self.folder.load()
        assert identity is not None
        return identity


def due_at(identity: Identity) -> float:
    return renew_at(certificate_from_pem(identity.certificate_pem.encode()))


@asynccontextmanager
async def following(path: Path) -> AsyncIterator[HostParts]:
    """The parts of h1 while OTHER leads."""
    follower = Follower(two_voters())
    last = follower.disk.disk.saved.entries[-1]
    async with running(follower.consensus) as consensus, trio.open_nursery() as nursery:
        noop = Entry(Index(last.index + 1), Term(2), EntryKind.NOOP, b"")
        await follower.append(last, (noop,), noop.index)

        async def beat() -> None:
            while True:
                await follower.append(noop, (), noop.index)

        nursery.start_soon(beat)
        yield HostParts(path, NOW.timestamp(), consensus, follower)
        nursery.cancel_scope.cancel()


async def until(condition: Callable[[], bool], seconds: float = 3000.0) -> None:
    with trio.fail_after(seconds):
        while not condition():
            await trio.sleep(0.05)


MEMBERS = [(ME, "alive"), (OTHER, "alive"), (NodeId("3" * 32), "dead")]


def view(node: NodeId, status: str) -> MemberView:
    return MemberView(
        node=node,
        name="h",
        address="192.0.2.2",
        peer_port=8090,
        api_port=8080,
        status=status,  # type: ignore[arg-type]
        version="1",
    )


def decode_renewal(payload: bytes) -> bytes:
    return msgspec.msgpack.decode(payload, type=RenewalRequest).csr
