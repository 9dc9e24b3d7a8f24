"""The API link `usage` of a host, container or service: its resource usage over the last hour or day."""

from collections.abc import Sequence

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import File
from node.capabilities.monitoring.plan.usage_history import HOST, LENGTHS, STEPS, add_up
from node.http.server.errors import JSON, ApiError
from node.http.server.messages import Response
from node.model import Container, Host, Service


def _sources(call: Call, row: Host | Container | Service) -> tuple[str, Sequence[Host]]:
    """Return the subject and the hosts that may have samples of it; a service may have been on any."""
    if isinstance(row, Host):
        return HOST, [row]
    hosts = [host for host in call.state.hosts.values() if host.removed is None]
    if isinstance(row, Container):
        return f"container/{row.id}", [host for host in hosts if host.id == row.host_id]
    present = {each.host_id for each in call.index.containers_of_service.get(row.id, ())}
    own = (host for host in hosts if host.environment_id == row.environment_id)
    return f"service/{row.id}", sorted(own, key=lambda host: host.id not in present)


async def _write(call: Call, row: Host | Container | Service) -> Response:
    period = next((each for each in STEPS if each == call.query.get("period", "hour")), None)
    if period is None:
        raise ApiError("InvalidOption", "period is `hour` or `day`", field="period")
    subject, hosts = _sources(call, row)
    found = await call.node.usage_history.ask([host for host in hosts if host.up], subject, period)
    values = {
        "type": "usage",
        "step": STEPS[period],
        "from": call.now // 1000 - STEPS[period] * LENGTHS[period],
        "to": call.now // 1000,
        "samples": await call.node.offload(add_up, found.values()),
        "silentHostIds": [format_id("host", host.id) for host in hosts if host.id not in found],
    }
    return Response(200, msgspec.json.encode(values), (("Content-Type", JSON), ("Cache-Control", "no-store")))


USAGE_FILE = File("usage", JSON, "usage.json", _write)
"""The link `usage`, which returns the samples as JSON; the query parameter `period` is `hour` (default) or `day`."""
