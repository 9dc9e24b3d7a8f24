"""Carries out releases and redeploys (pull a stack's tags again, release what changed) while this node is the leader.

The modules `releases` and `plan` decide each step. Commands are submitted one at a time with the requester's
permissions, so that a refusal becomes the outcome.
"""

import uuid
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass, field
from random import Random

import trio
from msgspec.structs import replace

from node.capabilities.redeploys.plan import RedeployMove, has_redeploy, outcome, plan_redeploy
from node.capabilities.redeploys.rollbacks import StackView, WriteQuery
from node.commands import AdvanceRedeploy, AdvanceRelease, SingleCommand
from node.model import Container, Host, RedeployRequest, RefusedError, Stack
from node.parts import Part
from node.peers.stream_ends import StreamClosed, StreamEnd
from node.peers.stream_messages import Ended, Lines, ReadLog, StreamRequest
from node.peers.streams import StreamFailed
from node.replica_ports import Replica, Unavailable
from node.runtime.wakeup import Wakeup
from node.state.tables.releases import MAX_LOG_LINE, MAX_LOG_LINES
lazy from node.capabilities.redeploys.releases import ReleaseStep, give_up, plan_release

BUSY_POLL_INTERVAL = 0.25
IDLE_INTERVAL = 60.0
MIN_IDLE_INTERVAL = 0.1
"""Least seconds between two rounds while no stack is busy: each round reads all stacks, on every host."""
LOG_TIMEOUT = 3.0
"""Seconds by which reading the log of a failed container may delay the rollback."""


@dataclass(slots=True, eq=False)
class Redeployer:
    """Background task that advances all open releases, and all requested and running redeploys."""

    replica: Replica
    leads: Callable[[], bool]
    """Returns whether this node is the Raft leader."""
    now_ms: Callable[[], int]
    rng: Random
    open_stream: Callable[[int, StreamRequest], AbstractAsyncContextManager[StreamEnd]] | None = None
    """Opens a stream to the host with the given id.  Without it, failed releases have no log."""
    was_written: Callable[[Host, Collection[str], int], Awaitable[bool]] | None = None
    """Asks a host whether volumes have changed since a time.  Without it, any image that has started has written."""
    wakeup: Wakeup = field(default_factory=Wakeup)
    _views: dict[int, StackView] = field(default_factory=dict)
    """The latest view of each busy stack, by id.  Building one scans all containers, so it is kept with its state."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("redeployer", self.run, wakes_on=("stacks",), wake=self.wakeup.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Advance each stack's redeploy by one action per round, until cancelled."""
        task_status.started()
        while True:
            busy = [row.id for row in self.replica.state.stacks.values() if _is_busy(row)]
            self._views = {each: self._views[each] for each in busy if each in self._views}
            for stack_id in busy if self.leads() and not self.replica.state.cluster.is_paused else ():
                with suppress(RefusedError, Unavailable):
                    await self._advance_release(stack_id)
                    await self._step(stack_id)
                await trio.lowlevel.checkpoint()
            if busy:
                await self.wakeup.wait(at_most=BUSY_POLL_INTERVAL)
            else:
                await self.wakeup.wait(at_most=IDLE_INTERVAL, min_interval=MIN_IDLE_INTERVAL)

    def _plan_release(self, stack_id: int, unwritten: frozenset[int]) -> ReleaseStep | None:
        state, view = self.replica.state, self._views.get(stack_id)
        stack = state.stacks.get(stack_id)
        if stack is None or stack.open_release is None:
            return None
        if view is None or view.state is not state or view.unwritten != unwritten:
            view = self._views[stack_id] = StackView(state, stack, unwritten)
        return plan_release(view, stack.open_release, self.now_ms())

    def _is_still_planned(self, command: AdvanceRelease, unwritten: frozenset[int]) -> bool:
        """Whether the present state calls for the same step.  Its message may differ, as it can name elapsed time."""
        planned = self._plan_release(command.id, unwritten)
        return planned is not None and replace(planned.command, message=command.message) == command

    async def _advance_release(self, stack_id: int) -> None:
        unwritten = frozenset[int]()
        if (planned := self._plan_release(stack_id, unwritten)) is None:
            return
        release, log = self.replica.state.stacks[stack_id].releases[-1], tuple[str, ...]()
        if planned.culprit is not None or planned.queries:
            log = () if planned.culprit is None else await self._read_log(planned.culprit)
            unwritten = await self._find_unwritten(planned.queries)
            # A service may have started on its data meanwhile.
            before, planned = planned.command, self._plan_release(stack_id, unwritten)
            if planned is None or (planned.command.number, planned.command.state) != (before.number, before.state):
                return
        try:
            await self.replica.submit(_on_behalf(replace(planned.command, log=log), release))
        except RefusedError as refusal:
            if self._is_still_planned(planned.command, unwritten):
                await self.replica.submit(replace(give_up(planned, str(refusal)), log=log))
        self.wakeup.set()

    async def _find_unwritten(self, queries: Sequence[WriteQuery]) -> frozenset[int]:
        """Return the services about whose data each host says that it is unchanged."""
        unwritten = {each.service_id for each in queries}

        async def ask(query: WriteQuery) -> None:
            host = self.replica.state.hosts.get(query.host_id)
            if host is None or self.was_written is None or await self.was_written(host, query.names, query.since):
                unwritten.discard(query.service_id)

        async with trio.open_nursery() as nursery:
            for query in queries:
                nursery.start_soon(ask, query)
        return frozenset(unwritten)

    async def _read_log(self, row: Container) -> tuple[str, ...]:
        """Return the last lines of a container's log; none if it has passwords in its settings, which it may quote."""
        if self.open_stream is None or row.host_id is None or row.launch.secret_references:
            return ()
        lines = deque[str](maxlen=MAX_LOG_LINES)
        try:
            with trio.move_on_after(LOG_TIMEOUT):
                async with self.open_stream(row.host_id, ReadLog(row.id, False, MAX_LOG_LINES)) as stream:
                    while not isinstance(message := await stream.receive(), Ended):
                        found = message.lines if isinstance(message, Lines) else ()
                        lines.extend(each.line[:MAX_LOG_LINE].decode(errors="replace") for each in found)
        except* StreamClosed, StreamFailed:
            pass
        return tuple(lines)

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
                await self.replica.submit(_on_behalf(move.command, redeploy))
        except RefusedError as refusal:
            move = outcome(move.service, "failed", str(refusal))
        if move.step is not None:
            note = AdvanceRedeploy(id=stack.id, number=redeploy.number, service_id=move.service.id, step=move.step)
            await self.replica.submit(note)


def _is_busy(stack: Stack) -> bool:
    return has_redeploy(stack) or (stack.state == "active" and stack.open_release is not None)


def _on_behalf(command: SingleCommand, requester: RedeployRequest) -> SingleCommand:
    return replace(command, who=requester.who, is_restricted=requester.is_confined, confinement=requester.confinement)
