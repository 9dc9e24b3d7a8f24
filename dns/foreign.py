"""DNS forwarding: encodes queries for upstream resolvers, and validates and rewrites their responses.

Pure.  A forwarded query has a new id and none of the client's EDNS options.  Its response must match it (RFC 5452 9.1).
A response that is too long for the client is truncated after a record, with TC set.
"""

from bisect import bisect_right
from ipaddress import IPv4Address

from dnslib import RR, DNSBuffer, DNSHeader, DNSQuestion, DNSRecord

from dns import wire
from dns.answer import TTL, ChaseCname
from dns.wire import MalformedError, Query

PASSED_FLAGS = wire.RD | wire.CD | wire.AD
"""The header flags that are copied from the client's query to the upstream query."""
RETRIED_RCODES = frozenset({wire.SERVFAIL, wire.REFUSED, wire.NOTIMP, wire.FORMERR})
"""The response codes after which the next upstream resolver is tried."""
MAX_CHASED_RECORDS = 64
"""Most records of an upstream response that `answer_chase` considers."""
MAX_CHASED_READS = 1024
"""Most fields read from the response for an alias's target: its names are encoded again, which is slow."""
MAX_COMPRESSED_BYTES = 0x3FFF
"""The largest offset of a compression pointer.  dnslib writes wrong pointers to names beyond it."""


def encode_question(query: Query, ident: int, target: str | None = None) -> bytes:
    """Encode `query` for an upstream resolver, with `ident` as its message id.

    `target`, if given, replaces the name that the client asked for.
    """
    header = DNSHeader(ident, query.flags & PASSED_FLAGS)
    question = DNSQuestion(target.encode() if target else query.qname, query.qtype)
    return bytes(DNSRecord(header, [question], ar=wire.edns_records(query, payload=query.payload)).pack())


def is_answer_to(sent: bytes, received: bytes) -> bool:
    """Say whether `received` answers the query `sent`: same id, same question, a response.

    An error response with the same id may leave out the question.
    """
    if len(received) < wire.HEADER_BYTES or received[:2] != sent[:2] or not received[2] & 0x80:
        return False
    end = _question_end(sent)
    if received[4:6] == b"\0\0" and rcode_of(received):
        # Some resolvers leave out the question in an error; a forger could achieve no more than an error.
        return True
    return received[4:6] == b"\0\1" and received[12:end].lower() == sent[12:end].lower()


def _question_end(message: bytes) -> int:
    at = wire.HEADER_BYTES
    while message[at]:
        at += 1 + message[at]
    return at + 5


def rcode_of(message: bytes) -> int:
    """Return the response code in the header."""
    return message[3] & wire.RCODE_MASK


def answered_addresses(message: bytes) -> list[str]:
    """Return the IPv4 addresses in the answer section of a response; none if it is invalid."""
    try:
        found = [bytes(each.rdata.data) for each in wire.read_answers(message) if each.rtype == wire.A]
    except MalformedError:
        return []
    return [str(IPv4Address(each)) for each in found if len(each) == 4]


def is_failure(message: bytes) -> bool:
    """Return whether the response reports a resolver failure, so that the next resolver should be tried."""
    return rcode_of(message) in RETRIED_RCODES


def is_truncated(message: bytes) -> bool:
    """Say whether the answer was truncated."""
    return bool(message[2] & 0x02)


def rewrite_response(query: Query, received: bytes, limit: int) -> bytes:
    """Return `received` as the reply to `query`, in at most `limit` bytes; raise MalformedError if it is invalid.

    The reply is never authoritative, and NXDOMAIN for an AAAA query becomes NOERROR.
    """
    if received[4:6] != b"\0\1":
        raise MalformedError("the answer does not repeat the question")
    end = wire.HEADER_BYTES + len(query.question)
    # We only pass it on: the other server may have authority for the name, we have none (RFC 1035 4.1.1).
    flags = (int.from_bytes(received[2:4], "big") | wire.RA) & ~wire.AA
    if query.qtype == wire.AAAA and flags & wire.RCODE_MASK == wire.NXDOMAIN:
        # Some resolvers deny a whole name that has no IPv6 address, and clients then ignore the A answer too.
        flags &= ~wire.RCODE_MASK
    if len(received) > limit:
        return _truncate(query, received, flags, limit)
    head = query.id.to_bytes(2, "big") + flags.to_bytes(2, "big") + received[4 : wire.HEADER_BYTES]
    return head + query.question + received[end:]


def _truncate(query: Query, received: bytes, flags: int, limit: int) -> bytes:
    """Truncate a response.  Its records keep their bytes and offsets, because their data may contain pointers."""
    additional, buffer = wire.edns_records(query), DNSBuffer()
    max_end = limit - len(additional) * wire.OPT_RECORD_BYTES
    fitting = [record for record in wire.read_answers(received) if record.end <= max_end]
    DNSHeader(query.id, flags | wire.TC, q=1, a=len(fitting), ar=len(additional)).pack(buffer)
    buffer.append(query.question)
    if fitting:
        buffer.append(received[buffer.offset : fitting[-1].end])
    for record in additional:
        record.pack(buffer)
    return bytes(buffer.data)


def answer_chase(chase: ChaseCname, received: bytes | None, limit: int) -> bytes:
    """Build the reply, of at most `limit` bytes, for a CNAME of our zone that points to an external name.

    `received` is the upstream response for that name; its CNAME and address records are appended to our CNAME records.
    If `received` is None, the reply is SERVFAIL.
    """
    query, limit = chase.query, min(limit, MAX_COMPRESSED_BYTES)
    if not received:
        return wire.encode_reply(query, wire.SERVFAIL, chase.aliases)
    wanted_types = {wire.CNAME} | ({query.qtype} & {wire.A, wire.AAAA})
    records = [
        RR(record.owner, record.rtype, ttl=min(record.ttl, TTL), rdata=record.rdata)
        for record in wire.read_answers(received, MAX_CHASED_READS)[:MAX_CHASED_RECORDS]
        if record.rtype in wanted_types
    ]

    def encode(count: int) -> bytes:
        return wire.encode_reply(query, wire.NOERROR, [*chase.aliases, *records[:count]])

    if len(reply := encode(len(records))) <= limit:
        return reply
    return encode(bisect_right(range(1, len(records)), limit, key=lambda count: len(encode(count))))
