"""The API fields `domains` and `domainOptions` of a service, which together describe its domains."""

from collections.abc import Sequence
from typing import get_args

from node.api.calls.call import Call
from node.api.calls.password_hashes import only_reads
from node.api.definitions.definition import Definition, Input, define
from node.api.definitions.field_flags import CREATE, NULLABLE, UPDATE
from node.auth.passwords import hash_for_haproxy
from node.http.server.errors import ApiError
from node.model import Domain, LaunchConfig, Service, State
from node.model.traffic import TargetProtocol
from node.state.rules.domains import MAX_RANGES, MAX_USERS, route_of
from node.state.traffic.certificates import certificates_by_name
from node.state.traffic.domain_edits import inherit_options
from node.state.traffic.domains import format_options, parse_domain, with_options, without_hashes
lazy from node.capabilities.domains.certificates import why_unfit

DOMAIN_OPTIONS = Definition(
    id="domainOptions",
    plural="domainOptions",
    fields={
        "allow": define(
            "array[string]",
            CREATE | NULLABLE,
            max_items=MAX_RANGES,
            description="the addresses and ranges that are let in",
        ),
        "basicAuth": define(
            "array[string]",
            CREATE | NULLABLE,
            max_items=MAX_USERS,
            description="the users who are let in, as NAME:BCRYPT_HASH; who may only read gets fingerprints",
        ),
        "certificate": define(
            "string", CREATE | NULLABLE, max_length=255, description="the name of the certificate to serve"
        ),
        "logRequests": define("boolean", CREATE | NULLABLE, description="whether the balancer logs the requests"),
        "newUser": define(
            "password", CREATE | NULLABLE, description="NAME:PASSWORD, to be hashed into `basicAuth`; one per request"
        ),
        "plainHttp": define(
            "boolean", CREATE | NULLABLE, description="whether port 80 serves the domain too, without a redirect"
        ),
        "protocol": define(
            "enum",
            CREATE | NULLABLE,
            options=get_args(TargetProtocol),
            description="what the containers speak; h2c is for gRPC, and certificates of https are not checked",
        ),
        "rateLimit": define("int", CREATE | NULLABLE, description="the requests per minute for each visitor and host"),
        "redirect": define("string", CREATE | NULLABLE, description="the host name to which requests are redirected"),
        "stripPrefix": define("boolean", CREATE | NULLABLE, description="whether requests lose the domain's path"),
    },
    acl={"admin": "c", "project": "c"},
    is_strict=True,
)
OPTIONS_FIELD = define(
    "map[domainOptions]",
    CREATE | UPDATE | NULLABLE,
    description="the options of `domains`, by NAME[/PATH]; unless a request changes the field, domains keep their"
    " options, also under a new name or path",
)


def requested_domains(call: Call, data: Input, launch: LaunchConfig, row: Service | None = None) -> tuple[Domain, ...]:
    """Return a service's domains after the validated request `data`; `row` supplies the field that it omits."""
    domains = _parse_domains(data, launch, row.domains if row else ())
    if owner := row or call.state.stacks.get(data["environmentId"]):  # Those of a spec are checked with its plan.
        check_certificates(call.state, owner.environment_id, domains)
    return domains


def check_certificates(state: State, environment_id: int, domains: Sequence[Domain]) -> None:
    """Raise ApiError if a domain's certificate is unfit for it. A missing certificate is refused by the state."""
    rows = certificates_by_name(state.certificates, environment_id) if domains else {}
    for each in domains:
        if (row := rows.get(each.options.certificate)) and (why := why_unfit(row.cert, row.chain, each.name)):
            raise ApiError("InvalidOption", why, field="domainOptions")


def _parse_domains(data: Input, launch: LaunchConfig, old: Sequence[Domain]) -> tuple[Domain, ...]:
    options = (data["domainOptions"] or {}) if "domainOptions" in data else format_options(old)
    try:
        domains = [parse_domain(text or "", launch) for text in data["domains"] or ()] if "domains" in data else old
        if _are_unchanged(options, old):
            return inherit_options(old, domains)
    except ValueError as error:
        raise ApiError("InvalidFormat", str(error), field="domains") from None
    # Clients send back what they have read, including the options of a domain that they remove.
    routes = {route_of(each) for each in (*old, *domains)}
    try:
        if (unknown := next((key for key in options if route_of(parse_domain(key)) not in routes), None)) is None:
            return with_options(domains, _with_new_user(options))
    except ValueError as error:
        raise ApiError("InvalidFormat", str(error), field="domainOptions") from None
    raise ApiError("InvalidOption", f"{unknown} has options, but is not among `domains`", field="domainOptions")


def _are_unchanged(options: Input, old: Sequence[Domain]) -> bool:
    """Return whether a request's `domainOptions` are those of `old`, as when a client sends back what it has read."""
    given = {
        key: {name: value for name, value in (own or {}).items() if value and name != "type"}
        for key, own in options.items()
    }
    return given == format_options(old)


def _with_new_user(options: Input) -> Input:
    """Move `newUser` into `basicAuth`. Hashing blocks the event loop, so a request gets only one hash."""
    found = {key: {**own, "newUser": None} for key, own in options.items()}
    if keys := [key for key, own in options.items() if own.get("newUser")]:
        if len({options[key]["newUser"] for key in keys}) > 1:
            raise ValueError("a request has only one newUser: send the others one by one")
        name, _, password = options[keys[0]]["newUser"].partition(":")
        user = f"{name}:{hash_for_haproxy(password)}"
        for own in (found[key] for key in keys):
            own["basicAuth"] = [*(each for each in own.get("basicAuth") or () if each.partition(":")[0] != name), user]
    return found


def visible_domains(call: Call, row: Service) -> tuple[Domain, ...]:
    """Return a service's domains, with password hashes only for a caller whose role lets it change them."""
    is_hidden = any(each.options.basic_auth for each in row.domains) and only_reads(call, row)
    return tuple(map(without_hashes, row.domains)) if is_hidden else row.domains
