"""Planner for recovering a swarm that has lost its manager quorum, based on the hosts' reports."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from node.capabilities.orchestrators.swarm.membership import status_of
from node.capabilities.orchestrators.swarm.model import SurvivalReport
from node.model import Host, RefusedError, SwarmRecord


@dataclass(frozen=True, slots=True)
class SwarmRecovery:
    """A recovery plan: `founder` becomes the swarm's only manager."""

    founder: Host
    is_empty: bool
    """Whether no manager survives, so that all services, secrets and configs are lost."""
    silent: tuple[Host, ...]
    """The managers that have not responded. Changes that only they have stored are lost in the recovery."""


def plan_recovery(
    record: SwarmRecord | None, hosts: Sequence[Host], reports: Mapping[int, SurvivalReport]
) -> SwarmRecovery:
    """Choose the host that becomes the only manager, preferring the surviving manager with the newest data.

    `record` is the swarm according to the cluster state, and `reports` holds the hosts' responses by host id. Raises
    RefusedError if there is no swarm, it still has a quorum, a manager is locked, or no host is suitable.
    """
    if record is None or not record.id:
        raise RefusedError("Conflict", "there is no swarm to recover yet: see `node swarm status`")
    responding = [each for each in hosts if each.id in reports]
    for host in responding:
        if reports[host.id].has_majority and reports[host.id].epoch == record.epoch:
            message = f"the managers have their majority, says {host.name}, and replace dead ones by themselves"
            raise RefusedError("Conflict", f"{message}: see `node swarm status`")
        if reports[host.id].is_locked:
            try_ = "run `docker swarm unlock` there; if the key is lost, stop its Docker, and recover without it"
            raise RefusedError("Conflict", f"the manager {host.name} is locked: {try_}")
    silent = tuple(each for each in hosts if each.id not in reports and status_of(each).is_control)
    if survivors := [each for each in responding if reports[each.id].has_data]:
        best = max(survivors, key=lambda each: (reports[each.id].epoch, reports[each.id].majority_at, -each.id))
        return SwarmRecovery(best, False, silent)
    if able := [each for each in responding if reports[each.id].can_found]:
        return SwarmRecovery(min(able, key=lambda each: (each.state != "active", each.id)), True, silent)
    raise RefusedError("Conflict", "no host of the environment can be a manager now: see `node swarm status`")
