"""Detects run-once containers that were interrupted: by a shutdown of Docker or of the host, or by Corral itself.

Many programs exit with 0 on SIGTERM, and Docker does not record why a container has exited. So an exit with 0 is a
success only if the agent has seen it before Docker went down, and Corral has not sent that run its stop signal
(node.engine.job_stops). Otherwise its exit code counts as unknown.

A replica that has not caught up since its start leaves such a container alone: the cluster may have recorded its
success.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from node.model import Container, State
from node.ports import EngineContainer
from node.state.jobs import runs_once

STOPPED = "was stopped by Corral"
INTERRUPTED = "was interrupted, for example by a shutdown of Docker or its host"


class CleanExit(NamedTuple):
    """An exit with 0: Docker's id of the container, and the time in milliseconds since the epoch."""

    external_id: str
    finished: int


def unreported_exits(state: State, have: Sequence[EngineContainer]) -> frozenset[CleanExit]:
    """Return the exits with 0 of run-once containers in `have` that may be successes, and have no verdict yet."""
    exits = _clean_exits(state, have)
    return frozenset(each for each, row, there in exits if not (there.was_stopped or _is_reported(row, there)))


def with_verdicts(
    state: State, have: Sequence[EngineContainer], successes: Collection[CleanExit]
) -> tuple[EngineContainer, ...]:
    """Return `have` without the exit codes of interrupted containers.

    A verdict in the state is final. An exit without one is an interruption unless it is in `successes`.
    """
    interrupted = {
        each.external_id
        for each, row, there in _clean_exits(state, have)
        if not (row.seen.exit_code == 0 if _is_reported(row, there) else each in successes)
    }
    return tuple(replace(one, exit_code=None) if one.external_id in interrupted else one for one in have)


def without_interrupted(rows: Mapping[str, Container], known: Mapping[str, EngineContainer]) -> dict[str, Container]:
    """Return the rows, by uuid, that a lagging replica may plan: the cluster may know that the others succeeded."""
    exited = {uuid: there for uuid, there in known.items() if there.status == "exited"}
    uncertain = {uuid for uuid, there in exited.items() if there.exit_code is None and not there.was_stopped}
    return {uuid: row for uuid, row in rows.items() if uuid not in uncertain}


def describe_exit(there: EngineContainer) -> str:
    """Return the status message of an exited container; only an interrupted one has no exit code."""
    interrupted = STOPPED if there.was_stopped else INTERRUPTED
    how = interrupted if there.exit_code is None else f"exited with code {there.exit_code}"
    return f"{how}: out of memory" if there.out_of_memory else how


def _clean_exits(
    state: State, have: Sequence[EngineContainer]
) -> Iterator[tuple[CleanExit, Container, EngineContainer]]:
    exited = [one for one in have if one.exit_code == 0]
    rows = {row.uuid: row for row in state.containers.values() if runs_once(row.launch)} if exited else {}
    return ((CleanExit(one.external_id, one.finished or 0), rows[one.uuid], one) for one in exited if one.uuid in rows)


def _is_reported(row: Container, there: EngineContainer) -> bool:
    """Whether the state has this exit. A report that was made without Docker lacks its time, and does not count."""
    seen = row.seen
    is_same_run = seen.status == "exited" and seen.started == there.started
    return is_same_run and (seen.exit_code is not None or seen.finished == there.finished)
