"""Rules for recreating a container in Docker under the same row of the state: when that is needed, and when it is safe.

Pure. `row` is the container in the state, and `there` what Docker lists for it.
"""

from node.model import Container, State
from node.plan.host.isolation import has_only_internal_networks
from node.ports import EngineContainer
from node.state.volumes.slots import limit_anonymous_volumes


def can_escape_isolation(state: State, row: Container, there: EngineContainer) -> bool:
    """Return whether a service's container still has NET_RAW, because the service has become internal only later.

    It could forge its address in the moment between its start and the binding of its bridge port.
    """
    return row.service_id is not None and not there.drops_net_raw and has_only_internal_networks(state, row)


def has_unrecorded_volumes(row: Container, there: EngineContainer) -> bool:
    """Return whether the state lacks an anonymous volume with data, so that a new container would start without it."""
    return limit_anonymous_volumes(row.anonymous_volumes | there.anonymous_volumes) != row.anonymous_volumes
