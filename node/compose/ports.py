"""Parses `ports` and `expose` of compose files into the API's notation: `[bind:][public:]private/protocol`."""

import re
from collections.abc import Iterator

from node.compose.document import Value
from node.compose.keys import read_keys, required
from node.compose.values import one_of
from node.state.resources.ports import LAST_PORT
from node.state.rules.configs import MAX_PORTS

PORT_WEIGHT = 16
"""The cost of one published port in the parser's size limit for a project, where a plain YAML value costs 1.

Ports are expensive because every Raft replica checks each for conflicts.
"""

_RANGE = re.compile(r"([0-9]{1,5})(?:-([0-9]{1,5}))?\Z")


def read_ports(value: Value, suffix: str = "/tcp") -> tuple[str, ...]:
    """Parse `ports`, expanding ranges into single ports. `suffix` is appended to those without a protocol.

    If a range of host ports is given for one container port, only its first port is published, with a warning.
    """
    found: list[str] = []
    for each in value.items():
        with each.optional():
            found += _published(each, suffix)
    return tuple(dict.fromkeys(found))


def read_exposed(value: Value) -> tuple[str, ...]:
    """Parse `expose`, expanding ranges into single ports."""
    found = []
    for each in value.items():
        ports, slash, protocol = each.text().partition("/")
        if ":" in ports and each.source.reading.is_lenient:
            each.warn(f"expose publishes nothing: {ports[:40]} stands for its last port")
            ports = ports.rpartition(":")[2]
        with each.optional():
            found += [f"{port}{slash}{protocol}" for port in _range(each, ports)]
    return tuple(dict.fromkeys(found))


def _published(value: Value, suffix: str) -> Iterator[str]:
    bind, outside, inside, protocol = _long_form(value) if isinstance(value.content, dict) else _short_form(value)
    if protocol not in ("tcp", "udp", ""):
        raise value.expected("tcp or udp as the protocol")
    bind = f"[{bind.strip('[]')}]" if ":" in bind else bind
    private = _range(value, inside)
    public = [""] * len(private) if outside in ("", "0") else _public(value, outside, len(private))
    value.spend(PORT_WEIGHT * len(private))
    for one, other in zip(public, private, strict=True):
        yield f"{bind}:{one}:{other}{f'/{protocol}' if protocol else suffix}".lstrip(":")


def _public(value: Value, text: str, count: int) -> list[str]:
    ports = _range(value, text, LAST_PORT)
    if count == 1 and len(ports) > 1:
        value.warn(f"of the ports {text} the first is published: a service has the same port on every host")
    elif len(ports) != count:
        raise value.expected("ranges of the same length")
    return [str(port) for port in ports[:count]]


def _short_form(value: Value) -> tuple[str, str, str, str]:
    ports, _, protocol = value.text().strip().partition("/")
    *_, bind, outside, inside = "", "", *ports.rsplit(":", 2)
    return bind, outside, inside, protocol.lower()


def _long_form(value: Value) -> tuple[str, str, str, str]:
    settings = read_keys(value, "service.ports")
    if "mode" in settings and one_of("host", "ingress")(settings["mode"]) == "ingress":
        settings["mode"].warn(
            "there is no routing mesh: a port is open on the hosts that run a container of its service"
        )
    bind, outside, protocol = (
        settings[key].text() if key in settings else "" for key in ("host_ip", "published", "protocol")
    )
    return bind, outside, required(value, settings, "target").text(), protocol.lower()


def _range(value: Value, text: str, most: int = MAX_PORTS) -> range:
    match = _RANGE.match(text)
    if match is None or not 1 <= int(match[1]) <= int(match[2] or match[1]) <= LAST_PORT:
        raise value.expected(f"ports from 1 to {LAST_PORT}, such as 80, 8080:80 or 127.0.0.1:5000-5009:5000-5009/udp")
    ports = range(int(match[1]), int(match[2] or match[1]) + 1)
    if len(ports) > most:
        raise value.error(f"a container has at most {most} ports, got {len(ports)}: use `network_mode: host`")
    value.spend(min(len(ports), MAX_PORTS))
    return ports
