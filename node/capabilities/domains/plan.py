"""Planner for domain certificates: decides which ones a host signs, orders or drops next.

Each domain name first gets a certificate *signed* by the environment's own CA. A public name is then *checked* (a
rehearsal of the http-01 challenge) and *ordered* through ACME. Before ordering, a host commits a *claim* to the Raft
log, which only one host can win. The rate limits are those of Let's Encrypt, less a margin.

Pure and level-triggered. Durations are in ms, and points in time in ms since the epoch.
"""

from collections.abc import Iterable, Mapping, Sequence
from math import inf
from typing import Literal

import msgspec

from node.commands import ClaimDomainOrder, ReportDomainProblem
from node.model import DnsProvider, DomainCertificate, Host, State, host_of_node
from node.model.timing import backoff
from node.state.rules.domains import is_wildcard
from node.state.secrets import keys_of
from node.state.tables.domain_certificates import MAX_TEXT
from node.state.traffic.certificates import (
    acme_directory,
    certificates_of,
    dns_providers_of,
    domain_names,
    is_public,
    issuer_of,
)
from protocol.ids import NodeId

MINUTE, HOUR, DAY = 60_000, 3_600_000, 86_400_000
TURN_MS = 30_000
"""The head start that each host gets over the next host in line for the same duty."""
ORDERS_PER_HOUR = 4
"""Maximum orders per domain name and hour; Let's Encrypt allows 5 failed validations."""
CERTIFICATES_PER_WEEK = 4
"""Maximum certificates issued per domain name and week; Let's Encrypt allows 5."""
ORDERS_PER_ACCOUNT = 250
"""Maximum orders per ACME account in three hours; Let's Encrypt allows 300."""
MAX_FAILED_CHECKS = 8
"""Number of failed checks (about 9 minutes) after which a name that resolves is ordered anyway.

Behind NAT, hosts often cannot reach their own public address, although the ACME server can.
"""
RENEWAL_QUERY_MS = 6 * HOUR
"""The time between two queries for the ACME server's renewal information; Let's Encrypt asks for this interval."""
CHALLENGE_LABEL = "_acme-challenge"
"""The first label of a dns-01 challenge's TXT record (RFC 8555, 8.4)."""
WILDCARD_ADVICE = "a public certificate for a wildcard needs a DNS provider for its zone: see `node dns-provider add`"
CertificateStep = Literal["issuer", "sign", "order", "drop"]
"""The kind of work in a CertificateDuty.

`issuer` comes first, and creates the environment's CA and ACME account key. `sign` issues a name's certificate with
that CA. For a public name, `order` then replaces it by a certificate from the ACME server. `drop` deletes the
certificate of a name that is no longer used.
"""


class CertificateDuty(msgspec.Struct, frozen=True):
    """A pending task: create the environment's issuer, or sign, order or drop the certificate of one name."""

    step: CertificateStep
    name: str = ""
    """The domain name; empty for the step `issuer`."""
    revision: int = 0
    """The certificate's change counter at planning time, so that only one host's result is accepted."""
    turn: int = 0
    """This host's place in line: it acts once the duty has been pending for `turn * TURN_MS`."""


class CertificatePlan(msgspec.Struct, frozen=True):
    """The duties that are due now, and the time at which the next one becomes due."""

    duties: tuple[CertificateDuty, ...] = ()
    wake_at: float = inf


