"""DNS query resolution: decides whether a query is answered from the zone, forwarded upstream, refused or ignored.

Pure: bytes, zone and client in, a decision out; `dns.ready` orders the addresses of a reply.  Rules: RFC 1035 and 2308
(negative answers carry the SOA).  A name without any record gets NXDOMAIN; one with records of other types gets an
empty NOERROR.  musl continues with its search list only after NXDOMAIN.

Names are given to dnslib as bytes, because it applies backslash escapes and IDNA to strings.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import ip_address

from dnslib import CNAME, NS, PTR, RD, RR, SOA

from dns import wire
from dns.search import find_domain, find_record, is_internal_name
from dns.wire import NOERROR, NXDOMAIN, Query, Rejected
from dns.zone import NAMESERVER_ADDRESS, Alias, Network, Record, Zone

TTL = 1
"""The time to live of the records in our replies, in seconds."""
MAX_PLAIN_ADDRESSES = 25
"""Most addresses in a UDP reply without EDNS: old musl reads 512 bytes and ignores the truncation bit."""

MAX_ALIASES = 8
"""Longest chain of CNAME records that one reply follows."""
SOA_TIMES = (60, 10, 600, TTL)
"""The refresh, retry, expire and minimum fields of the SOA record, in seconds."""
_ADDRESS_BYTES = {wire.A: 4, wire.AAAA: 16}
_RECORD_HEAD_BYTES = 12
"""The size of a record without its data, if its owner is a compression pointer."""
REVERSE_V4, REVERSE_V6 = ".in-addr.arpa", ".ip6.arpa"


@dataclass(frozen=True, slots=True)
class Reply:
    """An encoded reply without its two id bytes, split so that its addresses can be reordered.

    The bytes to send are `head`, then `shown` of the `records` in any order, then `tail`.
    """

    head: bytes
    records: tuple[bytes, ...] = ()
    """One encoded A or AAAA record per address.  If there are none, `head` is the whole reply."""
    shown: int = 0
    """How many of the `records` go into one reply."""
    tail: bytes = b""
    is_repeatable: bool = True
    """Whether the same query with the same search list gets the same reply until the zone changes."""


@dataclass(frozen=True, slots=True)
class Forward:
    """Decision for a name outside the zone: forward the query upstream, and relay the response."""

    query: Query


@dataclass(frozen=True, slots=True)
class ChaseCname:
    """Decision for a CNAME to an external name: resolve `target` upstream, and reply with aliases and result."""

    query: Query
    target: str
    aliases: Sequence[RR]
    """The CNAME records, ready for the answer section."""


Decision = Reply | Forward | ChaseCname | None
"""What to do with a query: send a reply, forward it, resolve an external CNAME target, or (None) ignore it."""


def answer_query(
    message: bytes, zone: Zone, suffixes: tuple[str, ...] | None, networks: tuple[Network, ...], *, stream: bool = False
) -> Decision:
    """Decide how to answer the query `message`; a result of None means that it gets no reply.

    `suffixes` is the client's search list, or None if the client may not query.  `stream` is true for TCP.

    `networks` is `zone.networks`, parsed: reverse (PTR) queries for addresses in them are never forwarded.

    While no zone has arrived (serial 0), every well-formed query gets SERVFAIL, even from a client that may not query.
    """
    query = wire.parse_query(message)
    if isinstance(query, Rejected):
        if query.rcode is None:
            return None
        return Reply(wire.encode_error(message, query.rcode)[2:])
    if zone.serial == 0:
        # Nothing is known yet, so no name may be denied; the client's resolver will ask again.
        return _fail(query, wire.SERVFAIL)
    if suffixes is None:
        return _fail(query, wire.REFUSED)
    if query.edns_version:
        return _fail(query, wire.BADVERS)
    if query.qclass != wire.IN or wire.FIRST_META_TYPE <= query.qtype <= wire.LAST_META_TYPE:
        return _fail(query, wire.NOTIMP)
    return _AnswerBuilder(query, zone, stream).decide(suffixes, networks)


def _fail(query: Query, rcode: int) -> Reply:
    return Reply(wire.encode_reply(query, rcode)[2:], is_repeatable=query.is_repeatable)


class _AnswerBuilder:
    """Builds the answer to a well-formed query of an allowed client."""

    def __init__(self, query: Query, zone: Zone, stream: bool) -> None:
        self.query = query
        self.zone = zone
        self.limit = wire.STREAM_BYTES if stream else query.payload

    def decide(self, suffixes: tuple[str, ...], networks: tuple[Network, ...]) -> Decision:
        query, zone = self.query, self.zone
        record = find_record(zone, query.name, suffixes)
        if record is not None:
            return self._from_record(record)
        if query.name == zone.domain:
            return self._apex()
        if is_internal_name(zone, query.name):
            return self._empty(NXDOMAIN)
        # Other records of a domain, such as MX, stay with its real name servers.
        if query.qtype in _ADDRESS_BYTES and (record := find_domain(zone, query.name, suffixes)):
            return self._from_record(record)
        address = parse_reverse(query.name)
        if address is not None:
            return self._reverse(address, networks)
        return Forward(query)

    def _from_record(self, record: Record) -> Decision:
        aliases: list[RR] = []
        owner = self.query.qname
        while isinstance(record := self.zone.resolve(record), Alias):
            alias = CNAME(record.target.encode())
            aliases.append(RR(owner, wire.CNAME, ttl=TTL, rdata=alias))
            if self.query.qtype == wire.CNAME or len(aliases) == MAX_ALIASES:
                return self._fixed(aliases)
            found = self.zone.lookup(record.target)
            if found is None and not self.zone.is_ours(record.target):
                return ChaseCname(self.query, record.target, aliases)
            owner, record = alias.label, found or ()
        size = _ADDRESS_BYTES.get(self.query.qtype)
        if size and (addresses := [packed for packed in map(_pack_address, record) if len(packed) == size]):
            return self._addresses(aliases, RR(owner, self.query.qtype, ttl=TTL, rdata=RD(addresses[0])), addresses)
        return self._fixed(aliases) if aliases else self._empty(NOERROR)

    def _addresses(self, aliases: list[RR], first: RR, addresses: list[bytes]) -> Reply:
        """Encode a reply with the first address, and split it into the parts that dns.ready rotates.

        The records of all addresses differ only in their data, so dnslib encodes just one of them.
        """
        query, record_bytes = self.query, _RECORD_HEAD_BYTES + len(addresses[0])
        message = wire.encode_reply(query, NOERROR, [*aliases, first], aa=True)
        end = len(message) - (wire.OPT_RECORD_BYTES if query.edns else 0)
        start = end - record_bytes
        record_head = message[start : start + _RECORD_HEAD_BYTES]
        shown = min(len(addresses), max(0, 1 + (self.limit - len(message)) // record_bytes))
        if self.limit == wire.PLAIN_BYTES and not query.edns:
            shown = min(shown, MAX_PLAIN_ADDRESSES)
        answer_count = (len(aliases) + shown).to_bytes(2, "big")
        records = tuple([record_head + address for address in addresses])
        return Reply(message[2:6] + answer_count + message[8:start], records, shown, message[end:], query.is_repeatable)

    def _fixed(self, answers: Sequence[RR], authority: Sequence[RR] = (), rcode: int = NOERROR) -> Reply:
        message = wire.encode_reply(self.query, rcode, answers, authority, aa=True)
        return Reply(message[2:], is_repeatable=self.query.is_repeatable)

    def _single(self, rdata: RD) -> Reply:
        return self._fixed([RR(self.query.qname, self.query.qtype, ttl=TTL, rdata=rdata)])

    def _empty(self, rcode: int) -> Reply:
        return self._fixed((), [RR(self.zone.domain.encode(), wire.SOA, ttl=TTL, rdata=self._soa())], rcode)

    def _soa(self) -> SOA:
        return SOA(
            self.zone.nameserver.encode(),
            f"hostmaster.{self.zone.domain}".encode(),
            (self.zone.serial & 0xFFFFFFFF, *SOA_TIMES),
        )

    def _apex(self) -> Reply:
        if self.query.qtype == wire.SOA:
            return self._single(self._soa())
        if self.query.qtype == wire.NS:
            return self._single(NS(self.zone.nameserver.encode()))
        return self._empty(NOERROR)

    def _reverse(self, address: str, networks: tuple[Network, ...]) -> Decision:
        name = self.zone.name_of(address)
        parsed = ip_address(address)
        if address != NAMESERVER_ADDRESS and networks and not any(parsed in network for network in networks):
            # Names of containers may lead to the address of a host, which has a name of its own outside.
            return Forward(self.query)
        if name is None:
            # Reverse names of our networks are never forwarded, whether we know them or not.
            return self._empty(NXDOMAIN) if networks else Forward(self.query)
        if self.query.qtype != wire.PTR:
            return self._empty(NOERROR)
        return self._single(PTR(name.encode()))


def _pack_address(address: str) -> bytes:
    """Return an address of the zone in the form of a record."""
    return ip_address(address).packed if ":" in address else bytes(map(int, address.split(".")))


def parse_reverse(name: str) -> str | None:
    """Return the IP address in a PTR name such as `4.3.2.1.in-addr.arpa`, or None for any other name."""
    if name.endswith(REVERSE_V4):
        text = ".".join(reversed(name.removesuffix(REVERSE_V4).split(".")))
    elif name.endswith(REVERSE_V6):
        nibbles = "".join(reversed(name.removesuffix(REVERSE_V6).split(".")))
        text = ":".join(nibbles[at : at + 4] for at in range(0, len(nibbles), 4)) if len(nibbles) == 32 else ""
    else:
        return None
    try:
        return str(ip_address(text))
    except ValueError:
        return None
