"""The peer link: frames between nodes over mutual TLS, with one outgoing connection to each peer.

Requests and one-way messages leave on this node's own connection to the peer, and replies return on it.  When a
connection breaks, its pending requests fail and `on_lost` is called at once: this is the first sign of a killed leader.
Messages to an unconnected peer are dropped; the Raft core sends them again.  In a large cluster a connection that is
not used is closed, so that no host gathers one to each other host.
"""

import logging
import socket
import ssl
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from math import inf
from weakref import WeakKeyDictionary

import trio

from node.model.timing import backoff
from node.peers.channel import Channel
from node.peers.credentials import TlsContexts, is_untrusted_ca_error, server_name
from node.peers.invalid_input import InvalidInput, InvalidInputLog, TruncatedFrameError
from node.peers.outbox import NETWORK_ERRORS, Outbox
from node.peers.rpc import Contact, LinkDownError, PeerCaller, RequestFailedError, RpcError, RpcHandler
from node.peers.senders import REQUESTS, Senders, why_refused
from node.replica_ports import Unavailable
from node.runtime.error_groups import first_error, flatten
from node.runtime.turns import BurstLimiter
from protocol.errors import DecodeError, ProtocolError
from protocol.ids import NodeId
from protocol.join import MAX_JOIN_BYTES
from protocol.messages import Kind
from protocol.pki import environment_of, is_worker_certificate, node_id_of
from protocol.wire import ENVELOPE_BYTES, Frame, FrameReader, encode_frame

HANDSHAKE_TIMEOUT = 5.0
CONNECT_TIMEOUT = 3.0
SILENCE_TIMEOUT = 5.0
"""After so many seconds without a TCP acknowledgement, the kernel closes the connection.  A new connection works as
soon as the network does, while the old one would wait for TCP's growing retransmission timeout."""
FIRST_BACKOFF, LAST_BACKOFF = 0.05, 1.0
"""Initial and maximum delay before reconnecting to a peer, in seconds."""
IDLE_TIMEOUT = 15.0
"""Seconds between sweeps that close the connections unused since the previous sweep. Only large clusters sweep."""
MAX_CONNECTIONS = 4096
MAX_HANDSHAKING, MAX_HANDSHAKING_PER_ADDRESS = 1024, 256
"""Limits on connections that have not authenticated yet, in total and for one address; each costs 40 KB."""
FIRST_BYTES = 4096
"""Maximum size of the first read from an incoming connection, which happens before TLS is set up."""
HANDSHAKES_AT_A_TIME = 8
"""Maximum TLS handshake steps per round of the event loop. A thousand would stall Raft and cause an election."""
MAX_STRANGERS = 64
"""Limit on connections from strangers: clients without a certificate, such as joining hosts."""
MAX_STRANGERS_PER_ADDRESS = 8
MAX_STRANGER_FRAME_BYTES = MAX_JOIN_BYTES + ENVELOPE_BYTES
STRANGER_TIMEOUT = 60.0
"""Seconds that a connection without a certificate may last, which is enough for a host to join."""
MAX_CONCURRENT_REQUESTS = 64
"""Maximum number of requests handled at once for one connection."""

WRONG_ENVIRONMENT = b"its certificate is for another environment than this host is in: have it leave, and join again"
REFUSAL = b"it is no host of the cluster any more; `node leave --force` takes away what is left of it there"
"""Error sent to a node that is not a cluster member, before its connection is closed.

If `LinkHooks.why_removed` has a more specific message for that node, that message is sent instead.
"""

KINDS = frozenset(Kind)

log = logging.getLogger("corral.link")


Streamer = Callable[[PeerCaller, bytes, Channel], Awaitable[None]]
"""Serves a connection that the peer has dedicated to a stream, such as logs or exec, until the stream ends.

The bytes argument is the encoded request that opened the stream.
"""

