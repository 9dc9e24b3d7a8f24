"""Launch config and validation of load balancer services.

Each check raises RefusedError. Strings are restricted to safe characters, since they go into HAProxy's configuration.

A *listener* is a port on which a balancer accepts connections. A *rule* routes a listener's traffic to a service. Rules
stand in the balancer's config (port rules), or as text in its *links* to the target services.
"""

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from itertools import islice

import msgspec

from node.model import (
    BalancerConfig,
    Certificate,
    HealthCheck,
    LaunchConfig,
    PortRule,
    RefusedError,
    Service,
    State,
    Stickiness,
)
from node.state.resources.ports import LAST_PORT
from node.state.resources.published import find_duplicate_port, wanted_ports
from node.state.traffic.certificates import names_served_with
from node.state.traffic.listeners import check_host_and_path, listeners_of, parse_link_rule, ssl_ports
from node.state.traffic.port_rules import MAX_PORT_RULES, each_rule, own_rules
from node.state.traffic.selectors import check_selector

IMAGE_SETTING = "lb.image"
"""The cluster setting that overrides DEFAULT_BALANCER_IMAGE."""
DEFAULT_BALANCER_IMAGE = "haproxy:3.2"
HEALTH_PORT = 42
"""Where HAProxy answers the health check of its own container, as in Rancher."""
MAX_LISTENERS = 256
MAX_LINK_RULES = 64
"""Maximum number of rules per link."""
MAX_SELECTOR_RULES = 32
"""Maximum number of rules with selectors per balancer; hosts match each against all services."""
MAX_SERVED_CERTIFICATES = 256
MAX_CUSTOM_CONFIG = 16 * 1024
"""Maximum length of each custom HAProxy section, in characters."""

_HEALTH_CHECK = HealthCheck(port=HEALTH_PORT, interval=2000, response_timeout=2000)
_STICKINESS = {
    "name": re.compile(r"[A-Za-z0-9_. -]{0,128}"),
    "cookie": re.compile(r"[A-Za-z0-9_.-]{0,128}"),
    "domain": re.compile(r"[A-Za-z0-9_.-]{0,253}"),
}
_CONTROL = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")


def balancer_image(state: State) -> str:
    """Return the image for new balancers. Command handlers must use the image in their command instead."""
    return state.settings.get(IMAGE_SETTING) or DEFAULT_BALANCER_IMAGE


def balancer_launch(image: str, launch: LaunchConfig) -> LaunchConfig:
    """Return `launch` adapted to run a balancer from `image`.

    Command and entry point are cleared, since the host supplies the command. The health check is replaced by the
    default one, unless it already uses HEALTH_PORT.
    """
    is_tuned = launch.health_check is not None and launch.health_check.port == HEALTH_PORT
    return msgspec.structs.replace(
        launch,
        image_uuid=f"docker:{image}",
        is_balancer=True,
        command=None,
        entry_point=None,
        health_check=launch.health_check if is_tuned else _HEALTH_CHECK,
    )


def certificate_ids(config: BalancerConfig | None) -> tuple[int, ...]:
    """Return the certificates that a balancer names."""
    return () if config is None else tuple(filter(None, (config.default_certificate_id, *config.certificate_ids)))


def why_in_use(services: Mapping[int, Service], certificate: Certificate) -> str | None:
    """Return why a certificate cannot be removed, or None."""
    for row in services.values():
        if row.removed is None and certificate.id in certificate_ids(row.balancer):
            return f"load balancer {row.name} serves {certificate.name[:60]}: take it away with `node lb update` first"
    if names := names_served_with(services, certificate):
        return f"{names[0]} is served with {certificate.name[:60]}: take it away with `node domain update` first"
    return None


@contextmanager
def _refusing(code: str, field: str) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise RefusedError(code, str(error), field) from None


def _check_count(count: int, most: int, what: str, field: str) -> None:
    if count > most:
        raise RefusedError("MaxLimitExceeded", f"a load balancer has at most {most} {what}", field)


def check_listeners(launch: LaunchConfig) -> None:
    """Refuse `ports` and `expose` that HAProxy cannot listen on."""
    _check_count(len(launch.ports) + len(launch.expose), MAX_LISTENERS, "listeners", "ports")
    with _refusing("InvalidFormat", "labels"):
        ssl_ports(launch)
    with _refusing("InvalidFormat", "ports"):
        listeners = listeners_of(launch)
    for each in listeners:
        _check_source_port(each.port, "ports")
    if (twice := find_duplicate_port(wanted_ports(launch))) is not None:
        raise RefusedError("NotUnique", f"port {twice.public} is published twice", "ports")


def _check_source_port(port: int, field: str) -> None:
    if port == HEALTH_PORT:
        raise RefusedError("InvalidOption", f"port {port} is for the balancer's own health check: use another", field)


def check_link_rules(rules: tuple[str, ...]) -> None:
    """Refuse a link's rules if they are too many or malformed; the form is `[host][:source][/path][=target]`."""
    _check_count(len(rules), MAX_LINK_RULES, "rules in a link", "ports")
    with _refusing("InvalidPort", "ports"):
        for text in rules:
            parse_link_rule(text)


