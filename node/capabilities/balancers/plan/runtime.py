"""HAProxy's runtime API: parses its statistics, and plans the commands that update servers without a reload.

Responses come from a container, so they are untrusted. Pure.

Throughout, `shown` is the parsed output of `show stat`, and `wanted` has the servers that each backend should have.
"""

import re
from collections.abc import Iterator, Mapping

import msgspec

from node.capabilities.balancers.plan.config import CONNECT_TIMEOUT, server_arguments
from node.capabilities.balancers.plan.layout import BalancerLayout
from node.capabilities.balancers.plan.status import BackendCounts, BalancerStatus, TargetState, TargetStatus, sums_of
from node.capabilities.balancers.plan.targets import BalancerTargets

MAX_ERROR_CHARS = 300
_NAME = re.compile(r"[A-Za-z0-9_.:-]{1,400}")
_ALERT = re.compile(r"^\[ALERT\][^:]*:(?: config :)?(?: parsing)?(?: \[[^\]]*\] ?:)? *(.*)", re.MULTILINE)


class ProxyStats(msgspec.Struct, frozen=True):
    """A line of `show stat`: a frontend, a backend or a server."""

    status: str
    connections: int = 0
    """Currently open connections."""
    requests: int = 0
    """Total requests; in TCP mode, total connections."""
    errors: int = 0
    """Responses with status 5xx; for a server, also failed connections."""
    status_age: int = 0
    """Seconds since the status last changed."""


StatsByProxy = Mapping[str, Mapping[str, ProxyStats]]
"""Statistics by frontend or backend name, then by server name. Totals are under `FRONTEND` or `BACKEND`."""


def parse_description(response: str) -> str | None:
    """Return the configuration digest in a worker's `show info` output, or None if there is none."""
    found = re.search(r"^description: (\w{1,64})$", response, re.MULTILINE)
    return None if found is None else found[1]


def parse_stats(response: str) -> StatsByProxy:
    """Parse the CSV output of HAProxy's `show stat`; lines without valid proxy and server names are skipped."""
    head, *lines = response.removeprefix("# ").split("\n")
    columns = head.split(",")[:100]
    found: dict[str, dict[str, ProxyStats]] = {}
    for line in lines:
        row = dict(zip(columns, line.split(",", len(columns)), strict=False))
        proxy, server = row.get("pxname", ""), row.get("svname", "")
        if _NAME.fullmatch(proxy) and _NAME.fullmatch(server):
            found.setdefault(proxy, {})[server] = _stats_of(row)
    return found


def _stats_of(row: Mapping[str, str]) -> ProxyStats:
    def count(*columns: str) -> int:
        return sum(int(text) for each in columns if (text := row.get(each, "")[:15]).isdecimal())

    is_server = row["svname"] not in ("FRONTEND", "BACKEND")
    failed = count("econ", "wretr", "wredis") if is_server else 0
    requests = count("req_tot") if row.get("mode") == "http" else max(count("stot") - failed, 0)
    errors = count("hrsp_5xx", "eresp") + failed if is_server else count("hrsp_5xx")
    return ProxyStats(row.get("status", "")[:20], count("scur"), requests, errors, count("lastchg"))


def plan_commands(wanted: BalancerTargets, shown: StatsByProxy) -> list[str]:
    """Return the commands that add the missing servers, and then drain and delete the unwanted ones.

    Connections to servers on unreachable hosts are closed by force. HAProxy deletes a server only after its last
    connection has ended, so call this with fresh statistics until it returns no commands.
    """
    adding, removing = list[str](), list[str]()
    for backend, servers in wanted.servers.items():
        have = shown.get(backend, {})
        for server in servers:
            if server.name not in have:
                adding.append(f"add server {backend}/{server.name} {server_arguments(server)}")
                adding += [f"enable dynamic-cookie backend {backend}"] * (backend in wanted.sticky)
            if server.name not in have or have[server.name].status.startswith("MAINT"):
                adding.append(f"set server {backend}/{server.name} state ready")
        names = {"BACKEND", *(server.name for server in servers)}
        for name, stats in have.items():
            if name not in names and not name.startswith("external_"):
                removing += _removal(f"{backend}/{name}", stats, is_lost=name.rpartition(":")[0] in wanted.lost)
    return adding + removing


def _removal(server: str, stats: ProxyStats, *, is_lost: bool) -> Iterator[str]:
    is_out = stats.status.startswith("MAINT")
    yield f"del server {server}" if is_out and not stats.connections else f"set server {server} state maint"
    # Requests that are still connecting go to another server by themselves, but HAProxy 3 would end them too.
    if is_lost and is_out and stats.connections and stats.status_age > CONNECT_TIMEOUT:
        yield f"shutdown sessions server {server}"


def lacks_servers(wanted: BalancerTargets, shown: StatsByProxy) -> bool:
    """Whether any wanted server is missing from the running HAProxy."""
    return any(
        each.name not in shown.get(backend, {}) for backend, servers in wanted.servers.items() for each in servers
    )


def read_status(shown: StatsByProxy, layout: BalancerLayout | None, targets: BalancerTargets) -> BalancerStatus:
    """Summarize one HAProxy's statistics; the result is empty without statistics or a layout.

    `layout` and `targets` are its configuration, which maps server names to services and containers. A server that is
    in several backends is listed once for each.
    """
    if not shown or layout is None:
        return BalancerStatus()
    rows = []
    for backend in layout.backends:
        known = {
            each.name: (each.name, each.service_id, each.container_id) for each in targets.servers.get(backend.name, ())
        }
        known |= {each.name: (f"{each.address}:{each.port}", each.service_id, 0) for each in backend.external}
        for name, stats in shown.get(backend.name, {}).items():
            if name != "BACKEND":
                rows.append(_target_status(stats, *known.get(name, (name, 0, 0))))
    ports = [shown.get(f"port_{each.port}", {}).get("FRONTEND", ProxyStats("")) for each in layout.listeners]
    services = tuple(read_backends(shown, layout).values())
    return BalancerStatus(containers=1, targets=tuple(rows), services=services, **sums_of(ports))


def read_backends(shown: StatsByProxy, layout: BalancerLayout | None) -> dict[str, BackendCounts]:
    """Return the counters of each HTTP backend that leads to exactly one service, by the backend's name."""
    found = {}
    for backend in layout.backends if layout else ():
        services, stats = {each.service_id for each in backend.sources}, shown.get(backend.name, {}).get("BACKEND")
        if backend.is_http and stats is not None and len(services) == 1 and 0 not in services:
            found[backend.name] = BackendCounts(service_id=min(services), **sums_of([stats]))
    return found


def _target_status(stats: ProxyStats, target: str, service_id: int, container_id: int) -> TargetStatus:
    state: TargetState = "down" if stats.status.startswith(("DOWN", "MAINT")) else "up"
    return TargetStatus(
        target=target,
        state=state if service_id else "draining",
        service_id=service_id or None,
        container_id=container_id or None,
        **sums_of([stats]),
    )


def first_error_in(output: str) -> str:
    """Return the first error in what HAProxy has printed."""
    found = _ALERT.search(output)
    text = " ".join((output if found is None else found[1]).split())
    return "".join(filter(str.isprintable, text[:MAX_ERROR_CHARS])) or "it gives no reason"
