"""The DNS query handler: holds the current zone and its reply cache, and forwards queries upstream within limits.

Shell, but without sockets: the listeners pass in messages and get replies.  A new zone takes effect between two
messages.
"""

import logging
from collections import Counter
from random import Random

from dns import answer, foreign, wire
from dns.answer import ChaseCname, Forward, Reply
from dns.ready import PreparedReply, ReplyCache, prepare_reply
from dns.search import AllowedClients, is_local_name
from dns.upstream import Upstreams
from dns.zone import Zone, parse_networks

MAX_FORWARDS = 512
"""Most forwarded queries in flight at a time."""
MAX_FORWARDS_PER_CLIENT = 128
MAX_CACHED_CLIENTS = 8192
"""Most clients in `Responder.tables`, which is emptied when it is full."""
MAX_LOGGED_FAILURES = 20

logger = logging.getLogger("corral.dns")

UpstreamLookup = Forward | ChaseCname
"""A query that the zone alone cannot answer: an external name, or a CNAME of ours that points to one."""


class Responder:
    """Answers the queries of all listeners, whatever their address and transport."""

    def __init__(self, upstreams: Upstreams, rng: Random) -> None:
        self.counts: Counter[str] = Counter()
        """Counters for the server's status, by outcome, such as `answered`, `forwarded` or `refused`."""
        self.tables: dict[str, dict[bytes, PreparedReply]] = {}
        """The reply cache: client IP address → query bytes after the id → reply.

        The UDP listener looks here before it calls `respond`.
        """

        self._upstreams = upstreams
        self._custom_upstreams: dict[tuple[str, ...], Upstreams] = {}
        """The resolvers that clients have chosen themselves."""

        self._rng = rng
        self._forwards: Counter[str] = Counter()
        self._forwards_total = 0
        self.use_zone(Zone())

    @property
    def zone(self) -> Zone:
        """The current zone."""
        return self._zone

    def use_zone(self, zone: Zone) -> None:
        """Use `zone` from the next message on."""
        self._zone = zone
        self._networks = parse_networks(zone.networks)
        self._clients = AllowedClients(zone)
        self._cache = ReplyCache(self._rng)
        self.tables = {}
        self._upstreams.use_servers(zone.upstreams)
        wanted, known = set(zone.resolvers.values()), self._custom_upstreams
        self._custom_upstreams = {texts: known.get(texts) or self._upstreams.with_servers(texts) for texts in wanted}

    def respond(self, message: bytes, asker: str, *, stream: bool = False) -> bytes | UpstreamLookup | None:
        """Handle the DNS query `message` from the IP address `asker`; `stream` is true for TCP.

        Returns the encoded reply, or a lookup that the caller must pass to `forward`, or None if nothing is to be sent.
        """
        try:
            return self._respond(message, asker, stream)
        except Exception:
            # The last protection of the loop: no input may stop DNS for a whole host.
            self._log_failure(message)
            return None

    def _respond(self, message: bytes, client: str, stream: bool) -> bytes | UpstreamLookup | None:
        suffixes = self._clients.suffixes_of(client)
        decision = answer.answer_query(message, self._zone, suffixes, self._networks, stream=stream)
        if isinstance(decision, Reply):
            self.counts["refused" if suffixes is None else "answered"] += 1
            if stream or suffixes is None or self._zone.serial == 0:
                return message[:2] + prepare_reply(decision, self._rng).take()
            return message[:2] + self._cache_reply(message, client, suffixes, decision).take()
        if decision is None:
            self.counts["ignored"] += 1
            return None
        has_servers = bool(self._upstreams_of(client).servers)
        if not has_servers or not self._may_forward(client):
            self.counts["unanswerable"] += 1
            return _failure_reply(decision, has_servers=has_servers)
        return decision

    def _upstreams_of(self, client: str) -> Upstreams:
        return self._custom_upstreams.get(self._zone.resolvers.get(client, ()), self._upstreams)

    def _cache_reply(self, message: bytes, client: str, suffixes: tuple[str, ...], reply: Reply) -> PreparedReply:
        if client not in self.tables:
            if len(self.tables) >= MAX_CACHED_CLIENTS:
                self.tables.clear()
            self.tables[client] = self._cache.table(suffixes)
        return self._cache.keep(suffixes, message[2:], reply)

    def _may_forward(self, client: str) -> bool:
        return self._forwards_total < MAX_FORWARDS and self._forwards[client] < MAX_FORWARDS_PER_CLIENT

    def reserve_forward(self, client: str) -> None:
        """Count one more in-flight forwarded query of `client`; `forward` releases it."""
        self._forwards[client] += 1
        self._forwards_total += 1

    async def forward(self, lookup: UpstreamLookup, client: str, *, stream: bool = False) -> bytes:
        """Query the upstream resolvers and return the reply, or SERVFAIL.  Call `reserve_forward` first.

        `client` is the IP address that asked.  `stream` is true for TCP, which allows a larger reply.
        """
        try:
            reply = await self._forward(
                self._upstreams_of(client), lookup, wire.STREAM_BYTES if stream else lookup.query.payload
            )
        finally:
            self._forwards_total -= 1
            self._forwards[client] -= 1
            if not self._forwards[client]:
                del self._forwards[client]
        self.counts["forwarded" if reply else "unanswerable"] += 1
        return reply or wire.encode_reply(lookup.query, wire.SERVFAIL)

    async def _forward(self, upstreams: Upstreams, lookup: UpstreamLookup, limit: int) -> bytes | None:
        query = lookup.query
        try:
            if isinstance(lookup, ChaseCname):
                received = await upstreams.ask(query, lookup.target)
                if received is not None and foreign.is_failure(received):
                    received = None
                return foreign.answer_chase(lookup, received, limit)
            received = await upstreams.ask(query)
            if received is None or not foreign.is_failure(received):
                return None if received is None else foreign.rewrite_response(query, received, limit)
            return wire.encode_reply(query, wire.NXDOMAIN) if is_local_name(query.name) else None
        except wire.MalformedError:
            return None
        except Exception:
            self._log_failure(query.question)
            return None

    def _log_failure(self, message: bytes) -> None:
        self.counts["failed"] += 1
        if self.counts["failed"] <= MAX_LOGGED_FAILURES:
            logger.exception("no reply to the message or question %s: please report this", message[:600].hex())


def _failure_reply(lookup: UpstreamLookup, *, has_servers: bool) -> bytes:
    """Return the reply to a query that cannot be forwarded now."""
    query = lookup.query
    is_denied = not has_servers and isinstance(lookup, Forward) and is_local_name(query.name)
    return wire.encode_reply(query, wire.NXDOMAIN if is_denied else wire.SERVFAIL)
