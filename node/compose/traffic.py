"""Reads what an entry says about traffic: its kind, selectors and domains, a balancer's keys, an external target.

Services and certificates stay names here; those who carry a plan out look them up.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, get_args

import msgspec

from node.compose import values
from node.compose.document import Value
from node.compose.keys import known, required
from node.compose.project import IMAGES, NamedRoutes, NamedRule
from node.model import (
    BalancerConfig,
    Domain,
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

Said = Mapping[str, Value]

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


@contextmanager
def refused_at(value: Value) -> Iterator[None]:
    """Give the complaint of a parser the place of its text."""
    try:
        yield
    except (RefusedError, ValueError) as error:
        raise value.error(error.refused.message if isinstance(error, RefusedError) else str(error)) from None


def is_later_balancer(image: str) -> bool:
    """Whether an image is the balancer of Rancher 1.2 and later, from any registry and with any tag."""
    return re.search(r"(?:^|/)rancher/lb-service-haproxy(?:[:@]|$)", image) is not None


def read_kind(image: str, said: Said, of_rancher: Said) -> ServiceKind:
    """Return the kind that an image stands for, and refuse the keys of other kinds."""
    kind: ServiceKind = next((each for each, name in IMAGES.items() if name == image), "service")
    kind = "loadBalancerService" if is_later_balancer(image) else kind
    owners = {key: (said[key], owner) for owner, keys in _OWN_KEYS.items() for key in keys if key in said}
    if "hostname" in of_rancher:
        owners["hostname"] = of_rancher["hostname"], "externalService"
    for key, (value, owner) in owners.items():
        if owner != kind:
            value.tolerate(value.key_error(f"{key} is only for a service with the image {IMAGES[owner]}"))
    return kind


def read_selector(where: Value, text: str) -> str:
    with refused_at(where):
        parse_selector(text)
    return text


def says_domains(said: Said) -> bool:
    """Whether an entry has the key for domains, also with an empty list."""
    return "domains" in known(said.get("x-corral"), "service.x-corral")


def read_domains(said: Said, launch: LaunchConfig) -> tuple[Domain, ...]:
    """Return the domains of a service; its launch config may have the port that they leave out."""
    own, found = known(said.get("x-corral"), "service.x-corral"), dict[Domain, None]()
    for each in own["domains"].items() if "domains" in own else ():
        with refused_at(each):
            found[parse_domain(each.text(), launch)] = None
            check_domains(tuple(found))
    return tuple(found)


def read_external(said: Said, launch: Mapping[str, Any]) -> ExternalTarget:
    """Return what an external service stands for; `launch` has the keys that it shares with containers."""
    addresses = values.texts(said["external_ips"]) if "external_ips" in said else ()
    target = ExternalTarget(
        addresses=addresses, hostname=launch.get("hostname", ""), health_check=launch.get("health_check")
    )
    with refused_at(said.get("external_ips") or said.get("hostname") or said["image"]):
        check_external(target)
    return target


def read_balancer(said: Said, target_of: Callable[[Value], str]) -> tuple[BalancerConfig, NamedRoutes]:
    """Return the settings of a balancer, from the keys of Rancher 1.0 and those of 1.2."""
    old, new = (known(said.get(key), key) for key in ("load_balancer_config", "lb_config"))
    custom = known(old.get("haproxy_config"), "load_balancer_config.haproxy_config")
    policy = new.get("stickiness_policy") or old.get("lb_cookie_stickiness_policy")
    cookie = {key: _STICKINESS.get(key, values.text)(each) for key, each in known(policy, "stickiness_policy").items()}
    config = BalancerConfig(
        stickiness=None if policy is None else Stickiness(**cookie),
        custom_global=custom["global"].text() if "global" in custom else "",
        custom_defaults=custom["defaults"].text() if "defaults" in custom else "",
    )
    with refused_at(said.get("load_balancer_config") or said.get("lb_config") or said["image"]):
        check_balancer_texts(config)
    both = {**said, **new}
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
    with refused_at(value):
        # The checks want an id where a rule has no selector; any will do.
        with_ids = (msgspec.structs.replace(rule, service_id=1 if target else None) for target, rule in rules)
        check_port_rules(BalancerConfig(port_rules=tuple(with_ids)))
    return rules


def _rule(value: Value, target_of: Callable[[Value], str]) -> NamedRule:
    said = known(value, "lb_config.port_rules")
    if ("service" in said) == ("selector" in said):
        raise value.error("expected either the key service or the key selector")
    said.setdefault("target_port", required(value, said, "source_port"))
    if "protocol" in said and said["protocol"].text() in ("tcp", "tls") and value.source.reading.is_lenient:
        said = {key: each for key, each in said.items() if key not in ("hostname", "path")}  # As Rancher does.
    fields = {key: _RULE.get(key, values.integer)(each) for key, each in said.items() if key != "service"}
    return NamedRule(target_of(said["service"]) if "service" in said else "", PortRule(**fields))