Resolve = Callable[[NodeId], tuple[str, int] | None]
"""Returns the current address of a node's peer port, if known."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkHooks:
    """The callbacks through which the link queries and notifies its node."""

    me: NodeId
    resolve: Resolve
    may_speak: Callable[[NodeId], bool]
    """Returns whether connections with a node are allowed."""
    is_host: Callable[[NodeId], bool]
    """Returns whether a node is a host in the replicated state, which streams and most requests require."""
    handler_of: Callable[[int], RpcHandler | None]
    """Returns the handler for a kind of frame."""
    streamer: Streamer | None = None
    on_message: Callable[[NodeId, bytes], None] = lambda node, payload: None
    """Called with the sender and payload of each one-way Raft message that comes with a manager's certificate."""
    on_worker_message: Callable[[NodeId, str | None, bytes], None] = lambda node, environment_id, payload: None
    """The same for those that come with a worker's certificate, with the environment that it names."""
    is_worker: Callable[[NodeId], bool] = lambda node: False
    """Returns whether the state has a node as a worker. After a demotion it has a manager's certificate for a while."""
    on_lost: Callable[[NodeId], None] = lambda node: None
    """Called when a connection to or from a node has ended."""
    environment_of: Callable[[NodeId], str | None] = lambda node: None
    """Returns the id of a host's environment in the form used in certificates (`1a5`), or None for an unknown node."""
    is_leaving: Callable[[], bool] = lambda: False
    """Whether this node leaves on request: then refusals by peers are not logged as errors."""
    why_given_up: Callable[[NodeId], str | None] = lambda node: None
    """Returns the refusal message for a node that `node recover` has expelled, or None for any other node."""
    why_removed: Callable[[NodeId], str | None] = lambda node: None
    """Returns the refusal message for a node whose host is known to be removed, or None for any other node."""
    on_refused: Callable[[str], None] = lambda why: None
    """Called with a peer's reason each time that it refuses a connection, unless this node is leaving."""
    is_large: Callable[[], bool] = lambda: False
    """Whether the cluster has too many hosts to keep a connection to each."""


@dataclass(slots=True, eq=False)
class _Peer:
    """This side of the connection to one peer."""

    node: NodeId
    outbox: Outbox = field(default_factory=Outbox)
    waiting: dict[int, tuple[trio.Event, list[Frame]]] = field(default_factory=dict)
    next_number: int = 1
    connected: bool = False
    has_answered: bool = False
    """Whether the latest attempt to connect has completed its TLS handshake, even if the peer then hung up."""
    is_worker: bool = False
    """Whether it has shown a worker's certificate on this connection."""
    is_used: bool = True
    """Whether the peer was used since the last sweep for idle connections."""
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    kick: trio.Event = field(default_factory=trio.Event)
    where: tuple[str, int] | None = None
    """The address of the connection."""
    conversation: trio.CancelScope = field(default_factory=trio.CancelScope)


