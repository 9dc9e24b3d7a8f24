"""Health monitor for the Docker daemon: pings it every few seconds, and reports problems to the cluster.

The leader then places new containers elsewhere, and clients see the reason.  While Docker is unresponsive, the agent
reports containers whose processes have exited, so that DNS stops returning them.  Level-triggered: each result is
compared with this host's row.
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
from node.plan.engine_health import ENGINE_PROBLEM_TEXTS
from node.ports import Engine, EngineError
from node.replica_ports import Unavailable
from protocol.ids import NodeId

PING_INTERVAL = 3.0
PING_TIMEOUT = 6.0
"""Seconds without a ping response after which Docker counts as hung.  Even a busy host needs only milliseconds."""
LISTING_TIMEOUT = 45.0
"""Seconds for which listing containers may block before Docker counts as hung.

Some Docker bugs block only that call.
"""
RULES_CHECK_INTERVAL = 15.0
"""Seconds between two checks that Docker's firewall rules exist. Each check starts two subprocesses."""
RULES_RECHECK_DELAY = 2.0
"""Seconds before missing rules are checked again: a Docker that has just started has not created them yet."""

log = logging.getLogger("corral.engine")


def _log_problem(problem: EngineProblem) -> None:
    if problem:
        log.warning("%s: %s", *ENGINE_PROBLEM_TEXTS[problem])
    else:
        log.info("Docker works again")


async def _never() -> bool:
    await trio.lowlevel.checkpoint()
    return False


@dataclass(slots=True, eq=False)
class EngineHealth:
    """The loop that keeps `Host.engine_trouble` up to date."""

    me: NodeId
    consensus: Consensus
    engine: Engine
    agent: Agent
    has_lost_rules: Callable[[], Awaitable[bool]] = _never
    """Whether Docker's firewall rules are gone."""
    problem: EngineProblem = ""
    """The result of the latest check; empty if Docker is healthy."""
    _rules_due: float = field(default=0.0)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("engine health", self.run)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Check Docker periodically until cancelled."""
        task_status.started()
        while True:
            found = await self._examine()
            if found != self.problem:
                _log_problem(found)
            self.problem = found
            try:
                if found in SILENT_ENGINE:
                    await self.agent.report_exited()
                await self._report()
            except (RefusedError, Unavailable) as error:
                log.debug("the state of Docker is not reported yet: %s", error)
            await trio.sleep(PING_INTERVAL)

    async def _examine(self) -> EngineProblem:
        try:
            with trio.move_on_after(PING_TIMEOUT) as ping_scope:
                await self.engine.ping()
        except EngineError:
            return "down"
        if ping_scope.cancelled_caught or self.agent.listing_seconds > LISTING_TIMEOUT:
            return "hangs"
        if trio.current_time() >= self._rules_due:
            rules_missing = await self.has_lost_rules()
            if rules_missing and self.problem != "no-rules":
                await trio.sleep(RULES_RECHECK_DELAY)
                rules_missing = await self.has_lost_rules()
            # While rules are missing, check in every round: an operator is waiting for the warning to clear.
            self._rules_due = trio.current_time() + (0.0 if rules_missing else RULES_CHECK_INTERVAL)
            return "no-rules" if rules_missing else ""
        return ""

    async def _report(self) -> None:
        host = host_of_node(self.consensus.state, self.me)
        if host is not None and host.engine_trouble != self.problem:
            await self.consensus.submit(ReportHost(node=self.me, engine_trouble=self.problem))
