"""Reads and writes DNS messages with dnslib, and limits the work that one message can cause.

Pure.  `DNSRecord.parse` is never used, because it follows any number of pointers and records, and interprets record
data that we only pass on.  Rules from RFC 1035 4.1 (messages) and RFC 6891 (EDNS).
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

import dnslib
from dnslib import EDNS0, RR, DNSBuffer, DNSError, DNSHeader, DNSLabel, DNSQuestion, DNSRecord

HEADER_BYTES = 12
PLAIN_BYTES = 512
"""Largest UDP message without EDNS."""
EDNS_BYTES = 1232
"""Largest UDP reply that we send with EDNS."""
STREAM_BYTES = 65535
"""Largest TCP message."""
OPT_RECORD_BYTES = 11
MAX_NAME_CHARS = 253
MAX_LABEL_BYTES = 63
MAX_POINTERS = 32
"""Most compression pointers that are followed in one name of a response."""
MAX_QUERY_READS = 272
"""Most fields that dnslib may read from a query: enough for the 127 labels of the longest name, and EDNS."""
MAX_RESPONSE_READS = 8192
"""Most fields that dnslib may read from a response, including those behind pointers."""

QR, AA, TC, RD, RA, AD, CD = 0x8000, 0x0400, 0x0200, 0x0100, 0x0080, 0x0020, 0x0010
"""The flag bits of the DNS header."""
OPCODE_MASK, RCODE_MASK = 0x7800, 0x000F
NOERROR, FORMERR, SERVFAIL, NXDOMAIN, NOTIMP, REFUSED, BADVERS = 0, 1, 2, 3, 4, 5, 16
A, NS, CNAME, SOA, PTR, AAAA, OPT = 1, 2, 5, 6, 12, 28, 41
FIRST_META_TYPE, LAST_META_TYPE = 249, 255
"""The inclusive range of query types that name no stored record type, from TKEY to ANY."""
IN = 1
"""The record class "Internet"."""
DO = 0x8000
"""The "DNSSEC OK" bit in the TTL field of an EDNS OPT record."""


class MalformedError(Exception):
    """Bytes that are not a DNS message, or one that ends early or loops."""


@dataclass(frozen=True, slots=True)
class Query:
    """A parsed DNS query."""

    id: int
    flags: int
    question: bytes
    """The question section: name, type and class, letter case as asked."""

    qname: DNSLabel
    """The name in the letter case of the query."""

    name: str
    """The name in lower case, without final dot; a dot inside a label is written `\\.`."""

    qtype: int
    qclass: int
    payload: int
    """The size in bytes of the largest UDP reply that this client may get, at most EDNS_BYTES."""

    edns: bool = False
    dnssec: bool = False
    """Whether the client has set the DO bit."""
    edns_version: int = 0
    is_repeatable: bool = True
    """Whether the reply is worth caching: false if EDNS options, such as a cookie, may make the query unique."""


@dataclass(frozen=True, slots=True)
class Rejected:
    """An invalid or unsupported query.  `rcode` is the error to reply with; None means no reply."""

    rcode: int | None


@dataclass(frozen=True, slots=True)
class ReceivedRecord:
    """A record of a received message.  Its data is opaque, except that of a CNAME record."""

    owner: DNSLabel
    """The domain name that the record belongs to."""
    rtype: int
    rclass: int
    ttl: int
    rdata: dnslib.RD
    end: int
    """The offset in the message at which the record ends."""


class _ReadLimitReached(MalformedError):
    """A message has more labels and records than we read."""


class _BoundedBuffer(DNSBuffer):
    """dnslib's input buffer, with limits on reads, compression pointers and the length of names."""

    def __init__(self, message: bytes, max_reads: int, max_pointers: int) -> None:
        super().__init__(message)
        self._reads_left = max_reads
        self._pointers_left = max_pointers

    def get(self, length: int) -> bytes:
        self._reads_left -= 1
        if self._reads_left < 0:
            raise _ReadLimitReached
        return super().get(length)

    def decode_name(self, last: int = -1) -> DNSLabel:
        """Read a name.  dnslib calls this method recursively for each pointer."""
        if self._pointers_left < 0:
            raise MalformedError("the name's pointers loop")
        self._pointers_left -= 1
        name = super().decode_name()
        self._pointers_left += 1
        if len(name) > MAX_NAME_CHARS or max(map(len, name.label), default=0) > MAX_LABEL_BYTES:
            raise MalformedError("a name or a label is too long")
        return name

    def read_record(self) -> ReceivedRecord:
        owner = self.decode_name()
        rtype, rclass, ttl, length = self.unpack("!HHIH")
        end = self.offset + length
        rdata = (dnslib.CNAME if rtype == CNAME else dnslib.RD).parse(self, length)
        if self.offset != end:
            raise MalformedError("a record has the wrong length")
        return ReceivedRecord(owner, rtype, rclass, ttl, rdata, end)


