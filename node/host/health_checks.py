"""Checks the health of containers on other hosts, as node.plan.host.health_checks plans it, and reports changes.

One loop starts all checks; each is a short connection, and their number at any time has a limit.
"""

import logging
import os
import socket
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import lru_cache
from ipaddress import ip_address

import trio

from node.commands import ReportHealth
from node.consensus.driver import Consensus
from node.model import HealthCheck, RefusedError
from node.network.dialing import Dial, dial_loopback
from node.parts import Part
from node.plan.host.health_checks import FIRST_WAIT, CheckTarget, Schedule
from node.ports import Unavailable
from node.runtime.wakeup import Wakeup
from node.state.rules.health_checks import judge_status, read_request_line
from node.state.tables.health import MAX_VERDICTS
from protocol.ids import NodeId

MAX_AT_ONCE = 256
"""Open connections; more checks than that are late."""
APART = 0.05
"""Seconds between two rounds: checks that are due in between begin together."""
REPORT_APART = 0.2
"""Seconds between two reports, so that many changes become one command."""
COMPARE_EVERY = 10.0
"""Seconds after which verdicts are compared with the state although none has changed, or only those that flap."""
RETRY_AFTER = 1.0
MAX_LINE = 256

log = logging.getLogger("corral.health")


async def check_health(address: str, check: HealthCheck, dial: Dial = dial_loopback) -> str | None:
    """Connect to a container, and ask if the check has a request; return what is wrong, or None."""
    with trio.move_on_after(check.answers_within):
        try:
            # A plain socket: trio's yields to the scheduler in each call, which costs processor time.
            with dial((address, check.port), socket.SOCK_STREAM) as connection:
                await _wait_connected(connection)
                return await _ask(connection, address, check.request_line) if check.request_line else None
        except OSError as error:
            return (error.strerror or "no connection").lower()
    return f"no answer within {check.answers_within:g} s"


async def check_health_in_memory(address: str, check: HealthCheck) -> str | None:
    """Check health for `--engine memory`, whose containers count as accepting connections and answering no request."""
    if check.request_line or ip_address(address).is_loopback:
        return await check_health(address, check, dial_loopback)
    await trio.lowlevel.checkpoint()
    return None


async def _wait_connected(connection: socket.socket) -> None:
    await trio.lowlevel.wait_writable(connection)
    if code := connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
        raise OSError(code, os.strerror(code))


async def _ask(connection: socket.socket, address: str, request_line: str) -> str | None:
    left = _request(address, request_line)
    if left is None:
        return "the request line of the check is not valid"
    while left := left[connection.send(left) :]:
        await trio.lowlevel.wait_writable(connection)
    answer = b""
    while b"\n" not in answer and len(answer) < MAX_LINE:
        await trio.lowlevel.wait_readable(connection)
        more = connection.recv(MAX_LINE)
        if not more:
            break
        answer += more
    return judge_status(answer.partition(b"\n")[0])


@lru_cache(maxsize=4096)
def _request(address: str, request_line: str) -> bytes | None:
    question = read_request_line(request_line)
    return None if question is None else question.encode(address)


@dataclass(slots=True, eq=False)
class HealthChecks:
    """The loop of one host."""

    me: NodeId
    consensus: Consensus
    spread: Callable[[], float]
    """Returns a random number from 0 to 1."""
    ask: Callable[[str, HealthCheck], Awaitable[str | None]] = check_health
    wakeup: Wakeup = field(default_factory=Wakeup)
    _changed: Wakeup = field(default_factory=Wakeup)
    _running: int = 0

    @property
    def part(self) -> Part:
        return Part(
            "health checks", self.run, wakes_on=("containers", "services", "stacks", "hosts"), wake=self.wakeup.set
        )

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Check until cancelled."""
        task_status.started()
        schedule, self._running = Schedule(self.me, self.spread), 0
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._report, schedule)
            while True:
                for _ in schedule.follow(self.consensus.state, trio.current_time()):
                    await trio.lowlevel.checkpoint()
                for target in schedule.take_due(trio.current_time(), MAX_AT_ONCE - self._running):
                    self._running += 1
                    nursery.start_soon(self._check, schedule, target)
                # Checks that are under way plan the next one when they end.
                at_most = FIRST_WAIT if self._running else COMPARE_EVERY
                wait = min(schedule.next_due - trio.current_time(), at_most)
                await self.wakeup.wait(at_most=max(wait, APART), apart=APART)

    async def _check(self, schedule: Schedule, target: CheckTarget) -> None:
        fault = await self.ask(target.address, target.check)
        self._running -= 1
        if schedule.note(target, fault, trio.current_time()):
            self._changed.set()

    async def _report(self, schedule: Schedule) -> None:
        while True:
            verdicts = schedule.news(self.consensus.state, MAX_VERDICTS)
            if verdicts:
                try:
                    await self.consensus.submit(ReportHealth(node=self.me, verdicts=verdicts))
                except (RefusedError, Unavailable) as error:
                    log.debug("the health of containers is not reported yet: %s", error)
                    await trio.sleep(RETRY_AFTER)
                    continue
            at_most = REPORT_APART if len(verdicts) == MAX_VERDICTS else COMPARE_EVERY
            await self._changed.wait(at_most=at_most, apart=REPORT_APART)
