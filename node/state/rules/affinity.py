"""Parses Rancher's labels for host affinity (`io.rancher.scheduler.affinity:host_label`) and global services.

Soft rules, which only state a preference, are ignored here. Matching is case-insensitive, as in Rancher.
"""

from collections.abc import Iterator, Mapping
from functools import lru_cache

from node.model.casing import lowercase
from node.model.hosts import NAME_LABEL

RULE_PREFIX = "io.rancher.scheduler.affinity:"
HOST_LABEL = f"{RULE_PREFIX}host_label"
"""The container label that lists the labels which its host must have, such as `zone=a,disk=ssd`.

With the suffix `_ne` on the key, the host must have none of the listed labels.
"""
ON_HOST = f"{NAME_LABEL}="
"""Prefix of a rule entry that selects a host by its name."""
ON_LABEL = "corral.on"
"""The label that remembers the host given to `compose up --on`, so that a later `up` keeps the project there."""

GLOBAL_LABEL = "io.rancher.scheduler.global"
"""The label that, with the value `true`, makes a service run one container on each eligible host."""


def is_global(labels: Mapping[str, str]) -> bool:
    """Whether a service runs one container on each host that its rules allow, whatever its scale."""
    return lowercase(labels.get(GLOBAL_LABEL, "")) == "true"


def allows_host(labels: Mapping[str, str], host_labels: Mapping[str, str]) -> bool:
    """Whether a container with `labels` may be on a host with `host_labels`."""
    wanted, unwanted = (_pairs(labels.get(key, "")) for key in (HOST_LABEL, f"{HOST_LABEL}_ne"))
    have = {lowercase(f"{name}={value}") for name, value in host_labels.items()}
    return wanted <= have and have.isdisjoint(unwanted)


def pinned_host(labels: Mapping[str, str]) -> str:
    """Return the name of the one host that the rules allow, in lower case; empty if they name none."""
    pairs = (lowercase(each.strip()) for each in labels.get(HOST_LABEL, "").split(","))
    named = (each.removeprefix(ON_HOST) for each in pairs if each.startswith(ON_HOST))
    return min(named, default="")


def pinned_to(host: str, labels: Mapping[str, str]) -> dict[str, str]:
    """Return `labels` plus a rule that pins the container to the host named `host`. An existing pin wins."""
    rules = ",".join(filter(None, (labels.get(HOST_LABEL), ON_HOST + lowercase(host))))
    return {**labels} if pinned_host(labels) else {**labels, HOST_LABEL: rules}


@lru_cache(maxsize=32)  # Callers check the rules of one service, two for each sidekick, against every host.
def _pairs(rule: str) -> frozenset[str]:
    return frozenset(lowercase(each) for each in _entries(rule) if each)


def split_rule(value: str, own: str) -> tuple[str, ...]:
    """Split the comma-separated `value` of a rule into unique lower-case entries.

    `${stack_name}` and `${service_name}` are filled in from `own`, a lower-case path such as `shop/web`.
    """
    stack, _, service = own.partition("/")
    value = lowercase(value).replace("${stack_name}", stack).replace("${service_name}", service)
    return tuple(dict.fromkeys(_entries(value)))


def _entries(value: str) -> Iterator[str]:
    for entry in value.split(","):
        name, equals, right = entry.partition("=")
        if entry.strip():
            yield f"{name.strip()}={right.strip()}" if equals else name.strip()