def check_balancer(services: Mapping[int, Service], row: Service) -> None:
    """Refuse a service whose `kind`, `launch` and `balancer` disagree on whether it is a load balancer.

    Also refuse a balancer that has sidekicks, or too many rules including those derived from its links. The contents of
    the configuration are validated separately, by `check_balancer_config`.
    """
    is_balancer = row.kind == "loadBalancerService"
    if row.launch.is_balancer != is_balancer or (row.balancer is not None) != is_balancer:
        kind = "is a load balancer and needs" if is_balancer else "is no load balancer and cannot have"
        raise RefusedError("InvalidOption", f"{row.name} {kind} the configuration of one")
    if is_balancer:
        if row.sidekicks:
            raise RefusedError("InvalidOption", "a load balancer has no sidekicks", "secondaryLaunchConfigs")
        count = sum(1 for _ in islice(each_rule(services, row), MAX_PORT_RULES + 1))
        _check_count(count, MAX_PORT_RULES, "rules; each link counts on each listener", "portRules")


def check_balancer_config(
    services: Mapping[int, Service], certificates: Mapping[int, Certificate], row: Service
) -> None:
    """Validate `row.balancer`, if set: port rules and their targets, certificates, and custom HAProxy text."""
    if (config := row.balancer) is None:
        return
    check_port_rules(config)
    for rule in own_rules(services, row):
        if rule.service_id is not None and services[rule.service_id].environment_id != row.environment_id:
            raise RefusedError("InvalidReference", f"the environment has no service 1s{rule.service_id}", "serviceId")
        if rule.service_id == row.id:
            raise RefusedError("InvalidReference", f"{row.name} cannot be its own target", "serviceId")
    _check_count(len(config.certificate_ids), MAX_SERVED_CERTIFICATES, "certificates", "certificateIds")
    for number in certificate_ids(config):
        found = certificates.get(number)
        if found is None or found.removed is not None or found.environment_id != row.environment_id:
            message = f"the environment has no certificate 1c{number}: see `node certificate ls`"
            raise RefusedError("InvalidReference", message, "certificateIds")
    check_balancer_texts(config)


def check_port_rules(config: BalancerConfig) -> None:
    """Validate the number, format and protocols of the port rules, without looking up their target services."""
    rules = config.port_rules
    if rules and config.is_built_in:
        message = "the built-in balancer takes its rules from domains: make another with `node lb create`"
        raise RefusedError("InvalidOption", message, "portRules")
    _check_count(len(rules), MAX_PORT_RULES, "rules", "portRules")
    _check_count(sum(bool(each.selector) for each in rules), MAX_SELECTOR_RULES, "rules with selectors", "portRules")
    protocols: dict[int, str] = {}
    for rule in rules:
        _check_rule(rule)
        if (other := protocols.setdefault(rule.source_port, rule.protocol)) != rule.protocol:
            message = f"port {rule.source_port} has rules for {other} and for {rule.protocol}: a port has one protocol"
            raise RefusedError("InvalidOption", message, "protocol")
    _check_count(len(protocols), MAX_LISTENERS, "listeners", "portRules")


def _check_rule(rule: PortRule) -> None:
    numbers = {"sourcePort": rule.source_port, "targetPort": rule.target_port, "priority": rule.priority or 1}
    for field, number in numbers.items():
        if not 1 <= number <= LAST_PORT:
            raise RefusedError("InvalidOption", f"expected a {field} from 1 to {LAST_PORT}, got {number}", field)
    _check_source_port(rule.source_port, "sourcePort")
    with _refusing("InvalidFormat", "portRules"):
        check_host_and_path(rule.hostname, rule.path)
    if rule.protocol in ("tcp", "tls") and (rule.hostname or rule.path):
        message = f"a rule for {rule.protocol} sees no host name and no path: leave them out, or use http or https"
        raise RefusedError("InvalidOption", message, "protocol")
    if (rule.service_id is None) == (not rule.selector.strip()):
        raise RefusedError("InvalidOption", "a rule needs either a serviceId or a selector", "serviceId")
    check_selector(rule.selector, "selector")


def check_balancer_texts(config: BalancerConfig) -> None:
    """Refuse sticky-cookie settings and custom HAProxy sections that are too long or have unsafe characters."""
    sticky = config.stickiness or Stickiness()
    for field, pattern in _STICKINESS.items():
        text = getattr(sticky, field) or ""
        if not pattern.fullmatch(text):
            message = f"expected a short text of letters, digits, ., - and _ as the cookie's {field}, got {text[:60]!a}"
            raise RefusedError("InvalidCharacters", message, field)
    for field, text in (("global", config.custom_global), ("defaults", config.custom_defaults)):
        if len(text) > MAX_CUSTOM_CONFIG:
            raise RefusedError("MaxLengthExceeded", f"{field} has more than {MAX_CUSTOM_CONFIG} characters", field)
        if _CONTROL.search(text):
            raise RefusedError("InvalidCharacters", f"{field} holds control characters", field)
