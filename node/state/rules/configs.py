"""Validation of names, which must work as DNS labels, and of launch configs (how to run a container).

Each check raises RefusedError with the API's code and field. A parameter `what` is the noun for the error message, such
as "stack". Nothing here reads the state.
"""

import re
from collections.abc import Mapping
from ipaddress import ip_address
from typing import Any, get_type_hints

import msgspec

from node.model import LaunchConfig, RefusedError
from node.model.casing import lowercase
from node.model.images import image_name_error
from node.state.resources.ports import LAST_PORT
from node.state.resources.published import find_duplicate_port, parse_port
from node.state.rules.health_checks import check_health_check
from node.state.rules.options import RANGES
from node.state.rules.privileges import AGENT_LABEL, AGENT_ROLE_LABEL, requests_api_key

MAX_SERVICES = 1000
"""Most services of a stack that is deployed: a release is one command, which every node applies without a pause."""
MAX_SCALE = 1000
MAX_LABEL = 63
"""Maximum length of a DNS label, and so of the name of a stack, service or container, in characters."""
MAX_FREE_NAME = 255
"""Maximum length of a free-form name or a host's name, in characters."""
MAX_METADATA_DEPTH = 32
MAX_PORTS = 256
"""Maximum number of published ports per container."""
HOST_GATEWAY = "host-gateway"
"""The placeholder address in `extraHosts` that Docker replaces with an address of the container's host."""
RESERVED_CONTAINER_NAMES = frozenset({"rancher-metadata"})
RESERVED_STACK_NAMES = frozenset({
    "arpa", "biz", "com", "edu", "gov", "io", "localhost", "mil", "net", "org",
    "au", "br", "ch", "cn", "co", "de", "eu", "fr", "in", "jp", "kr", "me", "nl", "pl", "rs", "ru", "sh", "uk", "us",
})  # fmt: skip
"""Common top-level domains that are no usual names of stacks, unlike `shop`, `app`, `dev` or `ci`.

Every DNS name with a dot that other stacks or hosts can see ends with the name of a stack.
"""
UNSUPPORTED_LABELS = {
    "io.rancher.container.requested_ip": "addresses are chosen by the cluster",
}
"""Prefix of an unsupported label → why it is refused."""

_LABEL = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?\Z")
_CONTAINER = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9_-]*[a-zA-Z0-9])?\Z")
_HOST = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9._-]*[a-zA-Z0-9])?\Z")
_IMAGE = re.compile(r"[^\s\x00-\x1f]+\Z")
_SEARCH = re.compile(r"[a-zA-Z0-9._-]{1,253}\Z")
_RESTART = re.compile(r"(?:no|always|unless-stopped|on-failure(?::[0-9]{1,9})?)\Z")
_EXPOSED = re.compile(r"([0-9]{1,5})(?:/(?:tcp|udp))?\Z", re.IGNORECASE)
_DEVICE = re.compile(r"/[^:\x00-\x1f\x7f]*(?::/[^:\x00-\x1f\x7f]*(?::[rwm]{1,3})?)?\Z")
_VOLUME_OPTIONS = re.compile(r"[a-zA-Z]+(?:,[a-zA-Z]+)*\Z")
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_TYPES = get_type_hints(LaunchConfig)
_AMOUNTS = tuple(
    (field.name, field.encode_name)
    for field in msgspec.structs.fields(LaunchConfig)
    if _TYPES[field.name] == int | None and not field.name.endswith("_id") and field.name not in RANGES
)
"""Whole numbers of a launch config, such as memory, with their names in the API."""
_LOWEST = {"memory_swap": -1}
"""The least that an amount may be, where that is not 0."""


def check_name(name: str, what: str) -> None:
    """Validate the name of a stack or service: 1 to 63 letters, digits and hyphens."""
    _check(name, what, _LABEL, "letters, digits and hyphens, a letter or digit at both ends", MAX_LABEL)


def check_new_service_name(name: str) -> None:
    """Refuse `--` in a new service's name, as Rancher does; services from earlier releases keep such names."""
    if "--" in name:
        raise RefusedError("InvalidCharacters", f"{name!a} has two hyphens in a row: use one", "name")