def plan_certificates(state: State, me: NodeId, now: int) -> CertificatePlan:
    """Return the certificate duties of node `me`; none if it cannot read its environment's secrets."""
    host = host_of_node(state, me)
    if host is None:
        return CertificatePlan()
    names, rows = domain_names(state, host.environment_id), certificates_of(state, host.environment_id)
    hosts = _key_holders(state, host.environment_id) if names or rows else []
    if host not in hosts:
        return CertificatePlan()
    place, count = hosts.index(host), sum(each.up for each in hosts)
    issuer = issuer_of(state, host.environment_id)
    if names and (issuer is None or issuer.secret is None):
        return CertificatePlan((CertificateDuty("issuer", turn=place),))
    duties = [CertificateDuty("sign", name, turn=place) for name in sorted(names - rows.keys())]
    wake_at, directory, account_at = inf, acme_directory(state), account_free_at(rows.values())
    has_dns = bool(dns_providers_of(state, host.environment_id))
    for name, row in rows.items():
        # An unused certificate waits for its name to come back, until it would have to be renewed.
        unused: Sequence[tuple[int, CertificateStep]] = [(row.renew_at, "drop")]
        may_order = has_dns or not is_wildcard(name) or bool(row.directory)
        steps = _steps(row, directory if may_order else "", account_at) if name in names else unused
        if step := next((step for at, step in steps if at <= now), None):
            # After a failure the next host tries: this one may be the only one without internet access.
            turn = (place - row.failed_checks - row.attempts) % count if step == "order" and host.up else place
            duties.append(CertificateDuty(step, name, row.revision, turn))
        wake_at = min((wake_at, *(at for at, _ in steps if at > now)))
    return CertificatePlan(tuple(duties), wake_at)


