"""The API's `networks` of a service, which decide who can reach the containers of an isolated stack."""

from collections.abc import Iterable

from node.api.definitions.definition import Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UPDATE
from node.model import ServiceNetwork
from node.state.rules.networks import MAX_NETWORKS

SERVICE_NETWORK = Definition(
    id="serviceNetwork",
    plural="serviceNetworks",
    fields={
        "internal": define(
            "boolean", CREATE, default=False, description="whether the network gives access only to its members"
        ),
        "name": define("string", CREATE | REQUIRED, description="the network's name within the stack"),
        "sharedName": define(
            "string", CREATE | NULLABLE, description="the name by which stacks share it; null means `STACK_NAME`"
        ),
    },
    acl={"admin": "c", "project": "c"},
)
NETWORKS_FIELD = define(
    "array[serviceNetwork]",
    CREATE | UPDATE | NULLABLE,
    max_items=MAX_NETWORKS,
    description="the service's networks, which matter where a stack is `isolated`; null means the network `default`",
)


def networks_of(data: Input) -> tuple[ServiceNetwork, ...]:
    """Return the networks in the validated body of a request for a service."""
    return tuple(
        ServiceNetwork(
            name=each["name"], shared_name=each.get("sharedName") or "", is_internal=bool(each.get("internal"))
        )
        for each in data.get("networks") or ()
    )


def network_values(networks: Iterable[ServiceNetwork]) -> list[Values] | None:
    """Return the API field `networks` of a service."""
    return [
        {
            "type": "serviceNetwork",
            "name": each.name,
            "sharedName": each.shared_name or None,
            "internal": each.is_internal,
        }
        for each in networks
    ] or None
