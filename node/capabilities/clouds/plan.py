"""Planner for cloud machines: picks the next provider call, and turns its result into a status report.

A *machine* (`row`) is a requested server, and its *instance* is the VM at the provider. A leader commits a *claim* to
the Raft log before it calls `create`; later leaders only search for the instance by its tag. So there are never two
instances, even if the provider's calls are not idempotent.

Each `after_` function returns the command that updates the row, or None if nothing changes. `now` is in epoch ms.
"""

from collections.abc import Sequence
from typing import Any, Literal

from msgspec.structs import replace

from node.capabilities.clouds.cloud import CloudError, Instance, OpenPort
from node.commands import ReportMachine
from node.config import OVERLAY_PORTS, PEER_PORT
from node.model import CloudMachine, MachineInstance, State
from node.plan.host.firewall_advice import SWARM_DATA_PORT, ports_for
from node.state.tables.clouds import host_of_machine

QUIET_MS = 10 * 60_000
"""Milliseconds after a claim during which an instance may still appear at the provider.

This is longer than any `create` call takes, and longer than a provider's listings lag behind.
"""
LAG_MS = 30_000
"""Milliseconds after an instance was first listed during which some of the provider's servers may not list it."""
JOIN_MS = 30 * 60_000
"""How long a new machine has to join the cluster; also the lifetime of its join token."""
_ERROR_PREFIX_LENGTH = 40
"""Characters compared to recognize a repeated error; the rest of a provider's message may contain a request id."""

CloudCall = Literal["create", "find", "destroy"]


def due_call(state: State, row: CloudMachine, voters: Sequence[str]) -> CloudCall | None:
    """Return the provider call that a machine needs next, or None.

    `voters` are the node ids of the Raft voters. As long as any removed host is still a voter, no machine is destroyed.
    While the cluster is paused, no call is due.
    """
    if state.cluster.is_paused:
        return None
    if row.state == "removing":
        return None if any(host.removed and host.node in voters for host in state.hosts.values()) else "destroy"
    if row.asked is None:
        return "create"
    return "find" if row.state == "bootstrapping" or row.instance is None else None


def ports_of(state: State, row: CloudMachine) -> list[OpenPort]:
    """Return the ports to open to the internet in a machine's cloud firewall. Corral's API port is not added."""
    more = ports_for(state.environments[row.host_environment_id].orchestration)
    tcp = {PEER_PORT, *row.open_ports, *(port for port, kind in more if kind == "tcp")}
    udp = {PEER_PORT, OVERLAY_PORTS["wireguard"], *(port for port, kind in more if kind == "udp")} - {SWARM_DATA_PORT}
    return [*(OpenPort(port, "tcp") for port in sorted(tcp)), *(OpenPort(port, "udp") for port in sorted(udp))]


def _report(row: CloudMachine, **changes: Any) -> ReportMachine | None:
    if (new := replace(row, **changes)) == row:
        return None
    fields = {name: getattr(new, name) for name in ("state", "message", "quiet_after", "instance")}
    return ReportMachine(id=row.id, before=row.state, **fields)


def after_hosts(state: State, row: CloudMachine, now: int) -> ReportMachine | None:
    """Compare a machine with the cluster's hosts, and report if it has joined, has lost its host, or is overdue."""
    if row.instance is None or row.asked is None or row.state == "removing":
        return None
    if (host := host_of_machine(state, row)) is not None and host.start:
        return _report(row, state="active", message="")
    if row.state == "active" and host is None:
        return _report(row, state="error", message=f"its host is gone, but instance {row.instance.id} is not destroyed")
    if row.state == "bootstrapping" and now >= row.asked + JOIN_MS:
        why = f"it must reach {row.join_url} and the peer ports; /var/log/cloud-init-output.log on it says more"
        return _report(row, state="error", message=f"instance {row.instance.id} has not joined: {why}")
    return None


def after_find(row: CloudMachine, found: Sequence[Instance], now: int) -> ReportMachine | None:
    """Return the command that updates a machine after a `find` call has listed the instances `found`.

    The first instance is recorded as the machine's own. If there is no instance, the machine gets the state `error`,
    but only once `row.quiet_after` has passed, since until then an instance may still appear.
    """
    if found:
        first = found[0]
        seen = MachineInstance(id=first.id, public_address=first.public_address, private_address=first.private_address)
        quiet_after = row.quiet_after if row.instance else now + LAG_MS
        return _report(row, state="bootstrapping", message="", instance=seen, quiet_after=quiet_after)
    if now < row.quiet_after or row.state == "error":
        return None
    why = "the provider lists it no more" if row.instance else row.message or "the leader changed before its call"
    return _report(row, state="error", message=f"there is no instance: {why}")


def after_destroy(row: CloudMachine, is_gone: bool, now: int) -> ReportMachine | None:
    """Return the report after a `destroy` call whose result was `is_gone`.

    The machine counts as removed once nothing is left and no instance can still appear. Read `now` before the call.
    """
    if is_gone and now >= row.quiet_after:
        return _report(row, state="removed")
    return _report(row, message="")


def after_refusal(row: CloudMachine, why: str, now: int) -> ReportMachine | None:
    """Return the report after a refused `create` call, which has certainly started no instance."""
    return _report(row, state="removing" if row.state == "removing" else "error", message=why, quiet_after=now)


def after_error(row: CloudMachine, error: CloudError) -> ReportMachine | None:
    """Return a report that only records the error message, since the call's outcome is unknown.

    Return None if the machine is in the state `error`, or if its message already starts like the new one.
    """
    if row.state == "error" or row.message[:_ERROR_PREFIX_LENGTH] == str(error)[:_ERROR_PREFIX_LENGTH]:
        return None
    return _report(row, message=str(error))
