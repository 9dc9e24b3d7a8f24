"""Queries for the TLS certificates of load balancers and domains. Private keys stay sealed (encrypted) here."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from ipaddress import IPv4Address

import msgspec

from node.model import Certificate, DnsProvider, DomainCertificate, DomainIssuer, SealedSecret, Service, State
from node.model.secret_purposes import domain_purpose
from node.state.resources.domain_claims import claimed_by
from node.state.rules.domains import is_wildcard, wildcard_over
from node.state.traffic.domains import api_domains, domains_of

DIRECTORY_SETTING, EMAIL_SETTING, CA_SETTING = "acme.directory", "acme.email", "acme.ca"
"""Cluster settings for the ACME server: its URL, a contact address, and the CAs to trust if it is private."""
LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"
OFF = "off"
"""The value of DIRECTORY_SETTING that disables ACME."""
MAX_FILTER_NAMES = 250
"""The most names in one line of a `crt-list`, which HAProxy limits to 64 KiB."""
_PRIVATE_TLDS = frozenset({
    "alt", "arpa", "corp", "example", "home", "internal", "intranet", "invalid", "lan", "local", "localdomain",
    "localhost", "onion", "private", "test",
})  # fmt: skip
"""Top-level domains that are reserved, or in common private use."""


class ServedCertificate(msgspec.Struct, frozen=True):
    """A certificate as a balancer needs it."""

    uuid: str
    chain: str
    """The certificate followed by its intermediates, in PEM."""
    secret: SealedSecret
    """The encrypted private key."""
    purpose: str
    """The context string with which `secret` was encrypted, and which is needed to decrypt it."""
    is_default: bool = False
    """Whether it is served when no certificate matches the requested name.

    Without a default, such clients are refused.
    """
    name: str = ""
    """The only host name for which the certificate is served. If empty, it is served for all names that it covers."""


def served_certificates(state: State, service: Service) -> tuple[ServedCertificate, ...]:
    """Return the certificates of the balancer `service`, the default first. Any whose key is lost are skipped."""
    if service.balancer is None:
        return ()
    if service.balancer.is_built_in:
        names = domain_names(state, service.environment_id)
        uploaded = tuple(
            ServedCertificate(row.uuid, f"{row.cert}\n{row.chain or ''}", row.secret, row.secret_purpose, name=name)
            for name, row in uploaded_certificates(state, service.environment_id).items()
            if row.secret is not None
        )
        return uploaded + tuple(
            ServedCertificate(row.uuid, row.chain, row.secret, domain_purpose(name), name=name)
            for name, row in certificates_of(state, service.environment_id).items()
            if name in names and row.secret is not None
        )
    default = service.balancer.default_certificate_id
    rows = (state.certificates.get(each or 0) for each in dict.fromkeys((default, *service.balancer.certificate_ids)))
    return tuple(
        ServedCertificate(row.uuid, f"{row.cert}\n{row.chain or ''}", row.secret, row.secret_purpose, row.id == default)
        for row in rows
        if row is not None and row.secret is not None
    )


def domain_names(state: State, environment_id: int) -> set[str]:
    """Return the host names that an environment publishes as domains, and for which hosts must get certificates."""
    domains = [domain for domain, _ in domains_of(state, environment_id)]
    names = {each.name for each in domains} - {each.name for each in domains if each.options.certificate}
    return names | {own} if (own := api_domains(state).get(environment_id)) else names


def certificates_by_name(rows: Mapping[int, Certificate], environment_id: int) -> dict[str, Certificate]:
    """Return an environment's uploaded certificates, by their own names."""
    return {row.name: row for row in rows.values() if row.environment_id == environment_id and row.removed is None}


def uploaded_certificates(state: State, environment_id: int) -> dict[str, Certificate]:
    """Return the certificates that an environment's domains have as an option, by host name."""
    rows = certificates_by_name(state.certificates, environment_id)
    domains = domains_of(state, environment_id) if rows else ()
    return {each.name: rows[each.options.certificate] for each, _ in domains if each.options.certificate in rows}


def names_served_with(services: Mapping[int, Service], certificate: Certificate) -> list[str]:
    """Return the host names of the domains that have a certificate as an option."""
    own = (row for row in services.values() if row.environment_id == certificate.environment_id)
    return sorted(
        {each.name for row in own for each in claimed_by(row) if each.options.certificate == certificate.name}
    )


def issuer_of(state: State, environment_id: int) -> DomainIssuer | None:
    """Return an environment's own CA and ACME account, or None until a host creates them for its first domain."""
    return next((row for row in state.domain_issuers.values() if row.environment_id == environment_id), None)


def sni_filter(name: str, served: Iterable[ServedCertificate]) -> str:
    """Return the filter of HAProxy's `crt-list` for the certificate of `name`.

    HAProxy prefers a wildcard's ECDSA certificate to an exact name's RSA one, so uploaded ones must be excepted.
    """
    uploaded = (each.name for each in served if each.purpose != domain_purpose(each.name)) if is_wildcard(name) else ()
    return " !".join([name, *(each for each in uploaded if each != name == wildcard_over(each))][:MAX_FILTER_NAMES])


def challenge_thumbprint(state: State, environment_id: int) -> str:
    """Return the key thumbprint of the environment's ACME account, or "" if it has no account yet.

    The answer to an http-01 challenge is `<token>.<thumbprint>`.
    """
    issuer = issuer_of(state, environment_id)
    return "" if issuer is None else issuer.thumbprint


def certificates_of(state: State, environment_id: int) -> dict[str, DomainCertificate]:
    """Return an environment's domain certificates by host name, including names that are no longer published."""
    return {row.name: row for row in state.domain_certificates.values() if row.environment_id == environment_id}


def certificate_of(state: State, environment_id: int, name: str) -> DomainCertificate | None:
    """Return the certificate of one name; for many names `certificates_of` is cheaper."""
    rows = state.domain_certificates.values()
    return next((row for row in rows if row.name == name and row.environment_id == environment_id), None)


def dns_providers_of(state: State, environment_id: int) -> list[DnsProvider]:
    """Return an environment's DNS providers, with each zone before the zones above it."""
    rows = (row for row in state.dns_providers.values() if row.environment_id == environment_id and row.removed is None)
    return sorted(rows, key=lambda row: -len(row.name))


def acme_directory(state: State) -> str:
    """Return the directory URL of the ACME server, or "" if ACME is disabled."""
    directory = state.settings.get(DIRECTORY_SETTING) or LETS_ENCRYPT
    return "" if directory == OFF else directory


def is_public(name: str) -> bool:
    """Return whether a public authority may issue a certificate for a name."""
    _, dot, ending = name.rpartition(".")
    address = encoded_address(name)
    return bool(dot) and ending not in _PRIVATE_TLDS and (address is None or address.is_global)


def encoded_address(name: str) -> IPv4Address | None:
    """Return the address in a name of a wildcard DNS service, such as `wiki.10-0-0-5.sslip.io`; else None."""
    for label in (each for each in name.split(".") if each.count("-") == 3):
        with suppress(ValueError):
            return IPv4Address(label.replace("-", "."))
    return None