def check_container_name(name: str) -> None:
    """Validate a standalone container's name: like `check_name`, but underscores are allowed.

    Dots are not: `web.shop` would shadow the service web of the stack shop in DNS.
    """
    _check(name, "container", _CONTAINER, "letters, digits, - and _, a letter or digit at both ends", MAX_LABEL)
    if lowercase(name) in RESERVED_CONTAINER_NAMES:
        raise RefusedError("InvalidOption", f"the name {name} is kept for a service of Corral: choose another", "name")


def check_host_name(name: str) -> None:
    """Validate a host's name: letters, digits, dots, hyphens and underscores, with a letter or digit at both ends."""
    _check(name, "host", _HOST, "letters, digits, ., - and _, a letter or digit at both ends", MAX_FREE_NAME)


def check_free_name(name: str, what: str) -> None:
    """Validate a free-form name, as of an environment or key: any printable text."""
    if not name.strip():
        raise RefusedError("MissingRequired", f"the {what} needs a name", "name")
    if len(name) > MAX_FREE_NAME:
        raise RefusedError(
            "MaxLengthExceeded", f"the name of the {what} has more than {MAX_FREE_NAME} characters", "name"
        )
    if _CONTROL.search(name):
        raise RefusedError("InvalidCharacters", f"the name of the {what} holds control characters", "name")


def _check(name: str, what: str, pattern: re.Pattern[str], allowed: str, longest: int) -> None:
    if not name:
        raise RefusedError("MissingRequired", f"the {what} needs a name", "name")
    if len(name) > longest:
        raise RefusedError("MaxLengthExceeded", f"the name of the {what} has more than {longest} characters", "name")
    if not pattern.match(name):
        raise RefusedError("InvalidCharacters", f"{name!a} is no name for a {what}: use {allowed}", "name")


def check_scale(scale: int) -> None:
    """Refuse a scale outside 0 to MAX_SCALE."""
    if scale < 0:
        raise RefusedError("MinLimitExceeded", f"scale is at least 0, got {scale}", "scale")
    if scale > MAX_SCALE:
        raise RefusedError("MaxLimitExceeded", f"scale is at most {MAX_SCALE}, got {scale}", "scale")


def check_metadata(metadata: dict[str, Any]) -> None:
    """Metadata must be JSON of limited depth, so that every replica and client can write it."""
    level: list[Any] = [metadata]
    for _ in range(MAX_METADATA_DEPTH):
        level = [child for value in level for child in _children(value)]
        if not level:
            return
    raise RefusedError("InvalidFormat", f"metadata is nested deeper than {MAX_METADATA_DEPTH} levels", "metadata")


def _children(value: Any) -> list[Any]:
    match value:
        case dict():
            if not all(isinstance(key, str) for key in value):
                raise RefusedError("InvalidFormat", "keys in metadata are strings", "metadata")
            return list(value.values())
        case list():
            return value
        case None | bool() | int() | float() | str():
            return []
    raise RefusedError("InvalidFormat", f"metadata holds JSON values only, got a {type(value).__name__}", "metadata")


def check_launch(launch: LaunchConfig) -> None:
    """Refuse a launch config that Docker cannot run, or that would corrupt a generated file like /etc/hosts."""
    _check_image(launch.image_uuid)
    check_ports(launch.ports)
    for volume in launch.data_volumes:
        _check_volume(volume)
    for port in () if launch.is_balancer else launch.expose:  # Listeners: node.state.traffic.balancers.
        _check_exposed(port)
    for entry in launch.extra_hosts:
        _check_extra_host(entry)
    for device in launch.devices:
        _check_device(device)
    for suffix in launch.dns_search:
        if not _SEARCH.match(suffix):
            raise RefusedError(
                "InvalidFormat", f"expected a domain name in dnsSearch, got {suffix[:60]!a}", "dnsSearch"
            )
    if launch.restart_policy is not None and not _RESTART.match(launch.restart_policy):
        allowed = "no, always, unless-stopped or on-failure[:n]"
        raise RefusedError(
            "InvalidOption", f"restartPolicy is {allowed}, got {launch.restart_policy[:60]!a}", "restartPolicy"
        )
    check_health_check(launch)
    for name, wire_name in _AMOUNTS:
        amount = getattr(launch, name)
        if amount is not None and amount < _LOWEST.get(name, 0):
            raise RefusedError("MinLimitExceeded", f"{wire_name} is not negative, got {amount}", wire_name)


