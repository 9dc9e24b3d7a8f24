"""Keeps count of how much of its quotas the state uses, in short steps, and warns before a quota is full.

node.plan.leader.quotas.limits decides what there is room for; the leader asks it before it proposes.
"""

from collections.abc import Sequence

import trio

from node.model import Change, State
from node.plan.leader.quotas.limits import QuotaAlarm, alarms
from node.plan.leader.quotas.usage import QuotaUsage

COUNT_AFTER = 5.0
"""Seconds by which background counting is delayed, so that a row that changes often is counted only once."""


class QuotaWatch:
    """Tracks the quota usage of the local state.  It runs on every member, so that a new leader is ready at once."""

    def __init__(self) -> None:
        self.usage = QuotaUsage()
        self._behind, self._far_behind = trio.Event(), trio.Event()

    @property
    def alarms(self) -> Sequence[QuotaAlarm]:
        """Quotas that are nearly full."""
        self.usage.catch_up()
        return alarms(self.usage)

    def note(self, state: State, changes: Sequence[Change]) -> None:
        """Record a state change for later counting; called by the state machine."""
        self.usage.follow(state, changes)
        self._behind.set()
        if self.usage.is_far_behind:
            self._far_behind.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Count what has changed, until cancelled."""
        task_status.started()
        if self.usage.is_behind and (state := self.usage.state) is not None:
            # An earlier run may have stopped anywhere in the middle, so count everything again.
            self.usage = QuotaUsage()
            self.note(state, ())
        while True:
            await self._behind.wait()
            with trio.move_on_after(COUNT_AFTER):
                await self._far_behind.wait()
            self._behind, self._far_behind = trio.Event(), trio.Event()
            while self.usage.catch_up():
                await trio.lowlevel.checkpoint()
