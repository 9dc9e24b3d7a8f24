"""Network checks of `node doctor` from a container's point of view: DNS, and reaching other hosts' containers.

The packets are sent by a *stand-in* (node.network.overlay.bridge_probe): a virtual network device that is attached to
the host's container bridge as if it were a container. If it cannot be attached, the check gives a warning.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

import trio

from dns.control import LISTEN
from node.model import Container, Host, State
from node.plan.host.bridge_frames import pick_probe_address
from node.plan.host.firewall_advice import Firewall, advise_bridge
from node.plan.host.overlay_model import TUNNELS
from node.runtime.logs import describe_error
from node.state.rules.networks import NETWORKS_OF_LABEL
from protocol.join import Finding
lazy from node.network.names.self_check import check_dns_server

CHECK = "containers"
"""The name under which the reachability check appears in the report."""
TIMEOUT = 4.0
"""Seconds to wait for the reply to a DNS query or a probe."""
MAX_PROBED_CONTAINERS = 5


class StandIn(Protocol):
    """The part of node.network.overlay.bridge_probe.BridgeProbe that this module needs."""

    bridge: str

    async def run(self, *, task_status: trio.TaskStatus[None]) -> None:
        """Process the device's packets whenever it is attached, until cancelled."""

    async def plug(self, address: str) -> None:
        """Attach the device to the bridge with this IP address, for a limited time. Raises OSError."""

    async def ask(self, server: tuple[str, int], sent: bytes) -> bytes:
        """Send the UDP payload `sent` repeatedly, and return the first reply. The caller must set a timeout."""

    async def echo(self, address: str) -> None:
        """Return once a stand-in or container at `address` has reacted to a probe. The caller must set a timeout."""


@dataclass(frozen=True, slots=True)
class ContainerPathChecker:
    """Runs the container network checks through the stand-in, and reports them as findings."""

    stand_in: StandIn
    state: Callable[[], State]
    find_firewall: Callable[[], Awaitable[Firewall | None]]

    async def prepare(self, me: Host) -> Finding | None:
        """Attach the stand-in to this host's container bridge, as the other checks require; `me` is this host.

        The stand-in stays attached only for a limited time. Return None on success, and a warning on failure.
        """
        try:
            if (address := self._address_on(me)) is None:
                raise OSError("all addresses of its subnet are in use")
            await self.stand_in.plug(address)
        except OSError as error:
            detail = f"their path is not tried, since {me.name} cannot act as one: {describe_error(error)}"
            return Finding(CHECK, "warn", detail[:1000], "`modprobe tun` there, if /dev/net/tun is missing")
        return None

    async def ask_names(self) -> Finding:
        """Check that the cluster's DNS server answers a query from the stand-in. Call `prepare` first."""
        found = await check_dns_server(LISTEN, timeout=TIMEOUT, ask=self.stand_in.ask)
        if found.ok:
            return Finding("names", "ok", f"{found.detail}, asked from {self.stand_in.bridge}")
        detail = f"for containers, {found.detail}; the host itself gets answers"
        return Finding("names", "fail", detail, await self.advise())

    async def reach(self, me: Host, other: Host) -> Finding:
        """Check that containers on this host, `me`, can reach those on `other`. Both must have called `prepare`.

        This probes the other host's stand-in, and then some of its real containers, because Docker 28 and later has
        per-container firewall rules that do not apply to the stand-in.
        """
        began, address = trio.current_time(), self._address_on(other)
        if address is None:
            return Finding(CHECK, "warn", f"their path is not tried, since {other.name} has no free address")
        if not await self._reaches_any([address]):
            return Finding(CHECK, "fail", f"those of {me.name} cannot reach those of {other.name}")
        seconds, rows = trio.current_time() - began, self._running_on(other)[:MAX_PROBED_CONTAINERS]
        # One answer is enough: a container may just have stopped.
        if rows and not await self._reaches_any([row.address for row in rows if row.address]):
            names = ", ".join(row.title for row in rows)
            detail = f"those of {me.name} reach the bridge of {other.name}, but get no answer from {names}"
            return Finding(CHECK, "fail", detail[:1000])
        return Finding(CHECK, "ok", f"{me.name} → {other.name}, {seconds * 1000:.1f} ms")

    async def _reaches_any(self, addresses: Sequence[str]) -> bool:
        async def probe(address: str) -> None:
            await self.stand_in.echo(address)
            nursery.cancel_scope.cancel()

        with trio.move_on_after(TIMEOUT):
            async with trio.open_nursery() as nursery:
                for address in addresses:
                    nursery.start_soon(probe, address)
            return True
        return False

    def _running_on(self, host: Host) -> list[Container]:
        """Return the containers that must answer; one with added rights, such as a VPN client, may have a firewall."""
        rows = (row for row in self.state().containers.values() if row.host_id == host.id and row.address)
        rows = (row for row in rows if not row.launch.privileged and not row.launch.cap_add)
        isolated = {row.id for row in self.state().stacks.values() if row.is_isolated}
        rows = (row for row in rows if row.stack_id not in isolated and NETWORKS_OF_LABEL not in row.launch.labels)
        return [row for row in rows if row.desired == row.seen.status == "running" and row.removed is None]

    async def advise(self) -> str:
        """Return advice for the operator on letting container traffic through this host's firewall."""
        tunnel = TUNNELS[self.state().cluster.overlay_mode]
        return advise_bridge(await self.find_firewall(), self.stand_in.bridge, tunnel)

    def _address_on(self, host: Host) -> str | None:
        rows = [row for row in self.state().containers.values() if row.host_id == host.id]
        used = [row.address for row in sorted(rows, key=lambda row: row.id) if row.address]
        return pick_probe_address(host.subnet, used)
