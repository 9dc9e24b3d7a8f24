"""DNS lookups for dns-01 challenges, which need record types that getaddrinfo lacks. All of them block."""

from collections.abc import Sequence
from contextlib import suppress

import msgspec
lazy from dnslib import QTYPE, DNSError, DNSRecord

lazy from dns.wire import NOERROR, NXDOMAIN

QUERY_TIMEOUT = 2.0
MAX_SERVERS, MAX_CNAMES = 4, 4
"""The most servers that are asked for one record, and the most CNAME records that are followed."""


class DnsClient(msgspec.Struct, frozen=True):
    """Asks the recursive `resolvers`, and the authoritative servers that they name, on `port`."""

    resolvers: tuple[str, ...]
    port: int = 53

    def cname_chain(self, name: str) -> list[str]:
        """Return `name`, followed by the names to which its CNAME records lead."""
        chain = [name]
        while len(chain) <= MAX_CNAMES and (targets := self._ask(self.resolvers, chain[-1], "CNAME")):
            chain.append(targets[0].lower())
        return chain

    def name_servers(self, zone: str) -> list[str]:
        """Return one IPv4 address for each authoritative server of a zone."""
        names = self._ask(self.resolvers, zone, "NS")[:MAX_SERVERS]
        return [address for name in names for address in self._ask(self.resolvers, name, "A")[:1]]

    def has_text(self, server: str, name: str, value: str) -> bool:
        """Return whether a server has `value` among the TXT records of `name`."""
        return value in self._ask([server], name, "TXT")

    def _ask(self, servers: Sequence[str], name: str, kind: str) -> list[str]:
        """Return the records from the first server that answers; none if all fail."""
        for server in servers[:MAX_SERVERS]:
            with suppress(OSError, DNSError, ValueError):
                query = DNSRecord.question(name, kind)
                reply = DNSRecord.parse(query.send(server, self.port, timeout=QUERY_TIMEOUT, ipv6=":" in server))
                if reply.header.id == query.header.id and reply.header.rcode in (NOERROR, NXDOMAIN):
                    return [str(each.rdata).strip('".') for each in reply.rr if QTYPE[each.rtype] == kind]
        return []
