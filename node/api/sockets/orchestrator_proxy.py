"""Reverse proxy from `/r/projects/ID/kubernetes/…` and `/r/projects/ID/swarm/…` to a host that serves that API.

A connection carries one request, whose head and framing this node rewrites. Data after the body is dropped unless the
orchestrator has switched protocols, so no request bypasses authorization. There is no idle timeout. The policy is in
node.api.sockets.orchestrator_rules.
"""

from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

import trio

from node.api.audit.entries import name_caller
from node.api.calls.call import NodeContext
from node.api.sockets import orchestrator_rules as rules
from node.api.sockets.http_heads import copy_body
from node.api.sockets.merged_logs import StreamOpener
from node.api.sockets.orchestrator_rules import ProxiedRequest
from node.api.sockets.proxying import receive_output
from node.auth.access import Caller, reauthenticate
from node.http.connection import ResponseReader, receive_body
from node.http.parser import InvalidMessage, RequestParser
from node.http.rendering import LAST_CHUNK, render_chunk, render_head
from node.http.server.errors import ApiError
from node.http.server.messages import HttpLimits, Request, Response, Tunnel
from node.http.server.places import count_down
from node.http.server.server import LINGER, RECEIVE_BYTES
from node.model import Host, host_of_node
from node.peers.stream_ends import StreamClosed, StreamEnd
from node.peers.stream_messages import Input, InputEnd, ReachOrchestrator
from node.peers.streams import StreamFailed
from node.ports import Offload
from node.replica_ports import Unavailable
from node.runtime.error_groups import first_error

MAX_PER_CALLER = 128
"""Maximum concurrent requests through this node per account.

API keys without an account share one such limit per environment and role.
"""
CONNECT_TIMEOUT = 4.0
"""Seconds that one host gets to connect to the orchestrator's API before the next host is tried."""
ROLE_CHECK_INTERVAL = 1.0
"""Seconds between checks that the caller still has its role."""

_ROOT = "this request to Docker is root on the hosts: your role only reads services, tasks, nodes, networks and logs"


@dataclass(slots=True, eq=False)
class OrchestratorProxy:
    """Authorizes, audits and forwards requests to Kubernetes and Swarm; one instance per node."""

    node: NodeContext
    authenticate: Callable[[Request], Awaitable[Caller]]
    streams: StreamOpener
    _open: Counter[str] = field(default_factory=Counter)

    async def take(self, request: Request) -> Response | Tunnel:
        """Authorize a request whose body is still unread, and return the Tunnel that will forward it.

        In two cases nothing is forwarded, and the result is a finished Response: an error, and a request for Docker's
        `/info` by a read-only role, which gets a fixed minimal answer.
        """
        try:
            proxied = await self._admit(request)
            if proxied.is_docker_reader and not proxied.is_harmless:
                self._audit(proxied, 403)
                raise ApiError("Forbidden", f"{_ROOT}; ask an owner or a member")
            replica = self.node.replica
            hosts = rules.choose_hosts(proxied, replica.state, replica.consensus.node, self.node.lost())
        except ApiError as error:
            return rules.render_error(request, error)
        except Unavailable as missing:
            return rules.render_error(request, ApiError("Service Unavailable", str(missing)))
        if proxied.is_docker_reader and proxied.target.plain_path == "/info":
            return rules.READERS_INFO
        return Tunnel(partial(self._serve, proxied, hosts))

    async def _admit(self, request: Request) -> ProxiedRequest:
        target = rules.parse_target(request.path)
        rules.check_site(request)
        request = rules.with_session_header(request)
        caller = await self.authenticate(rules.with_basic_key(request))
        replica = self.node.replica
        who = name_caller(caller, replica.state, host_of_node(replica.state, replica.consensus.node))
        return ProxiedRequest(request, target, caller, who, *rules.find_role(caller, target, replica.state))

    def _audit(self, proxied: ProxiedRequest, status: int) -> None:
        if (entry := rules.entry_of(proxied, status, self.node.replica.state, self.node.now_ms())) is not None:
            self.node.audit(entry)

    async def _serve(
        self, proxied: ProxiedRequest, hosts: list[Host], client: trio.abc.Stream, trailing: bytes
    ) -> None:
        transfer = _Transfer(proxied, client, trailing, partial(self._audit, proxied), self.node.offload)
        holder = str(proxied.caller.account_id or (proxied.caller.environment_id, proxied.role))
        error: ApiError | None = ApiError("Forbidden", "your key, session or role has ended")
        self._open[holder] += 1
        try:
            if self._open[holder] > MAX_PER_CALLER:
                detail = f"you have {MAX_PER_CALLER} requests open on this host: end some watches, logs or shells"
                error = ApiError("Too Many Requests", detail, status=429, retry_after=1)
            else:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._cancel_on_role_change, proxied, nursery.cancel_scope)
                    error = await self._try_hosts(transfer, hosts)
                    nursery.cancel_scope.cancel()
        finally:
            count_down(self._open, holder)
            if transfer.is_sent and transfer.status is None:
                self._audit(proxied, 502)  # It may have taken effect.
        await transfer.finish(error)

    async def _cancel_on_role_change(self, proxied: ProxiedRequest, scope: trio.CancelScope) -> None:
        with suppress(ApiError):
            while True:
                await trio.sleep(ROLE_CHECK_INTERVAL)
                state = self.node.replica.state
                caller = reauthenticate(proxied.caller, state, self.node.now_ms())
                if caller.kind == "anonymous" or rules.find_role(caller, proxied.target, state)[1] != proxied.role:
                    break
        scope.cancel()

    async def _try_hosts(self, transfer: _Transfer, hosts: list[Host]) -> ApiError | None:
        """Pass the request to the first host that connects; never to a second, since it may have taken effect."""
        name, reasons = transfer.proxied.target.name, []
        for host in hosts:
            why = f"no answer in {CONNECT_TIMEOUT:g} s"
            try:
                with trio.move_on_after(CONNECT_TIMEOUT) as connecting:
                    async with self.streams.open(host.id, ReachOrchestrator(name)) as stream:
                        await receive_output(stream, allow_empty=True)
                        connecting.deadline = float("inf")
                        return await transfer.run(stream)
            except* (StreamFailed, InvalidMessage) as errors:
                why = str(first_error(errors))
            reasons.append(why if why.startswith(f"host {host.name}") else f"host {host.name}: {why}")
            if transfer.is_sent:
                break
        return rules.unavailable(name, "does not answer", reasons)


