"""Command handlers for the TLS certificates of domains; node.capabilities.domains.plan decides on the commands.

Certificates and the ACME account's thumbprint end up in the files of load balancers, so only their exact formats are
accepted.
"""

import re

from msgspec.structs import replace

from node import commands as c
from node.model import DnsProvider, DomainCertificate, DomainIssuer, Done, RefusedError, State
from node.state.handlers import handles
from node.state.rules.domains import MAX_NAME, is_host_name
from node.state.secrets import check_secret, drop_unused_keys
from node.state.tables.environments import live_environment
from node.state.traffic.certificates import certificate_of, certificates_of, dns_providers_of, domain_names, issuer_of
from node.state.txn import Txn

MAX_CHAIN = 16 * 1024
"""Maximum length of a PEM certificate chain, in characters."""
MAX_SEALED_KEY_BYTES = 2048
"""Maximum size of a sealed (encrypted) private key."""
MAX_TEXT = 500
"""Maximum length of an error message or of an ACME directory URL, in characters."""
MAX_UNUSED = 100
"""Maximum number of certificates kept per environment for names that no service has any more."""
MAX_WAIT_MS = 8 * 86_400_000
"""Longest back-off before the next attempt to order a certificate."""
MAX_TIME_MS = 10**13
"""Latest accepted expiry of a certificate, in epoch ms."""
KEPT_ORDERS = 12
"""For how many of a domain's latest ACME orders the start time is remembered."""
MAX_DNS_PROVIDERS = 32
"""Maximum number of DNS providers per environment."""

_API_URL = re.compile(r"https?://[A-Za-z0-9.-]{1,253}(?::[0-9]{1,5})?")
_ACCESS_KEY = re.compile(r"[A-Za-z0-9]{1,128}")
_CHAIN = re.compile(r"(?:-----BEGIN CERTIFICATE-----\n(?:[A-Za-z0-9+/=]{1,76}\n)++-----END CERTIFICATE-----\n)++")
_PROBLEM = re.compile(rf"[ -~]{{0,{MAX_TEXT}}}")
_THUMBPRINT = re.compile(r"[A-Za-z0-9_-]{43}")


@handles(c.AddDomainIssuer)
def add_domain_issuer(txn: Txn, command: c.AddDomainIssuer) -> Done:
    """Store an environment's own CA and its ACME account; refused if it already has them with their keys."""
    _check_pair(txn, command, command.cert)
    if not _THUMBPRINT.fullmatch(command.thumbprint):
        raise RefusedError("InvalidFormat", "a thumbprint is a SHA-256 digest in base64url", "thumbprint")
    if (old := issuer_of(txn.view(), command.environment_id)) is not None:
        if old.secret is not None:
            raise RefusedError("Conflict", "another host has just made an authority for this environment")
        txn.drop(DomainIssuer, old.id)
    txn.put(row := txn.new_row(DomainIssuer, command))
    return Done("domain_issuer", row.id)


@handles(c.StoreDomainCertificate)
def store_domain_certificate(txn: Txn, command: c.StoreDomainCertificate) -> Done:
    """Store a domain's certificate and its encrypted private key.

    A certificate from an ACME server resets the back-off between orders. A certificate from the environment's own CA
    does not, since it is only a stopgap until an order succeeds.
    """
    _check_pair(txn, command, command.chain)
    if not 0 <= command.begins < command.ends <= MAX_TIME_MS or len(command.directory) > MAX_TEXT:
        raise RefusedError("InvalidFormat", "the certificate's times or its directory are out of range")
    row = certificate_of(txn.view(), command.environment_id, command.name)
    if row is None:
        _make_room(txn, command)
        row = txn.new_row(DomainCertificate, command, revision=0)
    elif command.directory:
        row = replace(row, is_ordering=False, retry_at=0, problem="", failed_checks=0, attempts=0)
    else:
        row = _row_at_revision(txn, command)
    row = replace(row, chain=command.chain, secret=command.secret, begins=command.begins, ends=command.ends)
    done = _put_next_revision(
        txn, replace(row, directory=command.directory, is_requested=False, suggested_renewal_at=0)
    )
    drop_unused_keys(txn, command.environment_id)
    return done


