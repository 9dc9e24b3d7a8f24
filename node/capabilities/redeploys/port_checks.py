"""Checks the new ports of domains against the running containers, before a release routes requests to them.

New containers have a readiness check for that. Those that stay would have to leave the load balancer to get one.
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence

import trio

from node import commands as c
from node.capabilities.redeploys.rollbacks import StackView
from node.model import Container
from node.state.rules.domains import target_ports
from node.state.tables.health import is_container_ready

MAX_CONCURRENT_PROBES = 16

PortProbe = Callable[[Container, int], Awaitable[bool | None]]
"""Returns whether a container refuses connections to a port; None if its host cannot tell."""


def _new_ports(view: StackView, changes: Sequence[c.ServiceCommand]) -> Iterator[tuple[Container, int]]:
    """Yield each port that domains newly lead to, with a container that stays and should listen there."""
    upgraded = {each.id for each in changes if isinstance(each, c.UpgradeService)}
    routed = {each.id: each.domains for each in changes if isinstance(each, c.UpdateService) and each.domains}
    for service in (view.services[each] for each in routed.keys() & (view.services.keys() - upgraded)):
        ready = (row for row in view.present(service) if is_container_ready(row) and row.address and not row.sidekick)
        if row := next((row for row in ready if view.state.hosts[row.host_id or 0].up), None):
            ports = target_ports(routed[service.id]) - target_ports(service.domains)
            yield from ((row, port) for port in ports)


async def find_closed_port(view: StackView, changes: Sequence[c.ServiceCommand], is_closed: PortProbe) -> str:
    """Say which port that `changes` would send requests to is not known to be open, with advice; else empty."""
    found, limiter = list[str](), trio.CapacityLimiter(MAX_CONCURRENT_PROBES)

    async def probe(row: Container, port: int) -> None:
        async with limiter:
            if (closed := await is_closed(row, port)) is None:
                found.append(f"the host of {row.title} does not confirm that port {port} is open: try again")
            elif closed:
                advice = "give its domain the port at which it listens"
                found.append(f"{row.title} refuses connections to port {port}: {advice}")

    async with trio.open_nursery() as nursery:
        for row, port in _new_ports(view, changes):
            nursery.start_soon(probe, row, port)
    return min(found, default="")
