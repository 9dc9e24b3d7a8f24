"""The `placement` link of a service, which explains the scheduler's decisions.

It shows why each container is on its host, and which host would get the next container.
"""

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Definition, Relationship, Values, define
from node.api.definitions.field_flags import NULLABLE
from node.api.derived.index import Index
from node.plan.leader.placement.explaining import MAX_EXPLAINED, Candidate, Explanation, Placed, explain
from node.steps import Steps


def _explanation(index: Index, service_id: int) -> Steps[Explanation]:
    return (yield from explain(index.state, index.state.services[service_id]))


def _values(call: Call, row: Explanation) -> Values:
    return {
        "containers": list(map(_container, row.placed)),
        "count": row.count,
        "hosts": list(map(_host, row.candidates)),
        "nextHostId": None if row.next_host is None else format_id("host", row.next_host.id),
        "why": row.why,
    }


def _container(row: Placed) -> Values:
    container = row.container
    return {
        "id": format_id("container", container.id),
        "name": container.name,
        "hostId": format_id("host", container.host_id),
        "why": row.why,
    }


def _host(row: Candidate) -> Values:
    load = row.load
    return {
        "id": format_id("host", row.host.id),
        "name": row.host.name,
        "zone": row.host.zone or None,
        "unmetWishes": load.unmet,
        "ofServiceInZone": load.in_zone,
        "ofService": load.of_service,
        "containers": load.containers,
        "imagesToPull": load.to_pull,
        "against": list(row.against),
    }


_HOSTS = (
    "all hosts, the best for one more container first.  The numbers are scores: the first score in which two hosts "
    "differ decides, and lower is better.  `against` says why a host cannot take the container"
)

SERVICE_PLACEMENT = Definition(
    id="servicePlacement",
    plural="servicePlacements",
    fields={
        "containers": define(
            "array[json]", description=f"the first {MAX_EXPLAINED} containers, each with its host and why it is there"
        ),
        "count": define("int", description="how many of the service's containers have a host"),
        "hosts": define("array[json]", description=_HOSTS),
        "nextHostId": define(
            "reference[host]", NULLABLE, description="the host that would get one more container; null if none fits"
        ),
        "why": define("string", description="why `nextHostId` would be chosen, or why no host fits"),
    },
    acl={"admin": "", "project": ""},
    values=_values,
    is_ephemeral=True,
)
PLACEMENT_LINK = Relationship(
    "placement",
    "servicePlacement",
    lambda call, row: call.index.found(_explanation, row.id),
    prepare=lambda call, row: call.index.precompute(_explanation, row.id),
)
