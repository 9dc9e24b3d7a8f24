"""Commands for the certificates of domains.  A host sends them for its own environment, with the keys sealed."""

from typing import Literal

from node.commands.command import Command
from node.model import SealedSecret


class AddDomainIssuer(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host makes its environment's authority and ACME account; if two do so at once, the second is refused."""

    BY = "host"

    uuid: str
    environment_id: int
    cert: str
    thumbprint: str
    secret: SealedSecret


class StoreDomainCertificate(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host has the first or the next certificate for a name."""

    BY = "host"

    uuid: str
    """For the row, if the name has none."""
    environment_id: int
    name: str
    revision: int = 0
    """Ignored for a certificate from an ACME server, which is too dear to refuse."""
    chain: str
    secret: SealedSecret
    begins: int
    ends: int
    directory: str = ""


class ClaimDomainOrder(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host is about to order.  The order counts from here on, also if the host dies and never says how it ended."""

    BY = "host"

    environment_id: int
    name: str
    revision: int
    wait_ms: int
    """How long no other order may begin."""
    is_checked: bool = True
    """False if the name has failed its check."""


class ReportDomainProblem(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host says why a check or an order failed."""

    BY = "host"

    environment_id: int
    name: str
    revision: int
    step: Literal["check", "order", "unknown"]
    """`unknown`: an order that the server may have fulfilled."""
    problem: str
    wait_ms: int


class DropDomainCertificate(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host drops the certificate of a name that no service has any more."""

    BY = "host"

    environment_id: int
    name: str
    revision: int


class RenewDomainCertificate(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Ask for a new certificate without waiting for the back-off or the renewal; the limits on orders still hold."""

    BY = "people"

    environment_id: int
    name: str
