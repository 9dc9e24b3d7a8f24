"""The cluster's own networks, as input for the SSRF guard (node.http.ssrf).  Pure."""

from node.model import State

_KUBERNETES_SERVICE_NETWORK = "10.43.0.0/16"


def admin_only_networks(state: State) -> list[str]:
    """Return the cluster's own networks and addresses, to which only administrators may send alerts or backups."""
    hosts = (row for row in state.hosts.values() if row.removed is None)
    addresses = (each for row in hosts for each in (row.address, *row.facts.addresses))
    return [_KUBERNETES_SERVICE_NETWORK, state.cluster.overlay_network, *addresses]
