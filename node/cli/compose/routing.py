"""Converts a service's routing fields to and from the API's JSON.

Routing fields (node.compose.project.ROUTING) decide how traffic reaches a service: its public domains, its label
selectors, its virtual IP, and the settings of a load balancer or of an external service (a name for outside addresses).
A port rule tells a load balancer to which service it forwards a port, host name and path. The backup settings and
a job's schedule are among these fields, because they too change without new containers.
"""

from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from node.api.calls.ids import parse_id
from node.compose.project import ComposeService
from node.model import (
    BalancerConfig,
    ExternalTarget,
    HealthCheck,
    PortRule,
    Schedule,
    ServiceConfig,
    ServiceNetwork,
    Stickiness,
)
from node.state.traffic.domains import format_domain, format_options, parse_domain, with_options

Json = dict[str, Any]

_RULE_FIELDS = {
    **{name: name for name in ("protocol", "hostname", "path", "selector", "priority")},
    "sourcePort": "source_port",
    "targetPort": "target_port",
    "sendProxy": "send_proxy",
}


def routing_body(service: ComposeService, certificates: Mapping[str, str]) -> Json:
    """Return a service's routing fields for an API request; `certificates` maps names to ids.

    Port rules are left out, because their target services may not exist yet.
    """
    config, routes = service.config, service.routes
    body: Json = {
        "assignServiceIpAddress": config.has_vip,
        **({} if config.backup is None else {"backup": config.backup}),
        "domains": [format_domain(each) for each in config.domains],
        "domainOptions": format_options(config.domains),
        "selectorLink": config.selector_link,
        "selectorContainer": config.selector_container,
    }
    if (schedule := config.schedule) is not None:
        body["schedule"] = {"cron": schedule.cron, "timezone": schedule.timezone, "timeoutMillis": schedule.timeout_ms}
    if (external := config.external) is not None:
        body["externalIpAddresses"], body["hostname"] = list(external.addresses), external.hostname
        body["healthCheck"] = msgspec.to_builtins(external.health_check)
    if (balancer := config.balancer) is not None:
        body["certificateIds"] = [certificates[name] for name in routes.certificates]
        body["defaultCertificateId"] = certificates.get(routes.default_certificate)
        body["loadBalancerConfig"] = {
            "haproxyConfig": {"global": balancer.custom_global, "defaults": balancer.custom_defaults},
            "lbCookieStickinessPolicy": balancer.stickiness
            and strip_type_and_nulls(msgspec.structs.asdict(balancer.stickiness)),
        }
    return body


def rules_body(service: ComposeService, id_of: Callable[[str], str]) -> Json:
    """Return the `portRules` field of an API request, or an empty dict if `service` is not a load balancer.

    `id_of` returns the API id for the name of a target service.
    """
    rules = [
        {name: getattr(rule, field) for name, field in _RULE_FIELDS.items()} | {"serviceId": id_of(to) if to else None}
        for to, rule in service.routes.rules
    ]
    return {} if service.config.balancer is None else {"portRules": rules}


def routing_fields(row: Json) -> dict[str, Any]:
    """Parse the routing fields of an API service row into keyword arguments for ServiceConfig."""
    return {
        "has_vip": bool(row.get("assignServiceIpAddress")),
        "backup": row.get("backup"),
        "schedule": _schedule(row["schedule"]) if row.get("schedule") else None,
        "networks": tuple(map(_network, row.get("networks") or ())),
        "domains": with_options(map(parse_domain, row.get("domains") or ()), row.get("domainOptions") or {}),
        "selector_link": row.get("selectorLink") or "",
        "selector_container": row.get("selectorContainer") or "",
        "balancer": _balancer(row) if row["kind"] == "loadBalancerService" else None,
        "external": _external(row) if row["kind"] == "externalService" else None,
    }


def networks_body(config: ServiceConfig) -> Json:
    """Return the `networks` field of an API request."""
    own = config.networks
    return {"networks": [{"name": one.name, "sharedName": one.shared_name, "internal": one.is_internal} for one in own]}


def _schedule(body: Json) -> Schedule:
    return Schedule(cron=body["cron"], timezone=body["timezone"], timeout_ms=body["timeoutMillis"])


def _network(body: Json) -> ServiceNetwork:
    return ServiceNetwork(name=body["name"], shared_name=body["sharedName"] or "", is_internal=body["internal"])


def _external(row: Json) -> ExternalTarget:
    return ExternalTarget(
        addresses=tuple(row.get("externalIpAddresses") or ()),
        hostname=row.get("hostname") or "",
        health_check=msgspec.convert(strip_type_and_nulls(row["healthCheck"]), HealthCheck)
        if row.get("healthCheck")
        else None,
    )


def _balancer(row: Json) -> BalancerConfig:
    config = strip_type_and_nulls(row.get("loadBalancerConfig") or {})
    custom, policy = config.get("haproxyConfig", {}), config.get("lbCookieStickinessPolicy")
    return BalancerConfig(
        port_rules=tuple(_rule(strip_type_and_nulls(each)) for each in row.get("portRules") or ()),
        certificate_ids=tuple(filter(None, map(parse_id, row.get("certificateIds") or ()))),
        default_certificate_id=parse_id(row.get("defaultCertificateId") or ""),
        stickiness=None if policy is None else Stickiness(**policy),
        custom_global=custom.get("global", ""),
        custom_defaults=custom.get("defaults", ""),
    )


def _rule(body: Json) -> PortRule:
    fields = {field: body[name] for name, field in _RULE_FIELDS.items() if name in body}
    return PortRule(service_id=parse_id(body.get("serviceId", "")), **fields)


def strip_type_and_nulls(body: Mapping[str, Any]) -> Json:
    """Return an object of the API without its `type` and its nulls, at any depth."""
    kept = {name: value for name, value in body.items() if name != "type" and value is not None}
    return {name: strip_type_and_nulls(value) if isinstance(value, dict) else value for name, value in kept.items()}
