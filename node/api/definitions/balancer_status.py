"""The JSON document behind a load balancer's `status` link: HAProxy's counters, and each backend's state."""

from collections.abc import Sequence

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import File, Values
from node.api.definitions.services import containers_of
from node.capabilities.balancers.counters import MAX_QUERIED_HOSTS
from node.capabilities.balancers.plan.status import (
    ConfigVerdict,
    Counts,
    TargetStatus,
    keeps_running,
    mark_failing_targets,
)
from node.http.server.messages import Response
from node.model import Host, Service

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


def _config(host: Host, verdicts: Sequence[ConfigVerdict]) -> Values:
    own = [each for each in verdicts if each.node == host.node]
    return {
        "hostName": host.name,
        "hostUp": host.up,
        "index": min((each.index for each in own), default=0),
        "refusal": next((each.refusal for each in own if each.refusal), None),
        "hasRoutes": all(each.has_routes for each in own),
    }


async def _write(call: Call, row: Service) -> Response:
    running = [each for each in containers_of(call, row) if each.seen.status == "running" and each.removed is None]
    hosts = [call.state.hosts[host_id] for host_id in sorted({each.host_id or 0 for each in running})]
    index = call.node.replica.applied_index
    status = mark_failing_targets(await call.node.balancers.status_of(row.id, [host for host in hosts if host.up]))
    targets = [_target(call, each) for each in status.targets]
    values = {"type": "balancerStatus", "containers": len(running), "answered": status.containers}
    services = [{"serviceId": format_id("service", each.service_id), **_counts(each)} for each in status.services]
    values |= {**_counts(status), "targets": targets, "services": services}
    judges = {each.host_id for each in running if keeps_running(each)}
    listed = (host for host in hosts[:MAX_QUERIED_HOSTS] if host.id in judges or not host.up)
    values |= {"index": index, "configs": [_config(host, status.verdicts) for host in listed]}
    return Response(200, msgspec.json.encode(values), (("Content-Type", _JSON), ("Cache-Control", "no-store")))


BALANCER_STATUS = File("status", _JSON, "status.json", _write)
"""The link `status` of a load balancer; each request collects the counters from the hosts that run it."""
