"""Asks Docker every few seconds whether it works, and tells the cluster when it does not.

The leader then places new containers elsewhere, and clients see the reason.  While Docker is silent, the agent reports
the containers whose processes have ended, so that their names do not lead nowhere.  Level-triggered: it compares what
it finds with this host's row.
"""

import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import trio

from node.commands import ReportHost
from node.consensus.driver import Consensus
from node.host.agent import Agent
from node.model import SILENT_ENGINE, EngineProblem, RefusedError, host_of_node
from node.parts import Part
from node.plan.engine_health import WORDS
from node.ports import Engine, EngineError, Unavailable
from protocol.ids import NodeId

ASK_EVERY = 3.0
HANGS_AFTER = 6.0
"""Seconds for the cheapest answer that Docker has; on a busy host it takes milliseconds."""
LISTING_TIMEOUT = 45.0
"""Seconds for a list of containers: some bugs of Docker block only this."""
RULES_EVERY = 15.0
"""How often to look for Docker's firewall rules, which takes two processes."""
RULES_AGAIN = 2.0
"""A Docker that has just started has not made its rules yet: look twice."""

log = logging.getLogger("corral.engine")


def _log_problem(problem: EngineProblem) -> None:
    if problem:
        log.warning("%s: %s", *WORDS[problem])
    else:
        log.info("Docker works again")


async def _never() -> bool:
    await trio.lowlevel.checkpoint()
    return False


@dataclass(slots=True, eq=False)
class EngineHealth:
    """Keeps `engine_trouble` in this host's row true."""

    me: NodeId
    consensus: Consensus
    engine: Engine
    agent: Agent
    has_lost_rules: Callable[[], Awaitable[bool]] = _never
    """Whether Docker's firewall rules are gone."""
    problem: EngineProblem = ""
    _rules_due: float = field(default=0.0)

    @property
    def part(self) -> Part:
        return Part("engine health", self.run)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Ask until cancelled."""
        task_status.started()
        while True:
            found = await self._examine()
            if found != self.problem:
                _log_problem(found)
            self.problem = found
            try:
                if found in SILENT_ENGINE:
                    await self.agent.report_ended()
                await self._report()
            except (RefusedError, Unavailable) as error:
                log.debug("the state of Docker is not reported yet: %s", error)
            await trio.sleep(ASK_EVERY)

    async def _examine(self) -> EngineProblem:
        try:
            with trio.move_on_after(HANGS_AFTER) as asking:
                await self.engine.ping()
        except EngineError:
            return "down"
        if asking.cancelled_caught or self.agent.lists_for > LISTING_TIMEOUT:
            return "hangs"
        if trio.current_time() >= self._rules_due:
            is_gone = await self.has_lost_rules()
            if is_gone and self.problem != "no-rules":
                await trio.sleep(RULES_AGAIN)
                is_gone = await self.has_lost_rules()
            # While they are gone, look each time: people wait for the end of the message.
            self._rules_due = trio.current_time() + (0.0 if is_gone else RULES_EVERY)
            return "no-rules" if is_gone else ""
        return ""

    async def _report(self) -> None:
        host = host_of_node(self.consensus.state, self.me)
        if host is not None and host.engine_trouble != self.problem:
            await self.consensus.submit(ReportHost(node=self.me, engine_trouble=self.problem))
