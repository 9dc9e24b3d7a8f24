"""Validation of the targets of external services. Targets that are local to the client, like loopback, are refused.

An *external service* is a name in the cluster's DNS for a target outside it: IP addresses, or a host name.
"""

import re
from ipaddress import IPv4Address

from dns.zone import MAX_NAME_CHARS
from node.model import ExternalTarget, LaunchConfig, RefusedError
from node.model.casing import lowercase
from node.state.rules.health_checks import check_health_check

MAX_EXTERNAL_ADDRESSES = 64
_LABEL = r"[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?"
_HOSTNAME = re.compile(rf"(?:{_LABEL}\.)*(?![0-9]){_LABEL}\Z")
"""Resolvers read names such as `127.1` and `0x7f000001` as addresses, so the last label starts with no digit."""


def dns_name(target: ExternalTarget) -> str:
    """Return the host name as DNS compares it: lower-case, without the last dot."""
    return lowercase(target.hostname).removesuffix(".")


def check_external(target: ExternalTarget) -> None:
    """Raise RefusedError if `target` is invalid. A target with neither addresses nor a host name is valid."""
    if target.addresses and target.hostname:
        message = "an external service has addresses or a host name, not both: leave one out, or set it to null"
        raise RefusedError("InvalidOption", message, "hostname")
    if len(target.addresses) > MAX_EXTERNAL_ADDRESSES:
        message = f"an external service has at most {MAX_EXTERNAL_ADDRESSES} addresses: give it a host name instead"
        raise RefusedError("MaxLimitExceeded", message, "externalIpAddresses")
    if len(set(target.addresses)) < len(target.addresses):
        raise RefusedError("NotUnique", "an address is there twice: leave one out", "externalIpAddresses")
    for text in target.addresses:
        _check_address(text)
    if target.hostname:
        _check_hostname(target)
    check_health_check(LaunchConfig(image_uuid="", health_check=target.health_check))


def _check_address(text: str) -> None:
    try:
        address = IPv4Address(text)
    except ValueError:
        message = f"expected an IPv4 address such as 192.0.2.7, got {text[:60]!a}"
        raise RefusedError("InvalidFormat", message, "externalIpAddresses") from None
    if address.is_loopback or address.is_link_local or not 0 < address.packed[0] < 224:
        message = f"{text} is a loopback, link-local, multicast or reserved address: use one that all hosts can reach"
        raise RefusedError("InvalidOption", message, "externalIpAddresses")


def _check_hostname(target: ExternalTarget) -> None:
    name = dns_name(target)
    if len(name) > MAX_NAME_CHARS or not target.hostname.isascii() or not _HOSTNAME.match(name):
        message = f"expected a host name such as db.example.com, got {target.hostname[:60]!a}"
        raise RefusedError("InvalidFormat", f"{message}; addresses go into externalIpAddresses", "hostname")
    if {"localhost", "rancher-metadata"} & set(name.split(".")):
        message = f"{name} is another machine for each container: use a name that means the same on all hosts"
        raise RefusedError("InvalidOption", message, "hostname")
