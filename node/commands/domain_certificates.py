"""Commands for the certificates of domains.  A host sends them for its own environment, with the keys sealed."""

from typing import Literal

from node.commands.command import Command
from node.model import SealedSecret


class AddDomainIssuer(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Store an environment's own CA and ACME account; if two hosts race, the second is refused."""

    BY = "host"

    uuid: str
    environment_id: int
    cert: str
    thumbprint: str
    secret: SealedSecret


class StoreDomainCertificate(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Store a new or renewed certificate for a domain name."""

    BY = "host"

    uuid: str
    """Used if a new row is needed."""
    environment_id: int
    name: str
    revision: int = 0
    """Expected revision of the row.  Ignored for a certificate from an ACME server, which is too costly to discard."""
    chain: str
    secret: SealedSecret
    begins: int
    ends: int
    directory: str = ""


class ClaimDomainOrder(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Claim the next ACME order for a domain.  It counts as placed even if the host dies before reporting a result."""

    BY = "host"

    environment_id: int
    name: str
    revision: int
    wait_ms: int
    """How long no other order may begin."""
    is_checked: bool = True
    """False if the name has failed its check."""


class ReportDomainProblem(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record why the check or the ACME order for a domain failed."""

    BY = "host"

    environment_id: int
    name: str
    revision: int
    step: Literal["check", "order", "unknown"]
    """`unknown`: an order that the server may have fulfilled."""
    problem: str
    wait_ms: int


class DropDomainCertificate(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Delete the certificate of a domain that no service uses any more."""

    BY = "host"

    environment_id: int
    name: str
    revision: int


class RenewDomainCertificate(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Ask for a new certificate without waiting for the back-off or the renewal; the limits on orders still hold."""

    BY = "people"

    environment_id: int
    name: str
