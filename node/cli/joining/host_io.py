"""The I/O of a join: checks on this host, the connection to a member, probes, and the files of the new identity.

Decides nothing; `node.cli.joining.join` does.  Simulated hosts replace JoinHostIO.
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


class Listener(Protocol):
    """Answers probes on this host's future ports until cancelled."""

    async def run(self, *, task_status: trio.TaskStatus[None]) -> None: ...


class JoinHostIO:
    """The I/O of a real host."""

    rng: Random = SystemRandom()
    """Source of the new node's id."""

    async def run_preflight(self, local: LocalRequirements, ask_version: AskVersion) -> tuple[Finding, ...]:
        """Run the preflight checks that need only this host."""
        return await check_local(replace(local, find_firewall=find_firewall), ask_version)

    async def check_orchestrator(self, choice: str, overlay_network: str) -> tuple[Finding, ...]:
        """Run the checks for Kubernetes or Swarm."""
        from node.capabilities.orchestrators.checks import check_for

        return await check_for(choice, overlay_network)

    async def connect(self, peers: Sequence[Endpoint], ca_pem: str) -> AnonymousConnection:
        """Return a verified connection to the first member that answers; DecodeError when none does."""
        return await connect_as_stranger(peers, ca_pem)

    def listener(self, keys: ProbeKeys, facts: JoinFacts, address: str) -> Listener:
        """Return a listener that answers connectivity probes on this host's peer and overlay ports."""
        return ProbeListener(keys, peer_port=facts.peer_port, overlay_port=facts.overlay_port, address=address)

    async def probe(self, me: str, target: ProbeTarget, key: bytes) -> PairReport:
        """Test the connectivity from this host, named `me`, to a member."""
        return await probe_pair(me, target, key)

    async def write(self, folder: DataFolder, identity: Identity) -> None:
        """Write the new identity and an empty Raft log to the data folder."""
        await trio.to_thread.run_sync(write_membership, folder, identity)


THIS_HOST = JoinHostIO()


def write_membership(folder: DataFolder, identity: Identity) -> None:
    """Write an empty log, then the identity: once there is an identity, a missing log means damage."""
    LogStore.create(folder.log_file).close()
    folder.save(identity)
