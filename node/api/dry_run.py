"""Dry runs: applies a command to a copy of the state, and submits nothing."""

from node.commands import AnyCommand
from node.model import Change, Done, Refused, RefusedError, State
from node.runtime.checkpoints import off_loop
from node.state.apply import apply


async def dry_run(state: State, command: AnyCommand, now: int) -> tuple[State, Done, tuple[Change, ...]]:
    """Return the state that a command would lead to, its result and the changed rows; raises its refusal."""
    # In a thread: a replica keeps its indexes, but here they are built from all containers.  States never change.
    at = max(now, state.last_at)
    applied = await off_loop(lambda: apply(state, command, at=at, admits=True))
    result = applied.result
    if isinstance(result, Refused):
        raise RefusedError.of(result)
    return applied.state, result, applied.changes