class Link:
    """Serves the peer port, and keeps a connection to each peer that this node sends to."""

    def __init__(
        self, credentials: TlsContexts, hooks: LinkHooks, invalid_inputs: InvalidInputLog | None = None
    ) -> None:
        self._credentials = credentials
        self._invalid_inputs = invalid_inputs or InvalidInputLog()
        self._hooks = hooks
        self._peers: dict[NodeId, _Peer] = {}
        self._nursery: trio.Nursery | None = None
        self._connections = 0
        self._turns = BurstLimiter(HANDSHAKES_AT_A_TIME)
        self._handshaking = Counter[str]()
        self._strangers = Counter[str]()
        self._incoming: dict[NodeId, set[trio.CancelScope]] = {}
        self._refused: set[NodeId] = set()
        self._warm: set[NodeId] = set()
        self._certificates: WeakKeyDictionary[Channel, bytes] = WeakKeyDictionary()
        self._is_accepted: Callable[[bytes], bool] = lambda certificate: True
        self.refused_by: set[NodeId] = set()
        """Peers that refuse this node because they do not know it as a member."""
        self.with_other_ca: set[NodeId] = set()
        """Peers at whose address the last attempt to connect met a certificate of an unknown CA."""
        self.refusals: dict[NodeId, str] = {}
        """The reason that each refusing peer has given."""

    async def run(
        self, listeners: list[trio.SocketListener], *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Serve `listeners` and run the outgoing connections until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            nursery.start_soon(trio.serve_listeners, self._serve, listeners)
            task_status.started()
            while True:
                await trio.sleep(IDLE_TIMEOUT)
                if self._hooks.is_large():
                    self._drop_idle()

    def _drop_idle(self) -> None:
        """Close idle connections, except to peers that refuse this node: only their replies show when that ends."""
        for node, peer in list(self._peers.items()):
            if not (peer.is_used or peer.waiting or node in self._warm or node in self.refused_by):
                self._peers.pop(node).scope.cancel()
            peer.is_used = False

    def send(self, node: NodeId, payload: bytes) -> None:
        """Send a one-way Raft message; drop it if the peer is not connected or too slow."""
        peer = self._peer(node)
        if peer.connected and peer.outbox.has_room:
            peer.outbox.put(encode_frame(Frame(Kind.RAFT, 0, payload)))

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        """Send a request and return the reply; LinkDownError if none comes, RequestFailedError if the peer refuses.

        A request to this node itself runs its handler in the caller's task.  The timeout does not apply then, since it
        would cancel the handler, which a remote caller's timeout never does.
        """
        if node == self._hooks.me and (handler := self._hooks.handler_of(kind)) is not None:
            caller = PeerCaller(node, "this node", self._hooks.environment_of(node))
            return _payload_of(*await self._run_handler(handler, caller, Frame(kind, 0, payload)))
        peer = self._peer(node)
        number, peer.next_number = peer.next_number, peer.next_number + 1
        done, replies = trio.Event(), list[Frame]()
        peer.waiting[number] = (done, replies)
        try:
            with trio.move_on_after(timeout):
                await peer.outbox.wait_for_room()
                peer.outbox.put(encode_frame(Frame(kind, number, payload)))
                await done.wait()
        finally:
            peer.waiting.pop(number, None)
        if not replies:
            raise LinkDownError(f"node {node[:8]} did not answer within {timeout:g} s or closed the connection")
        return _payload_of(replies[0].kind, replies[0].payload)

    async def open_unpooled(self, node: NodeId) -> Channel:
        """Open a separate connection to `node`, which the caller closes."""
        channel = await self._connect(node)
        if channel is None:
            raise LinkDownError(f"node {node[:8]} cannot be reached")
        return channel

    async def ask_unpooled(self, node: NodeId, where: tuple[str, int], kind: Kind, payload: bytes) -> bytes | None:
        """Send one request to `node` at `where` (address and port), on a temporary connection.

        Return the reply's payload, or None if the node is unreachable, refuses, or closes the connection first. The
        wait for the reply has no timeout.
        """
        channel = await self._connect_to(node, where)
        if channel is None:
            return None
        reader = FrameReader()
        try:
            await channel.send_all(encode_frame(Frame(kind, 1, payload)))
            while data := await channel.receive():
                for frame in reader.feed(data):
                    if frame.kind == Kind.FAILED and frame.number == 0 and self._nursery is not None:
                        # A removed learner has no other reason to connect, and would never hear that it is refused.
                        self._peer(node)
                    if frame.number == 1:
                        return frame.payload if frame.kind == Kind.REPLY else None
        except (ProtocolError, *NETWORK_ERRORS) as error:
            log.debug("no reply from %s at %s:%s: %s", node[:8], *where, error)
        finally:
            with trio.CancelScope(shield=True):
                await channel.close()
        return None

    def keep_warm(self, nodes: Iterable[NodeId]) -> None:
        """Keep connections to `nodes` open even while they are idle. Replaces the set given in the previous call.

        Messages to an unconnected peer are dropped, so a newly elected leader would otherwise lose its first messages.
        """
        self._warm = set(nodes)
        for node in sorted(self._warm):
            self._peer(node)

    def is_connected(self, node: NodeId) -> bool:
        """Whether a message to `node` would be sent now."""
        peer = self._peers.get(node)
        return peer is not None and peer.connected

    def contact(self, node: NodeId) -> Contact:
        """Return the outcome of the latest attempt to connect to `node`, which may be this node."""
        if node == self._hooks.me:
            return "answers"
        if (peer := self._peers.get(node)) is None or not peer.has_answered:
            return "other CA" if node in self.with_other_ca else "silent"
        return "refuses" if self.refusals.get(node) == REFUSAL.decode() else "answers"

    async def probe(self, node: NodeId, where: tuple[str, int]) -> Contact:
        """Return whether `node`, which need not be a member, runs at `where` (address and port).

        Only the TLS handshake is made, so the result is never "refuses", and the node's state does not change.
        """
        if (channel := await self._connect_to(node, where)) is None:
            return "other CA" if node in self.with_other_ca else "silent"
        await channel.close()
        return "answers"

    def unconnected(self) -> list[NodeId]:
        """Return the peers that this node is trying to reach but has no connection to."""
        return [node for node, peer in self._peers.items() if not peer.connected]

    def hint_changed(self, node: NodeId) -> None:
        """Skip the reconnect back-off for `node`. Call this when gossip reports a change of that node.

        If the node's address has changed, also close the old connection, whose other side may hang and never close it.
        """
        if peer := self._peers.get(node):
            peer.kick.set()
            if peer.connected and self._hooks.resolve(node) not in (None, peer.where):
                peer.conversation.cancel()

    def drop(self, node: NodeId, why: str) -> None:
        """Log that `node` sent an invalid Raft message, for the reason `why`, and close its incoming connections.

        Whatever follows on those connections may be invalid too.
        """
        self._invalid_inputs.note(InvalidInput.RAFT, f"node {node[:8]}", why, trio.current_time())
        for scope in self._incoming.get(node, ()):
            scope.cancel()

    def drop_removed(self) -> None:
        """Close all connections with nodes that are no longer members."""
        for node in [node for node in self._peers if not self._hooks.may_speak(node)]:
            self._peers.pop(node).scope.cancel()
            self.refusals.pop(node, None)
        for node, scopes in self._incoming.items():
            if not self._hooks.may_speak(node):
                for scope in scopes:
                    scope.cancel()

    def reconnect(self) -> None:
        """Close all connections, so that peers see this node's new certificate."""
        for channel in list(self._certificates):
            channel.cut()

    def accept_only(self, is_accepted: Callable[[bytes], bool]) -> None:
        """Install a filter on peer certificates (DER), and close every connection for which it returns False.

        The filter also applies to future connections, including those whose handshake is in progress.
        """
        self._is_accepted = is_accepted
        for channel, certificate in list(self._certificates.items()):
            if not is_accepted(certificate):
                channel.cut()

    def _note_certificate(self, channel: Channel) -> Channel:
        """Remember the other side's certificate: TLS does not tell it any more once a connection has failed."""
        if certificate := channel.certificate():
            self._certificates[channel] = certificate
            if not self._is_accepted(certificate):
                channel.cut()
        return channel

    def _peer(self, node: NodeId) -> _Peer:
        peer = self._peers.get(node)
        if peer is None:
            peer = self._peers[node] = _Peer(node)
            if self._nursery is None:
                raise RuntimeError("the link is not running")
            self._nursery.start_soon(self._keep_connected, peer)
        peer.is_used = True
        return peer

    async def _keep_connected(self, peer: _Peer) -> None:
        failures = 0
        with peer.scope:
            while True:
                # News of the peer from here on ends the back-off, also the news that ends this connection.
                since, peer.kick = inf, trio.Event()
                try:
                    peer.where = self._hooks.resolve(peer.node)
                    channel = await self._connect(peer.node)
                    peer.has_answered = channel is not None
                    if channel is not None:
                        since = trio.current_time()
                        await self._run_connection(peer, channel)
                except* Exception:
                    log.exception("the connection to node %s failed and is made again", peer.node[:8])
                if since < inf:
                    self._hooks.on_lost(peer.node)
                if trio.current_time() >= since + LAST_BACKOFF:  # A peer that refuses this node hangs up at once.
                    failures = 0
                _drain(peer)
                failures += 1
                with trio.move_on_after(backoff(failures, FIRST_BACKOFF, LAST_BACKOFF)):
                    await peer.kick.wait()

    async def _connect(self, node: NodeId) -> Channel | None:
        where = self._hooks.resolve(node)
        return None if where is None else await self._connect_to(node, where)

    async def _connect_to(self, node: NodeId, where: tuple[str, int]) -> Channel | None:
        tcp: trio.SocketStream | None = None
        with trio.move_on_after(CONNECT_TIMEOUT) as attempt:
            try:
                tcp = await trio.open_tcp_stream(*where)
                _set_tcp_timeouts(tcp)
                channel = Channel(tcp, self._credentials.client, server_hostname=server_name(node))
                await channel.do_handshake()
                self.with_other_ca.discard(node)
                return self._note_certificate(channel)
            except (ValueError, *NETWORK_ERRORS) as error:  # ValueError: an invalid address.
                (self.with_other_ca.add if is_untrusted_ca_error(error) else self.with_other_ca.discard)(node)
                self._invalid_inputs.note_error(error, f"node {node[:8]} at {where[0]}", trio.current_time())
                log.debug("cannot reach %s at %s:%s: %s", node[:8], *where, error)
        if attempt.cancelled_caught:
            self.with_other_ca.discard(node)
        if tcp is not None:
            await trio.aclose_forcefully(tcp)
        return None

    async def _run_connection(self, peer: _Peer, channel: Channel) -> None:
        """Send queued frames and deliver replies until the connection breaks."""
        peer.connected, peer.is_worker = True, identify(channel.certificate(), "").is_worker
        try:
            async with trio.open_nursery() as nursery:
                peer.conversation = nursery.cancel_scope
                nursery.start_soon(peer.outbox.write_all, channel, nursery.cancel_scope)
                reader = FrameReader()
                with suppress(*NETWORK_ERRORS):
                    try:
                        while data := await channel.receive():
                            for frame in reader.feed(data):
                                self._take_reply(peer, frame)
                    except ProtocolError as error:
                        self._invalid_inputs.note_error(error, f"node {peer.node[:8]}", trio.current_time())
                nursery.cancel_scope.cancel()
        finally:
            peer.connected = False
            with trio.CancelScope(shield=True):
                await channel.close()

    def _take_reply(self, peer: _Peer, frame: Frame) -> None:
        if frame.kind != Kind.FAILED or frame.number != 0:
            self.refused_by.discard(peer.node)  # It had not heard of us yet, and has now.
            self.refusals.pop(peer.node, None)
        elif not peer.is_worker:  # A worker could have this node believe that it was removed, and stop its containers.
            self._note_refusal(peer.node, frame.payload[:200].decode("utf-8", "replace"))
        waiting = peer.waiting.get(frame.number)
        if waiting and not waiting[1]:
            waiting[1].append(frame)
            waiting[0].set()

    def _note_refusal(self, node: NodeId, why: str) -> None:
        is_new, self.refusals[node] = why != self.refusals.get(node), why
        self.refused_by.add(node)
        if self._hooks.is_leaving():
            log.log(
                logging.INFO if is_new else logging.DEBUG,
                "node %s closed the connection: this node is leaving",
                node[:8],
            )
        else:
            log.log(logging.ERROR if is_new else logging.DEBUG, "node %s refuses us: %s", node[:8], why)
            self._hooks.on_refused(why)

    async def _serve(self, tcp: trio.SocketStream) -> None:
        """Serve one incoming connection; its errors affect no other connection."""
        self._connections += 1
        try:
            if self._connections <= MAX_CONNECTIONS and (channel := await self._accept_tls(tcp)) is not None:
                address = str(tcp.socket.getpeername()[0])
                await self._serve_caller(identify(channel.certificate(), address), channel)
        except* (ProtocolError, trio.TooSlowError, *NETWORK_ERRORS) as errors:
            for error in flatten(errors):
                self._invalid_inputs.note_error(error, _address_of(tcp), trio.current_time())
            log.debug("a connection to the peer port ended: %s", first_error(errors))
        except* Exception:
            log.exception("a connection from %s failed and was closed; the node goes on", _address_of(tcp))
        finally:
            self._connections -= 1
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(tcp)

    async def _accept_tls(self, tcp: trio.SocketStream) -> Channel | None:
        """Return the connection once TLS is up, or None if there are too many connections."""
        _set_tcp_timeouts(tcp)
        address = str(tcp.socket.getpeername()[0])
        if self._handshaking[address] >= MAX_HANDSHAKING_PER_ADDRESS or self._handshaking.total() >= MAX_HANDSHAKING:
            return None
        self._handshaking[address] += 1
        try:
            with trio.fail_after(HANDSHAKE_TIMEOUT):
                # Create the TLS objects only after the first byte: idle connections then cost little.
                begun = bytes(await tcp.receive_some(FIRST_BYTES))
                await self._turns.take()
                channel = Channel(tcp, self._credentials.server, server_side=True, begun=begun)
                await channel.do_handshake(self._turns)
                return self._note_certificate(channel)
        except (trio.TooSlowError, *NETWORK_ERRORS) as error:
            if not isinstance(error.__cause__, ssl.SSLError):  # TLS has failed in a turn already.
                await self._turns.take()
            raise
        finally:
            self._handshaking[address] -= 1
            if not self._handshaking[address]:
                del self._handshaking[address]

    async def _serve_caller(self, caller: PeerCaller, channel: Channel) -> None:
        if caller.node is None:
            await self._serve_stranger(caller, channel)
            return
        if (refusal := self._why_refused(caller, caller.node)) is not None:
            level = logging.DEBUG if caller.node in self._refused else logging.WARNING  # It tries again every second.
            self._refused.add(caller.node)
            log.log(level, "refused node %s at %s: %s", caller.node[:8], caller.address, refusal.decode())
            with trio.move_on_after(HANDSHAKE_TIMEOUT):
                await channel.send_all(encode_frame(Frame(Kind.FAILED, 0, refusal)))
            return
        scopes = self._incoming.setdefault(caller.node, set())
        opening: Frame | None = None
        with trio.CancelScope() as scope:
            scopes.add(scope)
            try:
                opening = await self._read_requests(caller, channel, FrameReader())
                if opening is not None and self._hooks.streamer is not None:
                    await self._hooks.streamer(self._in_role(caller), opening.payload, channel)
            finally:
                scopes.discard(scope)
                if not scopes:
                    self._incoming.pop(caller.node, None)
                if opening is None:  # The end of a stream does not mean that its node is lost.
                    self._hooks.on_lost(caller.node)

    def _why_refused(self, caller: PeerCaller, node: NodeId) -> bytes | None:
        """Return the reply to a node whose messages are refused, or None if they are accepted."""
        if (why := self._hooks.why_given_up(node)) is not None:
            return why.encode()
        if not self._hooks.may_speak(node):
            return why.encode() if (why := self._hooks.why_removed(node)) else REFUSAL
        # Certificates from release 0.1 name no environment until they are renewed.
        environments = {self._hooks.environment_of(node), caller.environment_id} - {None}
        return WRONG_ENVIRONMENT if len(environments) > 1 else None

    async def _serve_stranger(self, caller: PeerCaller, channel: Channel) -> None:
        if self._strangers.total() >= MAX_STRANGERS or self._strangers[caller.address] >= MAX_STRANGERS_PER_ADDRESS:
            return
        self._strangers[caller.address] += 1
        try:
            with trio.move_on_after(STRANGER_TIMEOUT):
                await self._read_requests(caller, channel, FrameReader(MAX_STRANGER_FRAME_BYTES))
        finally:
            self._strangers[caller.address] -= 1
            if not self._strangers[caller.address]:
                del self._strangers[caller.address]

    async def _read_requests(self, caller: PeerCaller, channel: Channel, reader: FrameReader) -> Frame | None:
        """Answer requests until the connection ends; return the frame that turns it into a stream, if one comes."""
        outbox = Outbox()
        limit = trio.Semaphore(MAX_CONCURRENT_REQUESTS)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(outbox.write_all, channel, nursery.cancel_scope)
            while data := await channel.receive():
                for frame in reader.feed(data):
                    if frame.kind not in KINDS and not frame.number:  # A one-way message: no reply is expected.
                        self._note_unknown(caller, frame)
                        continue
                    if frame.kind == Kind.RAFT and caller.node is not None:
                        if caller.is_worker:
                            self._hooks.on_worker_message(caller.node, caller.environment_id, frame.payload)
                        else:
                            self._hooks.on_message(caller.node, frame.payload)
                        continue
                    if frame.kind == Kind.STREAM and caller.node is not None and self._hooks.is_host(caller.node):
                        nursery.cancel_scope.cancel()
                        return frame
                    if not outbox.has_room:
                        await outbox.wait_for_room()  # Read no more requests while the peer does not read its replies.
                    await limit.acquire()
                    nursery.start_soon(self._answer, caller, frame, outbox, limit)
            if reader.pending_bytes:
                raise TruncatedFrameError(f"the stream ended within a frame, {reader.pending_bytes} bytes into it")
            nursery.cancel_scope.cancel()
        return None

    async def _answer(self, caller: PeerCaller, frame: Frame, outbox: Outbox, limit: trio.Semaphore) -> None:
        """Answer one request; `limit` is released when the reply is queued."""
        try:
            kind, payload = await self._reply_to(caller, frame)
            outbox.put(encode_frame(Frame(kind, frame.number, payload)))
        finally:
            limit.release()

    async def _reply_to(self, caller: PeerCaller, frame: Frame) -> tuple[Kind, bytes]:
        handler = self._hooks.handler_of(frame.kind)
        senders, caller = REQUESTS.get(frame.kind, Senders.MANAGERS), self._in_role(caller)
        if handler is None or (caller.node is None and senders is not Senders.HOSTS_AND_STRANGERS):
            self._note_unknown(caller, frame)
            return Kind.FAILED, f"requests of kind {frame.kind} are not known here".encode()
        if caller.node is not None:
            hooks = self._hooks
            is_near = hooks.environment_of(caller.node) == hooks.environment_of(hooks.me)
            if why := why_refused(senders, caller, is_host=hooks.is_host(caller.node), shares_environment=is_near):
                return Kind.FAILED, why.encode()
        return await self._run_handler(handler, caller, frame)

    def _in_role(self, caller: PeerCaller) -> PeerCaller:
        is_demoted = not caller.is_worker and caller.node is not None and self._hooks.is_worker(caller.node)
        return replace(caller, is_worker=True) if is_demoted else caller

    async def _run_handler(self, handler: RpcHandler, caller: PeerCaller, frame: Frame) -> tuple[Kind, bytes]:
        try:
            return Kind.REPLY, await handler(caller, frame.payload)
        except DecodeError as error:
            self._invalid_inputs.note(InvalidInput.PAYLOAD, caller.address, str(error), trio.current_time())
            return Kind.FAILED, str(error).encode()
        except (ProtocolError, RpcError, Unavailable) as error:
            return Kind.FAILED, str(error).encode()
        except Exception:
            # An error in a handler must not end the node.
            log.exception("a request of kind %d from %s failed", frame.kind, caller.address)
            return Kind.FAILED, b"the request failed; see this node's log"

    def _note_unknown(self, caller: PeerCaller, frame: Frame) -> None:
        """Count a frame of an unknown kind, perhaps from a later release; the connection stays open."""
        why = f"a frame of kind {frame.kind}"
        self._invalid_inputs.note(InvalidInput.KIND, caller.address, why, trio.current_time())


def _set_tcp_timeouts(tcp: trio.SocketStream) -> None:
    """Have the kernel close a connection whose other side is gone, even if nothing is being sent."""
    tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(SILENCE_TIMEOUT * 1000))
    tcp.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, int(SILENCE_TIMEOUT))
    tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)


def _address_of(tcp: trio.SocketStream) -> str:
    with suppress(OSError):
        return str(tcp.socket.getpeername()[0])
    return "a closed connection"


def identify(certificate: bytes | None, address: str) -> PeerCaller:
    """Return the caller that a verified certificate (DER) belongs to. Without a certificate, its `node` is None."""
    if not certificate:
        return PeerCaller(None, address)
    return PeerCaller(node_id_of(certificate), address, environment_of(certificate), is_worker_certificate(certificate))


def _payload_of(kind: int, payload: bytes) -> bytes:
    if kind == Kind.FAILED:
        raise RequestFailedError(payload.decode("utf-8", "replace"))
    return payload


def _drain(peer: _Peer) -> None:
    """Drop the frames queued for a broken connection, and wake the tasks that wait for replies on it."""
    peer.outbox.clear()
    for done, _ in peer.waiting.values():
        done.set()
