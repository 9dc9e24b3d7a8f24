"""Executes redeploys (pull a stack's tags again, upgrade what changed) while this node is the leader.

node.capabilities.redeploys.plan decides each step. Commands are submitted one at a time with the requester's
permissions, so that a refusal becomes the service's outcome.
"""

import uuid
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from random import Random

import trio
from msgspec.structs import replace

from node.capabilities.redeploys.plan import RedeployMove, has_redeploy, outcome, plan_redeploy
from node.commands import AdvanceRedeploy
from node.model import RefusedError, Stack
from node.parts import Part
from node.ports import Replica, Unavailable
from node.runtime.wakeup import Wakeup

BUSY_POLL_INTERVAL = 0.25
IDLE_INTERVAL = 60.0


@dataclass(slots=True, eq=False)
class Redeployer:
    """Background task that advances all requested and running redeploys."""

    replica: Replica
    leads: Callable[[], bool]
    """Returns whether this node is the Raft leader."""
    now_ms: Callable[[], int]
    rng: Random
    wakeup: Wakeup = field(default_factory=Wakeup)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("redeployer", self.run, wakes_on=("stacks",), wake=self.wakeup.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Advance each stack's redeploy by one action per round, until cancelled."""
        task_status.started()
        while True:
            busy = [row.id for row in self.replica.state.stacks.values() if has_redeploy(row)]
            for stack_id in busy if self.leads() and not self.replica.state.cluster.is_paused else ():
                with suppress(RefusedError, Unavailable):
                    await self._step(stack_id)
                await trio.lowlevel.checkpoint()
            await self.wakeup.wait(at_most=BUSY_POLL_INTERVAL if busy else IDLE_INTERVAL)

    async def _step(self, stack_id: int) -> None:
        state = self.replica.state
        if (stack := state.stacks.get(stack_id)) is None or not has_redeploy(stack):
            return
        planned = plan_redeploy(state, stack, self.now_ms(), str(uuid.UUID(int=self.rng.getrandbits(128), version=4)))
        if planned is not None:
            await (self._move(stack, planned) if isinstance(planned, RedeployMove) else self.replica.submit(planned))
            self.wakeup.set()

    async def _move(self, stack: Stack, move: RedeployMove) -> None:
        redeploy = stack.redeploy
        assert redeploy is not None
        try:
            if move.command is not None:
                limited = replace(move.command, is_restricted=redeploy.is_confined, confinement=redeploy.confinement)
                await self.replica.submit(replace(limited, who=redeploy.who))
        except RefusedError as refusal:
            move = outcome(move.service, "failed", str(refusal))
        if move.step is not None:
            note = AdvanceRedeploy(id=stack.id, number=redeploy.number, service_id=move.service.id, step=move.step)
            await self.replica.submit(note)