@handles(c.ClaimDomainOrder)
def claim_domain_order(txn: Txn, command: c.ClaimDomainOrder) -> Done:
    """Record that a host begins an ACME order, and defer other orders for the domain by `command.wait_ms`.

    If two hosts race, the second is refused.
    """
    row = _row_at_revision(txn, command)
    check_record_is_free(txn.view(), command, txn.at)
    row = replace(row, challenge_record=command.challenge_record[:MAX_NAME] or row.challenge_record)
    if command.is_checked:
        row = replace(row, failed_checks=0, problem="")
    row = replace(row, orders=(*row.orders, txn.at)[-KEPT_ORDERS:], issued=(*row.issued, txn.at)[-KEPT_ORDERS:])
    return _put_next_revision(
        txn, replace(row, is_ordering=True, attempts=row.attempts + 1, retry_at=_after(txn, command.wait_ms))
    )


def check_record_is_free(state: State, claim: c.ClaimDomainOrder, now: int) -> None:
    """Raise RefusedError if a running order uses the TXT record of `claim`.

    `example.com` and `*.example.com` share a record, and some providers can only replace all its values at once.
    """
    for row in certificates_of(state, claim.environment_id).values() if claim.challenge_record else ():
        if row.challenge_record == claim.challenge_record and row.is_being_ordered(now):
            raise RefusedError("Conflict", f"the order for {row.name} uses the same DNS record")


@handles(c.ReportDomainProblem)
def report_domain_problem(txn: Txn, command: c.ReportDomainProblem) -> Done:
    """Record why an ACME order, or the check of the domain before it, failed, and when to try again."""
    row = _row_at_revision(txn, command)
    if not _PROBLEM.fullmatch(command.problem):
        raise RefusedError("InvalidFormat", f"a problem is ASCII text of at most {MAX_TEXT} characters", "problem")
    if command.step == "check":
        row = replace(row, failed_checks=row.failed_checks + 1)
    elif command.step == "order" and row.is_ordering:
        row = replace(row, issued=row.issued[:-1])
    return _put_next_revision(
        txn, replace(row, is_ordering=False, problem=command.problem, retry_at=_after(txn, command.wait_ms))
    )


@handles(c.SuggestDomainRenewal)
def suggest_domain_renewal(txn: Txn, command: c.SuggestDomainRenewal) -> Done:
    """Record the server's time for a renewal. The revision stays, so that a running order can still report."""
    row = _row_at_revision(txn, command)
    txn.put(replace(row, suggested_renewal_at=min(max(command.renew_at, row.begins), row.ends)))
    return Done("domain_certificate", row.id)


@handles(c.DropDomainCertificate)
def drop_domain_certificate(txn: Txn, command: c.DropDomainCertificate) -> Done:
    """Delete a certificate; refused if a service still uses its domain name."""
    row = _row_at_revision(txn, command)
    if row.name in domain_names(txn.view(), row.environment_id):
        raise RefusedError("Conflict", f"{row.name} is in use again")
    txn.drop(DomainCertificate, row.id)
    drop_unused_keys(txn, row.environment_id)
    return Done("domain_certificate", row.id)


@handles(c.RenewDomainCertificate)
def renew_domain_certificate(txn: Txn, command: c.RenewDomainCertificate) -> Done:
    """Request an early renewal and reset the back-off. Does nothing while an order is running."""
    row = certificate_of(txn.view(), command.environment_id, command.name)
    if row is None:
        raise RefusedError("Conflict", f"{command.name} has no certificate yet: it gets one when a host is up")
    if row.is_being_ordered(txn.at):
        return Done("domain_certificate", row.id)
    return _put_next_revision(txn, replace(row, is_requested=True, is_ordering=False, retry_at=0, attempts=0))