async def _read_specs(response: ResponseReader) -> bytes:
    """Return the body of a response that lists services or tasks."""
    try:
        return await response.read_body(rules.MAX_SPECS_BYTES)
    except InvalidMessage as error:
        if error.status == 413:
            raise InvalidMessage("its answer is too long: ask with a filter") from None
        raise


@dataclass(slots=True, eq=False)
class _Transfer:
    """One request and its answer."""

    proxied: ProxiedRequest
    client: trio.abc.Stream
    trailing: bytes
    audit: Callable[[int], None]
    offload: Offload
    is_sent: bool = False
    status: int | None = None
    _response_started: trio.Event = field(default_factory=trio.Event)
    _error: ApiError | None = None

    async def run(self, stream: StreamEnd) -> ApiError | None:
        """Copy both ways until the answer is complete or the client is gone; raises StreamFailed or InvalidMessage."""
        self.is_sent = True
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._pass_input, stream, nursery.cancel_scope)
            await self._pass_response(stream)
            nursery.cancel_scope.cancel()
        return self._error

    async def finish(self, error: ApiError | None) -> None:
        """Send the error unless an answer has begun, and close without a reset, which could overtake the answer."""
        with trio.move_on_after(LINGER):
            if error is not None and self.status is None:
                answer = rules.render_error(self.proxied.request, error)
                own = (("Content-Length", str(len(answer.body))), ("Connection", "close"))
                await self.client.send_all(render_head(answer.status, (*answer.headers, *own)) + answer.body)
            if isinstance(self.client, trio.abc.HalfCloseableStream):
                await self.client.send_eof()
            while await self.client.receive_some(RECEIVE_BYTES):
                pass

    async def _pass_response(self, stream: StreamEnd) -> None:
        response = ResponseReader(self.proxied.request.method, partial(receive_output, stream))
        answer = rules.rewrite_response(await response.read_head(), self.proxied)
        is_filtered = self.proxied.hides_settings and answer.status == 200
        first = (
            await self.offload(partial(rules.render_specs, await _read_specs(response))) if is_filtered else answer.head
        )
        self.status = answer.status
        self.audit(answer.status)
        self._response_started.set()
        await self.client.send_all(first)
        if not is_filtered:
            await copy_body(response, answer, self.client.send_all)

    async def _pass_input(self, stream: StreamEnd, scope: trio.CancelScope) -> None:
        try:
            data = await self._pass_request(stream) or await self.client.receive_some(RECEIVE_BYTES)
            while data:
                if self.proxied.upgrade:
                    await self._response_started.wait()
                if self.status == 101:
                    await stream.send(Input(bytes(data)))
                data = await self.client.receive_some(RECEIVE_BYTES)
            if self.status == 101 and self.proxied.upgrade.lower() == "tcp":
                await stream.send(InputEnd())  # Docker's client half-closes to end stdin, and keeps reading.
                return
        except StreamClosed:
            return  # What the orchestrator has answered is still to be read.
        except InvalidMessage as bad:
            self._error = ApiError("Bad Request", bad.detail)
        scope.cancel()

    async def _pass_request(self, stream: StreamEnd) -> bytes:
        """Send head and body; return what has followed them."""
        length, limits = self.proxied.length, HttpLimits()
        # The server has consumed the head, so a minimal one tells the parser how the body is delimited.
        framing = b"Transfer-Encoding: chunked" if length is None else b"Content-Length: %d" % length
        head = b"POST / HTTP/1.1\r\nHost: any\r\n%b\r\n\r\n" % framing
        parser = RequestParser(limits.head_bytes, limits.chunks, head + self.trailing)
        parser.take_head()
        if (self.proxied.request.header("expect") or "").lower() == "100-continue":
            await self.client.send_all(render_head(100))
        await stream.send(Input(rules.render_request(self.proxied)))
        while piece := await receive_body(parser, partial(self.client.receive_some, RECEIVE_BYTES)):
            await stream.send(Input(render_chunk(piece) if length is None else piece))
        if length is None:
            await stream.send(Input(LAST_CHUNK))
        return parser.buffered
