"""Reports the containers whose processes have ended while Docker does not answer. Pure."""

from collections.abc import Collection

import msgspec

from node.commands import Observation
from node.model import State
from node.plan.host.agent_steps import AgentMemory

ENDED_UNSEEN = "ended while Docker did not answer"


def running_ids(state: State, host_id: int) -> frozenset[str]:
    """Return the engine's ids of the containers that run on a host as far as the state knows."""
    return frozenset(
        row.seen.external_id
        for row in state.containers.values()
        if row.host_id == host_id and row.seen.status == "running" and row.seen.external_id and row.removed is None
    )


def plan_ended(state: State, host_id: int, ended: Collection[str], memory: AgentMemory) -> tuple[Observation, ...]:
    """Return `exited` reports for containers that ended while Docker was not answering.

    `ended` holds their Docker ids. The reports have no exit code, which only Docker could supply.
    """
    found: list[Observation] = []
    for row in state.containers.values():
        if row.host_id != host_id or row.removed is not None or row.seen.status != "running":
            continue
        seen = msgspec.structs.replace(row.seen, status="exited", message=ENDED_UNSEEN)
        if row.seen.external_id in ended and memory.reported.get(row.id) != seen:
            found.append(Observation(container_id=row.id, seen=seen))
    return tuple(found)
