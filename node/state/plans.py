"""Optimistic concurrency for *plans*, the batches of commands that the leader's reconciler computes from a state.

A plan can be committed late, after its leader has timed out and planned again, or has lost the leadership. Two plans
would then do the same work. So the state has a counter of successful planned commands, and a plan is refused unless it
carries the counter's current value, as in a compare-and-swap. Commands of users and hosts do not advance the counter,
so they cannot starve the reconciler, and one of two competing plans always wins.
"""

from collections.abc import Callable

from node.commands import Batch, SingleCommand
from node.model import Done, Refused, Result, State
from node.state.txn import Txn

OUTDATED = Refused(code="Conflict", message="another plan took effect after this one was made")
_COUNTER = "planned"


def plan_number(state: State) -> int:
    """Return the counter's value, which a plan computed from `state` must carry in `Batch.plan`."""
    return state.next_ids.get(_COUNTER, 1)


def apply_plan(txn: Txn, batch: Batch, apply_single: Callable[[Txn, SingleCommand], Result]) -> list[Result]:
    """Apply each command of a plan with `apply_single`, advance the counter, and return one result per command.

    If `batch.plan` differs from the counter, apply nothing and return OUTDATED for every command.
    """
    if batch.plan != txn.peek_number(_COUNTER):
        return [OUTDATED] * len(batch.commands)
    results = [apply_single(txn, single) for single in batch.commands]
    for result in results:
        if isinstance(result, Done):
            txn.next_number(_COUNTER)
    return results
