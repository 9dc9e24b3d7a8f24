"""The I/O of a join: checks on this host, the connection to a member, probes, and the files of the new identity.

Decides nothing; `node.joining.join` does.  Simulated hosts replace JoinHostIO.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from random import Random, SystemRandom
from typing import Protocol

import trio

from node.joining.preflight import AskVersion, Local, PairReport, ProbeTarget, check_local, probe_pair
from node.joining.probes import ProbeListener
from node.overlay.firewall import find_firewall
from node.peers.credentials import is_of_other_ca, stranger_context
from node.peers.outbox import NETWORK_ERRORS
from node.store.identity import DataFolder, Identity
from node.store.log import LogStore
from protocol.errors import DecodeError, ProtocolError
from protocol.join import Endpoint, Finding, JoinFacts, JoinMessage, decode_join, encode_join
from protocol.messages import Kind
from protocol.pki import node_id_of
from protocol.probe import ProbeKeys
from protocol.wire import Frame, FrameReader, encode_frame

CONNECT_TIMEOUT = 5.0
REPLY_TIMEOUT = 30.0


class OtherCaError(DecodeError):
    """What answered last has a certificate of a CA that is not trusted."""


@dataclass(slots=True)
class Conversation:
    """A TLS connection to a member's peer port, for one request at a time."""

    stream: trio.abc.Stream
    address: str
    port: int
    _reader: FrameReader = field(default_factory=FrameReader)
    _number: int = 0

    async def ask(self, kind: Kind, message: JoinMessage) -> JoinMessage:
        return decode_join(await self.exchange(kind, encode_join(message)))

    async def exchange(self, kind: Kind, payload: bytes) -> bytes:
        """Send a request and return the reply; DecodeError if it is refused."""
        self._number += 1
        await self.stream.send_all(encode_frame(Frame(kind, self._number, payload)))
        with trio.fail_after(REPLY_TIMEOUT):
            while True:
                data = await self.stream.receive_some(65536)
                if not data:
                    raise DecodeError("the member closed the connection")
                for frame in self._reader.feed(bytes(data)):
                    if frame.kind == Kind.FAILED:
                        raise DecodeError(frame.payload.decode("utf-8", "replace"))
                    return frame.payload


class Listener(Protocol):
    """Answers probes on this host's future ports until cancelled."""

    async def run(self, *, task_status: trio.TaskStatus[None]) -> None: ...


class JoinHostIO:
    """The I/O of a real host."""

    rng: Random = SystemRandom()
    """Source of the new node's id."""

    async def look(self, local: Local, ask_version: AskVersion) -> tuple[Finding, ...]:
        """Run the checks that need only this host."""
        return await check_local(replace(local, find_firewall=find_firewall), ask_version)

    async def look_for_orchestrator(self, choice: str, overlay_network: str) -> tuple[Finding, ...]:
        """Run the checks for Kubernetes or Swarm."""
        from node.orchestrators.checks import check_for

        return await check_for(choice, overlay_network)

    async def connect(self, peers: Sequence[Endpoint], ca_pem: str) -> Conversation:
        """Return a verified connection to the first member that answers; DecodeError when none does."""
        return await _connect(peers, ca_pem)

    def listener(self, keys: ProbeKeys, facts: JoinFacts, address: str) -> Listener:
        return ProbeListener(keys, peer_port=facts.peer_port, overlay_port=facts.overlay_port, address=address)

    async def probe(self, me: str, target: ProbeTarget, key: bytes) -> PairReport:
        return await probe_pair(me, target, key)

    async def write(self, folder: DataFolder, identity: Identity) -> None:
        await trio.to_thread.run_sync(write_membership, folder, identity)


THIS_HOST = JoinHostIO()


def write_membership(folder: DataFolder, identity: Identity) -> None:
    """Write an empty log, then the identity: once there is an identity, a missing log means damage."""
    LogStore.create(folder.log_file).close()
    folder.save(identity)


async def _connect(peers: Sequence[Endpoint], ca_pem: str) -> Conversation:
    context = stranger_context(ca_pem)
    why, failure = "the cluster names no member", DecodeError
    for endpoint in peers:
        where = f"{endpoint.address}:{endpoint.port}"
        stream = None
        try:
            with trio.fail_after(CONNECT_TIMEOUT):
                stream = trio.SSLStream(await trio.open_tcp_stream(endpoint.address, endpoint.port), context)
                await stream.do_handshake()
            node_id_of(stream.getpeercert(binary_form=True) or b"")
            return Conversation(stream, endpoint.address, endpoint.port)
        except (trio.TooSlowError, ProtocolError, *NETWORK_ERRORS) as error:
            why = f"no member's peer port answers; the last tried was {where}: {error or 'no answer'}"
            failure = OtherCaError if is_of_other_ca(error) else DecodeError
            if stream is not None:
                await trio.aclose_forcefully(stream)
    raise failure(why)
