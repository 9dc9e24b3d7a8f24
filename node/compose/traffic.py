"""Parses the routing settings of a compose service: kind, selectors, domains, load balancer and external target.

Services and certificates remain names here; the code that executes a plan resolves them.

The kind says whether a service is ordinary, a load balancer, a DNS alias, or external (a name for addresses outside the
cluster). Domains are the public host names under which it is served. `launch` holds its container settings.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, get_args

import msgspec

from node.compose import values
from node.compose.document import Value
from node.compose.keys import read_keys, required
from node.compose.project import IMAGES, NamedRoutes, NamedRule
from node.model import (
    BalancerConfig,
    Domain,
    DomainOptions,
    ExternalTarget,
    LaunchConfig,
    PortRule,
    RefusedError,
    ServiceKind,
    Stickiness,
)
from node.model.traffic import ListenerProtocol
from node.state.rules.domains import check_domains
from node.state.traffic.balancers import check_balancer_texts, check_port_rules
from node.state.traffic.domains import parse_domain
from node.state.traffic.external import check_external
from node.state.traffic.selectors import parse_selector

EntrySettings = Mapping[str, Value]
"""The keys of one service in the compose file and in rancher-compose.yml, with their values."""

_OWN_KEYS: Mapping[ServiceKind, tuple[str, ...]] = {
    "loadBalancerService": ("load_balancer_config", "lb_config", "certs", "default_cert"),
    "externalService": ("external_ips",),
}
_RULE: Mapping[str, Callable[[Value], Any]] = {
    "protocol": values.one_of(*get_args(ListenerProtocol)),
    "hostname": lambda value: value.text().lower(),
    "selector": values.text,
    "path": values.text,
    "send_proxy": values.boolean,
}
_STICKINESS: Mapping[str, Callable[[Value], Any]] = {
    "mode": values.one_of("insert", "rewrite", "prefix"),
    **dict.fromkeys(("indirect", "nocache", "postonly"), values.boolean),
}
_DOMAIN_OPTIONS: Mapping[str, Callable[[Value], Any]] = {
    **dict.fromkeys(("plain_http", "strip_prefix", "log_requests"), values.boolean),
    **dict.fromkeys(("allow", "basic_auth"), values.texts),
    "rate_limit": values.integer,
    "protocol": values.one_of("http", "h2c", "https"),
    **dict.fromkeys(("redirect", "certificate"), values.text),
}


@contextmanager
def locate_errors(value: Value) -> Iterator[None]:
    """Convert a RefusedError or ValueError in the block to a ComposeError at the position of `value`."""
    try:
        yield
    except (RefusedError, ValueError) as error:
        raise value.error(error.refused.message if isinstance(error, RefusedError) else str(error)) from None


def is_haproxy_image(image: str) -> bool:
    """Whether an image is the balancer of Rancher 1.2 and later, from any registry and with any tag."""
    return re.search(r"(?:^|/)rancher/lb-service-haproxy(?:[:@]|$)", image) is not None


def read_kind(image: str, settings: EntrySettings, of_rancher: EntrySettings) -> ServiceKind:
    """Return a service's kind, which placeholder images such as `rancher/external-service` select.

    `of_rancher` is the part of `settings` from rancher-compose.yml. A key that belongs to another kind raises
    ComposeError, or only causes a warning in lenient parsing.
    """
    kind: ServiceKind = next((each for each, name in IMAGES.items() if name == image), "service")
    kind = "loadBalancerService" if is_haproxy_image(image) else kind
    owners = {key: (settings[key], owner) for owner, keys in _OWN_KEYS.items() for key in keys if key in settings}
    if "hostname" in of_rancher:
        owners["hostname"] = of_rancher["hostname"], "externalService"
    for key, (value, owner) in owners.items():
        if owner != kind:
            value.tolerate(value.key_error(f"{key} is only for a service with the image {IMAGES[owner]}"))
    return kind


def read_selector(where: Value, text: str) -> str:
    """Validate and return a label selector; errors are reported at `where`."""
    with locate_errors(where):
        parse_selector(text)
    return text


def declares_domains(settings: EntrySettings) -> bool:
    """Return whether a service sets `x-corral.domains`, even to an empty list."""
    return "domains" in read_keys(settings.get("x-corral"), "service.x-corral")


def read_domains(settings: EntrySettings, launch: LaunchConfig) -> tuple[Domain, ...]:
    """Parse a service's `x-corral.domains`. A domain without a port takes it from `launch`."""
    own, found = read_keys(settings.get("x-corral"), "service.x-corral"), dict[Domain, None]()
    for each in own["domains"].items() if "domains" in own else ():
        with locate_errors(each):
            found[_domain(each, launch)] = None
            check_domains(tuple(found))
    return tuple(found)


