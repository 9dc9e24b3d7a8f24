"""Reads the configuration of a service from its row, the JSON object that the API has for it."""

from collections.abc import Mapping
from typing import Any

import msgspec

from node.api.calls.ids import parse_id
from node.model import (
    BalancerConfig,
    ExternalTarget,
    HealthCheck,
    LaunchConfig,
    PortRule,
    Schedule,
    ServiceConfig,
    ServiceNetwork,
    Sidekick,
    Stickiness,
)
from node.state.service_kinds import NO_LAUNCH, runs_containers
from node.state.traffic.domains import parse_domain, with_options
from node.state.units import launches_of

Json = dict[str, Any]

_LAUNCH_FIELDS = frozenset(each.encode_name for each in msgspec.structs.fields(LaunchConfig))
REFERENCES = {"requestedHostId": "1h", "registryCredentialId": "1c"}
"""The fields of a launch config that are ids, with their prefixes."""
RULE_FIELDS = {
    **{name: name for name in ("protocol", "hostname", "path", "selector", "priority")},
    "sourcePort": "source_port",
    "targetPort": "target_port",
    "sendProxy": "send_proxy",
}


def has_containers(row: Json) -> bool:
    """Whether a service runs containers of its own."""
    return runs_containers(config_of(row))


def images_of(row: Json) -> list[str]:
    """Return the images of a service and its sidekicks."""
    config = config_of(row)
    return [each.image for each in launches_of(config.launch, config.sidekicks)]


def config_of(row: Json) -> ServiceConfig:
    """Return the configuration of a service, given the API's JSON for it."""
    sidekicks = (Sidekick(name=each["name"], launch=_launch(each)) for each in row.get("secondaryLaunchConfigs") or ())
    launch = _launch(row["launchConfig"]) if row.get("launchConfig") else NO_LAUNCH
    return ServiceConfig(
        kind=row["kind"],
        name=row["name"],
        description=row.get("description"),
        scale=row.get("scale") or 0,
        launch=msgspec.structs.replace(launch, is_balancer=row["kind"] == "loadBalancerService"),
        sidekicks=tuple(sidekicks),
        metadata=row.get("metadata") or {},
        retain_ip=bool(row.get("retainIp")),
        shared_volumes=tuple(row.get("sharedVolumes") or ()),
        depends_on=row.get("dependsOn") or {},
        **_routing_fields(row),
    )


def _launch(body: Mapping[str, Any]) -> LaunchConfig:
    fields = {name: value for name, value in body.items() if name in _LAUNCH_FIELDS and value is not None}
    log, restart = body.get("logConfig") or {}, body.get("restartPolicy") or {}
    fields |= {"logDriver": log.get("driver"), "logOptions": log.get("config") or {}}
    parts = (restart.get("name"), restart.get("maximumRetryCount"))
    fields["restartPolicy"] = ":".join(str(each) for each in parts if each is not None) or None
    fields |= {name: parse_id(fields[name]) for name in REFERENCES if name in fields}
    fields["validHostIds"] = [parse_id(each) for each in fields.get("validHostIds", ())]
    if "healthCheck" in fields:
        fields["healthCheck"] = strip_type_and_nulls(fields["healthCheck"])
    return msgspec.convert({"imageUuid": "", **fields}, LaunchConfig)


def _routing_fields(row: Json) -> dict[str, Any]:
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
    fields = {field: body[name] for name, field in RULE_FIELDS.items() if name in body}
    return PortRule(service_id=parse_id(body.get("serviceId", "")), **fields)


def strip_type_and_nulls(body: Mapping[str, Any]) -> Json:
    """Return an object of the API without its `type` and its nulls, at any depth."""
    kept = {name: value for name, value in body.items() if name != "type" and value is not None}
    return {name: strip_type_and_nulls(value) if isinstance(value, dict) else value for name, value in kept.items()}
