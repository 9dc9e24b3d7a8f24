"""The JSON document behind a load balancer's `status` link: HAProxy's counters, and each backend's state."""

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import File, Values
from node.api.definitions.services import containers_of
from node.capabilities.balancers.plan.status import Counts, TargetStatus, mark_failing_targets
from node.http.server.messages import Response
from node.model import Service

_JSON = "application/json"


def _counts(counts: Counts) -> Values:
    return {name: getattr(counts, name) for name in Counts.__struct_fields__}


def _target(call: Call, row: TargetStatus) -> Values:
    container = call.state.containers.get(row.container_id or 0)
    return {
        "target": row.target,
        "state": row.state,
        "serviceId": format_id("service", row.service_id),
        "instanceId": format_id("container", row.container_id),
        "instanceName": None if container is None else container.title,
        **_counts(row),
    }


async def _write(call: Call, row: Service) -> Response:
    running = [each for each in containers_of(call, row) if each.seen.status == "running" and each.removed is None]
    hosts = (call.state.hosts[host_id] for host_id in sorted({each.host_id or 0 for each in running}))
    status = mark_failing_targets(await call.node.balancers.status_of(row.id, [host for host in hosts if host.up]))
    targets = [_target(call, each) for each in status.targets]
    values = {"type": "balancerStatus", "containers": len(running), "answered": status.containers}
    services = [{"serviceId": format_id("service", each.service_id), **_counts(each)} for each in status.services]
    values |= {**_counts(status), "targets": targets, "services": services}
    return Response(200, msgspec.json.encode(values), (("Content-Type", _JSON), ("Cache-Control", "no-store")))


BALANCER_STATUS = File("status", _JSON, "status.json", _write)
"""The link `status` of a load balancer; each request collects the counters from the hosts that run it."""