def _domain(value: Value, launch: LaunchConfig) -> Domain:
    if not isinstance(value.content, dict):
        text = value.text()
        domain = parse_domain(text.removeprefix("https://").removeprefix("http://"), launch)
        is_plain = text.startswith("http://")
        return domain.with_options(DomainOptions(plain_http=True)) if is_plain else domain
    settings = read_keys(value, "service.x-corral.domains")
    domain = parse_domain(required(value, settings, "domain").text(), launch)
    options = {key: _DOMAIN_OPTIONS[key](each) for key, each in settings.items() if key != "domain"}
    for key in ("allow", "basic_auth"):
        if key in value.entries() and not options.get(key):
            raise value.error(
                f"{key} is empty, perhaps because of an unset variable: to let everybody in, leave it out"
            )
    return domain.with_options(DomainOptions(**options))


def read_external(settings: EntrySettings, launch: Mapping[str, Any]) -> ExternalTarget:
    """Return the target of an external service; `launch` supplies its hostname and health check."""
    addresses = values.texts(settings["external_ips"]) if "external_ips" in settings else ()
    target = ExternalTarget(
        addresses=addresses, hostname=launch.get("hostname", ""), health_check=launch.get("health_check")
    )
    with locate_errors(settings.get("external_ips") or settings.get("hostname") or settings["image"]):
        check_external(target)
    return target


def read_balancer(settings: EntrySettings, target_of: Callable[[Value], str]) -> tuple[BalancerConfig, NamedRoutes]:
    """Parse a load balancer's keys, in the syntax of Rancher 1.0 or 1.2.

    Returns its HAProxy settings, and its port rules and certificates. `target_of` converts a rule's `service` value to
    the target's name, `SERVICE` or `STACK/SERVICE`.
    """
    old, new = (read_keys(settings.get(key), key) for key in ("load_balancer_config", "lb_config"))
    custom = read_keys(old.get("haproxy_config"), "load_balancer_config.haproxy_config")
    policy = new.get("stickiness_policy") or old.get("lb_cookie_stickiness_policy")
    cookie = {
        key: _STICKINESS.get(key, values.text)(each) for key, each in read_keys(policy, "stickiness_policy").items()
    }
    config = BalancerConfig(
        stickiness=None if policy is None else Stickiness(**cookie),
        custom_global=custom["global"].text() if "global" in custom else "",
        custom_defaults=custom["defaults"].text() if "defaults" in custom else "",
    )
    with locate_errors(settings.get("load_balancer_config") or settings.get("lb_config") or settings["image"]):
        check_balancer_texts(config)
    both = {**settings, **new}
    return config, NamedRoutes(
        _rules(new["port_rules"], target_of) if "port_rules" in new else (),
        values.texts(both["certs"]) if "certs" in both else (),
        both["default_cert"].text() if "default_cert" in both else "",
    )


def _rules(value: Value, target_of: Callable[[Value], str]) -> tuple[NamedRule, ...]:
    found: dict[NamedRule, None] = {}
    for each in value.items():
        with each.optional():
            found |= dict.fromkeys(_checked(each, (_rule(each, target_of),)))
    return _checked(value, tuple(found))


def _checked(value: Value, rules: tuple[NamedRule, ...]) -> tuple[NamedRule, ...]:
    with locate_errors(value):
        # The checks want an id where a rule has no selector; any will do.
        with_ids = (msgspec.structs.replace(rule, service_id=1 if target else None) for target, rule in rules)
        check_port_rules(BalancerConfig(port_rules=tuple(with_ids)))
    return rules


def _rule(value: Value, target_of: Callable[[Value], str]) -> NamedRule:
    settings = read_keys(value, "lb_config.port_rules")
    if ("service" in settings) == ("selector" in settings):
        raise value.error("expected either the key service or the key selector")
    settings.setdefault("target_port", required(value, settings, "source_port"))
    if "protocol" in settings and settings["protocol"].text() in ("tcp", "tls") and value.source.reading.is_lenient:
        settings = {key: each for key, each in settings.items() if key not in ("hostname", "path")}  # As Rancher does.
    fields = {key: _RULE.get(key, values.integer)(each) for key, each in settings.items() if key != "service"}
    return NamedRule(target_of(settings["service"]) if "service" in settings else "", PortRule(**fields))
