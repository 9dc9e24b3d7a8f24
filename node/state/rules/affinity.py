"""What labels say about hosts: `io.rancher.scheduler.affinity:host_label`, as rancher-compose passes it on, and global.

Soft rules exclude no host.  Case does not count, as in Rancher.
"""

from collections.abc import Mapping

RULE_PREFIX = "io.rancher.scheduler.affinity:"
HOST_LABEL = f"{RULE_PREFIX}host_label"
"""`zone=a,disk=ssd`: the host has all of these labels; with `_ne` behind it none of them."""

GLOBAL_LABEL = "io.rancher.scheduler.global"


def is_global(labels: Mapping[str, str]) -> bool:
    """Whether a service runs one container on each host that its rules allow, whatever its scale."""
    return labels.get(GLOBAL_LABEL, "").lower() == "true"


def allows_host(labels: Mapping[str, str], host_labels: Mapping[str, str]) -> bool:
    """Whether a container with `labels` may be on a host with `host_labels`."""
    have = {f"{name}={value}".lower() for name, value in host_labels.items()}
    return _pairs(labels, HOST_LABEL) <= have and have.isdisjoint(_pairs(labels, f"{HOST_LABEL}_ne"))


def _pairs(labels: Mapping[str, str], key: str) -> set[str]:
    return {pair.strip().lower() for pair in labels.get(key, "").split(",") if pair.strip()}
