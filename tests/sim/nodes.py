"""What a simulated host needs to run the node of node.assembly: an identity, and adapters without I/O or threads."""

import dataclasses
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import cache
from pathlib import Path
from random import Random
from typing import Any, cast

import trio
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from msgspec.structs import replace

from dns.control import ServerOptions
from node.assembly import Node
from node.assembly.adapters import Adapters, Options
from node.capabilities.monitoring.machine import Hardware, Machine
from node.capabilities.monitoring.plan.machine import Usage
from node.commands import AdmitHost, InitCluster, SealCaKey, SingleCommand
from node.config import API_PORT, FEATURE_LEVEL, Folders
from node.consensus.errors import ErrorLog
from node.membership.admission import ROLE, seal_ca_key
from node.membership.claims import LocationFingerprint
from node.model import DEFAULT_ENVIRONMENT_ID, HealthCheck
from node.network.names.resolvers import HostResolvers
from node.network.names.zone_feeder import ZoneServer
from node.plan.leader.builder import Failure
from node.runtime.supervisor import Supervisor
from node.store.identity import DataFolder, Identity
from protocol.ids import NodeId
from protocol.pki import (
    Certificate,
    PrivateKey,
    certificate_to_der,
    certificate_to_pem,
    issue,
    key_to_pem,
    new_ca,
    new_csr,
    new_key,
    utc,
)
from protocol.seal import new_private_key, public_of
from protocol.swim.timing import SwimTiming
from tests.fakes.overlay import OverlayInMemory
from tests.node.plan.host.test_overlay import bare_host

START_MS = 1_460_440_800_000
CLUSTER_ID = "c" * 32


@cache
def authority() -> tuple[Certificate, PrivateKey]:
    """Return a CA with the same bytes in each process, since they enter the log: it is signed as RFC 6979 says."""
    key = ec.derive_private_key(1460, ec.SECP256R1())
    ca = new_ca(CLUSTER_ID, key, utc(START_MS / 1000), serial=1)
    times = ca.not_valid_before_utc, ca.not_valid_after_utc
    again = x509.CertificateBuilder(ca.issuer, ca.subject, key.public_key(), 1, *times, list(ca.extensions))
    return again.sign(key, SHA256(), ecdsa_deterministic=True), key


def write_identity(folder: Path, node: NodeId, name: str, address: tuple[str, int], rng: Random) -> Identity:
    """Write the identity of a new host into its data folder, as joining does."""
    (ca, ca_key), key, where = authority(), new_key(), f"1a{DEFAULT_ENVIRONMENT_ID}"
    begin = utc(START_MS / 1000)
    signed = issue(new_csr(node, key), node_id=node, role=ROLE, environment_id=where, ca=ca, ca_key=ca_key, now=begin)
    identity = Identity(
        node=node,
        name=name,
        cluster_id=CLUSTER_ID,
        environment_id=DEFAULT_ENVIRONMENT_ID,
        ca_pem=certificate_to_pem(ca).decode(),
        certificate_pem=certificate_to_pem(signed).decode(),
        key_pem=key_to_pem(key).decode(),
        gossip_key=bytes(32),
        overlay_private=new_private_key(rng.randbytes(32)),
        seal_private=new_private_key(rng.randbytes(32)),
        overlay_network="10.42.0.0/16",
        overlay_mode="wireguard",
        address=address[0],
        peer_port=address[1],
        api_port=API_PORT,
        overlay_port=51820,
    )
    folder.mkdir(parents=True, exist_ok=True)
    DataFolder(folder).save(identity)
    return identity


def admission_of(identity: Identity) -> AdmitHost:
    """Return the command that admits a host."""
    return AdmitHost(
        uuid=f"host-{identity.name}",
        environment_id=DEFAULT_ENVIRONMENT_ID,
        node=identity.node,
        name=identity.name,
        address=identity.address,
        peer_port=identity.peer_port,
        api_port=identity.api_port,
        overlay_port=identity.overlay_port,
        overlay_key=public_of(identity.overlay_private),
        seal_key=public_of(identity.seal_private),
    )


def founding(identity: Identity, rng: Random, level: int = FEATURE_LEVEL) -> list[SingleCommand]:
    """Return the first commands of a cluster with this host."""
    ca, ca_key = authority()
    return [
        InitCluster(cluster_id=CLUSTER_ID, ca=certificate_to_der(ca), feature_level=level),
        admission_of(identity),
        SealCaKey(node=identity.node, sealed=seal_ca_key(key_to_pem(ca_key), public_of(identity.seal_private), rng)),
    ]


def kernel_of(address: str) -> OverlayInMemory:
    """Return the network of a new host's kernel, which outlives its daemons."""
    bare = bare_host(has_docker=False)
    addresses = tuple(each if each.link == "lo" else replace(each, address=address) for each in bare.addresses)
    return OverlayInMemory(dataclasses.replace(bare, addresses=addresses))


async def run_here(function: Callable[..., Any], *args: Any) -> Any:
    """In place of a thread, which virtual time would not wait for."""
    await trio.sleep(0.01)
    return function(*args)


class LoudErrors(ErrorLog):
    """Ends the scene where the daemon logs an error of a planner, or of one of the scene's checks, and plans on."""

    def __init__(self) -> None:
        """It logs nothing."""

    def note(self, failures: Iterable[Failure]) -> None:
        for failure in failures:
            raise failure.error


class Unforgiving(Supervisor):
    """Lets every error pass: here it is to be found."""

    async def run(
        self,
        name: str,
        part: Callable[..., Awaitable[None]],
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        await part(task_status=task_status)


class PlainMachine(Machine):
    """The same hardware on every host, and no load."""

    async def hardware(self) -> Hardware:
        await trio.lowlevel.checkpoint()
        return Hardware("simulated", 1000, has_kvm=False, file_systems={})

    async def usage(self) -> Usage:
        await trio.lowlevel.checkpoint()
        return Usage(load=(0.0, 0.0, 0.0), cores=(), memory={}, disks={})


def make_node(folder: Path, seeds: Sequence[tuple[str, int]], zones: ZoneServer, **adapters: Any) -> Node:
    """Build the node of a data folder.  `adapters` are fields of Adapters: the scene's disk, network, engine and clock.

    Nothing connects to its API, and each container that is checked answers, as does each tunnel.
    """

    async def find_dns_server(options: ServerOptions) -> ZoneServer:
        await trio.lowlevel.checkpoint()
        return zones

    async def check_health(address: str, check: HealthCheck) -> None:
        await trio.sleep(0.01)

    async def tunnel_answers(address: str, port: int) -> bool:
        await trio.sleep(0.01)
        return True

    async def open_api_listeners() -> Sequence[trio.abc.Listener[Any]]:
        await trio.lowlevel.checkpoint()
        return ()

    usual = {
        "place": LocationFingerprint(folder.name, folder.name),
        "peer_listeners": [],
        "open_api_listeners": open_api_listeners,
        "find_dns_server": find_dns_server,
        "check_health": check_health,
        "tunnel_answers": tunnel_answers,
        "machine": PlainMachine(),
        "resolvers": HostResolvers(folder / "resolv.conf"),
        "offload": run_here,
        "supervisor": Unforgiving(),
        "gossip_timing": SwimTiming(),
    }
    saved = DataFolder(folder).load()
    assert saved is not None
    identity = replace(saved, seeds=tuple(seeds))
    options = Options(Folders(folder, folder))
    node = Node(identity, DataFolder(folder), options, Adapters(**cast("Any", usual | adapters)))
    node._leader_loop._errors = node._host.agent._errors = LoudErrors()
    return node
