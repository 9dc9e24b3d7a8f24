"""The network and disk I/O of a host that joins a cluster.

A member is a host that is already in the cluster. Probes are test messages that show whether two hosts reach each
other's ports. The identity is the file with the new host's id, certificates and keys.

All decisions are made by `node.cli.joining.join`. Simulated hosts replace JoinHostIO.
"""

from collections.abc import Sequence
from dataclasses import replace
from random import Random, SystemRandom
from typing import Protocol

import trio

from node.membership.conversation import AnonymousConnection, connect_as_stranger
from node.membership.preflight import AskVersion, LocalRequirements, PairReport, ProbeTarget, check_local, probe_pair
from node.membership.probes import ProbeListener
from node.network.overlay.firewall import find_firewall
from node.store.identity import DataFolder, Identity
from node.store.log import LogStore
from protocol.join import Endpoint, Finding, JoinFacts
from protocol.probe import ProbeKeys
lazy from node.capabilities.orchestrators.checks import check_for


class Listener(Protocol):
    """A server that answers probes on the ports that the daemon will use later, until it is cancelled."""

    async def run(self, *, task_status: trio.TaskStatus[None]) -> None: ...


class JoinHostIO:
    """The I/O of a real host."""

    rng: Random = SystemRandom()
    """Source of the new node's id."""

    async def run_preflight(self, local: LocalRequirements, ask_version: AskVersion) -> tuple[Finding, ...]:
        """Check this host against the requirements `local`. `ask_version` fetches the Docker engine's version."""
        return await check_local(replace(local, find_firewall=find_firewall), ask_version)

    async def check_orchestrator(self, choice: str, overlay_network: str) -> tuple[Finding, ...]:
        """Check whether this host can run the orchestrator `choice`, such as `swarm` or `kubernetes 1.34.3`.

        `overlay_network` is the CIDR of the cluster's container network.
        """
        return await check_for(choice, overlay_network)

    async def connect(self, peers: Sequence[Endpoint], ca_pem: str) -> AnonymousConnection:
        """Open a TLS connection to the first of the members `peers` that answers.

        The member's certificate is verified against the CA `ca_pem`. This host presents no client certificate.

        Raises DecodeError if none answers.
        """
        return await connect_as_stranger(peers, ca_pem)

    def listener(self, keys: ProbeKeys, facts: JoinFacts, address: str) -> Listener:
        """Return a listener that answers probes on `address`, at the peer and overlay ports given in `facts`.

        `keys` holds the keys that authenticate the probes.
        """
        return ProbeListener(keys, peer_port=facts.peer_port, overlay_port=facts.overlay_port, address=address)

    async def probe(self, me: str, target: ProbeTarget, key: bytes) -> PairReport:
        """Test the connectivity from this host, named `me`, to the member `target`. `key` authenticates the probes."""
        return await probe_pair(me, target, key)

    async def write(self, folder: DataFolder, identity: Identity) -> None:
        """Write the new identity and an empty Raft log to the data folder."""
        await trio.to_thread.run_sync(write_membership, folder, identity)


THIS_HOST = JoinHostIO()


def write_membership(folder: DataFolder, identity: Identity) -> None:
    """Write an empty Raft log and then `identity` to the data folder.

    The order matters, because an identity without a log is treated as a damaged folder.
    """
    LogStore.create(folder.log_file).close()
    folder.save(identity)
