"""Chooses the suffix of the domains that templates propose, so that they resolve without any DNS set-up.  Pure."""

from contextlib import suppress
from ipaddress import IPv4Address

from node.model import State
from node.state.rules.domains import is_host_name

SUFFIX_SETTING, DEFAULT_SUFFIX = "domain.suffix", "{ip}.sslip.io"
"""The setting with the suffix, and its default. `{ip}` stands for a host's IPv4 address, with dashes."""
PRIVATE_SUFFIX = "internal"
"""The suffix if no host is known."""


def is_suffix(text: str) -> bool:
    """Return whether a value of SUFFIX_SETTING gives valid names, in which `{ip}` is a whole label."""
    return is_host_name(f"{'a' * 63}.{text}".replace(".{ip}.", ".255-255-255-255."))


def proposed_suffix(state: State, environment_id: int | None, reached_at: str) -> str:
    """Return the suffix for a client that reaches the API at the name or address `reached_at`.

    That address is preferred if it is a host's, since it is known to work. Next come the hosts' public addresses.
    """
    suffix = state.settings.get(SUFFIX_SETTING) or DEFAULT_SUFFIX
    if "{ip}" not in suffix:
        return suffix
    hosts = (row for row in state.hosts.values() if row.environment_id == environment_id and row.removed is None)
    ranks: dict[str, tuple[bool, ...]] = {}
    for host in hosts:
        for each in (host.address, *host.facts.addresses):
            with suppress(ValueError):
                ranks[each] = host.up and host.state == "active", each == reached_at, IPv4Address(each).is_global
    return suffix.replace("{ip}", max(ranks, key=ranks.__getitem__).replace(".", "-")) if ranks else PRIVATE_SUFFIX
