"""Raft log commands for the TLS certificates of domains.

A user sends `RenewDomainCertificate` and those for DNS providers. A host sends the others, for its own environment.

A domain (`name`) first gets a certificate from the environment's own CA. A host then checks that the name leads to the
environment's hosts, and orders one through ACME. `secret` holds encrypted private keys. `revision` is that of the
domain's certificate row as the sender read it; the command is refused if the row has changed since.
"""

from typing import Literal

from node.commands.command import Command
from node.model import DnsDriver, SealedSecret


class AddDomainIssuer(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Store an environment's own CA and ACME account; if two hosts race, the second is refused."""

    SUBMITTED_BY = "host"

    uuid: str
    environment_id: int
    cert: str
    """The CA's certificate, in PEM."""
    thumbprint: str
    """The thumbprint of the ACME account key (RFC 7638)."""
    secret: SealedSecret


class StoreDomainCertificate(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Store a new or renewed certificate for a domain name."""

    SUBMITTED_BY = "host"

    uuid: str
    """Used if a new row is needed."""
    environment_id: int
    name: str
    revision: int = 0
    """Expected revision of the row.  Ignored for a certificate from an ACME server, which is too costly to discard."""
    chain: str
    secret: SealedSecret
    begins: int
    """Start of the certificate's validity, in epoch milliseconds."""
    ends: int
    """End of the certificate's validity, in epoch milliseconds."""
    directory: str = ""
    """The URL of the ACME server that issued the certificate; empty if the environment's own CA did."""


class ClaimDomainOrder(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Reserve the next ACME order of a domain for the sender, so that no other host orders too.

    The order counts against the rate limits even if the host dies before reporting a result.
    """

    SUBMITTED_BY = "host"

    environment_id: int
    name: str
    revision: int
    wait_ms: int
    """Milliseconds for which no other ACME order for this domain may begin."""
    is_checked: bool = True
    """Whether the domain passed its check. After repeated failed checks, an order is tried anyway."""
    challenge_record: str = ""
    """The name of the TXT record for dns-01, which is reserved too; empty for http-01."""


class ReportDomainProblem(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record why the check or the ACME order for a domain failed."""

    SUBMITTED_BY = "host"

    environment_id: int
    name: str
    revision: int
    step: Literal["check", "order", "unknown"]
    """What failed. `unknown` is a failed order for which the ACME server may still have issued a certificate."""
    problem: str
    wait_ms: int
    """How long to wait before the next attempt."""


class SuggestDomainRenewal(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record when the ACME server wants a domain's certificate to be renewed."""

    SUBMITTED_BY = "host"

    environment_id: int
    name: str
    revision: int
    renew_at: int
    """The suggested time, in epoch milliseconds."""


class DropDomainCertificate(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Delete the certificate of a domain that no service uses any more."""

    SUBMITTED_BY = "host"

    environment_id: int
    name: str
    revision: int


class RenewDomainCertificate(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Ask for a new certificate without waiting for the back-off or the renewal; the limits on orders still hold."""

    SUBMITTED_BY = "user"

    environment_id: int
    name: str


class AddDnsProvider(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Let an environment answer dns-01 challenges in the zone `name`. The fields are those of DnsProvider."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "dns_providers"

    uuid: str
    environment_id: int
    name: str
    driver: DnsDriver
    url: str = ""
    access_key: str = ""
    secret: SealedSecret
    is_by_admin: bool = False


class RemoveDnsProvider(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Remove a DNS provider and its token; the certificates stay."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "dns_providers"

    id: int