def parse_query(message: bytes) -> Query | Rejected:
    """Read a query; return Rejected for anything else, or for what we do not support."""
    if len(message) < HEADER_BYTES:
        return Rejected(None)
    buffer = _BoundedBuffer(message, MAX_QUERY_READS, max_pointers=0)
    header = DNSHeader.parse(buffer)
    if header.qr:
        return Rejected(None)
    if header.opcode:
        return Rejected(NOTIMP)
    if header.q != 1 or header.a or header.auth or header.ar > 1:
        return Rejected(FORMERR)
    try:
        question = DNSQuestion.parse(buffer)
        section, qname = message[HEADER_BYTES : buffer.offset], question.qname
        name = b".".join(label.replace(b".", b"\\.") for label in qname.label).lower().decode("latin-1")
        query = Query(header.id, header.bitmap, section, qname, name, question.qtype, question.qclass, PLAIN_BYTES)
        return _with_edns(query, buffer.read_record()) if header.ar else query
    except MalformedError, DNSError, dnslib.BufferError:
        return Rejected(FORMERR)


def _with_edns(query: Query, record: ReceivedRecord) -> Query:
    if record.rtype != OPT or record.owner.label:
        raise MalformedError("the additional record is not EDNS")
    return replace(
        query,
        payload=min(max(record.rclass, PLAIN_BYTES), EDNS_BYTES),
        edns=True,
        dnssec=bool(record.ttl & DO),
        edns_version=(record.ttl >> 16) & 0xFF,
        is_repeatable=not record.rdata.data,
    )


def read_answers(message: bytes, max_reads: int = MAX_RESPONSE_READS) -> list[ReceivedRecord]:
    """Parse the DNS response `message`, and return the records of its answer section.

    Parsing stops after `max_reads` reads from the message (see MAX_RESPONSE_READS), and the records found until then
    are returned.  Raises MalformedError if the message is invalid.
    """
    buffer, records = _BoundedBuffer(message, max_reads, MAX_POINTERS), list[ReceivedRecord]()
    try:
        header = DNSHeader.parse(buffer)
        for _ in range(header.q):
            DNSQuestion.parse(buffer)
        for _ in range(header.a):
            records.append(buffer.read_record())
    except _ReadLimitReached:
        pass  # A very long response is valid, and callers need only its beginning.
    except (DNSError, dnslib.BufferError) as error:
        raise MalformedError("the message breaks off or has an invalid name") from error
    return records


def edns_records(query: Query, rcode: int = NOERROR, payload: int = EDNS_BYTES) -> list[RR]:
    """Return the additional section of a message: an OPT record without options, if the client uses EDNS.

    The record carries the upper bits of `rcode`, and advertises `payload` as the largest UDP message in bytes.
    """
    return [EDNS0(ext_rcode=rcode >> 4, flags="do" if query.dnssec else "", udp_len=payload)] if query.edns else []


def encode_reply(
    query: Query, rcode: int, answers: Sequence[RR] = (), authority: Sequence[RR] = (), *, aa: bool = False
) -> bytes:
    """Return a whole reply to `query`; `aa` marks it as authoritative."""
    header = DNSHeader(query.id, QR | RA | (AA if aa else 0) | (query.flags & (RD | CD)) | (rcode & RCODE_MASK))
    question = DNSQuestion(query.qname, query.qtype, query.qclass)
    return bytes(DNSRecord(header, [question], answers, auth=authority, ar=edns_records(query, rcode)).pack())


def encode_error(message: bytes, rcode: int) -> bytes:
    """Return the shortest reply to `message`, which may be damaged: only a header."""
    header = DNSHeader.parse(DNSBuffer(message[:HEADER_BYTES]))
    return bytes(DNSRecord(DNSHeader(header.id, QR | (header.bitmap & (OPCODE_MASK | RD)) | RA | rcode)).pack())
