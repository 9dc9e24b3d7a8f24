"""The API resource `loadBalancerService`: a service that runs HAProxy, with port rules, certificates and links."""

from dataclasses import replace
from typing import Any, get_args

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.balancer_status import BALANCER_STATUS
from node.api.definitions.common import RowsOf, api_name
from node.api.definitions.definition import Action, Creation, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UPDATE
from node.api.definitions.job_runs import JOB_FIELDS, RUN_ACTION
from node.api.definitions.services import SERVICE, find_of_kind
from node.api.definitions.upgrades import upgrade_command
from node.commands import AnyCommand, CreateService, UpdateService, UpgradeService
from node.http.server.errors import ApiError
from node.model import BalancerConfig, ListenerProtocol, PortRule, Service, Stickiness
from node.model.images import split_image
from node.state.resources.ports import LAST_PORT
from node.state.traffic.balancers import MAX_SERVED_CERTIFICATES, balancer_image, balancer_launch, certificate_ids
from node.state.traffic.listeners import MAX_HOST_NAME, MAX_PATH
from node.state.traffic.port_rules import MAX_PORT_RULES, own_rules
from node.state.traffic.selectors import MAX_SELECTOR

PORT_RULE = Definition(
    id="portRule",
    plural="portRules",
    fields={
        "hostname": define(
            "string",
            CREATE | NULLABLE,
            max_length=MAX_HOST_NAME,
            description="the host name to match; may be `*.example.com` or `example.*`; null for any",
        ),
        "path": define(
            "string",
            CREATE | NULLABLE,
            max_length=MAX_PATH,
            description="the prefix of the URL path to match; null for any",
        ),
        "priority": define(
            "int",
            CREATE | NULLABLE,
            min=0,
            max=LAST_PORT,
            description="the order of matching, from 1; rules with null come last, the most specific first",
        ),
        "protocol": define("enum", CREATE, default="http", options=get_args(ListenerProtocol)),
        "selector": define(
            "string",
            CREATE | NULLABLE,
            max_length=MAX_SELECTOR,
            description="a label selector that chooses the target services, instead of `serviceId`",
        ),
        "sendProxy": define(
            "boolean",
            CREATE,
            default=False,
            description="whether the target gets the client's address by the PROXY protocol",
        ),
        "serviceId": define("reference[service]", CREATE | NULLABLE),
        "sourcePort": define(
            "int",
            CREATE | REQUIRED,
            min=1,
            max=LAST_PORT,
            description="the port on which the balancer listens; public only if it is in `launchConfig.ports`",
        ),
        "targetPort": define("int", CREATE | REQUIRED, min=1, max=LAST_PORT),
    },
    acl={"admin": "c", "project": "c"},
)
"""A routing rule: sends what arrives at a port, for a host name and path, to a target service."""
_RULE_NAMES = {field: api_name(field) for field in PortRule.__struct_fields__}


def rule_of(data: Input) -> PortRule:
    """Convert a checked portRule."""
    fields = {field: data[name] for field, name in _RULE_NAMES.items() if data.get(name) is not None}
    return msgspec.convert(fields | {"hostname": fields.get("hostname", "").lower()}, PortRule)


def _rule_values(rule: PortRule) -> Values:
    values = {name: getattr(rule, field) or None for field, name in _RULE_NAMES.items()}
    service_id = format_id("service", rule.service_id)
    return {"type": "portRule", **values, "sendProxy": rule.send_proxy, "serviceId": service_id}


def _config_of(data: Input, old: BalancerConfig) -> BalancerConfig:
    """Return `old` updated with the fields in the request; null clears a field."""
    fields: dict[str, Any] = {}
    if "portRules" in data:
        fields["port_rules"] = tuple(map(rule_of, data["portRules"] or ()))
    if "certificateIds" in data:
        fields["certificate_ids"] = tuple(dict.fromkeys(data["certificateIds"] or ()))
    if "defaultCertificateId" in data:
        fields["default_certificate_id"] = data["defaultCertificateId"]
    if "loadBalancerConfig" in data:
        config = data["loadBalancerConfig"] or {}
        custom, policy = config.get("haproxyConfig") or {}, config.get("lbCookieStickinessPolicy")
        given = {name: value for name, value in (policy or {}).items() if value is not None}
        fields["stickiness"] = None if policy is None else Stickiness(**given)
        fields |= {f"custom_{section}": custom.get(section) or "" for section in ("global", "defaults")}
    return msgspec.structs.replace(old, **fields)


def _config_values(config: BalancerConfig) -> Values | None:
    custom = policy = None
    if config.custom_global or config.custom_defaults:
        sections = {"defaults": config.custom_defaults or None, "global": config.custom_global or None}
        custom = {"type": "haproxyConfig", **sections}
    if config.stickiness is not None:
        # Rancher's schema takes no null in these fields, and clients send back what they have read.
        given = {name: each for name, each in msgspec.structs.asdict(config.stickiness).items() if each is not None}
        policy = {"type": "loadBalancerCookieStickinessPolicy", **given}
    values = {"type": "loadBalancerConfig", "haproxyConfig": custom, "lbCookieStickinessPolicy": policy}
    return values if custom or policy else None


