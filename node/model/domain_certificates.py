"""Rows of automatically issued TLS certificates for domains, and of their issuers (ACME or an environment's own CA).

node.capabilities.domains.plan decides when to issue.  Certificates and issuers are dropped, not marked `removed`.

An order is a request to an ACME server. A check tests beforehand that the domain reaches the cluster. Times are in
epoch milliseconds.
"""

from typing import Literal

from node.model.row import Row
from node.model.secret_purposes import dns_provider_purpose, domain_purpose, issuer_purpose
from node.model.secrets import SealedSecret

ORDER_MS = 180_000
"""The longest duration of a certificate order.  After it, the ordering host is assumed dead."""
DnsDriver = Literal["cloudflare", "digitalocean", "powerdns", "route53"]
"""The DNS services whose API Corral can use."""


class DnsProvider(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A DNS zone in which an environment's hosts may create the records of dns-01 challenges."""

    environment_id: int
    name: str
    """The name of the zone, such as `example.com`."""
    driver: DnsDriver
    url: str = ""
    """The address of the API, for PowerDNS."""
    access_key: str = ""
    """The id of the key in `secret`, for Route 53."""
    secret: SealedSecret | None = None
    """The encrypted API token; None if the last host that could decrypt it has left."""
    is_by_admin: bool = False
    """Whether an administrator has added the provider, so that `url` may lead into the cluster."""
    state: Literal["active", "removed"] = "active"

    @property
    def secret_purpose(self) -> str:
        """The associated data with which `secret` is encrypted."""
        return dns_provider_purpose(self.driver, self.url)


class DomainIssuer(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An environment's own authority and its ACME account; there is at most one."""

    environment_id: int
    cert: str
    """The authority's certificate in PEM."""
    thumbprint: str
    """The thumbprint of the ACME account key (RFC 7638), with which each challenge response ends."""
    secret: SealedSecret | None = None
    """The encrypted PEM keys of the CA and the ACME account.

    None if the last host that could decrypt them has left. The next host then generates new keys.
    """

    @property
    def secret_purpose(self) -> str:
        """The associated data with which `secret` is encrypted."""
        return issuer_purpose(self.uuid)


class DomainCertificate(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The certificate of one name in one environment, and how the attempts to get the next one went."""

    environment_id: int
    name: str
    chain: str
    """PEM: the certificate, then those between it and a root."""
    secret: SealedSecret | None = None
    """The encrypted PEM private key; None if the last host that could decrypt it has left."""
    begins: int
    ends: int
    directory: str = ""
    """The URL of the ACME server that issued it; empty: the environment's own authority did."""
    revision: int = 0
    """A compare-and-swap counter.

    A host's update names the revision it saw, so only one of two racing hosts succeeds.
    """
    is_requested: bool = False
    """Whether a user has asked for a new one before it is due."""
    is_ordering: bool = False
    """Whether a host has begun an order and has not said how it ended."""
    retry_at: int = 0
    """No check and no order before this time."""
    problem: str = ""
    """Why the last check or order failed, for users."""
    failed_checks: int = 0
    """The number of consecutive failed checks."""
    attempts: int = 0
    """Orders since the last one that succeeded, or since a user's request."""
    orders: tuple[int, ...] = ()
    """When the latest orders began, oldest first."""
    issued: tuple[int, ...] = ()
    """Like `orders`, but without the orders that are known to have failed."""
    challenge_record: str = ""
    """The name of the TXT record of the latest order with dns-01; empty if all have used http-01."""
    suggested_renewal_at: int = 0
    """When the ACME server wants this certificate to be renewed (ARI, RFC 9773); 0 if it has not said."""

    @property
    def renew_at(self) -> int:
        """When renewal is due: as the server suggests, else after two thirds of the certificate's lifetime.

        A sixth of the lifetime is always left for failed attempts.
        """
        lifetime = self.ends - self.begins
        return min(self.suggested_renewal_at or self.begins + lifetime * 2 // 3, self.ends - lifetime // 6)

    def is_being_ordered(self, now: int) -> bool:
        """Whether an order is open and began less than ORDER_MS ago."""
        return self.is_ordering and bool(self.orders) and now < self.orders[-1] + ORDER_MS

    @property
    def secret_purpose(self) -> str:
        """The associated data with which `secret` is encrypted."""
        return domain_purpose(self.name)