@handles(c.AddDnsProvider)
def add_dns_provider(txn: Txn, command: c.AddDnsProvider) -> Done:
    live_environment(txn, command.environment_id)
    check_secret(txn, command.environment_id, command.secret, MAX_SEALED_KEY_BYTES)
    if not is_host_name(command.name):
        raise RefusedError("InvalidFormat", "expected the name of a zone, such as example.com", "name")
    if not (_API_URL.fullmatch(command.url) if command.driver == "powerdns" else not command.url):
        raise RefusedError("InvalidFormat", "powerdns, and no other, needs a URL such as https://ns1:8081", "url")
    if not (_ACCESS_KEY.fullmatch(command.access_key) if command.driver == "route53" else not command.access_key):
        raise RefusedError("InvalidFormat", "route53, and no other, needs the id of an access key", "accessKey")
    zones = [row.name for row in dns_providers_of(txn.view(), command.environment_id)]
    if command.name in zones:
        raise RefusedError("NotUnique", f"{command.name} has a DNS provider: remove that first", "name")
    if len(zones) >= MAX_DNS_PROVIDERS:
        raise RefusedError("MaxLimitExceeded", f"there are {MAX_DNS_PROVIDERS} DNS providers: remove one first")
    txn.put(row := txn.new_row(DnsProvider, command))
    return Done("dns_provider", row.id)


@handles(c.RemoveDnsProvider)
def remove_dns_provider(txn: Txn, command: c.RemoveDnsProvider) -> Done:
    row = txn.table(DnsProvider).get(command.id)
    if row is None or row.removed is not None:
        raise RefusedError("Not Found", "there is no such DNS provider: see `node dns-provider ls`")
    txn.put(replace(row, state="removed", removed=txn.at, secret=None))
    drop_unused_keys(txn, row.environment_id)
    return Done("dns_provider", row.id)


def _check_pair(txn: Txn, command: c.AddDomainIssuer | c.StoreDomainCertificate, chain: str) -> None:
    live_environment(txn, command.environment_id)
    check_secret(txn, command.environment_id, command.secret, MAX_SEALED_KEY_BYTES)
    if len(chain) > MAX_CHAIN or not _CHAIN.fullmatch(chain) or len(command.uuid) > MAX_TEXT:
        raise RefusedError("InvalidFormat", f"expected certificates in PEM, of at most {MAX_CHAIN} characters")


def _make_room(txn: Txn, command: c.StoreDomainCertificate) -> None:
    """Refuse a name that is not a domain and evict unused certificates, so the limit on domains bounds this table."""
    state = txn.view()
    names = domain_names(state, command.environment_id)
    if command.name not in names:
        raise RefusedError("Not Found", f"{command.name} is no domain of this environment")
    unused = [row for row in certificates_of(state, command.environment_id).values() if row.name not in names]
    unused.sort(key=lambda row: (bool(row.directory), row.id))
    for row in unused[:-MAX_UNUSED][:MAX_UNUSED]:
        txn.drop(DomainCertificate, row.id)


def _row_at_revision(
    txn: Txn,
    command: c.StoreDomainCertificate
    | c.ClaimDomainOrder
    | c.ReportDomainProblem
    | c.SuggestDomainRenewal
    | c.DropDomainCertificate,
) -> DomainCertificate:
    row = certificate_of(txn.view(), command.environment_id, command.name)
    if row is None or row.revision != command.revision:
        raise RefusedError("Conflict", f"another host has just worked on the certificate of {command.name}")
    return row


def _after(txn: Txn, wait_ms: int) -> int:
    return txn.at + min(max(wait_ms, 0), MAX_WAIT_MS)


def _put_next_revision(txn: Txn, row: DomainCertificate) -> Done:
    txn.put(replace(row, revision=row.revision + 1))
    return Done("domain_certificate", row.id)