def _values(call: Call, row: Service) -> Values:
    assert SERVICE.values is not None
    config = row.balancer or BalancerConfig()
    return {
        **SERVICE.values(call, row),
        "builtIn": config.is_built_in,
        "certificateIds": [format_id("certificate", each) for each in config.certificate_ids] or None,
        "defaultCertificateId": format_id("certificate", config.default_certificate_id),
        "loadBalancerConfig": _config_values(config),
        "portRules": [_rule_values(each) for each in own_rules(call.state.services, row)],
    }


def _with_image(call: Call, launch: Input | None) -> Input:
    """Return a launchConfig with the image to run: Rancher's clients send none, or any, so only HAProxy's counts."""
    sent = (launch or {}).get("imageUuid") or ""
    is_haproxy = "haproxy" in split_image(sent.removeprefix("docker:"))[0].rpartition("/")[2]
    return {**(launch or {}), "imageUuid": sent if is_haproxy else f"docker:{balancer_image(call.state)}"}


def _create(call: Call, data: Input) -> Creation:
    assert SERVICE.create is not None
    command = SERVICE.create(call, {**data, "launchConfig": _with_image(call, data.get("launchConfig"))}).command
    assert isinstance(command, CreateService)
    launch, config = balancer_launch(command.launch.image, command.launch), _config_of(data, BalancerConfig())
    return Creation(msgspec.structs.replace(command, kind="loadBalancerService", launch=launch, balancer=config))


def _update(call: Call, row: Service, data: Input) -> UpdateService:
    assert SERVICE.update is not None
    command = SERVICE.update(call, row, data)
    assert isinstance(command, UpdateService)
    config = _config_of(data, row.balancer or BalancerConfig())
    if config.is_built_in and set(certificate_ids(config)) - set(certificate_ids(row.balancer)):
        detail = "the built-in balancer takes its certificates from domains: use `node domain update NAME --cert`"
        raise ApiError("InvalidOption", detail, field="certificateIds")
    return command if config == row.balancer else msgspec.structs.replace(command, balancer=config)


def _upgrade(call: Call, row: Service, data: Input) -> AnyCommand:
    strategy = data.get("inServiceStrategy")
    if strategy is not None and strategy.get("launchConfig") is not None:
        data = {**data, "inServiceStrategy": {**strategy, "launchConfig": _with_image(call, strategy["launchConfig"])}}
    command = upgrade_command(call, row, data)
    if isinstance(command, UpgradeService):
        return msgspec.structs.replace(command, launch=balancer_launch(command.launch.image, command.launch))
    return command


def _adapt_action(action: Action) -> Action:
    """Return the load balancer's variant of a service action."""
    if action.input is not None and "ServiceLink" in action.input:
        return replace(action, input=action.input.replace("ServiceLink", "LoadBalancerServiceLink"))
    if action.name in ("update", "upgrade"):
        return replace(action, command=_update if action.name == "update" else _upgrade)
    return action


_OMITTED_FIELDS = (
    *JOB_FIELDS,
    "backup",
    "domains",
    "domainOptions",
    "domainWarnings",
    "secondaryLaunchConfigs",
    "selectorContainer",
)

LOAD_BALANCER_SERVICE = replace(
    SERVICE,
    id="loadBalancerService",
    plural="loadBalancerServices",
    fields={
        **{name: spec for name, spec in SERVICE.fields.items() if name not in _OMITTED_FIELDS},
        "builtIn": define(
            "boolean",
            description="whether this is the built-in balancer, which serves the environment's domains",
            is_filter=False,
        ),
        "certificateIds": define(
            "array[reference[certificate]]", CREATE | UPDATE | NULLABLE, max_items=MAX_SERVED_CERTIFICATES
        ),
        "defaultCertificateId": define("reference[certificate]", CREATE | UPDATE | NULLABLE, is_filter=False),
        "loadBalancerConfig": define("loadBalancerConfig", CREATE | UPDATE | NULLABLE),
        "portRules": define(
            "array[portRule]",
            CREATE | UPDATE | NULLABLE,
            max_items=MAX_PORT_RULES,
            description="the routing rules, in addition to those that follow from the balancer's links",
        ),
    },
    files=(*SERVICE.files, BALANCER_STATUS),
    actions=tuple(_adapt_action(action) for action in SERVICE.actions if action is not RUN_ACTION),
    rows=RowsOf("services", lambda row: row.kind == "loadBalancerService"),
    find=find_of_kind("loadBalancerService"),
    values=_values,
    create=_create,
    update=_update,
)
