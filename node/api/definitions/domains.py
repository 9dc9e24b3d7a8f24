"""The read-only API resource `domain`, derived from the field `domains` of services and from Traefik's labels.

A domain is a host name, perhaps with a path, under which a service is published with HTTPS.
In the API, a stack is an `environment`, and an environment is a `project` or `account`.
"""

from typing import get_args

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.certificates import NO_KEY
from node.api.definitions.common import TRANSITION_FIELDS
from node.api.definitions.definition import Action, Definition, File, Input, Relationship, Values, define
from node.api.definitions.field_flags import NULLABLE
from node.api.derived.domains import DomainRow, DomainState, describe_domain, domain_rows
from node.capabilities.domains.plan import WILDCARD_ADVICE, name_free_at
from node.commands import RenewDomainCertificate
from node.http.server.errors import ApiError
from node.model import Certificate, DomainCertificate
from node.state.rules.domains import is_wildcard
from node.state.traffic.certificates import is_public, issuer_of
from node.state.traffic.domains import DomainSource, domain_url, format_options, without_hashes
lazy from node.capabilities.domains.certificates import describe, why_unfit


def _certificate_values(row: DomainCertificate | None) -> Values:
    if row is None or row.secret is None:
        return {"certificateState": "pending"}
    needs_provider = is_wildcard(row.name) and is_public(row.name) and not row.orders
    return {
        "certificateState": "issued" if row.directory else "private",
        "certificateIssuer": row.directory or None,
        "certificateExpiresAt": row.ends,
        "certificateFailure": row.problem or (WILDCARD_ADVICE if needs_provider else None),
        "certificateRetryAt": (max(row.retry_at, name_free_at(row)) or None)
        if row.problem or row.is_requested
        else None,
    }


def _uploaded_values(row: Certificate, name: str) -> Values:
    failure = NO_KEY if row.secret is None else why_unfit(row.cert, row.chain, name)
    ends = None if failure else int(describe(row.cert).ends.timestamp() * 1000)
    return {"certificateState": "uploaded", "certificateExpiresAt": ends, "certificateFailure": failure}


def _renew(call: Call, row: DomainRow, data: Input) -> RenewDomainCertificate:
    if (row.service.environment_id, row.domain.name) in call.index.found(domain_rows).uploaded:
        raise ApiError("Conflict", f"{row.domain.name} has an uploaded certificate: see `node certificate add`")
    return RenewDomainCertificate(environment_id=row.service.environment_id, name=row.domain.name)


async def _authority(call: Call, row: DomainRow) -> bytes:
    if (issuer := issuer_of(call.state, row.service.environment_id)) is None:
        raise ApiError("Conflict", "this environment has no authority yet: one of its hosts makes it when it is up")
    return issuer.cert.encode()


def _values(call: Call, row: DomainRow) -> Values:
    domain, service = row.domain, row.service
    state, message = describe_domain(call, row)
    found, key = call.index.found(domain_rows), (service.environment_id, domain.name)
    uploaded = found.uploaded.get(key)
    return {
        **(_uploaded_values(uploaded, domain.name) if uploaded else _certificate_values(found.certificates.get(key))),
        "accountId": format_id("project", service.environment_id),
        "environmentId": format_id("environment", service.stack_id),
        "name": domain.name,
        "options": format_options([without_hashes(domain)]).get(domain.name + domain.path),
        "path": domain.path or None,
        "port": domain.port,
        "serviceId": format_id("service", service.id),
        "source": row.source,
        "state": state,
        "transitioning": "yes" if state == "activating" else "error" if state == "degraded" else "no",
        "transitioningMessage": message,
        "url": domain_url(domain),
    }


DOMAIN = Definition(
    id="domain",
    plural="domains",
    fields={
        "accountId": define("reference[account]"),
        "certificateExpiresAt": define("date", NULLABLE),
        "certificateFailure": define(
            "string", NULLABLE, description="why the last check of the domain, or order of its certificate, failed"
        ),
        "certificateIssuer": define(
            "string", NULLABLE, description="the URL of the ACME server that issued the certificate"
        ),
        "certificateRetryAt": define(
            "date",
            NULLABLE,
            description="the earliest time of the next check of the domain, or order of its certificate",
        ),
        "certificateState": define(
            "enum",
            options=("pending", "private", "issued", "uploaded"),
            description=(
                "the origin of the certificate: `pending`, none yet; `private`, the environment's own authority, which "
                "browsers do not trust; `issued`, an ACME server; `uploaded`, the option `certificate`"
            ),
        ),
        "environmentId": define("reference[environment]", description="the stack of the domain's service"),
        "id": define("string"),
        "name": define("string"),
        "options": define("domainOptions", NULLABLE, description="the options that are set, without password hashes"),
        "path": define("string", NULLABLE),
        "port": define("int", description="the port of the service's containers to which requests go"),
        "serviceId": define("reference[service]"),
        "source": define(
            "enum",
            options=get_args(DomainSource),
            description="what asks for it: the service's `domains`, a Traefik label, or the project's `apiDomain`",
        ),
        "state": define("enum", options=get_args(DomainState)),
        **TRANSITION_FIELDS,
        "url": define("string"),
    },
    links=(
        Relationship("account", "project", lambda call, row: call.state.environments.get(row.service.environment_id)),
        Relationship("environment", "environment", lambda call, row: call.state.stacks.get(row.service.stack_id)),
        Relationship("service", "service", lambda call, row: row.service),
    ),
    files=(File("authority", "application/x-pem-file", "authority.pem", _authority),),
    actions=(Action("renew", frozenset(get_args(DomainState)), output="domain", command=_renew, status=200),),
    acl={"admin": "r", "project": "r"},
    rows=lambda call: call.index.found(domain_rows).rows.values(),
    find=lambda call, text: call.index.found(domain_rows).rows.get(text),
    may_see=lambda call, row: call.owns(row.service.environment_id),
    identify=lambda row: row.id,
    values=_values,
)
