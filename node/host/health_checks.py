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
from node.plan.host.health_checks import INITIAL_INTERVAL, CheckSchedule, CheckTarget
from node.replica_ports import Unavailable
from node.runtime.wakeup import Wakeup
from node.state.rules.health_checks import read_request_line, status_line_error
from node.state.tables.health import MAX_VERDICTS
from protocol.ids import NodeId

MAX_CONCURRENT_CHECKS = 256
"""Limit on open connections; further checks are delayed."""
MIN_ROUND_INTERVAL = 0.05
"""Seconds between two rounds: checks that are due in between begin together."""
MIN_REPORT_INTERVAL = 0.2
"""Seconds between two reports, so that many changes become one command."""
RESYNC_INTERVAL = 10.0
"""The most seconds between two comparisons of the local results with the cluster state.

It applies when no result has changed, or only flapping ones have.
"""
RETRY_AFTER = 1.0
"""Seconds before a failed report is retried."""
MAX_LINE = 256
"""Bytes after which reading an HTTP status line stops."""

log = logging.getLogger("corral.health")


async def check_health(address: str, check: HealthCheck, dial: Dial = dial_loopback) -> str | None:
    """Run one TCP or HTTP health check against a container.  Return the reason for failure, or None if it passes."""
    with trio.move_on_after(check.response_timeout_seconds):
        try:
            # A plain socket: trio's yields to the scheduler in each call, which costs processor time.
            with dial((address, check.port), socket.SOCK_STREAM) as connection:
                await _wait_connected(connection)
                return await _check_http(connection, address, check.request_line) if check.request_line else None
        except OSError as error:
            return (error.strerror or "no connection").lower()
    return f"no answer within {check.response_timeout_seconds:g} s"


async def check_health_in_memory(address: str, check: HealthCheck) -> str | None:
    """Simulate `check_health` for the fake containers of `--engine memory`.

    A TCP check passes without a connection. An HTTP check, or any check of a loopback address, is really run.
    """
    if check.request_line or ip_address(address).is_loopback:
        return await check_health(address, check, dial_loopback)
    await trio.lowlevel.checkpoint()
    return None


async def _wait_connected(connection: socket.socket) -> None:
    await trio.lowlevel.wait_writable(connection)
    if code := connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
        raise OSError(code, os.strerror(code))


async def _check_http(connection: socket.socket, address: str, request_line: str) -> str | None:
    left = _request(address, request_line)
    if left is None:
        return "the request line of the check is not valid"
    while left := left[connection.send(left) :]:
        await trio.lowlevel.wait_writable(connection)
    response = b""
    while b"\n" not in response and len(response) < MAX_LINE:
        await trio.lowlevel.wait_readable(connection)
        more = connection.recv(MAX_LINE)
        if not more:
            break
        response += more
    return status_line_error(response.partition(b"\n")[0])


@lru_cache(maxsize=4096)
def _request(address: str, request_line: str) -> bytes | None:
    request = read_request_line(request_line)
    return None if request is None else request.encode(address)


@dataclass(slots=True, eq=False)
class HealthChecks:
    """The loop that runs the health checks assigned to this host, and reports their results."""

    me: NodeId
    consensus: Consensus
    spread: Callable[[], float]
    """Returns a random number from 0 to 1, used to spread the checks over time."""
    ask: Callable[[str, HealthCheck], Awaitable[str | None]] = check_health
    """Runs one check, and returns the reason for failure or None."""
    wakeup: Wakeup = field(default_factory=Wakeup)
    _changed: Wakeup = field(default_factory=Wakeup)
    _running: int = 0

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "health checks", self.run, wakes_on=("containers", "services", "stacks", "hosts"), wake=self.wakeup.set
        )

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Check until cancelled."""
        task_status.started()
        schedule, self._running = CheckSchedule(self.me, self.spread), 0
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._report, schedule)
            while True:
                for _ in schedule.follow(self.consensus.state, trio.current_time()):
                    await trio.lowlevel.checkpoint()
                for target in schedule.take_due(trio.current_time(), MAX_CONCURRENT_CHECKS - self._running):
                    self._running += 1
                    nursery.start_soon(self._check, schedule, target)
                # Checks that are under way plan the next one when they end.
                at_most = INITIAL_INTERVAL if self._running else RESYNC_INTERVAL
                wait = min(schedule.next_due - trio.current_time(), at_most)
                await self.wakeup.wait(at_most=max(wait, MIN_ROUND_INTERVAL), min_interval=MIN_ROUND_INTERVAL)

    async def _check(self, schedule: CheckSchedule, target: CheckTarget) -> None:
        fault = await self.ask(target.address, target.check)
        self._running -= 1
        if schedule.note(target, fault, trio.current_time()):
            self._changed.set()

    async def _report(self, schedule: CheckSchedule) -> None:
        while True:
            verdicts = schedule.news(self.consensus.state, MAX_VERDICTS)
            if verdicts:
                try:
                    await self.consensus.submit(ReportHealth(node=self.me, verdicts=verdicts))
                except (RefusedError, Unavailable) as error:
                    log.debug("the health of containers is not reported yet: %s", error)
                    await trio.sleep(RETRY_AFTER)
                    continue
            at_most = MIN_REPORT_INTERVAL if len(verdicts) == MAX_VERDICTS else RESYNC_INTERVAL
            await self._changed.wait(at_most=at_most, min_interval=MIN_REPORT_INTERVAL)
