"""The cluster learns within seconds that a host's Docker is down, hangs or has lost its rules, and that it is back."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

import pytest
import trio
from trio.testing import MockClock

from node.commands import AnyCommand, ReportHost
from node.host.engine_health import LISTING_TIMEOUT, PING_INTERVAL, PING_TIMEOUT, RULES_CHECK_INTERVAL, EngineHealth
from node.model import Done, EngineProblem, RefusedError
from node.plan.engine_health import GRACE
from tests.fakes.consensus import ME
from tests.node.host.test_agent import OneHost, one_host, until

SOON = PING_INTERVAL + PING_TIMEOUT + 1


@dataclass(eq=False)
class Ward:
    """A host whose engine can lose its rules."""

    host: OneHost
    rules_are_gone: bool = False

    def is_told(self, problem: EngineProblem) -> bool:
        """Whether the cluster knows this trouble of the host."""
        return [host.engine_trouble for host in self.host.consensus.state.hosts.values()] == [problem]

    async def has_lost_rules(self) -> bool:
        await trio.lowlevel.checkpoint()
        return self.rules_are_gone


@asynccontextmanager
async def ward() -> AsyncIterator[Ward]:
    async with one_host() as host, trio.open_nursery() as nursery:
        made = Ward(host)
        health = EngineHealth(ME, host.consensus, host.engine, host.agent, lambda: made.has_lost_rules())
        await nursery.start(health.run)
        yield made
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("problem", ["down", "hangs", "no-rules"])
async def test_cluster_hears_of_trouble_and_of_its_end(autojump_clock: MockClock, problem: EngineProblem) -> None:
    async with ward() as it:
        await trio.sleep(SOON)
        assert it.is_told("")
        it.host.engine.is_up = problem != "down"
        it.host.engine.hanging = frozenset({"ping"} if problem == "hangs" else ())
        it.rules_are_gone = problem == "no-rules"
        await until(lambda: it.is_told(problem), seconds=RULES_CHECK_INTERVAL + SOON if problem == "no-rules" else SOON)
        it.host.engine.is_up, it.host.engine.hanging, it.rules_are_gone = True, frozenset(), False
        await until(lambda: it.is_told(""), seconds=SOON)


async def test_rules_that_a_starting_docker_has_not_made_yet_are_no_trouble(autojump_clock: MockClock) -> None:
    async with ward() as it:
        asked: list[bool] = []

        async def has_lost_rules() -> bool:
            await trio.lowlevel.checkpoint()
            asked.append(len(asked) % 2 == 0)
            return asked[-1]

        it.has_lost_rules = has_lost_rules  # type: ignore[method-assign]
        before = it.host.consensus.consensus.applied_index
        await trio.sleep(10 * RULES_CHECK_INTERVAL)
        assert it.host.consensus.consensus.applied_index == before


async def test_engine_that_answers_and_lists_nothing_hangs_too(autojump_clock: MockClock) -> None:
    async with ward() as it:
        it.host.engine.hanging = frozenset({"list_containers"})
        it.host.agent.wakeup.set()
        await trio.sleep(LISTING_TIMEOUT / 2)
        assert it.is_told("")
        await until(lambda: it.is_told("hangs"), seconds=LISTING_TIMEOUT)
        it.host.engine.hanging = frozenset()
        await until(lambda: it.is_told(""), seconds=SOON)


async def test_containers_that_end_while_the_engine_is_silent_are_reported_and_others_go_on(
    autojump_clock: MockClock,
) -> None:
    async with ward() as it:
        await it.host.create_service(scale=2)
        await until(lambda: it.host.are_running(2))
        it.host.engine.is_up = False
        await until(lambda: it.is_told("down"))
        assert it.host.are_running(2), "they outlive their engine"
        ended = it.host.rows()[0]
        assert ended.seen.external_id
        it.host.engine.exit(ended.seen.external_id, 137)
        await until(lambda: [row.seen.status for row in it.host.rows()] == ["exited", "running"], seconds=SOON)
        assert it.host.rows()[0].seen.message == "ended while Docker did not answer"
        it.host.engine.is_up = True
        await until(lambda: it.host.are_running(2) and it.is_told(""), seconds=SOON)


async def test_host_that_was_removed_meanwhile_goes_on_asking(autojump_clock: MockClock) -> None:
    async with ward() as it:
        before = it.host.consensus.submit

        async def refuse(command: AnyCommand, *, timeout: float = 10.0) -> Done:
            if isinstance(command, ReportHost):
                raise RefusedError("Not Found", "this host is no member of the cluster")
            return await before(command, timeout=timeout)

        it.host.consensus.submit = refuse  # type: ignore[method-assign]
        it.host.engine.is_up = False
        await trio.sleep(3 * SOON)
        it.host.consensus.submit = before  # type: ignore[method-assign]
        await until(lambda: it.is_told("down"), seconds=SOON)


async def test_trouble_is_reported_once(autojump_clock: MockClock) -> None:
    async with ward() as it:
        await it.host.create_service(scale=1)
        await until(lambda: it.host.are_running(1))
        it.host.engine.is_up = False
        it.host.engine.exit(str(it.host.rows()[0].seen.external_id), 1)
        await trio.sleep(GRACE + 10)  # Until then its service says that it may start elsewhere.
        before = it.host.consensus.consensus.applied_index
        await trio.sleep(300)
        assert it.host.consensus.consensus.applied_index == before
