"""Network access for ACME: checks that a domain points to this environment, and orders its certificate.

The order runs in a child process (node.capabilities.domains.acme.client), so the daemon never loads the ACME library,
and a hanging server blocks no thread.
"""

import errno
import socket
import ssl
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache

import msgspec
import trio

from node.capabilities.domains.acme.dns_queries import DnsClient
from node.http.connection import ResponseReader
from node.http.parser import InvalidMessage
from node.http.rendering import render_request
from node.model import ORDER_MS, DnsProvider
from node.network.names.resolvers import HostResolvers
from node.runtime.processes import ProgramLimitError, run_program
from node.runtime.tls import client_context

CHECK_TIMEOUT = 10.0
"""Seconds allowed for resolving a domain, and again for probing its addresses."""
MAX_ADDRESSES = 32
"""Maximum number of a domain's IP addresses that are probed."""
MAX_RESPONSE_BYTES = 16 * 1024
ORDER_TIMEOUT = ORDER_MS / 1000 - 30
"""Seconds that the child process gets for one order."""
_CLIENT = (sys.executable, "-P", "-m", "node.capabilities.domains.acme.client")
_system_context = cache(client_context)


class DnsChallenge(msgspec.Struct, frozen=True, kw_only=True):
    """Where and how to create the TXT record of a dns-01 challenge."""

    record: str
    provider: DnsProvider
    token: str
    """The provider's decrypted secret."""
    closed_networks: list[str] | None
    """The cluster's networks, for the SSRF guard; None if the provider may have any address."""
    dns: DnsClient


class AcmeOrder(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """Parameters of a certificate order, which the child process reads from stdin."""

    directory: str
    """The ACME server's directory URL."""
    ca: str = ""
    """The CA certificates (PEM) that verify the ACME server's TLS; empty for the default CAs."""
    email: str = ""
    account_key: str
    """The ACME account's private key, in PEM."""
    request: str
    """The certificate signing request, in PEM."""
    challenge: DnsChallenge | None = None
    """The parameters of dns-01; None for http-01."""


class AcmeOutcome(msgspec.Struct, frozen=True, kw_only=True):
    """Result of an order: the certificate chain in PEM, or an error message."""

    chain: str = ""
    problem: str = ""
    retry_after_ms: int = 0
    """The server's Retry-After on a failure; 0 if it sent none."""
    may_be_issued: bool = False
    """Whether the server may have issued a certificate despite the problem."""


class RenewalQuery(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """Asks when to renew certificates (ACME Renewal Information, RFC 9773). The server is named as in AcmeOrder."""

    directory: str
    ca: str = ""
    chains: list[str]


async def resolve(name: str) -> Sequence[str]:
    """Return a domain's IP addresses from the host's resolver; empty on failure or timeout."""
    with trio.move_on_after(CHECK_TIMEOUT), suppress(OSError, UnicodeError):
        # With the last dot, the host's search domains are not tried.
        found = await trio.socket.getaddrinfo(f"{name}.", None, type=socket.SOCK_STREAM)
        return sorted({str(each[4][0]) for each in found})
    return ()


async def order_in_child(order: AcmeOrder) -> AcmeOutcome:
    """Run an order in a child process and wait for it. A failure is returned in the outcome, not raised."""
    try:
        done = await run_program(_CLIENT, stdin=msgspec.json.encode(order), timeout=ORDER_TIMEOUT)
        return msgspec.json.decode(done.stdout, type=AcmeOutcome)
    except ProgramLimitError:
        return AcmeOutcome(problem=f"{order.directory} has not finished the order in time", may_be_issued=True)
    except OSError as error:
        return AcmeOutcome(problem=f"the ACME client does not start: {error}")
    except msgspec.DecodeError:
        last = done.stderr.strip().rpartition("\n")[2]
        return AcmeOutcome(problem=f"the ACME client has crashed: {last}", may_be_issued=True)


async def renewal_times_in_child(query: RenewalQuery) -> Sequence[int | None]:
    """Return the suggested time (epoch ms) for each chain, or None where there is none; empty if the query fails."""
    with suppress(ProgramLimitError, OSError, msgspec.DecodeError):
        done = await run_program(_CLIENT, stdin=msgspec.json.encode(query), timeout=ORDER_TIMEOUT)
        return msgspec.json.decode(done.stdout, type=list[int | None])
    return ()


@dataclass
class AcmeNetwork:
    """The network operations that ordering a certificate needs; tests replace the resolver and the port."""

    resolve: Callable[[str], Awaitable[Sequence[str]]] = resolve
    order: Callable[[AcmeOrder], Awaitable[AcmeOutcome]] = order_in_child
    renewal_times: Callable[[RenewalQuery], Awaitable[Sequence[int | None]]] = renewal_times_in_child
    port: int = 80
    secure_port: int = 443
    tls_context: Callable[[], ssl.SSLContext] = _system_context
    dns_client: Callable[[], DnsClient] = lambda: DnsClient(HostResolvers().current().servers)

    async def check(self, name: str, token: str, thumbprint: str) -> Mapping[str, bool]:
        """Rehearse an http-01 challenge for the domain `name`; return for each of its IP addresses whether it passes.

        An address passes if it answers the made-up `token` with the ACME account's `thumbprint`, as our load balancers
        do. An IPv6 address also passes if this host has no IPv6 to test it with.
        """
        answers = dict.fromkeys((await self.resolve(name))[:MAX_ADDRESSES], False)

        async def probe(address: str) -> None:
            try:
                answers[address] = f"{token}.{thumbprint}".encode() in await self._fetch(address, name, token)
            except (OSError, trio.BrokenResourceError, InvalidMessage) as error:
                # A host without IPv6 cannot judge such an address.
                answers[address] = ":" in address and getattr(error, "errno", None) in _NO_IPV6

        with trio.move_on_after(CHECK_TIMEOUT):
            async with trio.open_nursery() as nursery:
                for address in answers:
                    nursery.start_soon(probe, address)
        return answers

    async def _fetch(self, address: str, name: str, token: str, *, is_secure: bool = False) -> bytes:
        """Return the answer to a challenge. Like an ACME server, follow a CDN's redirect to HTTPS."""
        path = f"/.well-known/acme-challenge/{token}"
        with trio.socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as connection:
            await connection.connect((address, self.secure_port if is_secure else self.port))
            stream: trio.abc.Stream = trio.SocketStream(connection)
            if is_secure:
                stream = trio.SSLStream(stream, self.tls_context(), server_hostname=name, https_compatible=True)
            await stream.send_all(render_request("GET", path, {"Host": name}))
            response = ResponseReader("GET", stream.receive_some)
            location = dict((await response.read_head()).fields).get("location")
            if is_secure or location not in (f"https://{name}{path}", f"https://{name}:443{path}"):
                return await response.read_body(MAX_RESPONSE_BYTES)
        return await self._fetch(address, name, token, is_secure=True)


_NO_IPV6 = (errno.EAFNOSUPPORT, errno.ENETUNREACH, errno.EADDRNOTAVAIL)
