"""A state of many services and containers, made by the commands that would make it, and its place on a disk."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from node.commands import (
    AddContainer,
    AdmitHost,
    CreateService,
    CreateStack,
    InitCluster,
    Observation,
    Placement,
    Proposal,
    RecordAudit,
    ReportContainers,
    SetServiceState,
    SingleCommand,
    encode_proposal,
)
from node.config import FEATURE_LEVEL
from node.model import AuditEntry, ContainerStatus, LaunchConfig, State
from node.state.codec import encode_state
from node.state.tables.audit import MAX_ROWS
from node.store.log import LogStore
from protocol.ids import Index, NodeId, Term
from protocol.raft.messages import SnapshotMeta, make_config
from protocol.raft.vocabulary import HardState, SavedState, Snapshot

STACKS = 100
REPORTED = 10
"""Containers in one report of a host."""
AUDITED = 50
"""Entries of the audit log in one change."""
START = 1_700_000_000_000
TERM = Term(1)


@dataclass(frozen=True, slots=True)
class Size:
    """How much there is."""

    services: int = 10_000
    scale: int = 5
    hosts: int = 200

    @property
    def containers(self) -> int:
        return self.services * self.scale


FULL = Size()


def node_of(number: int) -> NodeId:
    return NodeId(f"{number:032x}")


def encoded_proposals(size: Size = FULL) -> list[bytes]:
    """Return the log entries that make the crowd."""
    return [encode_proposal(each) for each in proposals(size)]


def proposals(size: Size = FULL) -> Iterator[Proposal]:
    """Yield the changes that make the crowd."""
    parts = (_places(size), _services(size), _containers(size), _reports(size), _settled(size), _audited())
    for number, command in enumerate(chain.from_iterable(parts)):
        yield Proposal(id=f"{number:032x}", at=START + number, command=command)


def _places(size: Size) -> Iterator[SingleCommand]:
    yield InitCluster(feature_level=FEATURE_LEVEL, cluster_id="c" * 32, ca=b"ca", overlay_network="10.40.0.0/13")
    for number in range(size.hosts):
        yield AdmitHost(
            uuid=f"host-{number}",
            environment_id=5,
            node=node_of(number),
            name=f"host{number}",
            address=f"192.168.{number // 250}.{number % 250 + 1}",
            peer_port=8090,
            api_port=8080,
            overlay_port=51820,
            overlay_key=bytes(32),
            seal_key=bytes(32),
        )
    for number in range(STACKS):
        yield CreateStack(uuid=f"stack-{number}", environment_id=5, name=f"stack{number}")


def _services(size: Size) -> Iterator[SingleCommand]:
    for number in range(size.services):
        launch = LaunchConfig(
            image_uuid=f"docker:registry.example.com/shop/service{number % 50}:1.{number}",
            environment={"DATABASE_URL": f"postgres://db/{number}", "MODE": "production"},
            labels={"com.example.team": f"team{number % 20}"},
        )
        yield CreateService(
            uuid=f"service-{number}",
            stack_id=number % STACKS + 1,
            name=f"service{number}",
            launch=launch,
            scale=size.scale,
            start_on_create=True,
        )


def _containers(size: Size) -> Iterator[SingleCommand]:
    for number in range(size.containers):
        host = number % size.hosts
        address = f"10.{40 + host // 256}.{host % 256}.{number // size.hosts + 2}"
        yield AddContainer(
            uuid=f"container-{number:022x}",
            service_id=number // size.scale + 1,
            number=number % size.scale + 1,
            placement=Placement(host_id=host + 1, address=address),
            why="the slot is free",
        )


def _reports(size: Size) -> Iterator[SingleCommand]:
    for host in range(size.hosts):
        ids = range(host + 1, size.containers + 1, size.hosts)
        for first in range(0, len(ids), REPORTED):
            seen = tuple(
                Observation(
                    container_id=each,
                    seen=ContainerStatus(status="running", external_id=f"{each:064x}", started=START + each, starts=1),
                )
                for each in ids[first : first + REPORTED]
            )
            yield ReportContainers(node=node_of(host), observations=seen)


def _settled(size: Size) -> Iterator[SingleCommand]:
    for number in range(size.services):
        yield SetServiceState(id=number + 1, state="active")


def _audited() -> Iterator[SingleCommand]:
    """As many changes as the audit log keeps, each with a request and an answer of usual length."""
    for first in range(0, MAX_ROWS, AUDITED):
        entries = tuple(
            AuditEntry(
                created=START + number,
                event="api.service.update",
                who="alice (key deploy)",
                account_id=7,
                auth_type="BasicAuth",
                client="192.0.2.1",
                environment_id=5,
                resource_type="service",
                resource_id=f"1s{number + 1}",
                request="r" * 300,
                response="a" * 1200,
            )
            for number in range(first, first + AUDITED)
        )
        yield RecordAudit(node=node_of(0), entries=entries)


def write_replica(folder: Path, me: NodeId, state: State) -> int:
    """Make the disk of the only voter of a group that has this state; return the bytes of its snapshot."""
    folder.mkdir(parents=True)
    store = LogStore(folder / "state.db")
    store.write_saved(SavedState(HardState(TERM, me), None, ()))
    encoded = encode_state(state)
    store.save_snapshot(Snapshot(SnapshotMeta(Index(100), TERM, make_config([me])), encoded))
    store.close()
    return len(encoded)
