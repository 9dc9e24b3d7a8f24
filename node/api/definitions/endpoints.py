"""publicEndpoint: the address of a running container's published port."""

from collections.abc import Iterable
from itertools import islice

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Definition, Values, define
from node.api.definitions.field_flags import NULLABLE
from node.api.derived.reach import is_container_running
from node.model import Container

MAX_ENDPOINTS = 1000
"""Most endpoints shown for one service or host; the containers list all of their ports."""

PUBLIC_ENDPOINT = Definition(
    id="publicEndpoint",
    plural="publicEndpoints",
    fields={
        "hostId": define("reference[host]"),
        "instanceId": define("reference[instance]"),
        "ipAddress": define("string"),
        "port": define("int", NULLABLE),
        "serviceId": define("reference[service]"),
    },
    acl={"admin": "", "project": ""},
)


def endpoints_of(call: Call, containers: Iterable[Container]) -> list[Values]:
    """Return the endpoints of the running containers, at most MAX_ENDPOINTS."""
    endpoints = (
        {
            "type": "publicEndpoint",
            "hostId": format_id("host", row.host_id),
            "instanceId": format_id("instance", row.id),
            "ipAddress": port.bind if port.bind not in ("", "0.0.0.0") else host.address,
            "port": port.public,
            "serviceId": format_id("service", row.service_id),
        }
        for row in containers
        if is_container_running(call, row)
        and row.host_id is not None
        and (host := call.state.hosts.get(row.host_id)) is not None
        for port in row.ports
    )
    return list(islice(endpoints, MAX_ENDPOINTS))
