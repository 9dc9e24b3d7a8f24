"""The API fields `domains` and `domainOptions` of a service, which together describe its domains."""

from collections.abc import Sequence

from node.api.definitions.definition import Definition, Input, define
from node.api.definitions.field_flags import CREATE, NULLABLE, UPDATE
from node.http.server.errors import ApiError
from node.model import Domain, LaunchConfig
from node.state.rules.domains import MAX_DOMAINS, route_of
from node.state.traffic.domains import format_options, parse_domain, with_options

DOMAIN_OPTIONS = Definition(
    id="domainOptions",
    plural="domainOptions",
    fields={
        "plainHttp": define(
            "boolean", CREATE | NULLABLE, description="whether port 80 serves the domain too, without a redirect"
        ),
    },
    acl={"admin": "c", "project": "c"},
)
OPTIONS_FIELD = define(
    "map[domainOptions]",
    CREATE | UPDATE | NULLABLE,
    max_items=MAX_DOMAINS,
    description="the options of `domains`, by NAME[/PATH]; if a request omits the field, domains keep their options",
)


def requested_domains(data: Input, launch: LaunchConfig, old: Sequence[Domain] = ()) -> tuple[Domain, ...]:
    """Return a service's domains after the validated request `data`; `old` supplies the field that it omits."""
    options = (data["domainOptions"] or {}) if "domainOptions" in data else format_options(old)
    try:
        domains = [parse_domain(text or "", launch) for text in data["domains"] or ()] if "domains" in data else old
    except ValueError as error:
        raise ApiError("InvalidFormat", str(error), field="domains") from None
    # Clients send back what they have read, including the options of a domain that they remove.
    routes = {route_of(each) for each in (*old, *domains)}
    try:
        if (unknown := next((key for key in options if route_of(parse_domain(key)) not in routes), None)) is None:
            return with_options(domains, options)
    except ValueError as error:
        raise ApiError("InvalidFormat", str(error), field="domainOptions") from None
    raise ApiError("InvalidOption", f"{unknown} has options, but is not among `domains`", field="domainOptions")
