"""Which certificates a load balancer shows; their keys stay sealed here."""

import msgspec

from node.model import SealedSecret, Service, State
from node.sealing import certificate_purpose


class ServedCertificate(msgspec.Struct, frozen=True):
    """A certificate as a balancer needs it; HAProxy chooses by the names in it."""

    uuid: str
    chain: str
    """PEM: the certificate, then those between it and a root."""
    secret: SealedSecret
    purpose: str
    """For which the key was sealed."""
    is_default: bool = False
    """Whether clients get it whose name no certificate has; without such a one they are refused."""


def served_certificates(state: State, service: Service) -> tuple[ServedCertificate, ...]:
    """Return the certificates of a balancer that still have a key, the default one first."""
    if service.balancer is None:
        return ()
    default = service.balancer.default_certificate_id
    rows = (state.certificates.get(each or 0) for each in dict.fromkeys((default, *service.balancer.certificate_ids)))
    return tuple(
        ServedCertificate(
            row.uuid, f"{row.cert}\n{row.chain or ''}", row.secret, certificate_purpose(row.uuid), row.id == default
        )
        for row in rows
        if row is not None and row.secret is not None
    )
