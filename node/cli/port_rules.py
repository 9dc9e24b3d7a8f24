"""Parses and formats the CLI syntax of load balancer port rules: `https://shop.example.com/api=shop/api:8000`.

Pure. The API checks names, paths and ranges.

A rule is `LISTENER=TARGET`. The listener says which requests match. The target is the service that gets them, or `@`
and a label selector, with an optional port.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any

import click

Json = dict[str, Any]

RULE = "LISTENER=TARGET"
"""The syntax of a rule, as shown in help and error messages."""
_LISTENER = re.compile(
    r"(?:(?P<protocol>https?|tcp|tls)://)?(?:(?P<lone>[0-9]{1,5})|(?P<host>[^:/]*)(?::(?P<port>[0-9]{1,5}))?)(?P<path>/.*)?"
)
_TARGET = re.compile(
    r"(?P<name>@.+?|[^:,@]+)(?::(?P<port>[0-9]{1,5}))?(?:,priority=(?P<priority>[0-9]{1,5})|(?P<proxy>,send-proxy))*"
)
_PORTS = {"http": 80, "https": 443}


def read_listener(text: str) -> Json:
    """Parse `[PROTOCOL://][HOST][:PORT][/PATH]` into the listener fields of the API's portRule.

    The protocol defaults to HTTPS for port 443, and to HTTP otherwise.
    """
    match = _LISTENER.fullmatch(text)
    if match is None or not text:
        raise click.UsageError(f"expected [http|https|tcp|tls://][HOST][:PORT][/PATH] as a listener, got {text[:80]!r}")
    port = match["lone"] or match["port"]
    protocol = match["protocol"] or ("https" if port == "443" else "http")
    if port is None and protocol not in _PORTS:
        raise click.UsageError(f"a listener for {protocol} needs a port, such as {protocol}://:5432")
    return {
        "protocol": protocol,
        "sourcePort": int(port or _PORTS[protocol]),
        "hostname": (match["host"] or "").lower() or None,
        "path": None if match["path"] == "/" else match["path"],
    }


def read_rule(text: str, find_service: Callable[[str], str]) -> Json:
    """Parse `LISTENER=TARGET` into the API's portRule. `find_service` returns the id for a service's name.

    The target port defaults to 80 for HTTP and HTTPS, and to the listener's port otherwise.
    """
    listener, _, target = text.partition("=")
    match = _TARGET.fullmatch(target)
    if match is None:
        raise click.UsageError(f"expected {RULE}, such as shop.example.com/api=shop/api:8000, got {text[:80]!r}")
    rule, name = read_listener(listener), match["name"]
    return {
        **rule,
        **({"selector": name[1:]} if name.startswith("@") else {"serviceId": find_service(name)}),
        "targetPort": int(match["port"] or (80 if rule["protocol"] in _PORTS else rule["sourcePort"])),
        "priority": int(match["priority"] or 0) or None,
        "sendProxy": bool(match["proxy"]),
    }


def listener_text(rule: Json) -> str:
    """Format the listener of an API portRule in the syntax that `read_listener` parses."""
    path = "" if rule.get("path") == "/" else rule.get("path") or ""
    return f"{rule['protocol']}://{rule.get('hostname') or ''}:{rule['sourcePort']}{path}"


def rule_text(rule: Json, names: Mapping[str, str]) -> str:
    """Format an API portRule in the syntax that `read_rule` parses. `names` maps service ids to names."""
    target = f"@{rule['selector']}" if rule.get("selector") else names.get(rule["serviceId"], rule["serviceId"])
    priority = f",priority={rule['priority']}" if rule.get("priority") else ""
    return f"{listener_text(rule)}={target}:{rule['targetPort']}{priority}{',send-proxy' if rule['sendProxy'] else ''}"


def listener_port(text: str) -> int:
    """Return the port that an entry of a balancer's `ports` listens on: `[bind:]port[:target][/tcp]`."""
    return int(next(filter(None, text.partition("/")[0].split(":")[-2:])))


def port_entries(rules: list[Json]) -> dict[int, str]:
    """Map each source port of `rules` to the entry that publishes it in a balancer's `ports`: `80`, `5432/tcp`."""
    ends = {rule["sourcePort"]: "" if rule["protocol"] in _PORTS else "/tcp" for rule in rules}
    return {port: f"{port}{end}" for port, end in ends.items()}