def pick_renewal_queries(state: State, me: NodeId, now: int) -> list[DomainCertificate]:
    """Return the certificates whose renewal information node `me` fetches in the period of RENEWAL_QUERY_MS at `now`.

    Each period is another host's, since some may have no internet access.
    """
    host, directory = host_of_node(state, me), acme_directory(state)
    if host is None or not directory:
        return []
    hosts = [each for each in _key_holders(state, host.environment_id) if each.up]
    if not hosts or hosts[now // RENEWAL_QUERY_MS % len(hosts)] != host:
        return []
    names, rows = domain_names(state, host.environment_id), certificates_of(state, host.environment_id)
    return [row for name, row in rows.items() if name in names and row.directory == directory and now < row.renew_at]


def _key_holders(state: State, environment_id: int) -> list[Host]:
    """Return the environment's own hosts that have its newest key, those that are up first."""
    keys = keys_of(state, environment_id)
    own = (row for row in state.hosts.values() if row.environment_id == environment_id and row.removed is None)
    return sorted((row for row in own if keys and row.seal_name in keys[-1].copies), key=lambda h: (not h.up, h.id))


def _steps(row: DomainCertificate, directory: str, account_at: int) -> Sequence[tuple[int, CertificateStep]]:
    """Return from when on each step is due; of two that are due, the first is taken."""
    if row.secret is None:
        return [(0, "sign")]
    due_at = 0 if row.is_requested else row.renew_at
    if not directory or not is_public(row.name):
        return [(due_at, "sign")]
    order_at = max(due_at if row.directory == directory else 0, row.retry_at, name_free_at(row), account_at)
    # A certificate that browsers accept is kept to its last moment.
    return [(row.ends if row.directory else row.renew_at, "sign"), (order_at, "order")]


def name_free_at(row: DomainCertificate) -> int:
    """Return the earliest time at which the per-name rate limits allow another order; 0 for at once."""
    week = min(7 * DAY, row.ends - row.begins)  # Private servers issue certificates that last a day.
    return max(_free_at(row.orders, ORDERS_PER_HOUR, HOUR), _free_at(row.issued, CERTIFICATES_PER_WEEK, week))


def account_free_at(rows: Iterable[DomainCertificate]) -> int:
    """Return the earliest time at which the limit ORDERS_PER_ACCOUNT allows another order; 0 for at once.

    `rows` are all certificates of the environment, since they share one ACME account.
    """
    return _free_at(sorted(at for row in rows for at in row.orders), ORDERS_PER_ACCOUNT, 3 * HOUR)


def _free_at(times: Sequence[int], most: int, span: int) -> int:
    return times[-most] + span if len(times) >= most else 0


def check_backoff(failures: int) -> int:
    """Return the wait after so many failed checks: 2 s, then twice as long each time, up to 5 minutes."""
    return backoff(failures + 1, 1000, 5 * MINUTE)


def order_backoff(attempts: int) -> int:
    """Return the wait after so many orders without success: 15 minutes, then twice as long each time, up to a day."""
    return backoff(attempts, 15 * MINUTE, DAY)


def pick_challenge_record(providers: Sequence[DnsProvider], chain: Sequence[str]) -> tuple[str, DnsProvider | None]:
    """Return the TXT record for a dns-01 challenge and its provider, or ("", None) if http-01 must be used.

    `chain` has the name's own challenge record, then the targets of its CNAMEs. A target counts only if it begins with
    CHALLENGE_LABEL: a stranger's CNAME, or a wildcard CNAME, must not make hosts write to other names of a zone.
    """
    names = (name for name in reversed(chain) if name.startswith(f"{CHALLENGE_LABEL}."))
    return next(((name, each) for name in names for each in providers if name.endswith(f".{each.name}")), ("", None))


def check_problem(state: State, row: DomainCertificate, answers: Mapping[str, bool]) -> str:
    """Explain why a check has failed, or return "" if it has passed.

    `answers` maps each IP address of the name to whether it answered the challenge.
    """
    if is_wildcard(row.name):
        return WILDCARD_ADVICE
    if not answers:
        return f"{row.name} has no address in DNS: add an A record that points to hosts of this environment"
    wrong = min((address for address, is_right in answers.items() if not is_right), default=None)
    if wrong is None:
        return ""
    for host in state.hosts.values():
        is_own = host.environment_id == row.environment_id and host.removed is None
        if is_own and wrong in (host.address, *host.facts.addresses):
            return (
                f"{row.name} points to {wrong}, host {host.name}, where the built-in balancer does not answer on "
                "port 80: see `node lb ls`, and the host's firewall"
            )
    return (
        f"{row.name} points to {wrong}, which is no host of this environment: change its DNS record, or forward the "
        "ports 80 and 443 from there"
    )


def after_check(
    row: DomainCertificate, problem: str, *, resolves: bool, now: int
) -> ClaimDomainOrder | ReportDomainProblem:
    """Return the command to submit after a check: a claim to order now, or a report that schedules another check.

    `problem` is the result of `check_problem`, and `resolves` says whether the name has any address. A name that
    resolves is claimed despite a `problem` after MAX_FAILED_CHECKS, once the backoff of its last order has passed.
    """
    is_backoff_over = now >= max(row.orders, default=0) + order_backoff(row.attempts)
    if problem and not (resolves and row.failed_checks >= MAX_FAILED_CHECKS and is_backoff_over):
        return _report(row, row.revision, "check", problem, check_backoff(row.failed_checks + 1))
    return ClaimDomainOrder(
        environment_id=row.environment_id,
        name=row.name,
        revision=row.revision,
        wait_ms=order_backoff(row.attempts + 1),
        is_checked=not problem,
    )


def after_failure(
    row: DomainCertificate, claim: ClaimDomainOrder, problem: str, *, retry_after_ms: int = 0, may_be_issued: bool
) -> ReportDomainProblem:
    """Return the command that records a failed order and schedules the next attempt.

    A name that had also failed its check is checked again soon, since its DNS record may change. `retry_after_ms` is
    the server's Retry-After; `may_be_issued` says that the server may have issued a certificate despite the error.
    """
    wait_ms = max(retry_after_ms, claim.wait_ms if claim.is_checked else check_backoff(row.failed_checks))
    return _report(row, claim.revision + 1, "unknown" if may_be_issued else "order", problem, wait_ms)


def _report(
    row: DomainCertificate, revision: int, step: Literal["check", "order", "unknown"], problem: str, wait_ms: int
) -> ReportDomainProblem:
    line = "".join(each if " " <= each <= "~" else " " for each in problem[:MAX_TEXT])
    return ReportDomainProblem(
        environment_id=row.environment_id, name=row.name, revision=revision, step=step, problem=line, wait_ms=wait_ms
    )
