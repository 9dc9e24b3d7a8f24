"""The message that the API shows beside a container's state (docs/reference/processes.md)."""

from collections.abc import Mapping

from node.api.definitions.common import api_name
from node.model import Container
from node.state.jobs import START_ONCE
from node.state.rules.engine import DNS_LABEL, uses_cluster_dns


def container_message(row: Container, state: str) -> str | None:
    """Return why a container is not in its desired state, how it exited, or which settings have no effect.

    `state` is the container's API state, such as `creating`.  None means that there is nothing to report.
    """
    if row.host_id is None and row.service_id is None:
        return row.message
    if row.desired == "stopped" and row.seen.status == "exited":
        return None  # The host's message about an earlier exit no longer applies.
    if row.seen.message:
        return row.seen.message
    if row.seen.status == "pulling" and state == "creating":
        return "Pulling image"
    if row.seen.status == "exited" and row.desired == "running" and row.seen.exit_code is not None:
        return f"Exited with code {row.seen.exit_code}"
    return describe_ineffective_settings(row)


INEFFECTIVE_FIELDS: Mapping[str, tuple[str, tuple[str, ...]]] = {
    "host": ("it uses its host's network, with all ports", ("ports", "publish_all_ports")),
    "none": ("it has no network", ("ports", "publish_all_ports", "dns", "dns_search")),
}
"""Network mode → (reason, the launch config fields that have no effect in that mode).

These fields are accepted all the same, because compose files often have them.
"""


def describe_ineffective_settings(row: Container) -> str | None:
    """Return which settings of a container have no effect, and why."""
    launch, found = row.launch, []
    why, fields = INEFFECTIVE_FIELDS.get(launch.network_mode, ("", ()))
    if names := [api_name(field) for field in fields if getattr(launch, field)]:
        found.append(f"no effect of {', '.join(names)}: {why}")
    if launch.dns and launch.network_mode == "host" and uses_cluster_dns(launch):
        found.append(f"no effect of dns: with {DNS_LABEL} on its host's network, it has the resolvers of its host")
    if launch.net_alias and row.service_id is None:
        found.append("no effect of netAlias: aliases are names in a stack, for containers of services")
    policy = launch.restart_policy or "always"
    is_kept_running = row.service_id is not None and launch.labels.get(START_ONCE) != "true"
    if is_kept_running and policy.startswith(("no", "on-failure")):
        remedy = f"the label {START_ONCE}=true prevents that"
        found.append(f"no effect of restartPolicy {policy}: its service starts it again; {remedy}")
    return "; ".join(found) or None