def check_labels(labels: Mapping[str, str]) -> None:
    """Refuse labels that request an unsupported feature, instead of silently ignoring them."""
    if lowercase(labels.get(AGENT_LABEL, "false")) != "false" and not requests_api_key(labels):
        advice = f"for an API key set it to true, and {AGENT_ROLE_LABEL} to environment; there are no other roles"
        raise RefusedError("InvalidOption", f"label {AGENT_LABEL}: {advice}", "labels")
    for label, value in labels.items():
        reason = next((why for start, why in UNSUPPORTED_LABELS.items() if label.startswith(start)), None)
        if reason is not None and lowercase(value) != "false":
            raise RefusedError("InvalidOption", f"label {label}: {reason}", "labels")


def _check_image(image_uuid: str) -> None:
    image = image_uuid.removeprefix("docker:")
    if not image:
        raise RefusedError("MissingRequired", "an image is needed, such as docker:nginx:1.30-alpine", "imageUuid")
    if image == image_uuid:
        message = f"expected docker:IMAGE as imageUuid, such as docker:nginx:1.30-alpine, got {image_uuid[:80]!a}"
        raise RefusedError("InvalidFormat", message, "imageUuid")
    if not _IMAGE.match(image):
        message = f"{image[:80]!a} is no image: its name is one word, such as nginx:1.30-alpine"
        raise RefusedError("InvalidFormat", message, "imageUuid")


def check_image_name(image: str, field: str) -> None:
    """Refuse the name of an image that no engine accepts, instead of trying to pull it for ever."""
    fault = image_name_error(image)
    if fault is not None:
        raise RefusedError("InvalidFormat", f"{image[:80]!a} is no image: {fault}", field)


def check_ports(ports: tuple[str, ...]) -> None:
    """Refuse ports that cannot be read, or that would be published twice on one host."""
    if len(ports) > MAX_PORTS:
        raise RefusedError(
            "MaxLimitExceeded", f"a container publishes at most {MAX_PORTS} ports, got {len(ports)}", "ports"
        )
    try:
        specs = [parse_port(text) for text in ports]
    except ValueError as error:
        raise RefusedError("InvalidFormat", str(error), "ports") from None
    if (twice := find_duplicate_port(specs)) is not None:
        raise RefusedError("NotUnique", f"port {twice.public}/{twice.protocol} is published twice", "ports")


def _check_volume(volume: str) -> None:
    parts = volume.split(":")
    inside = parts[1] if len(parts) > 1 else parts[0]
    options = parts[2] if len(parts) > 2 else "rw"
    is_odd = len(parts) > 3 or not inside.startswith("/") or not parts[0] or not _VOLUME_OPTIONS.match(options)
    if is_odd or _CONTROL.search(volume):
        message = f"expected /in/container, [/on/host or name]:/in/container[:ro] as a volume, got {volume[:80]!a}"
        raise RefusedError("InvalidFormat", message, "dataVolumes")


def _check_exposed(port: str) -> None:
    match = _EXPOSED.match(port)
    if match is None or not 1 <= int(match[1]) <= LAST_PORT:
        message = f"expected a port from 1 to {LAST_PORT} with or without /tcp or /udp in expose, got {port[:80]!a}"
        raise RefusedError("InvalidFormat", message, "expose")


def _check_extra_host(entry: str) -> None:
    name, _, address = entry.partition(":")
    try:
        ip_address(address)
    except ValueError:
        address = address if address == HOST_GATEWAY else ""
    # A zone (`fe80::1%eth0`) may be any text and has no meaning in /etc/hosts.
    if not _SEARCH.match(name) or not address or "%" in address:
        message = f"expected NAME:IP in extraHosts, such as db:192.0.2.7, got {entry[:80]!a}"
        raise RefusedError("InvalidFormat", message, "extraHosts")


def _check_device(device: str) -> None:
    if not _DEVICE.match(device):
        message = f"expected /dev/on/host[:/dev/in/container[:rwm]] in devices, got {device[:80]!a}"
        raise RefusedError("InvalidFormat", message, "devices")
