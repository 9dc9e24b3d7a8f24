"""Optimistic concurrency for the leader's plans: a plan is refused if another took effect after it was made.

A plan can be committed late: its leader gave up waiting and planned again, or lost the leadership. Both plans would
then do the same work. So the state counts the planned commands that take effect, and a plan carries the next number, as
in a compare-and-swap. Only plans count: users and hosts cannot starve the planner, and one of two rivals always wins.
"""

from collections.abc import Callable

from node.commands import Batch, SingleCommand
from node.model import Done, Refused, Result, State
from node.state.txn import Txn

OUTDATED = Refused(code="Conflict", message="another plan took effect after this one was made")
_COUNTER = "planned"


def plan_number(state: State) -> int:
    """Return the number of a plan that is made from this state."""
    return state.next_ids.get(_COUNTER, 1)


def apply_plan(txn: Txn, batch: Batch, apply_single: Callable[[Txn, SingleCommand], Result]) -> list[Result]:
    """Apply the commands of a plan, or refuse them all."""
    if batch.plan != txn.peek_number(_COUNTER):
        return [OUTDATED] * len(batch.commands)
    results = [apply_single(txn, single) for single in batch.commands]
    for result in results:
        if isinstance(result, Done):
            txn.next_number(_COUNTER)
    return results
