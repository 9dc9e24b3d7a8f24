"""A host reports its alarms when they change, within limits, and tries the ports of its balancers' targets."""

from string import ascii_letters
from typing import Any, cast

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node.capabilities.balancers.plan.status import BackendCounts, TargetStatus
from node.capabilities.monitoring.problem_reporter import MAX_WRITES, WRITES_SPAN, ProblemReporter, TargetProbes
from node.commands import NoteOnsets, ReportAlarms, ReportHost
from node.model import HealthCheck, RefusedError
from node.model.cluster import MAX_ONSETS
from node.model.hosts import MAX_ALARM_TEXT, MAX_HOST_ALARMS, HostAlarm
from tests.fakes.replica import START, FakeReplica
from tests.fakes.states import grown, node_id
from tests.node.plan.host.test_problems import member


class ReportedTo(FakeReplica):
    leads_currently, problem = True, None

    def __init__(self) -> None:
        super().__init__(grown(2))
        self.began = trio.current_time()

    def now_ms(self) -> int:
        self.now = START + int((trio.current_time() - self.began) * 1000)
        return self.now

    async def run(self, seconds: float, alarms: Any = tuple, **more: Any) -> None:
        """Run a new reporter, as after a restart."""
        with trio.move_on_after(seconds):
            await ProblemReporter(node_id(1), cast(Any, self), self.now_ms, alarms, **more).run()


async def test_only_changes_are_written_and_times_survive_a_restart(autojump_clock: MockClock) -> None:
    replica = ReportedTo()
    await replica.run(3600)
    assert not replica.submitted
    replica.apply(ReportHost(node=node_id(2), disk_is_full=True))
    for _ in range(2):
        await replica.run(3600, lambda: ["it burns"])
        assert len(replica.submitted) == 3
        assert replica.state.cluster.onsets == {"host-2-disk-full": replica.state.hosts[1].alarms[0].since}
    replica.apply(ReportHost(node=node_id(2), disk_is_full=False))
    await replica.run(6)
    assert (replica.state.cluster.onsets, replica.state.hosts[1].alarms) == ({}, ())


async def test_rate_and_size_are_limited(autojump_clock: MockClock) -> None:
    replica = ReportedTo()
    await replica.run(WRITES_SPAN, lambda: [f"off by {replica.now} ms"])
    assert len(replica.submitted) == 1
    await replica.run(WRITES_SPAN, lambda: [each * 999 for each in ascii_letters[len(replica.submitted) % 2 :]])
    assert len(replica.submitted) == 1 + MAX_WRITES
    assert [len(each.text) for each in replica.state.hosts[1].alarms] == [MAX_ALARM_TEXT] * MAX_HOST_ALARMS
    long = HostAlarm(kind="alarm", text="x" * (MAX_ALARM_TEXT + 1))
    for command in (
        ReportAlarms(node=node_id(1), alarms=(long,)),
        ReportAlarms(node=node_id(1), alarms=(HostAlarm(kind="alarm"),) * (MAX_HOST_ALARMS + 1)),
        NoteOnsets(onsets={str(each): 1 for each in range(MAX_ONSETS + 1)}),
    ):
        with pytest.raises(RefusedError, match="most"):
            replica.apply(command)


async def test_restart_does_not_write_a_changed_number_sooner(autojump_clock: MockClock) -> None:
    replica = ReportedTo()
    for seconds, writes in ((60, 1), (60, 1), (WRITES_SPAN + 60, 2)):
        await replica.run(seconds, lambda: [f"off by {replica.now} ms"])
        assert len(replica.submitted) == writes


async def test_living_host_without_a_connection_is_reported_if_that_lasts(autojump_clock: MockClock) -> None:
    replica = ReportedTo()
    for status, seconds, found in (("dead", 60, []), ("alive", 11, []), ("alive", 16, [2]), ("alive", 6, [2])):
        replica.known[node_id(2)] = member(2, status=status)
        await replica.run(seconds, unconnected=lambda: [node_id(2)])
        assert [each.about for each in replica.state.hosts[1].alarms] == found


async def test_port_is_tried_when_it_is_new_after_errors_and_while_it_refuses() -> None:
    targets = [TargetStatus(target=f"10.0.0.{each}:80", state="up", service_id=1, container_id=each) for each in (1, 2)]
    listening, tries = set[str](), list[str]()

    async def list_targets() -> list[TargetStatus]:
        return targets

    async def check(address: str, how: HealthCheck) -> str | None:
        tries.append(address)
        return None if address in listening else "refused"

    probes = TargetProbes(list_targets, check)
    assert await probes.refusing() == [(1, 80)]
    listening.add("10.0.0.2")
    assert await probes.refusing() == []
    listening.clear()
    assert (await probes.refusing(), len(tries)) == ([], 4)
    targets[0] = replace(targets[0], errors=1)
    assert await probes.refusing() == [(1, 80)]


class Traffic:
    """The counters of one backend, to which each poll adds the next (requests, errors); None is a reload."""

    def __init__(self, polls: list[tuple[int, int] | None]) -> None:
        self._polls = iter(polls)
        self._requests = self._errors = 1000

    async def backends(self) -> dict[str, BackendCounts]:
        requests, errors = next(self._polls, (0, 0)) or (-self._requests, -self._errors)
        self._requests, self._errors = self._requests + requests, self._errors + errors
        return {"web": BackendCounts(service_id=7, requests=self._requests, errors=self._errors)}


GOOD, BAD = [(50, 0)], [(50, 50)]


@pytest.mark.parametrize(
    ("polls", "is_failing", "writes"),
    [
        pytest.param(GOOD * 50 + BAD * 9, True, 1, id="within 45 s"),
        pytest.param([*BAD * 3, None] * 50, True, 1, id="reloads"),
        pytest.param(([(50, 30)] * 10 + [(50, 20)] * 10) * 9, True, 1, id="around one half"),
        pytest.param(BAD * 99 + GOOD * 9, False, 2, id="recovery"),
        pytest.param(BAD * 99 + [(0, 0)] * 9, False, 2, id="end of traffic"),
        pytest.param([(1, 1)] * 99, False, 0, id="few requests"),
        pytest.param(GOOD + [(900, 900)] * 2 + GOOD * 9, False, 0, id="burst"),
        pytest.param([(50, 20)] * 99, False, 0, id="minority"),
    ],
)
async def test_lasting_server_errors_are_written_once(
    autojump_clock: MockClock, polls: list[tuple[int, int] | None], is_failing: bool, writes: int
) -> None:
    replica = ReportedTo()
    await replica.run(5 * len(polls) + 1, backends=Traffic(polls).backends)
    found = [each.about for each in replica.state.hosts[1].alarms if each.is_about_server_errors]
    assert (found, len(replica.submitted)) == ([7] * is_failing, writes)
